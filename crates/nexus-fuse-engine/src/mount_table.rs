//! [`MountTable`]: parses `/proc/self/mountinfo` (see `proc_pid_mountinfo(5)`), and finds the zones in it.

use std::collections::{HashMap, HashSet};
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use nexus_kernel::{Error, Result};

/// The source of a mounted zone.
pub(crate) const NAME: &str = "nexus";
const MOUNTINFO: &str = "/proc/self/mountinfo";
/// The maximum number of symbolic links to follow.
const LINKS_MAX: usize = 40;

/// A directory or file of a filesystem, attached to the tree.
pub struct MountEntry {
    /// The kernel's number for the mount.
    pub id: String,
    parent: String,
    /// The filesystem, as `major:minor`.
    pub device: String,
    /// The path within the filesystem that is mounted: `/`, unless this is a bind mount.
    pub root: PathBuf,
    /// Where it is attached.
    pub point: PathBuf,
    /// The filesystem's type, source and options.
    pub filesystem: Vec<String>,
}

/// The mounts that no other mount covers.
pub struct MountTable(Vec<MountEntry>);

impl MountEntry {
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
        matches!(&self.filesystem[..], [kind, source, ..] if kind.starts_with("fuse") && source == NAME)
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
    /// Reads the mounts that this process sees.
    ///
    /// # Errors
    ///
    /// `Unavailable` if `/proc` is not mounted.
    pub fn read() -> Result<Self> {
        let text = std::fs::read(MOUNTINFO).map_err(|error| {
            Error::unavailable("could not read the mount table; mount /proc")
                .with("path", MOUNTINFO)
                .because(error)
        })?;
        Ok(Self::parse(&text))
    }

    /// Parses the text of a mount table.
    #[must_use]
    pub fn parse(text: &[u8]) -> Self {
        let lines = text.split(|byte| *byte == b'\n');
        let mut all: Vec<_> = lines.filter_map(MountEntry::parse).collect();
        let visible = visible(&all);
        all.retain(|mount| visible.contains(&mount.id));
        Self(all)
    }

    /// Returns the mounts in the kernel's order.
    pub fn iter(&self) -> impl Iterator<Item = &MountEntry> {
        self.0.iter()
    }

    /// Returns the mount that contains a path.
    #[must_use]
    pub fn serving(&self, path: &Path) -> Option<&MountEntry> {
        let above = self.iter().filter(|mount| path.starts_with(&mount.point));
        above.max_by_key(|mount| mount.point.as_os_str().len())
    }

    /// Returns the mount point of the zone that is mounted on a directory. It follows symbolic links without accessing
    /// the mount itself, which may not respond.
    #[must_use]
    pub fn zone_at(&self, directory: &Path) -> Option<PathBuf> {
        let mut path = std::path::absolute(directory).ok()?;
        for _ in 0..LINKS_MAX {
            let above = path.parent().and_then(|it| it.canonicalize().ok());
            if let Some((above, name)) = above.zip(path.file_name()) {
                path = above.join(name);
            }
            if self.iter().any(|it| it.point == path && it.is_zone()) {
                return Some(path);
            }
            path = path.with_file_name(std::fs::read_link(&path).ok()?);
        }
        None
    }

    /// Returns the mount point of a zone that contains `path`, or is below it.
    #[must_use]
    pub fn zone_around(&self, path: &Path) -> Option<&Path> {
        let below = self.iter().filter(|mount| mount.point.starts_with(path));
        let zone = self
            .serving(path)
            .into_iter()
            .chain(below)
            .find(|mount| mount.is_zone())?;
        Some(&zone.point)
    }
}

/// Returns the ids of the mounts that are reachable by a path. A mount is covered by another on the
/// same mount point, and by a sibling mounted on an ancestor directory.
fn visible(all: &[MountEntry]) -> HashSet<String> {
    let ids: HashSet<_> = all.iter().map(|mount| mount.id.as_str()).collect();
    // Top-level mounts are stored under the key `None`.
    let mut children: HashMap<Option<&str>, Vec<&MountEntry>> = HashMap::new();
    for mount in all {
        let parent = Some(mount.parent.as_str());
        let parent = parent.filter(|parent| *parent != mount.id && ids.contains(parent));
        children.entry(parent).or_default().push(mount);
    }
    let mut visible = HashSet::new();
    let mut reached: Vec<Option<&MountEntry>> = vec![None];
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
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt;

    use super::*;

    #[test]
    fn zones_are_told_from_other_mounts() {
        let table = MountTable::parse(
            b"\
20 1 8:32 / / rw - ext4 /dev/sda rw
21 20 0:30 / /mnt/a rw - fuse.nexus nexus rw
22 20 0:31 / /mnt/other rw - fuse.other other rw
23 20 0:32 / /mnt/with\\040blank\\134 rw - fuse nexus rw
24 20 0:33 / /mnt/\xff rw - fuse.nexus nexus rw
25 20 0:34 / /mnt/covered rw - fuse.nexus nexus rw
26 25 0:35 / /mnt/covered rw - tmpfs none rw
",
        );
        let is_zone = |path: &[u8]| table.zone_at(Path::new(OsStr::from_bytes(path))).is_some();
        assert!(is_zone(b"/mnt/a") && is_zone(b"/mnt/with blank\\") && is_zone(b"/mnt/\xff"));
        assert!(!is_zone(b"/mnt/other") && !is_zone(b"/mnt/covered") && !is_zone(b"/mnt/a/b"));
    }
}
