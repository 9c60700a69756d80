//! Turns the work that a run has not committed into a commit.

use std::collections::HashSet;
use std::ffi::OsStr;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use nexus_kernel::Result;

use crate::failure::Context;
use crate::file_state::{Body, FileState, is_directory};
use crate::git::ignored::Ignored;
use crate::git::scratch::{Git, Scratch, as_text, output, succeeded};
use crate::paths::parent;
use crate::run::Run;
use crate::stage::Entry;

/// The path of a changed file in its working tree, and its state in the run unless it was removed.
pub(super) type Work = (PathBuf, Option<FileState>);

/// Returns the changed files of a working tree that git would commit. Adds their paths to `committed`,
/// together with the directories in which nothing else has changed.
pub(super) fn files(
    run: &Run,
    work_tree: &Path,
    committed: &mut HashSet<PathBuf>,
) -> Result<Vec<Work>> {
    let stage = &run.state.stage;
    let is_nested = |path: &Path| {
        let mut above = path.ancestors().take_while(|above| *above != work_tree);
        above.any(|top| {
            let git = top.join(".git");
            top.ends_with(".git") || stage.get(&git).is_some() || git.exists()
        })
    };
    // A repository that contains the whole home folder is meant for a few files only.
    let is_selective = run.places.home.starts_with(work_tree);
    let (mut ignored, mut work, mut needed) = (Ignored::new(run), Vec::new(), HashSet::new());
    let entries: Vec<_> = stage
        .below(work_tree)
        .filter(|(path, _)| *path != work_tree)
        .collect();
    for (path, entry) in entries.into_iter().rev() {
        let is_folder = is_directory(entry.now.as_ref().or(entry.before.as_ref()));
        // The logs of a database go with it, whatever git ignores.
        let database = Some(stage.unit_of(path))
            .filter(|it| stage.files_of(it).len() > 1 && run.is_database(it));
        if needed.contains(path.as_path())
            || ignored
                .tree_of(database.unwrap_or(path), is_folder)?
                .is_some()
            || is_nested(path)
            || (is_selective || edits_file(entry)) && !ignored.is_tracked(path)?
        {
            needed.extend(parent(path).ancestors());
            continue;
        }
        committed.insert(path.clone());
        let change = match database {
            Some(database) if database != path => continue,
            Some(_) => run
                .folded(path)
                .could_not("apply the log of a database", path)?,
            None if run.is_placeholder(path) => continue,
            None => entry.change_at(path),
        };
        let has_file = entry
            .before
            .iter()
            .chain(&entry.now)
            .any(|it| !it.is_directory());
        if has_file
            && run
                .contents
                .matters(&change)
                .could_not("compare a file", path)?
        {
            let now = change.to.filter(|it| it.git_mode().is_some());
            work.push((path.strip_prefix(work_tree).unwrap_or(path).to_owned(), now));
        }
    }
    Ok(work)
}

/// Returns whether a file was there before the run. If git does not track it, the user has chosen not to commit it.
fn edits_file(entry: &Entry) -> bool {
    entry.now.is_some() && entry.before.as_ref().is_some_and(FileState::is_file)
}

/// Commits `files` on top of `head`. Returns the new commit, or `head` if it already has them, and the
/// files that were left out because they need a filter, which is a program that the run could choose.
pub(super) fn commit(
    scratch: &Scratch<'_>,
    git: &Git,
    head: Option<&str>,
    files: &[Work],
) -> Result<(Option<String>, Vec<PathBuf>)> {
    let (index, tree) = (
        git.directory.join("index-of-work"),
        git.directory.join("work"),
    );
    write_files(scratch.run, &tree, files).could_not("copy the run's files for git", &tree)?;
    let in_tree = |arguments: &[&str], input: &[u8]| {
        let mut command = git.command();
        command
            .env("GIT_INDEX_FILE", &index)
            .env("GIT_WORK_TREE", &tree)
            .current_dir(&tree);
        succeeded(output(
            command.args(["-c", "core.safecrlf=false"]).args(arguments),
            input,
        )?)
    };
    let list = |paths: &mut dyn Iterator<Item = &Work>| {
        Vec::from_iter(paths.flat_map(|(path, _)| [path.as_os_str().as_bytes(), b"\0"].concat()))
    };
    in_tree(&["read-tree", head.unwrap_or(&git.empty_tree()?)], b"")?;
    let before = in_tree(&["write-tree", "--missing-ok"], b"")?;
    let attributes = in_tree(
        &["check-attr", "-z", "--stdin", "filter"],
        &list(&mut files.iter().filter(|it| it.1.is_some())),
    )?;
    let attributes: Vec<_> = attributes.split(|byte| *byte == 0).collect();
    let filtered = attributes
        .chunks_exact(3)
        .filter(|it| it[2] != b"unspecified" && it[2] != b"unset");
    let filtered: Vec<PathBuf> = filtered.map(|it| OsStr::from_bytes(it[0]).into()).collect();
    // Removing a `.gitattributes` must not bring a filter to life either.
    let info = git.repository.join("info");
    let written =
        fs::create_dir_all(&info).and_then(|()| fs::write(info.join("attributes"), "* -filter\n"));
    written.could_not("write a file", &info)?;
    in_tree(
        &["update-index", "--force-remove", "-z", "--stdin"],
        &list(&mut files.iter().filter(|it| it.1.is_none())),
    )?;
    let mut added = files
        .iter()
        .filter(|(path, now)| now.is_some() && !filtered.contains(path));
    in_tree(
        &["update-index", "--add", "--replace", "-z", "--stdin"],
        &list(&mut added),
    )?;
    fs::remove_file(info.join("attributes")).could_not("remove a file", &info)?;
    let after = in_tree(&["write-tree", "--missing-ok"], b"")?;
    if after == before {
        return Ok((head.map(str::to_owned), filtered));
    }
    let (message, after) = (message(scratch.run), as_text(&after));
    let mut arguments = vec!["commit-tree", "--no-gpg-sign", "-m", &message, &after];
    arguments.extend(head.into_iter().flat_map(|head| ["-p", head]));
    // The user may have told git no name.
    let anonymous = [
        "-c",
        "user.name=nexus run",
        "-c",
        "user.email=nexus@localhost",
    ];
    let committed = git
        .text(&arguments, "")
        .or_else(|_| git.text(&[&anonymous[..], &arguments].concat(), ""))?;
    Ok((Some(committed), filtered))
}

pub(super) fn message(run: &Run) -> String {
    format!("Uncommitted work of the run {}", run.name)
}

/// Writes the files to a new working tree. No file is below a link, because that is not so in the run.
fn write_files(run: &Run, tree: &Path, files: &[Work]) -> io::Result<()> {
    fs::create_dir(tree)?;
    for (path, now) in files
        .iter()
        .filter_map(|(path, now)| Some((tree.join(path), now.as_ref()?)))
    {
        fs::create_dir_all(parent(&path))?;
        match (&now.body, now.content()) {
            (Body::Link(target), _) => symlink(target, &path)?,
            (_, content) => {
                fs::copy(
                    run.contents.path(content.ok_or(io::ErrorKind::NotFound)?),
                    &path,
                )?;
                fs::set_permissions(&path, Permissions::from_mode(0o600 | now.mode & 0o100))?;
            }
        }
    }
    Ok(())
}
