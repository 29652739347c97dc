//! A control group that limits the memory of processes, if the machine allows it.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

/// The groups of this process that may limit memory, each with the name of the limit. A new group must be
/// below them, or its processes would escape the limits of this one.
fn own_groups() -> Vec<(String, &'static str)> {
    let lines = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let group = |line: &str| match line.splitn(3, ':').collect::<Vec<_>>()[..] {
        [_, "memory", path] => Some((format!("/sys/fs/cgroup/memory{path}"), "memory.limit_in_bytes")),
        ["0", "", path] => Some((format!("/sys/fs/cgroup{path}"), "memory.max")),
        _ => None,
    };
    lines.lines().filter_map(group).collect()
}

/// A control group, removed when it is dropped. Its processes must have ended by then.
pub(crate) struct ControlGroup(PathBuf);

impl ControlGroup {
    /// A new group with a memory limit in bytes. If that is not possible, prints the reason and returns
    /// `None`.
    pub(crate) fn new(name: &str, limit: u64) -> Option<ControlGroup> {
        let mut reasons = Vec::new();
        for (parent, file) in own_groups() {
            let path = Path::new(&parent).join(format!("quorate-{name}-{}", std::process::id()));
            let made = fs::create_dir(&path).and_then(|()| {
                let group = ControlGroup(path.clone());
                fs::metadata(path.join(file))?;
                fs::write(path.join(file), limit.to_string())?;
                Ok(group)
            });
            match made {
                Ok(group) => return Some(group),
                Err(error) => reasons.push(format!("{}: {error}", path.display())),
            }
        }
        eprintln!("skipped: no control group can limit memory here ({})", reasons.join("; "));
        None
    }

    /// The file to which a process writes its id to join the group.
    pub(crate) fn processes(&self) -> PathBuf {
        self.0.join("cgroup.procs")
    }
}

impl Drop for ControlGroup {
    fn drop(&mut self) {
        // The kernel may need some time to release a process that has ended.
        for _ in 0..100 {
            if fs::remove_dir(&self.0).is_ok() {
                return;
            }
            thread::sleep(Duration::from_millis(20));
        }
        eprintln!("cannot remove {}", self.0.display());
    }
}
