//! Finds the real repository that a directory belongs to, and its checkouts and state files, as
//! gitrepository-layout(5) describes them.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::file_state::{FileState, Stamp};
use crate::files::real;
use crate::paths::{self, parent, resolved};

/// The directories and files that hold state, apart from those with names in capitals.
const STATE: [&str; 12] = [
    "refs",
    "logs",
    "reftable",
    "worktrees",
    "rebase-merge",
    "rebase-apply",
    "sequencer",
    "index",
    "sharedindex",
    "packed-refs",
    "shallow",
    "gc",
];
/// The maximum size of a file that names another path or a commit.
const POINTER_BYTES_MAX: u64 = 64 << 10;

/// Marks a repository as pinned. It is stored in the stage's entry for the repository's directory.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct Pin {
    /// When the state files were copied, by the filesystem's clock.
    pub(crate) time: i64,
    pub(crate) checkouts: Vec<Checkout>,
}

/// The main working tree of a repository, or a linked one.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct Checkout {
    /// The directory of its `HEAD` and index, relative to the repository.
    #[serde(with = "paths::escaped")]
    pub(crate) git_dir: PathBuf,
    #[serde(with = "paths::escaped")]
    pub(crate) work_tree: PathBuf,
    /// The value of [`position`] when the checkout was found.
    pub(crate) position: String,
}

/// A real repository.
pub(crate) struct Repository {
    /// The directory that has the objects and refs.
    pub(crate) directory: PathBuf,
    main_work_tree: Option<PathBuf>,
}

impl Repository {
    /// Returns the repository that `directory` is the git directory or the top of a working tree of.
    pub(crate) fn at(directory: &Path) -> Option<Self> {
        let (git_dir, work_tree) = match git_dir_of(directory) {
            Some(git_dir) => (git_dir, Some(directory)),
            None => (directory.to_owned(), None),
        };
        real::metadata(&git_dir.join("HEAD")).ok()??;
        let common = path_in(&git_dir, "commondir", "").unwrap_or_else(|| git_dir.clone());
        let has = |name| common.join(name).is_dir();
        (has("objects") && has("refs")).then(|| Self {
            main_work_tree: match work_tree.filter(|_| common == git_dir) {
                Some(work_tree) => Some(work_tree.to_owned()),
                None => main_work_tree(&common),
            },
            directory: common,
        })
    }

    pub(crate) fn checkouts(&self) -> Vec<Checkout> {
        let linked = real::names(&self.directory.join("worktrees")).unwrap_or_default();
        let linked = linked.into_iter().filter_map(|name| {
            let git_dir = Path::new("worktrees").join(name);
            let link = path_in(&self.directory.join(&git_dir), "gitdir", "")?;
            Some((git_dir, parent(&link).to_owned()))
        });
        let main = self.main_work_tree.clone().map(|top| (PathBuf::new(), top));
        let checkout = |(git_dir, work_tree): (PathBuf, PathBuf)| Checkout {
            position: position(&self.directory, &git_dir),
            git_dir,
            work_tree,
        };
        main.into_iter().chain(linked).map(checkout).collect()
    }

    /// Returns the repositories of the submodules, but not those of their submodules.
    pub(crate) fn submodules(&self) -> Vec<Self> {
        let (mut found, mut ahead) = (Vec::new(), vec![self.directory.join("modules")]);
        while let Some(directory) = ahead.pop() {
            match Self::at(&directory) {
                Some(repository) => found.push(repository),
                None => {
                    let names = real::names(&directory).unwrap_or_default();
                    ahead.extend(names.iter().map(|name| directory.join(name)));
                }
            }
        }
        found.retain(|it| {
            it.directory != self.directory && it.directory.starts_with(&self.directory)
        });
        found
    }
}

/// Returns the git directory that the `.git` entry of a directory is or names.
fn git_dir_of(directory: &Path) -> Option<PathBuf> {
    let entry = directory.join(".git");
    match real::metadata(&entry).ok()??.is_file() {
        true => path_in(directory, ".git", "gitdir: "),
        false => Some(resolved(&entry)),
    }
}

fn main_work_tree(repository: &Path) -> Option<PathBuf> {
    if repository.ends_with(".git") {
        return Some(parent(repository).to_owned());
    }
    // The repository of a submodule names its working tree in `core.worktree`.
    let config = read(&repository.join("config"))?;
    let config = String::from_utf8_lossy(&config);
    let mut values = config
        .lines()
        .filter_map(|line| line.trim().strip_prefix("worktree = "));
    Some(resolved(&repository.join(values.next()?.trim_matches('"'))))
}

fn read(file: &Path) -> Option<Vec<u8>> {
    let (file, mut bytes) = (real::open(file).ok()?, Vec::new());
    file.take(POINTER_BYTES_MAX).read_to_end(&mut bytes).ok()?;
    Some(bytes)
}

/// Reads a file that contains `label` and a path, which may be relative to the file's directory.
fn path_in(directory: &Path, file: &str, label: &str) -> Option<PathBuf> {
    let bytes = read(&directory.join(file))?;
    let path = bytes.strip_prefix(label.as_bytes())?.trim_ascii_end();
    Some(resolved(&directory.join(OsStr::from_bytes(path))))
}

/// Returns a text that changes whenever the real `HEAD` of a checkout moves. It is much cheaper than
/// asking git.
pub(crate) fn position(repository: &Path, git_dir: &Path) -> String {
    let text = |file: &Path| String::from_utf8_lossy(&read(file).unwrap_or_default()).into_owned();
    let own = repository.join(git_dir);
    let head = text(&own.join("HEAD"));
    let branch = head
        .strip_prefix("ref: ")
        .map(|name| text(&repository.join(name.trim())));
    let packed = real::metadata(&repository.join("packed-refs"))
        .ok()
        .flatten();
    let tables = [repository, &own].map(|top| text(&top.join("reftable/tables.list")));
    format!(
        "{head}{branch:?}{:?}{tables:?}",
        packed.as_ref().map(Stamp::of)
    )
}

/// Returns whether a path, relative to its repository, is a state file or a directory of them.
pub(crate) fn is_state(path: &Path) -> bool {
    let first = path
        .iter()
        .next()
        .and_then(OsStr::to_str)
        .unwrap_or_default();
    let stem = first.split('.').next().unwrap_or_default();
    STATE.contains(&stem) || is_capitals(stem)
}

/// Returns whether a name is like `HEAD` or `MERGE_MSG`.
pub(crate) fn is_capitals(name: &str) -> bool {
    !name.is_empty()
        && name
            .bytes()
            .all(|byte| byte.is_ascii_uppercase() || byte == b'_')
}

/// State files and their directories, by their paths relative to the repository.
pub(crate) type StateFiles = BTreeMap<PathBuf, FileState>;

/// Lists the real state files of a repository, including lock files.
pub(crate) fn real_state(repository: &Path) -> io::Result<StateFiles> {
    let (mut found, mut ahead) = (StateFiles::new(), vec![PathBuf::new()]);
    while let Some(directory) = ahead.pop() {
        for name in real::names(&repository.join(&directory))? {
            let path = directory.join(name);
            if is_state(&path)
                && let Some(state) = real::thing(&repository.join(&path))?
            {
                ahead.extend(state.is_directory().then(|| path.clone()));
                found.insert(path, state);
            }
        }
    }
    Ok(found)
}

pub(crate) fn is_lock_file(path: &Path) -> bool {
    path.extension().is_some_and(|ending| ending == "lock")
}
