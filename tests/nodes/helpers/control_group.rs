//! A control group that limits the memory of processes, if the machine allows it.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io, thread};

use crate::nodes::{is_root, wait_until};

/// In version 2, only a group without processes passes on a controller. So they move to a group with this
/// name below it. tests/comparison/machine.py does the same.
const LEAF: &str = "quorate-tests";

/// The group in which the tests began, and the files for the limits of memory and swap. A new group must be
/// below it, or its processes would escape the limits of this one.
fn parent_group() -> io::Result<(PathBuf, [&'static str; 2])> {
    let groups = fs::read_to_string("/proc/self/cgroup")?;
    if let Some((_, path)) = groups.lines().find_map(|line| line.split_once(":memory:/")) {
        let parent = Path::new("/sys/fs/cgroup/memory").join(path);
        return Ok((parent, ["memory.limit_in_bytes", "memory.swappiness"]));
    }

    let path = groups.lines().find_map(|line| line.strip_prefix("0::/")).ok_or(io::ErrorKind::Unsupported)?;
    let mut parent = Path::new("/sys/fs/cgroup").join(path);
    if parent.ends_with(LEAF) {
        parent.pop();
    }
    enable_memory_controller(&parent)?;
    Ok((parent, ["memory.max", "memory.swap.max"]))
}

fn enable_memory_controller(group: &Path) -> io::Result<()> {
    let enable = || fs::write(group.join("cgroup.subtree_control"), "+memory");
    match enable() {
        Err(error) if error.kind() == io::ErrorKind::ResourceBusy => fs::create_dir_all(group.join(LEAF))?,
        result => return result,
    }

    wait_until("all processes have left the control group", || {
        for process in fs::read_to_string(group.join("cgroup.procs")).unwrap().lines() {
            // It may have ended.
            let _ = fs::write(group.join(LEAF).join("cgroup.procs"), process);
        }
        enable().is_ok()
    });
    Ok(())
}

/// A control group, removed when it is dropped. Its processes must have ended by then.
pub(crate) struct ControlGroup(PathBuf);

impl ControlGroup {
    /// A new group with a memory limit in bytes. If that is not possible, prints the reason and returns
    /// `None`.
    pub(crate) fn new(name: &str, limit: u64) -> Option<ControlGroup> {
        if !is_root("a control group") {
            return None;
        }
        let report =
            |error: &io::Error| eprintln!("skipped: no control group can limit memory here: {error}");
        ControlGroup::create(name, limit).inspect_err(report).ok()
    }

    fn create(name: &str, limit: u64) -> io::Result<ControlGroup> {
        let (parent, [memory, swap]) = parent_group()?;
        let path = parent.join(format!("quorate-{name}-{}", std::process::id()));
        fs::create_dir(&path)?;

        let group = ControlGroup(path);
        fs::write(group.0.join(memory), limit.to_string())?;
        if group.0.join(swap).exists() {
            fs::write(group.0.join(swap), "0")?;
        }
        Ok(group)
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
