//! Finds the folders that belong to the home folder or the project, but are stored elsewhere.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::files::real;
use crate::git::layout::Repository;
use crate::paths::{Places, resolved};

/// The folders of the home folder whose entries people move to another disk.
const PARENTS: [&str; 5] = ["", ".local", ".local/share", ".config", ".cache"];
/// A link to one of these is not a moved folder. They stay private or read-only.
const SYSTEM: [&str; 9] = [
    "/tmp",
    "/var/tmp",
    "/proc",
    "/sys",
    "/dev",
    "/run/user",
    "/etc",
    "/usr",
    "/nix",
];

/// Returns the user's own folders that links in the home folder lead to, and the repository of a
/// project that is a linked working tree.
pub(super) fn writable_elsewhere(places: &Places, project: &Path) -> Vec<PathBuf> {
    let mut targets = Vec::new();
    for parent in PARENTS
        .map(|name| places.home.join(name))
        .iter()
        .filter(|_| places.home.parent().is_some())
    {
        let entries = std::fs::read_dir(parent).into_iter().flatten().flatten();
        let links = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_symlink()));
        targets.extend(links.map(|link| resolved(&link.path())));
    }
    let is_system = |target: &Path| {
        SYSTEM
            .iter()
            .any(|it| target.starts_with(it) || Path::new(it).starts_with(target))
    };
    targets.retain(|target| !is_system(target) && !places.home.starts_with(target));
    // The repository must name the project too, because anybody could have written the `.git` file.
    let repository = Repository::at(project).filter(|it| {
        it.checkouts()
            .iter()
            .any(|it| it.work_tree == project && it.git_dir != Path::new(""))
    });
    targets.extend(repository.map(|it| it.directory));
    let me = rustix::process::geteuid().as_raw();
    targets.retain(|target| matches!(real::metadata(target), Ok(Some(found)) if found.is_dir() && found.uid() == me));
    targets
}
