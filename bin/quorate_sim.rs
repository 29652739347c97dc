//! The simulator, which is not part of `quorate`, so that servers stay small; see `quorate::cli::simulate`.

use std::process::ExitCode;

/// Simulations allocate much, and this allocator is faster than that of glibc.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    quorate::cli::simulate(std::env::args_os().skip(1))
}
