//! Parses `/proc/self/mountinfo` (see `proc_pid_mountinfo(5)`) to find the other paths at which
//! mounts show a file.

use std::collections::{HashMap, HashSet};
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use nexus_kernel::Result;

use crate::failure::Context;
use crate::paths::moved;

const MOUNTINFO: &str = "/proc/self/mountinfo";

/// A directory or file of a filesystem, attached to the tree.
pub(super) struct Mount {
    id: String,
    parent: String,
    /// The filesystem, as `major:minor`.
    device: String,
    /// The path within the filesystem that is mounted: `/`, unless this is a bind mount.
    root: PathBuf,
    pub(super) point: PathBuf,
    /// The filesystem's type, source and options.
    pub(super) filesystem: Vec<String>,
}

/// The mounts that no other mount covers.
pub(crate) struct MountTable(Vec<Mount>);

/// Two paths of the same file or directory.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Alias {
    pub(super) original: PathBuf,
    pub(super) other: PathBuf,
}

impl Mount {
    fn parse(line: &[u8]) -> Option<Self> {
        let fields: Vec<_> = line.split(|byte| *byte == b' ').collect();
        let [id, parent, device, root, point, rest @ ..] = &fields[..] else {
            return None;
        };
        let text = |field: &[u8]| String::from_utf8_lossy(field).into_owned();
        let filesystem = rest.iter().skip_while(|field| **field != b"-").skip(1);
        Some(Self {
            id: text(id),
            parent: text(parent),
            device: text(device),
            root: unescape(root),
            point: unescape(point),
            filesystem: filesystem.map(|field| text(field)).collect(),
        })
    }

    /// A zone has the type `fuse.nexus` only if `fusermount3` has mounted it.
    fn is_zone(&self) -> bool {
        matches!(&self.filesystem[..], [kind, source, ..] if kind.starts_with("fuse") && source == "nexus")
    }
}

/// The kernel writes a space, a tab, a newline and a backslash as `\` and three octal digits.
fn unescape(field: &[u8]) -> PathBuf {
    let (mut bytes, mut rest) = (Vec::new(), field);
    while let Some((&first, after)) = rest.split_first() {
        let digits = after.get(..3).filter(|_| first == b'\\');
        let code =
            digits.and_then(|digits| u8::from_str_radix(str::from_utf8(digits).ok()?, 8).ok());
        bytes.push(code.unwrap_or(first));
        rest = if code.is_some() { &after[3..] } else { after };
    }
    OsString::from_vec(bytes).into()
}

impl MountTable {
    pub(crate) fn read() -> Result<Self> {
        let text = std::fs::read(MOUNTINFO).could_not("read the mount table", MOUNTINFO)?;
        Ok(Self::parse(&text))
    }

    pub(super) fn parse(text: &[u8]) -> Self {
        let lines = text.split(|byte| *byte == b'\n');
        let mut all: Vec<_> = lines.filter_map(Mount::parse).collect();
        let visible = visible(&all);
        all.retain(|mount| visible.contains(&mount.id));
        Self(all)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Mount> {
        self.0.iter()
    }

    /// Returns the mount that contains a path.
    fn serving(&self, path: &Path) -> Option<&Mount> {
        let above = self.iter().filter(|mount| path.starts_with(&mount.point));
        above.max_by_key(|mount| mount.point.as_os_str().len())
    }

    /// Returns the mount point of a zone that contains `path`, or is below it.
    pub(crate) fn zone_around(&self, path: &Path) -> Option<&Path> {
        let below = self.iter().filter(|mount| mount.point.starts_with(path));
        let zone = self
            .serving(path)
            .into_iter()
            .chain(below)
            .find(|mount| mount.is_zone())?;
        Some(&zone.point)
    }

    /// Returns the other paths of `path` and its descendants: one group for the filesystem that
    /// contains `path`, and one for each mount below it.
    pub(super) fn aliases(&self, path: &Path) -> Vec<Vec<Alias>> {
        let own = self.serving(path).map(|mount| (path, mount));
        let below = self
            .iter()
            .filter(|mount| mount.point != path && mount.point.starts_with(path))
            .map(|mount| (mount.point.as_path(), mount));
        let tops = own.into_iter().chain(below);
        tops.map(|(top, mount)| self.aliases_on(mount, top))
            .collect()
    }

    /// Returns the paths at which other mounts of the same filesystem show `top` or a part of it.
    fn aliases_on(&self, own: &Mount, top: &Path) -> Vec<Alias> {
        let inside = moved(top, &own.point, &own.root);
        let others = self
            .iter()
            .filter(|mount| mount.device == own.device && mount.id != own.id);
        let alias = |mount: &Mount| {
            let (original, other) = if inside.starts_with(&mount.root) {
                (top.to_owned(), moved(&inside, &mount.root, &mount.point))
            } else if mount.root.starts_with(&inside) {
                (moved(&mount.root, &inside, top), mount.point.clone())
            } else {
                return None;
            };
            let is_reachable = self.serving(&other)?.id == mount.id;
            (is_reachable && other != original).then_some(Alias { original, other })
        };
        others.filter_map(alias).collect()
    }
}

/// Returns the ids of the mounts that are reachable by a path. A mount is covered by another on the
/// same mount point, and by a sibling mounted on an ancestor directory.
fn visible(all: &[Mount]) -> HashSet<String> {
    let ids: HashSet<_> = all.iter().map(|mount| mount.id.as_str()).collect();
    // Top-level mounts are stored under the key `None`.
    let mut children: HashMap<Option<&str>, Vec<&Mount>> = HashMap::new();
    for mount in all {
        let parent = Some(mount.parent.as_str());
        let parent = parent.filter(|parent| *parent != mount.id && ids.contains(parent));
        children.entry(parent).or_default().push(mount);
    }
    let mut visible = HashSet::new();
    let mut reached: Vec<Option<&Mount>> = vec![None];
    while let Some(mount) = reached.pop() {
        let below = children.remove(&mount.map(|mount| mount.id.as_str()));
        let below = below.unwrap_or_default();
        let points: HashSet<_> = below.iter().map(|child| child.point.as_path()).collect();
        let uncovered = mount.filter(|mount| !points.contains(mount.point.as_path()));
        visible.extend(uncovered.map(|mount| mount.id.clone()));
        for child in &below {
            let mut above = child.point.ancestors().skip(1);
            if !above.any(|directory| points.contains(directory)) {
                reached.push(Some(child));
            }
        }
    }
    visible
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = r"20 1 8:32 / / rw shared:1 - ext4 /dev/sdc rw
21 20 0:30 / /mnt/wslg rw - tmpfs none rw
22 21 8:32 / /mnt/wslg/distro ro master:1 - ext4 /dev/sdc rw
23 20 8:32 /home/ada/.ssh/id /srv/my\040key rw - ext4 /dev/sdc rw
24 20 8:48 /kept/aws /home/ada/.aws/sso rw - btrfs /dev/sdd rw
25 20 8:48 / /disk rw - btrfs /dev/sdd rw
26 20 8:32 /home /old/home rw - ext4 /dev/sdc rw
27 20 0:31 / /old rw - tmpfs none rw
28 20 8:32 /home /stacked rw - ext4 /dev/sdc rw
29 28 0:32 / /stacked rw - tmpfs none rw
30 20 8:32 /home /partly rw - ext4 /dev/sdc rw
31 30 0:33 / /partly/ada rw - tmpfs none rw
";

    fn other_paths(path: &str) -> Vec<String> {
        let groups = MountTable::parse(TABLE.as_bytes()).aliases(Path::new(path));
        let aliases = groups.into_iter().flatten();
        aliases.map(|it| it.other.display().to_string()).collect()
    }

    #[test]
    fn mounts_of_a_parent_and_of_a_child_are_found_unless_they_are_covered() {
        assert_eq!(
            other_paths("/home/ada/.ssh"),
            ["/mnt/wslg/distro/home/ada/.ssh", "/srv/my key"]
        );
    }

    #[test]
    fn the_source_of_a_mount_below_the_path_is_found() {
        assert_eq!(
            other_paths("/home/ada/.aws"),
            ["/mnt/wslg/distro/home/ada/.aws", "/disk/kept/aws"]
        );
        assert_eq!(other_paths("/home/ada/.aws/sso/a"), ["/disk/kept/aws/a"]);
    }
}
