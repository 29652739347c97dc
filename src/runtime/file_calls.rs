//! Lets another thread see that this thread waits for a file.
//!
//! Every call for a file can hang, also the write of a log line. A node sends heartbeats while it computes,
//! but must be replaced if it hangs (R30). So each such call that the execution of commands can reach goes
//! through [`file_call`].

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

thread_local! {
    static OF_THREAD: FileCalls = FileCalls(Arc::default());
}

/// The number of calls for files that one thread has in progress. They can be nested.
#[derive(Clone, Debug)]
pub struct FileCalls(Arc<AtomicUsize>);

impl FileCalls {
    /// Those of the calling thread.
    pub fn of_this_thread() -> FileCalls {
        OF_THREAD.with(FileCalls::clone)
    }

    /// Whether the thread is in [`file_call`].
    pub fn is_waiting(&self) -> bool {
        self.0.load(Ordering::Relaxed) > 0
    }
}

/// Runs `call`, which can wait for a file or a pipe without a time limit, and must not panic.
pub fn file_call<R>(call: impl FnOnce() -> R) -> R {
    // A thread that is ending has lost its counter, but can still write a log line.
    let calls = OF_THREAD.try_with(FileCalls::clone).unwrap_or_else(|_| FileCalls(Arc::default()));
    calls.0.fetch_add(1, Ordering::Relaxed);
    let result = call();
    calls.0.fetch_sub(1, Ordering::Relaxed);
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_calling_thread_waits_and_until_its_outer_call_ends() {
        let calls = FileCalls::of_this_thread();
        file_call(|| {
            file_call(|| ());
            assert!(calls.is_waiting());
        });
        assert!(!std::thread::spawn(move || file_call(|| calls.is_waiting())).join().unwrap());
    }
}
