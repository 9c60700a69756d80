//! Git repositories in a run.
//!
//! When a run first changes a repository or its files, it *pins* the repository: it copies the
//! *state files*, which are `HEAD`, the refs, their logs and the index. Git in the run then works on
//! these copies, whatever is committed outside. A keep merges the run's state with the real one, as a
//! fetch would.
//!
//! | module | purpose |
//! | --- | --- |
//! | `layout` | finds repositories and their checkouts |
//! | `pinning` | gives a run a consistent view of a repository |
//! | `scratch` | runs git on temporary copies of the state files |
//! | `fetching` | plans the keep of a repository |
//! | `commits`, `ignored`, `worktrees` | what a review shows and leaves out |
//! | `references`, `outside` | for runs in place: the files of branches and tags; a repository outside the project |

use std::path::Path;

mod commits;
pub(crate) mod fetching;
pub(crate) mod ignored;
pub(crate) mod layout;
mod outside;
mod pinning;
pub(crate) mod references;
mod scratch;
mod worktrees;

/// Returns the `.git` directory that contains a path, if any.
pub(crate) fn directory_of(path: &Path) -> Option<&Path> {
    path.ancestors().find(|above| above.ends_with(".git"))
}

/// Returns the git directory of the innermost repository that contains a path: a submodule's, or else `.git`.
pub(crate) fn repository_of(path: &Path) -> Option<&Path> {
    repository_by(path, Path::exists)
}

/// Works like [`repository_of`], with the files for which `exists` holds. The name of a submodule may have any number
/// of components, so only its entries show where its git directory is.
pub(crate) fn repository_by(path: &Path, exists: impl Fn(&Path) -> bool) -> Option<&Path> {
    let top = directory_of(path)?;
    let is_in_modules = |directory: &&Path| {
        let inside = directory.strip_prefix(top);
        inside.is_ok_and(|it| it.iter().any(|name| name == "modules"))
    };
    let has_layout = |directory: &&Path| {
        let mut names = ["HEAD", "objects", "refs"].into_iter();
        names.all(|name| exists(&directory.join(name)))
    };
    let submodule = path.ancestors().take_while(is_in_modules).find(has_layout);
    submodule.or(Some(top))
}

/// Returns whether a path is a git object, or a directory of them. Objects are content-addressed, so
/// an extra one is harmless.
pub(crate) fn is_object(path: &Path) -> bool {
    let is_git = |above: &Path| above.as_os_str().as_encoded_bytes().ends_with(b".git");
    let is_store = |above: &Path| above.ends_with("objects") && above.ancestors().any(is_git);
    let is_name =
        |name: &str| name == "pack" || name.len() == 2 && u8::from_str_radix(name, 16).is_ok();
    path.ancestors().take(2).any(|directory| {
        let name = directory.file_name().and_then(|name| name.to_str());
        name.is_some_and(is_name) && directory.parent().is_some_and(is_store)
    })
}

/// Returns whether a path is one of git's lock files. A run never sees the real ones.
pub(crate) fn is_lock(path: &Path) -> bool {
    path.extension().is_some_and(|ending| ending == "lock") && directory_of(path).is_some()
}

pub(crate) fn is_index(path: &Path) -> bool {
    path.ends_with("index") && directory_of(path).is_some()
}

/// Returns the entries of a git index without their timestamps and inode numbers, which even
/// `git status` rewrites. Returns `None` for a split index, version 4, or a SHA-256 repository
/// (gitformat-index(5)).
pub(crate) fn staged(index: &[u8]) -> Option<Vec<u8>> {
    const MODE: std::ops::Range<usize> = 24..28;
    const HASH_AT: usize = 40;
    const HASH_BYTES: usize = 20;
    const NAME_AT: usize = HASH_AT + HASH_BYTES + 2;

    let (head, mut rest) = index.split_first_chunk::<12>()?;
    let [b'D', b'I', b'R', b'C', 0, 0, 0, 2 | 3, count @ ..] = *head else {
        return None;
    };
    let mut staged = Vec::new();
    for _ in 0..u32::from_be_bytes(count) {
        let has_more_flags = rest.get(NAME_AT - 2)? & 0x40 != 0;
        let name = NAME_AT + if has_more_flags { 2 } else { 0 };
        let end = name + rest.get(name..)?.iter().position(|byte| *byte == 0)?;
        staged.extend([&rest[MODE], &rest[HASH_AT..=end]].concat());
        rest = rest.get((end + 1).next_multiple_of(8)..)?;
    }
    // Extensions whose names start with a capital letter are optional and can be skipped.
    while rest.len() > HASH_BYTES {
        let (&[name, _, _, _, length @ ..], after) = rest.split_first_chunk::<8>()?;
        rest = after
            .get(u32::from_be_bytes(length) as usize..)
            .filter(|_| name.is_ascii_uppercase())?;
    }
    (rest.len() == HASH_BYTES).then_some(staged)
}
