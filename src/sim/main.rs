//! The program `quorate-sim`.

use std::process::ExitCode;

/// Simulations allocate much, and this allocator is faster than that of glibc.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    quorate_sim::command_line::main(std::env::args_os().skip(1))
}
