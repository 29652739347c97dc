//! Memory, uptime and CPU time of this process, from the proc file system, and the space on its disk. Values
//! that the operating system does not provide are zero.

use std::cell::{Cell, RefCell};
use std::fs;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_commands::ProcessInfo;
use quorate_node::DiskSpace;
use quorate_runtime::{Clock, file_call};
use rustix::fs::statvfs;

use crate::control_group;
use crate::data_directory::space;

/// Clock ticks per second in /proc; a constant since Linux 2.6.
const TICKS_PER_SECOND: u64 = 100;

/// When the TLS certificate of this process expires, in seconds since 1970; 0 without one.
static CERTIFICATE_EXPIRES_AT: AtomicU64 = AtomicU64::new(0);

/// Sets when the TLS certificate of this process expires, in seconds since 1970. `read` reports it.
pub(super) fn set_certificate_expiry(at: Option<u64>) {
    CERTIFICATE_EXPIRES_AT.store(at.unwrap_or(0), Ordering::Relaxed);
}

thread_local! {
    /// The data directory of the node that runs on this thread. A process can have several nodes.
    static DATA: RefCell<PathBuf> = RefCell::default();
    /// The setting `memory-budget` of that node.
    static BUDGET: Cell<u64> = const { Cell::new(0) };
}

/// Sets a limit for the memory, which applies if it is the lowest one; 0: none. To be called on the node
/// thread.
pub(super) fn set_memory_budget(bytes: u64) {
    BUDGET.set(bytes);
}

/// Whether the node on this thread has so little memory that it saves memory instead of time.
pub(super) fn has_little_memory() -> bool {
    const LITTLE_MEMORY_BYTES: u64 = 512 << 20;
    (1..LITTLE_MEMORY_BYTES).contains(&read().memory_max)
}

/// Sets the directory for whose disk the space is reported. To be called on the node thread.
pub(super) fn set_data_directory(path: PathBuf) {
    DATA.set(path);
}

/// The space for that directory; see [`space::measure`].
pub(super) fn disk_space(plenty: u64) -> DiskSpace {
    DATA.with_borrow(|data| file_call(|| space::measure(data, plenty)))
}

/// When this process was started, in seconds since 1970. Calculated only once, because the result depends on
/// rounding and on changes of the clock.
static STARTED_AT: OnceLock<u64> = OnceLock::new();

/// Reads the present values, for monitoring. The node calls this through a function pointer, because it does
/// no I/O itself.
pub(super) fn read() -> ProcessInfo {
    let text = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let (status, stat) = (text("/proc/self/status"), text("/proc/self/stat"));
    let uptime = uptime(&text("/proc/uptime"), &stat).unwrap_or(0);
    let now = Clock::start().present().wall.0 / 1_000;
    let machine = text("/proc/meminfo");
    let system_memory = kilobytes(&machine, "MemTotal:").unwrap_or(0) * 1024;
    let group = control_group::memory_max(|path| fs::read_to_string(path).unwrap_or_default());
    let limits = [Some(system_memory), group, Some(BUDGET.get())];
    ProcessInfo {
        system: std::env::consts::OS,
        id: std::process::id(),
        resident: kilobytes(&status, "VmRSS:").unwrap_or(0) * 1024,
        resident_files: kilobytes(&status, "RssFile:").unwrap_or(0) * 1024,
        peak: kilobytes(&status, "VmHWM:").unwrap_or(0) * 1024,
        system_memory,
        memory_max: limits.into_iter().flatten().filter(|limit| *limit > 0).min().unwrap_or(0),
        memory_available: kilobytes(&machine, "MemAvailable:").map_or(system_memory, |free| free * 1024),
        certificate_expires_at: CERTIFICATE_EXPIRES_AT.load(Ordering::Relaxed),
        uptime,
        started_at: *STARTED_AT.get_or_init(|| now.saturating_sub(uptime)),
        cpu: processor_time(&stat).unwrap_or_default(),
        disk: DATA
            .with_borrow(|data| file_call(|| statvfs(data)))
            .map_or((0, 0), |found| (found.f_blocks * found.f_frsize, found.f_bavail * found.f_frsize)),
    }
}

/// The number in the line that starts with `name`, in KiB. `status` is the content of `/proc/self/status`.
pub(super) fn kilobytes(status: &str, name: &str) -> Option<u64> {
    status.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}

/// The CPU time in user mode and in the kernel, in milliseconds: `utime` and `stime` in proc(5), the 12th and
/// 13th field after the process name.
fn processor_time(process: &str) -> Option<(u64, u64)> {
    let mut fields = process.rsplit_once(") ")?.1.split(' ').skip(11);
    let mut next = || Some(fields.next()?.parse::<u64>().ok()? * 1_000 / TICKS_PER_SECOND);
    Some((next()?, next()?))
}

/// The uptime of the process in seconds: that of the machine, minus that of the machine when the process
/// started. `machine` and `process` are the contents of `/proc/uptime` and `/proc/self/stat`.
fn uptime(machine: &str, process: &str) -> Option<u64> {
    let machine: u64 = machine.split('.').next()?.parse().ok()?;
    // The process name, in parentheses, may contain anything; the start time is the 20th field after it.
    let started: u64 = process.rsplit_once(") ")?.1.split(' ').nth(19)?.parse().ok()?;
    Some(machine.saturating_sub(started / TICKS_PER_SECOND))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_files_of_linux_are_understood() {
        let status = "Name:\tx\nVmHWM:\t    3000 kB\nVmRSS:\t    2650 kB\n";
        assert_eq!(kilobytes(status, "VmRSS:"), Some(2650));
        assert_eq!(kilobytes(status, "VmSwap:"), None);
        let stat = "12 (a ) b) S 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 10050 20 21";
        assert_eq!(uptime("123.45 200.00\n", stat), Some(23));
        assert_eq!(uptime("", ""), None);
        assert_eq!(processor_time(stat), Some((110, 120)));
    }

    #[test]
    fn this_process_has_memory() {
        let process = read();
        assert!(process.resident > 100_000 && process.peak >= process.resident, "{process:?}");
        assert!(process.uptime < 100_000, "{process:?}");
    }
}
