//! Decides what is mounted where in a sandbox. The root is the view, mounted read-only, so a
//! command can reach only what the rules allow and the mounts listed here. This also covers the
//! machine's sockets, such as Docker's and the session bus, which have no listener when opened
//! through the view.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use nexus_kernel::Result;
use serde::{Deserialize, Serialize};

use crate::failure::Context;
use crate::files::real;
use crate::paths::{AnyPath, resolved};
use crate::rules::{Access, Rules};

/// The directories of programs and libraries. They bypass the view unless a rule applies to them.
pub(crate) const SYSTEM: [&str; 8] = [
    "/usr",
    "/bin",
    "/sbin",
    "/lib",
    "/lib32",
    "/lib64",
    "/nix/store",
    "/gnu/store",
];
/// The directories that are private to each run, with their names in the run's folder.
pub(crate) const PRIVATE: [(&str, &str); 2] = [("/tmp", "tmp"), ("/var/tmp", "var-tmp")];

#[derive(Deserialize, Serialize)]
pub(crate) struct Layout {
    /// An empty directory that the view is mounted on.
    pub(super) root: AnyPath,
    /// The mounts, with parents before children.
    pub(super) mounts: Vec<(AnyPath, Source)>,
    /// The command's terminal, if it has one.
    pub(crate) terminal: Option<AnyPath>,
    /// The command's working directory.
    pub(super) directory: AnyPath,
    /// Whether a rule may deny access to a file that its mount allows.
    pub(crate) checks_opens: bool,
    /// Files of the host that are shown read-only, each after the place that it is shown at.
    pub(crate) files: Vec<(AnyPath, AnyPath)>,
    /// Present if the sandbox gets a network of its own.
    pub(crate) network: Option<NetworkLayout>,
    pub(crate) limits: ResourceLimits,
}

#[derive(Deserialize, Serialize)]
pub(crate) struct NetworkLayout {
    /// The ports of the sandbox's loopback address that lead to the same ports of the host's.
    pub(crate) local_ports: Vec<u16>,
    /// Whether a rule may permit a connection to another machine.
    pub(crate) needs_redirection: bool,
}

/// The limits that each command gets with `setrlimit(2)`.
#[derive(Clone, Copy, Default, Deserialize, Serialize)]
pub(crate) struct ResourceLimits {
    pub(crate) memory: Option<u64>,
    pub(super) processes: Option<u64>,
}

#[derive(Deserialize, Serialize)]
pub(super) enum Source {
    /// The same path in the view, writable.
    View,
    /// The same path on the host, read-only.
    System,
    /// A host directory that is written directly, without staging.
    Own(AnyPath),
}

impl Layout {
    /// Computes the layout. `passage` is a path and a directory to mount there, which is written
    /// directly, without staging.
    pub(crate) fn new(
        folder: &Path,
        rules: &Rules,
        directory: &Path,
        passage: Option<(&Path, &Path)>,
    ) -> Result<Self> {
        let own = |name: &str| {
            let path = folder.join(name);
            let made = fs::create_dir_all(&path)
                .and_then(|()| fs::set_permissions(&path, Permissions::from_mode(0o1777)));
            made.could_not("create a folder for the run", &path)
                .map(|()| AnyPath(path))
        };
        let mut mounts = BTreeMap::new();
        for system in SYSTEM
            .map(Path::new)
            .into_iter()
            .filter(|system| real::is_directory(system))
        {
            let is_below = rules
                .all()
                .any(|(path, access)| access != Access::ReadOnly && path.starts_with(system));
            if !is_below && rules.verdict(system, &|_| true).access == Access::ReadOnly {
                mounts.insert(system.to_owned(), Source::System);
            }
        }
        for (path, name) in PRIVATE
            .into_iter()
            .filter(|(path, _)| Path::new(path).is_dir())
        {
            mounts.insert(resolved(Path::new(path)), Source::Own(own(name)?));
        }
        let is_widened = add_views(&mut mounts, rules);
        if let Some((place, source)) = passage {
            mounts.retain(|path, _| !path.starts_with(place));
            mounts.insert(place.to_owned(), Source::Own(AnyPath(source.to_owned())));
        }
        let is_plain = |(path, access): (&Path, Access)| {
            matches!(access, Access::Allow | Access::Hidden)
                || access == Access::ReadOnly && path.parent().is_none()
        };
        Ok(Self {
            root: own("root")?,
            mounts: mounts
                .into_iter()
                .map(|(path, source)| (AnyPath(path), source))
                .collect(),
            terminal: None,
            directory: AnyPath(directory.to_owned()),
            checks_opens: is_widened || !rules.all().all(is_plain),
            files: Vec::new(),
            network: None,
            limits: ResourceLimits::default(),
        })
    }

    /// Mounts real files read-only in place of the same files of the view.
    pub(crate) fn bypass(&mut self, files: Vec<PathBuf>) {
        for file in files {
            let around = self
                .mounts
                .iter()
                .rfind(|(place, _)| file.starts_with(&place.0));
            if matches!(around, None | Some((_, Source::View))) {
                self.mounts.push((AnyPath(file), Source::System));
            }
        }
    }
}

/// Adds writable mounts of the view where changes are allowed, and mounts where a private directory
/// covers a rule's path. Returns whether any mount covers more than its rule's path.
fn add_views(mounts: &mut BTreeMap<PathBuf, Source>, rules: &Rules) -> bool {
    let mut is_widened = false;
    for (path, access) in rules.paths().collect::<BTreeMap<_, _>>() {
        let mount_of = |path: &Path| path.ancestors().find_map(|above| mounts.get(above));
        let is_wanted = match (mount_of(path), access) {
            (Some(Source::View), _) | (_, Access::Hidden) => false,
            (Some(Source::Own(_)), _) | (_, Access::Allow | Access::Ask) => true,
            _ => false,
        };
        // The target of a symbolic link has its own rule.
        let Some(place) = path
            .ancestors()
            .find(|above| real::is_directory(above))
            .filter(|_| is_wanted && !path.is_symlink())
        else {
            continue;
        };
        if place == path || !mounts.contains_key(place) {
            is_widened |= place != path;
            mounts.insert(place.to_owned(), Source::View);
        }
    }
    is_widened
}
