//! The memory of the control groups of this process, as containers and systemd limit it. All sizes are in
//! bytes. Arguments named `read` return the content of a file, or nothing.

use std::path::{Path, PathBuf};

/// Without a limit, a file of version 1 has a number above this.
const LIMIT_MAX: u64 = 1 << 60;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Version {
    V1,
    V2,
}

/// The group of this process or one above it, if it has a limit.
#[derive(Clone, Debug)]
pub(super) struct ControlGroup {
    folder: PathBuf,
    version: Version,
    pub(super) limit: u64,
}

/// What a group uses, without the caches that the kernel can drop.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct GroupUse {
    /// The memory of its processes, and its files in tmpfs.
    pub(super) processes: u64,
    /// Sockets with their buffers, page tables and stacks.
    pub(super) kernel: u64,
}

/// The groups with a limit. In a container, the group of the process is often mounted as the root, so that
/// only the last of the folders exists.
pub(super) fn find(read: impl Fn(&Path) -> String) -> Vec<ControlGroup> {
    let mut groups = Vec::new();
    for line in read(Path::new("/proc/self/cgroup")).lines() {
        let (root, version, path) = match line.split_once(':').and_then(|(_, rest)| rest.split_once(':')) {
            Some(("", path)) => ("/sys/fs/cgroup", Version::V2, path),
            Some((names, path)) if names.split(',').any(|name| name == "memory") => {
                ("/sys/fs/cgroup/memory", Version::V1, path)
            }
            _ => continue,
        };
        for folder in Path::new(path.trim_start_matches('/')).ancestors().map(|it| Path::new(root).join(it)) {
            let file = |name| read(&folder.join(name));
            let limits = match version {
                // Only the statistics show the limits of groups that are not mounted.
                Version::V1 => [
                    number(&file("memory.limit_in_bytes")),
                    field(&file("memory.stat"), "hierarchical_memory_limit"),
                ],
                Version::V2 => [number(&file("memory.max")), number(&file("memory.high"))],
            };
            let limit = limits.into_iter().flatten().min().filter(|limit| *limit < LIMIT_MAX);
            groups.extend(limit.map(|limit| ControlGroup { folder, version, limit }));
        }
    }
    groups
}

impl ControlGroup {
    /// `None` if the files cannot be read. Version 1 does not say how much of the kernel's memory is a cache
    /// of file names, so at most `kernel_max` counts there.
    pub(super) fn measure(&self, read: impl Fn(&Path) -> String, kernel_max: u64) -> Option<GroupUse> {
        let statistics = read(&self.folder.join("memory.stat"));
        let sum = |names: &[&str]| names.iter().filter_map(|name| field(&statistics, name)).sum::<u64>();
        Some(match self.version {
            Version::V1 => GroupUse {
                processes: field(&statistics, "total_rss")? + sum(&["total_shmem"]),
                kernel: number(&read(&self.folder.join("memory.kmem.usage_in_bytes")))
                    .unwrap_or(0)
                    .min(kernel_max),
            },
            Version::V2 => GroupUse {
                processes: field(&statistics, "anon")? + sum(&["shmem"]),
                kernel: sum(&[
                    "sock",
                    "slab_unreclaimable",
                    "pagetables",
                    "kernel_stack",
                    "percpu",
                    "vmalloc",
                ]),
            },
        })
    }
}

fn number(text: &str) -> Option<u64> {
    text.trim().parse().ok()
}

fn field(statistics: &str, name: &str) -> Option<u64> {
    number(statistics.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reader(files: &[(&str, &str)]) -> impl Fn(&Path) -> String {
        |path| files.iter().find(|(name, _)| Path::new(name) == path).map_or("", |(_, text)| text).to_owned()
    }

    fn limit(files: &[(&str, &str)]) -> Option<u64> {
        find(reader(files)).iter().map(|group| group.limit).min()
    }

    #[test]
    fn caches_do_not_count_and_socket_buffers_do() {
        let measure = |files: &[_]| find(reader(files))[0].measure(reader(files), 30);
        let unified = [
            ("/proc/self/cgroup", "0::/\n"),
            ("/sys/fs/cgroup/memory.max", "2000\n"),
            (
                "/sys/fs/cgroup/memory.stat",
                "anon_thp 9\nanon 500\nfile 900\nsock 200\nslab_reclaimable 300\nshmem 5\n",
            ),
        ];
        assert_eq!(measure(&unified), Some(GroupUse { processes: 505, kernel: 200 }));
        assert_eq!(measure(&unified[..2]), None);
        let first = [
            ("/proc/self/cgroup", "4:memory:/\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "2000\n"),
            (
                "/sys/fs/cgroup/memory/memory.stat",
                "rss 1\ntotal_cache 900\ntotal_rss 500\ntotal_rss_huge 9\n",
            ),
            ("/sys/fs/cgroup/memory/memory.kmem.usage_in_bytes", "600\n"),
        ];
        assert_eq!(measure(&first), Some(GroupUse { processes: 500, kernel: 30 }));
    }

    #[test]
    fn the_lowest_limit_above_the_process_counts() {
        let unified = [
            ("/proc/self/cgroup", "0::/system.slice/quorate.service\n"),
            ("/sys/fs/cgroup/system.slice/quorate.service/memory.max", "max\n"),
            ("/sys/fs/cgroup/system.slice/memory.max", "2000\n"),
        ];
        assert_eq!((limit(&unified), limit(&unified[..2]), limit(&[])), (Some(2_000), None, None));
        let container = [
            ("/proc/self/cgroup", "5:cpu:/\n4:memory:/docker/1f\n0::/\n"),
            ("/sys/fs/cgroup/memory/memory.limit_in_bytes", "1000\n"),
        ];
        assert_eq!(limit(&container), Some(1_000));
        let statistics = "cache 5\nhierarchical_memory_limit 700\nhierarchical_memsw_limit 600\n";
        let in_pod = [container[0], container[1], ("/sys/fs/cgroup/memory/memory.stat", statistics)];
        assert_eq!(limit(&in_pod), Some(700));
    }
}
