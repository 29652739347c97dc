//! Lets a container stop a command that runs for a long time.

use std::sync::Arc;

use quorate_console::Failure;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag::register_conditional_shutdown;

/// Makes SIGTERM and SIGINT end the first process of a container, as they end any other process. The kernel
/// would ignore them.
pub fn end_on_signals() -> Result<(), Failure> {
    for signal in [SIGTERM, SIGINT].into_iter().filter(|_| std::process::id() == 1) {
        register_conditional_shutdown(signal, 128 + signal, Arc::new(true.into()))
            .map_err(|error| Failure::io(format!("cannot handle signals: {error}")))?;
    }
    Ok(())
}
