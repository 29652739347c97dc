//! Memory, uptime and CPU time of this process, from the proc file system, and the space on its disk. Values
//! that the operating system does not provide are zero.

use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quorate_base::pool::to_usize;
use quorate_commands::ProcessInfo;
use quorate_node::{DiskSpace, Measurement};
use quorate_runtime::{Clock, file_call};
use quorate_system::process::kernel_file;
use rustix::fs::statvfs;

use crate::allocator;
use crate::control_group::{self, ControlGroup, GroupUse};
use crate::data_directory::space;

/// Clock ticks per second in /proc; a constant since Linux 2.6.
const TICKS_PER_SECOND: u64 = 100;

/// After this time, the limits of the control groups are read again.
const GROUPS_LIFETIME: Duration = Duration::from_secs(1);

/// The most that the kernel needs for the threads of a node, and for each socket, in bytes.
const KERNEL_BYTES: u64 = 1 << 20;
const SOCKET_BYTES: u64 = 16 << 10;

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
    /// The control groups with a limit, and when they were found.
    static GROUPS: RefCell<Option<(Instant, Vec<ControlGroup>)>> = const { RefCell::new(None) };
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

/// The space for that directory; see [`space::measure_for_plan`].
pub(super) fn disk_space(plenty: u64) -> DiskSpace {
    DATA.with_borrow(|data| file_call(|| space::measure_for_plan(data, plenty)))
}

/// When this process was started, in seconds since 1970. Calculated only once, because the result depends on
/// rounding and on changes of the clock.
static STARTED_AT: OnceLock<u64> = OnceLock::new();

/// Reads the present values, for monitoring. The node calls this through a function pointer, because it does
/// no I/O itself.
pub(super) fn read() -> ProcessInfo {
    let text = |path: &str| kernel_file(Path::new(path));
    let (status, stat) = (text("/proc/self/status"), text("/proc/self/stat"));
    let uptime = uptime(&text("/proc/uptime"), &stat);
    let now = Clock::start().present().wall.0 / 1_000;
    let started_at = *STARTED_AT.get_or_init(|| now.saturating_sub(uptime.unwrap_or(0)));
    let machine = text("/proc/meminfo");
    let system_memory = kilobytes(&machine, "MemTotal:").unwrap_or(0) * 1024;
    ProcessInfo {
        system: std::env::consts::OS,
        id: std::process::id(),
        resident: kilobytes(&status, "VmRSS:").unwrap_or(0) * 1024,
        resident_files: kilobytes(&status, "RssFile:").unwrap_or(0) * 1024,
        peak: kilobytes(&status, "VmHWM:").unwrap_or(0) * 1024,
        system_memory,
        memory_max: memory_max(system_memory, &control_group::find(kernel_file)).unwrap_or(0),
        memory_available: kilobytes(&machine, "MemAvailable:").map_or(system_memory, |free| free * 1024),
        certificate_expires_at: CERTIFICATE_EXPIRES_AT.load(Ordering::Relaxed),
        uptime: uptime.unwrap_or(now.saturating_sub(started_at)),
        started_at,
        cpu: processor_time(&stat).unwrap_or_default(),
        disk: DATA
            .with_borrow(|data| file_call(|| statvfs(data)))
            .map_or((0, 0), |found| (found.f_blocks * found.f_frsize, found.f_bavail * found.f_frsize)),
    }
}

/// The CPU time of the calling thread in user mode and in the kernel, in milliseconds.
pub(super) fn thread_cpu() -> Option<(u64, u64)> {
    processor_time(&kernel_file(Path::new("/proc/thread-self/stat")))
}

/// The lowest limit for the memory of the node on this thread, in bytes.
fn memory_max(system_memory: u64, groups: &[ControlGroup]) -> Option<u64> {
    let limits = groups.iter().map(|group| group.limit).chain([system_memory, BUDGET.get()]);
    limits.filter(|limit| *limit > 0).min()
}

/// Measures the memory of this node. With `trims`, the allocator first returns its unused memory.
pub(super) fn measure_memory(trims: bool) -> Measurement {
    if trims {
        allocator::return_own_memory();
    }
    GROUPS.with_borrow_mut(|known| {
        known.take_if(|(found_at, _)| found_at.elapsed() >= GROUPS_LIFETIME);
        measurement(
            &known.get_or_insert_with(|| (Instant::now(), control_group::find(kernel_file))).1,
            kernel_file,
        )
    })
}

fn measurement(groups: &[ControlGroup], read: impl Fn(&Path) -> String) -> Measurement {
    let (status, machine) = (read(Path::new("/proc/self/status")), read(Path::new("/proc/meminfo")));
    let bytes = |text, name| kilobytes(text, name).map(|kilobytes| kilobytes * 1024);
    let own = bytes(&status, "RssAnon:").unwrap_or(0);
    let descriptors = kilobytes(&status, "FDSize:").unwrap_or(0);
    let kernel_max = KERNEL_BYTES + bytes(&status, "VmPTE:").unwrap_or(0) + descriptors * SOCKET_BYTES;
    let (mut available, mut own_kernel) = (bytes(&machine, "MemAvailable:").unwrap_or(u64::MAX), None);
    for group in groups {
        if let Some(GroupUse { processes, kernel }) = group.measure(&read, kernel_max) {
            available = available.min(group.limit.saturating_sub(processes + kernel));
            // Beside a larger program, the kernel's memory may belong to that one.
            own_kernel.get_or_insert(if own > processes / 2 { kernel } else { 0 });
        }
    }
    let total = memory_max(bytes(&machine, "MemTotal:").unwrap_or(0), groups).unwrap_or(u64::MAX);
    let used = own + own_kernel.unwrap_or(0);
    Measurement { total: to_usize(total), used: to_usize(used), available: to_usize(available) }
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
    fn other_processes_in_the_control_group_lower_what_is_available() {
        for (processes, used, available) in [(60, 70, 186), (180, 60, 66)] {
            let read = |path: &Path| match path.to_str().expect("it is ASCII") {
                "/proc/self/cgroup" => "0::/\n".to_owned(),
                "/proc/self/status" => "RssAnon:\t 61440 kB\n".to_owned(),
                "/proc/meminfo" => "MemTotal: 8000000 kB\nMemAvailable: 500000 kB\n".to_owned(),
                "/sys/fs/cgroup/memory.max" => (256 << 20).to_string(),
                "/sys/fs/cgroup/memory.stat" => format!("anon {}\nsock {}\n", processes << 20, 10 << 20),
                _ => String::new(),
            };
            let expected = Measurement { total: 256 << 20, used: used << 20, available: available << 20 };
            assert_eq!(measurement(&control_group::find(read), read), expected);
        }
    }

    #[test]
    fn this_process_has_memory() {
        let process = read();
        assert!(process.resident > 100_000 && process.peak >= process.resident, "{process:?}");
        assert!(process.uptime < 100_000, "{process:?}");
    }
}
