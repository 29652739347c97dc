//! Statistics of the operating system about a process.

use std::fs;
use std::thread;
use std::time::Duration;

/// The current memory usage of a process in bytes.
pub(crate) fn resident(process: u32) -> u64 {
    status_bytes(process, "VmRSS:")
}

/// Like [`resident`], without the code of the program, whose size depends on the build.
pub(crate) fn allocated(process: u32) -> u64 {
    status_bytes(process, "RssAnon:")
}

/// The peak memory usage of a process in bytes.
pub(crate) fn peak_resident(process: u32) -> u64 {
    status_bytes(process, "VmHWM:")
}

/// The number of I/O threads of a node. By default, it depends on the machine.
pub(crate) fn io_threads(process: u32) -> u64 {
    let threads = fs::read_dir(format!("/proc/{process}/task")).expect("it runs").flatten();
    let names = threads.filter_map(|thread| fs::read_to_string(thread.path().join("comm")).ok());
    names.filter(|name| name == "io\n").count() as u64
}

/// A field of `/proc/PID/status` in bytes.
fn status_bytes(process: u32, field: &str) -> u64 {
    let status = fs::read_to_string(format!("/proc/{process}/status")).expect("it runs");
    let line = status.lines().find_map(|line| line.strip_prefix(field)).expect("it has memory");
    let kibibytes: u64 = line.trim().trim_end_matches(" kB").parse().expect("a number");
    kibibytes << 10
}

/// The number of bytes that a process has written to disks.
pub(crate) fn written(process: u32) -> u64 {
    let text = fs::read_to_string(format!("/proc/{process}/io")).expect("it runs");
    let line = text.lines().find_map(|line| line.strip_prefix("write_bytes: ")).expect("it is counted");
    line.parse().expect("a number")
}

/// The CPU time of a process in milliseconds. A clock tick is 10 ms.
pub(crate) fn processor(process: u32) -> u64 {
    cpu_milliseconds(&format!("/proc/{process}/stat"))
}

/// The CPU time of the main thread of a process in milliseconds.
pub(crate) fn processor_of_main_thread(process: u32) -> u64 {
    cpu_milliseconds(&format!("/proc/{process}/task/{process}/stat"))
}

/// The CPU time in a `stat` file of `/proc`, in milliseconds.
fn cpu_milliseconds(path: &str) -> u64 {
    let text = fs::read_to_string(path).expect("it runs");
    // The process name is in parentheses and can contain spaces.
    let fields: Vec<&str> = text.rsplit_once(')').expect("a name").1.split_whitespace().collect();
    let ticks = |place: usize| fields[place].parse::<u64>().expect("a number");
    (ticks(11) + ticks(12)) * 10
}

/// What each process uses during this time: bytes written to disks, and CPU time in milliseconds.
pub(crate) fn used_during(time: Duration, processes: &[u32]) -> Vec<(u64, u64)> {
    let now = || processes.iter().map(|process| (written(*process), processor(*process))).collect::<Vec<_>>();
    let before = now();
    thread::sleep(time);
    now().into_iter().zip(before).map(|(now, before)| (now.0 - before.0, now.1 - before.1)).collect()
}

/// The maximum number of files that this test can open.
pub(crate) fn descriptors() -> usize {
    let limits = fs::read_to_string("/proc/self/limits").unwrap_or_default();
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files"));
    line.and_then(|line| line.split_whitespace().next()?.parse().ok()).unwrap_or(256)
}
