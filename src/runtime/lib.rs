//! Threads, the mailboxes that connect them, and the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "this is an edge of the program")]

mod clock;
mod events;
mod file_calls;
mod mailbox;
mod parts;
mod placement;

#[cfg(test)]
mod mailbox_tests;

use std::{io, thread};

pub use clock::{Clock, arbitrary_seed, timestamp, utc};
pub use events::{await_events, await_readable};
pub use file_calls::{FileCalls, file_call};
use log::error;
pub use mailbox::{Gone, Mailbox, MailboxSender, Undelivered, mailbox};
pub use placement::Placement;

/// The exit status of a process that ends because of an error of the operating system, such as a full disk.
pub const EXIT_IO: i32 = 74;

/// How much lower the priority of work in the background is, as for the command `nice`. On a busy processor,
/// such a thread gets about a tenth of the time of another one.
const BACKGROUND_NICENESS: i32 = 10;

/// Gives the calling thread a lower priority, because its work is rarely urgent.
pub fn run_in_background() {
    quorate_system::process::lower_thread_priority(BACKGROUND_NICENESS);
}

/// Starts a named thread. If the thread fails or panics, the process ends: a node does not work without one
/// of its threads, and the other nodes of the cluster can replace it.
pub fn spawn<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<thread::JoinHandle<T>> {
    let title = name.to_owned();
    thread::Builder::new().name(title.clone()).spawn(move || match work() {
        Ok(value) => value,
        Err(failure) => {
            error!("the process ends, because its thread {title:?} has failed: {failure}");
            std::process::exit(EXIT_IO)
        }
    })
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use rustix::process::getpriority_process;

    use super::*;

    #[test]
    fn only_the_thread_in_the_background_has_a_lower_priority() {
        let normal = getpriority_process(None).unwrap();
        let thread = thread::spawn(|| {
            run_in_background();
            getpriority_process(None).unwrap()
        });
        assert_eq!(thread.join().unwrap(), (normal + BACKGROUND_NICENESS).min(19));
        assert_eq!(getpriority_process(None).unwrap(), normal);
    }
}
