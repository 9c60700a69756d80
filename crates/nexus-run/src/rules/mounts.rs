//! Finds the other paths at which mounts show a file.

use std::path::{Path, PathBuf};

use nexus_fuse_engine::{MountEntry, MountTable};

use crate::paths::moved;

/// Two paths of the same file or directory.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Alias {
    pub(super) original: PathBuf,
    pub(super) other: PathBuf,
}

/// Returns the other paths of `path` and its descendants: one group for the filesystem that
/// contains `path`, and one for each mount below it.
pub(super) fn aliases(mounts: &MountTable, path: &Path) -> Vec<Vec<Alias>> {
    let own = mounts.serving(path).map(|mount| (path, mount));
    let below = mounts
        .iter()
        .filter(|mount| mount.point != path && mount.point.starts_with(path))
        .map(|mount| (mount.point.as_path(), mount));
    let tops = own.into_iter().chain(below);
    tops.map(|(top, mount)| aliases_on(mounts, mount, top))
        .collect()
}

/// Returns the paths at which other mounts of the same filesystem show `top` or a part of it.
fn aliases_on(mounts: &MountTable, own: &MountEntry, top: &Path) -> Vec<Alias> {
    let inside = moved(top, &own.point, &own.root);
    let others = mounts
        .iter()
        .filter(|mount| mount.device == own.device && mount.id != own.id);
    let alias = |mount: &MountEntry| {
        let (original, other) = if inside.starts_with(&mount.root) {
            (top.to_owned(), moved(&inside, &mount.root, &mount.point))
        } else if mount.root.starts_with(&inside) {
            (moved(&mount.root, &inside, top), mount.point.clone())
        } else {
            return None;
        };
        let is_reachable = mounts.serving(&other)?.id == mount.id;
        (is_reachable && other != original).then_some(Alias { original, other })
    };
    others.filter_map(alias).collect()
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
        let groups = aliases(&MountTable::parse(TABLE.as_bytes()), Path::new(path));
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
