//! Reads from Linux how much memory the process may use, and how much it uses.

use std::fs::read_to_string;
use std::path::Path;

/// Returns the lowest of the machine's memory and the limits of the process's cgroup and its ancestors.
#[must_use]
pub fn limit() -> Option<u64> {
    let groups = read_to_string("/proc/self/cgroup").unwrap_or_default();
    let of_cgroup = cgroup_limit(&groups, Path::new("/sys/fs/cgroup"));
    of_cgroup
        .into_iter()
        .chain(bytes_of("/proc/meminfo", "MemTotal:"))
        .min()
}

/// Returns the resident memory of the process, without mapped files, which the kernel can reclaim.
#[must_use]
pub fn in_use() -> Option<u64> {
    bytes_of("/proc/self/status", "RssAnon:")
}

/// Each line of `groups` is `ID:CONTROLLERS:PATH`. Version 2 names no controllers.
pub(crate) fn cgroup_limit(groups: &str, mounts: &Path) -> Option<u64> {
    let of_line = |line: &str| {
        let (controllers, group) = line.split_once(':')?.1.split_once(":/")?;
        let files: &[&str] = match controllers {
            "" => &["memory.max", "memory.high"],
            _ => &["memory.limit_in_bytes"],
        };
        // A container may see only its own group, as the root, while the path is that of the host.
        let folders = Path::new(group)
            .ancestors()
            .map(|it| mounts.join(controllers).join(it));
        let files = folders.flat_map(|folder| files.iter().map(move |file| folder.join(file)));
        files
            .filter_map(|file| read_to_string(file).ok()?.trim().parse::<u64>().ok())
            .min()
    };
    groups.lines().filter_map(of_line).min()
}

fn bytes_of(file: &str, label: &str) -> Option<u64> {
    let text = read_to_string(file).ok()?;
    let kibibytes: u64 = text
        .split_once(label)?
        .1
        .split_whitespace()
        .next()?
        .parse()
        .ok()?;
    Some(kibibytes << 10)
}
