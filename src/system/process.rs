//! The limits, priorities and memory pages of this process, and what the kernel reports about it.

use std::fs;
use std::path::Path;
use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::is_linux;

/// The highest soft limit for open files that every version of macOS accepts.
const PORTABLE_DESCRIPTORS: u64 = 10_240;

/// The content of a file in `/proc` or `/sys`. Empty if it cannot be read, as on other systems than Linux.
pub fn kernel_file(path: &Path) -> String {
    if is_linux() { fs::read_to_string(path).unwrap_or_default() } else { String::new() }
}

/// The name of this machine.
pub fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// The name of the calls with which an event loop waits for its sockets.
pub fn multiplexing_api() -> &'static str {
    if cfg!(target_os = "linux") { "epoll" } else { "kqueue" }
}

/// The CPU time that the calling thread has used.
pub fn thread_cpu_time() -> Option<Duration> {
    clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).ok().map(Duration::from)
}

/// Raises the soft limit for open files to `wanted`, as far as the hard limit allows. The usual defaults are
/// 1,024 on Linux and 256 on macOS. If this fails, the old limit applies.
pub fn raise_descriptors_max(wanted: usize) {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let possible = if is_linux() { u64::MAX } else { PORTABLE_DESCRIPTORS };
    let wanted = (wanted as u64).min(possible).min(maximum.unwrap_or(u64::MAX));

    if current.is_some_and(|current| current < wanted) {
        let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum });
    }
}

/// The soft limit for open files; `None` if there is none.
pub fn descriptors_max() -> Option<usize> {
    getrlimit(Resource::Nofile).current?.try_into().ok()
}

/// Lowers the priority of the calling thread on Linux. Other systems would change the whole process. An error
/// is ignored, because the priority is not essential, and some containers forbid the call.
pub fn lower_thread_priority(niceness: i32) {
    if is_linux() {
        let _ = rustix::process::nice(niceness);
    }
}

/// Whether this process may get transparent huge pages.
pub fn has_huge_pages() -> bool {
    #[cfg(target_os = "linux")]
    if is_linux() {
        return rustix::thread::transparent_huge_pages_are_disabled() == Ok(false);
    }
    false
}

/// The size of a transparent huge page, if the kernel reports it.
pub fn huge_page_bytes() -> Option<usize> {
    kernel_file(Path::new("/sys/kernel/mm/transparent_hugepage/hpage_pmd_size")).trim().parse().ok()
}

/// Allows or forbids new transparent huge pages in this process. Returns whether that was possible.
pub fn allow_huge_pages(are_allowed: bool) -> bool {
    #[cfg(target_os = "linux")]
    if is_linux() {
        return rustix::thread::disable_transparent_huge_pages(!are_allowed).is_ok();
    }
    false
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    /// Imports of earlier releases have stored the name from this file.
    #[test]
    fn the_host_name_is_that_in_the_proc_file_system() {
        assert_eq!(host_name(), fs::read_to_string("/proc/sys/kernel/hostname").unwrap().trim());
    }
}
