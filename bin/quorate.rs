//! The program. All code is in the crates under `src/`.

use std::process::ExitCode;

/// `src/server/allocator.rs` says how a node returns unused memory.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    quorate_cli::main(std::env::args_os().skip(1))
}
