//! The memory limit of the control group of this process, as set by containers and systemd.

use std::path::{Path, PathBuf};

/// The lowest limit of the group and of those above it, in bytes. `read` returns the content of a file.
pub(super) fn memory_max(read: impl Fn(&Path) -> String) -> Option<u64> {
    let groups = read(Path::new("/proc/self/cgroup"));
    let files = groups.lines().flat_map(limit_files);
    // Without a limit, a file contains `max` or a huge number.
    files.filter_map(|file| limit_in(&file, &read(&file))).min()
}

/// The limit in the content of a file. Only the statistics show the limits of groups that are not mounted.
fn limit_in(file: &Path, content: &str) -> Option<u64> {
    let name = if file.ends_with("memory.stat") { "hierarchical_memory_limit " } else { "" };
    content.lines().find_map(|line| line.strip_prefix(name))?.trim().parse().ok()
}

/// The files that may have a limit for a line of `/proc/self/cgroup`. In a container, the group of the
/// process is often mounted as the root, so that only the last of them exists.
fn limit_files(line: &str) -> Vec<PathBuf> {
    let Some((controllers, path)) = line.split_once(':').and_then(|(_, rest)| rest.split_once(':')) else {
        return Vec::new();
    };
    let (root, names): (&str, &[&str]) = match controllers {
        "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"]),
        _ if controllers.split(',').any(|name| name == "memory") => {
            ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes", "memory.stat"])
        }
        _ => return Vec::new(),
    };
    let groups = Path::new(path.trim_start_matches('/')).ancestors();
    groups.flat_map(|group| names.iter().map(move |name| Path::new(root).join(group).join(name))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit(files: &[(&str, &str)]) -> Option<u64> {
        let find = |path: &Path| files.iter().find(|(name, _)| Path::new(name) == path);
        memory_max(|path| find(path).map_or_else(String::new, |(_, text)| (*text).to_owned()))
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
