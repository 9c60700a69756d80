//! Applies access rules to Windows drives under WSL: hides the secrets in Windows home folders, and
//! matches case-insensitive and short names.

use std::collections::{BTreeSet, HashMap};
use std::path::{Path, PathBuf};

use nexus_fuse_engine::{MountEntry, MountTable};

use super::{Access, Rule};
use crate::files::real;
use crate::paths::Places;

/// WSL mounts the drive `C:` as `c` in this directory, unless it is configured otherwise.
const USUAL_PARENT: &str = "/mnt";
/// The locations of secrets that exist only on Windows. `AppData` contains browser profiles, the
/// credential store and the equivalent of `~/.config`.
const SECRETS: [&str; 3] = ["AppData", "NTUSER.DAT", "_netrc"];

/// The Windows drives of this machine.
pub(super) struct Windows {
    drives: Vec<PathBuf>,
}

impl Windows {
    pub(super) fn find(mounts: &MountTable) -> Self {
        let names = real::names(Path::new(USUAL_PARENT)).unwrap_or_default();
        let is_letter = |name: &[u8]| matches!(name, [b'a'..=b'z']);
        let usual = names
            .iter()
            .filter(|name| is_letter(name.as_encoded_bytes()))
            .map(|letter| Path::new(USUAL_PARENT).join(letter))
            .filter(|drive| real::is_directory(&drive.join("Users")));
        let mounted = mounts.iter().filter(|mount| is_drive(mount));
        let drives: BTreeSet<_> = usual.chain(mounted.map(|it| it.point.clone())).collect();
        Self {
            drives: drives.into_iter().collect(),
        }
    }

    pub(super) fn drives(&self) -> &[PathBuf] {
        &self.drives
    }

    /// Returns rules that hide, in every Windows home folder, the paths that `rules` hide in the
    /// user's home.
    pub(super) fn secrets<'a>(
        &self,
        places: &'a Places,
        rules: impl Iterator<Item = &'a Rule>,
    ) -> Vec<Rule> {
        let hidden = rules.filter(|rule| rule.access == Access::Hidden);
        let in_home: Vec<_> = hidden
            .map(|rule| &rule.path)
            .chain([&places.config])
            .filter_map(|path| path.strip_prefix(&places.home).ok())
            .filter(|rest| !rest.as_os_str().is_empty())
            .chain(SECRETS.map(Path::new))
            .collect();
        let mut secrets = Vec::new();
        for users in self.drives.iter().map(|drive| drive.join("Users")) {
            // If this user cannot list the folder, its home folders cannot be found and are
            // skipped.
            let names = real::names(&users).unwrap_or_default();
            let homes = names.iter().map(|name| users.join(name));
            for home in homes.filter(|home| real::is_directory(home)) {
                secrets.extend(in_home.iter().map(|rest| Rule {
                    access: Access::Hidden,
                    path: home.join(rest),
                }));
            }
        }
        secrets
    }
}

/// WSL 1 has the type `drvfs`. WSL 2 has `9p`, with `drvfs` as its source or among its options.
fn is_drive(mount: &MountEntry) -> bool {
    let is_wsl = |field: &String| field == "drvfs" || field.contains("aname=drvfs");
    let is_ntfs = |kind: &String| kind.starts_with("ntfs");
    mount.filesystem.iter().any(is_wsl) || mount.filesystem.first().is_some_and(is_ntfs)
}

/// Matches rules on Windows' drives, where `.SSH` and the short name `SSH~1` both open `.ssh`.
#[derive(Clone, Default)]
pub(super) struct IgnoredCase {
    drives: Vec<PathBuf>,
    /// The rules for paths on the drives, by their paths in lower case.
    rules: HashMap<PathBuf, Access>,
}

impl IgnoredCase {
    pub(super) fn new<'a>(
        drives: &[PathBuf],
        rules: impl Iterator<Item = (&'a Path, Access)>,
    ) -> Self {
        let mut ignored = Self {
            drives: drives.to_vec(),
            rules: HashMap::new(),
        };
        for (path, access) in rules {
            // Of two rules that differ only in case, the stricter one holds for other spellings.
            if let Some(path) = ignored.lowercase(path) {
                let known = ignored.rules.entry(path).or_insert(access);
                if access.is_within(*known) {
                    *known = access;
                }
            }
        }
        ignored
    }

    /// The path in lower case, if it is on a drive.
    pub(super) fn lowercase(&self, path: &Path) -> Option<PathBuf> {
        let is_on_drive = self.drives.iter().any(|drive| path.starts_with(drive));
        is_on_drive.then(|| lowercase(path))
    }

    /// Returns the rule for a path in [lower case](Self::lowercase). A short name may refer to any
    /// file, so it is hidden.
    pub(super) fn access(&self, path: &Path) -> Option<Access> {
        let short = || is_short_name(path).then_some(Access::Hidden);
        self.rules.get(path).copied().or_else(short)
    }

    /// Whether `path` is `base` or below it, in any spelling.
    pub(super) fn is_below(&self, path: &Path, base: &Path) -> bool {
        let in_other_case = |path: PathBuf| path.starts_with(lowercase(base));
        path.starts_with(base) || self.lowercase(path).is_some_and(in_other_case)
    }
}

fn lowercase(path: &Path) -> PathBuf {
    path.to_string_lossy().to_lowercase().into()
}

/// Whether the last name has the form of a generated 8.3 name, such as `SSH~1` or `CREDEN~2.TOM`.
fn is_short_name(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let (stem, extension) = name.split_once('.').unwrap_or((&name, ""));
    let number = stem.rsplit_once('~').map_or("", |(_, number)| number);
    stem.chars().count() <= 8
        && extension.chars().count() <= 3
        && !number.is_empty()
        && number.bytes().all(|digit| digit.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn drives_are_recognised_wherever_they_are_mounted() {
        let table = MountTable::parse(
            br"20 1 8:32 / / rw - ext4 /dev/sdc rw
21 20 0:52 / /c rw,noatime - 9p C:\134 rw,dirsync,aname=drvfs;path=C:\;uid=1000
22 20 0:53 / /win/d rw - drvfs D:\134 rw,case=off
23 20 0:54 / /e rw shared:4 - 9p drvfs rw
24 20 0:55 / /usr/lib/wsl/drivers ro - 9p drivers ro,aname=drivers
25 20 8:3 / /media/windows ro - ntfs3 /dev/sda3 ro
",
        );
        let drives = table.iter().filter(|mount| is_drive(mount));
        let points: Vec<_> = drives.map(|mount| mount.point.as_path()).collect();
        assert_eq!(
            points,
            ["/c", "/win/d", "/e", "/media/windows"].map(Path::new)
        );
    }
}
