//! The program. All code is in the crates under `src/`.

use std::process::ExitCode;

/// `src/server/allocator.rs` says how a node returns unused memory.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let mut arguments = std::env::args_os();
    quorate_cli::main_with_name(&arguments.next().unwrap_or_default(), arguments)
}
