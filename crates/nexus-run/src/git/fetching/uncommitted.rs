//! Turns the work that a run has not committed into a commit.

use std::collections::HashSet;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use nexus_kernel::Result;

use crate::failure::Context;
use crate::file_state::{Body, FileState, is_directory};
use crate::git::ignored::Ignored;
use crate::git::scratch::{Git, Scratch, as_text, output, succeeded};
use crate::paths::parent;
use crate::run::Run;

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
        if needed.contains(path.as_path())
            || ignored.tree_of(path, is_folder)?.is_some()
            || is_nested(path)
            || is_selective && !ignored.is_tracked(path)?
        {
            needed.extend(parent(path).ancestors());
            continue;
        }
        committed.insert(path.clone());
        let has_file = entry
            .before
            .iter()
            .chain(&entry.now)
            .any(|it| !it.is_directory());
        if has_file
            && run
                .contents
                .matters(&entry.change_at(path))
                .could_not("compare a file", path)?
        {
            let now = entry.now.clone().filter(|it| it.git_mode().is_some());
            work.push((path.strip_prefix(work_tree).unwrap_or(path).to_owned(), now));
        }
    }
    Ok(work)
}

/// Commits `files` on top of `head`, and returns the new commit, or `head` if it already has them.
pub(super) fn commit(
    scratch: &Scratch<'_>,
    git: &Git,
    head: Option<&str>,
    files: &[Work],
) -> Result<Option<String>> {
    let index = git.directory.join("index-of-work");
    let with_index = |arguments: &[&str], input: &[u8]| {
        let output = output(
            git.command().env("GIT_INDEX_FILE", &index).args(arguments),
            input,
        )?;
        succeeded(output).map(|bytes| as_text(&bytes))
    };
    let empty = git.empty_tree()?;
    with_index(&["read-tree", head.unwrap_or(&empty)], b"")?;
    let before = with_index(&["write-tree", "--missing-ok"], b"")?;
    with_index(
        &["update-index", "-z", "--index-info"],
        &index_lines(scratch.run, git, files, empty.len())?,
    )?;
    let tree = with_index(&["write-tree", "--missing-ok"], b"")?;
    if tree == before {
        return Ok(head.map(str::to_owned));
    }
    let message = format!("Uncommitted work of the run {}", scratch.run.name);
    let mut arguments = vec!["commit-tree", "--no-gpg-sign", "-m", &message, &tree];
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
        .or_else(|_| git.text(&[&anonymous[..], &arguments].concat(), ""));
    committed.map(Some)
}

/// Stores the files as objects, and returns the input for `git update-index --index-info`.
fn index_lines(run: &Run, git: &Git, files: &[Work], name_length: usize) -> Result<Vec<u8>> {
    let mut sources = Vec::new();
    for content in files.iter().filter_map(|(_, now)| now.as_ref()?.content()) {
        sources.extend([run.contents.path(content).as_os_str().as_bytes(), b"\n"].concat());
    }
    // A filter would run a program that the run's `.gitattributes` selects.
    let stored = as_text(&git.bytes(
        &["hash-object", "-w", "--no-filters", "--stdin-paths"],
        &sources,
    )?);
    let (mut stored, mut removals, mut additions) = (stored.lines(), Vec::new(), Vec::new());
    for (path, now) in files {
        let (lines, object) = match now.as_ref().map(|now| &now.body) {
            None => (&mut removals, "0".repeat(name_length)),
            Some(Body::Link(target)) => {
                let object = git.bytes(
                    &["hash-object", "-w", "--stdin"],
                    target.as_os_str().as_bytes(),
                )?;
                (&mut additions, as_text(&object))
            }
            Some(_) => (&mut additions, stored.next().unwrap_or_default().to_owned()),
        };
        let mode = now.as_ref().and_then(FileState::git_mode).unwrap_or(0);
        lines.extend(
            [
                format!("{mode:o} {object}\t").as_bytes(),
                path.as_os_str().as_bytes(),
                b"\0",
            ]
            .concat(),
        );
    }
    removals.append(&mut additions);
    Ok(removals)
}
