//! Errors that end the program, and its exit codes.

use std::process::ExitCode;

pub use quorate_runtime::EXIT_IO;
use quorate_storage::disk::LockError;

/// The command ran, and its result is negative: an error reply, no leader, or a failed check.
pub const EXIT_FAILED: u8 = 1;

/// Invalid arguments or settings.
pub const EXIT_USAGE: u8 = 64;

/// Damaged data on disk.
pub const EXIT_DAMAGED: u8 = 65;

/// A bug in this program.
pub const EXIT_INTERNAL: u8 = 70;

/// An error that ends the program.
#[derive(Debug)]
pub struct Failure {
    /// The exit code of the program, such as [`EXIT_USAGE`].
    pub code: u8,
    /// The text for stderr.
    pub message: String,
}

impl Failure {
    /// Invalid arguments or settings.
    pub fn usage(message: impl Into<String>) -> Failure {
        Failure { code: EXIT_USAGE, message: format!("{} (see 'quorate help')", message.into()) }
    }

    /// Like `usage`, but the message refers to the help text of this subcommand.
    pub fn usage_of(command: &str, message: impl Into<String>) -> Failure {
        let message = format!("{} (see 'quorate help {command}')", message.into());
        Failure { code: EXIT_USAGE, message }
    }

    /// Prints the message, and returns the exit code.
    pub fn report(&self, program: &str) -> ExitCode {
        eprintln!("{program}: {}", self.message);
        ExitCode::from(self.code)
    }

    /// Damaged data on disk.
    pub fn damaged(message: impl Into<String>) -> Failure {
        Failure { code: EXIT_DAMAGED, message: message.into() }
    }

    /// An error of a file, a socket or a server.
    pub fn io(message: impl Into<String>) -> Failure {
        Failure { code: u8::try_from(EXIT_IO).expect("an exit code is small"), message: message.into() }
    }
}

/// Chooses the exit code if a directory cannot be locked. A directory that is in use is a usage error.
pub fn lock_failure(error: &LockError) -> Failure {
    match error {
        LockError::Busy { .. } => Failure::usage(error.to_string()),
        LockError::Failed(_) => Failure::io(error.to_string()),
    }
}
