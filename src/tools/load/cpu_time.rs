//! The CPU time of this thread.

use std::fs;
use std::time::Duration;

/// The CPU time that this thread has used. `None` if the system does not report it; Linux does.
pub(super) fn of_this_thread() -> Option<Duration> {
    let text = fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    let nanoseconds = text.split_whitespace().next()?.parse().ok()?;
    Some(Duration::from_nanos(nanoseconds)).filter(|time| !time.is_zero())
}
