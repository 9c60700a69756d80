//! Computes unified diffs of the changes that a run has staged.

use std::io;
use std::path::PathBuf;

use nexus_kernel::Result;
use nexus_text::{LINE_STEPS_MAX, steps_to_compare};
use serde::{Deserialize, Serialize};

use crate::failure::Context;
use crate::file_state::{Body, FileState};
use crate::files::contents::Contents;
use crate::paths::readable;
use crate::run::Run;
use crate::stage::Change;

/// The changes to one path.
#[derive(Debug, Deserialize, Serialize)]
pub struct FileDiff {
    /// The path, relative to the project or starting with `~`.
    pub path: String,
    /// The previous mode in git's notation: 0o100644, 0o100755, or 0o120000 for a symbolic link.
    /// `None` if there was no file or link.
    pub old_mode: Option<u32>,
    /// The new mode, in the same notation.
    pub new_mode: Option<u32>,
    /// The hunks of a unified diff, or `None` unless both sides are text that can be compared.
    pub hunks: Option<String>,
}

pub(crate) struct Patch {
    hunks: String,
    pub(crate) added: usize,
    pub(crate) removed: usize,
}

impl Run {
    pub(crate) fn diff(&self, paths: &[PathBuf]) -> Result<Vec<FileDiff>> {
        let selection = self.selection(paths)?;
        let changes = self
            .state
            .stage
            .changes()
            .filter(|change| selection.has(&change.path));
        let mut diffs = Vec::new();
        for change in self.effective_changes(changes)? {
            let [old_mode, new_mode] =
                [&change.from, &change.to].map(|thing| mode_for_git(thing.as_ref()?));
            if old_mode.or(new_mode).is_none() {
                continue;
            }
            let patch =
                compare(&self.contents, &change).could_not("compare a file", &change.path)?;
            diffs.push(FileDiff {
                path: self.shown(&change.path),
                old_mode,
                new_mode,
                hunks: patch.map(|patch| patch.hunks),
            });
        }
        Ok(diffs)
    }
}

fn mode_for_git(thing: &FileState) -> Option<u32> {
    match thing.body {
        Body::Link(_) => Some(0o120_000),
        _ => thing.is_file().then_some(if thing.mode & 0o100 == 0 {
            0o100_644
        } else {
            0o100_755
        }),
    }
}

pub(crate) fn compare(contents: &Contents, change: &Change) -> io::Result<Option<Patch>> {
    let text = |thing: &Option<FileState>| match thing {
        None
        | Some(FileState {
            body: Body::Directory,
            ..
        }) => Ok(Some(String::new())),
        Some(FileState {
            body: Body::Link(target),
            ..
        }) => Ok(Some(readable(target))),
        Some(file) => contents.text_of(&change.path, file),
    };
    let (Some(old), Some(new)) = (text(&change.from)?, text(&change.to)?) else {
        return Ok(None);
    };
    let is_whole = old.is_empty() || new.is_empty();
    if !is_whole && steps_to_compare(&old, &new, LINE_STEPS_MAX).is_none() {
        return Ok(None);
    }
    let patch = diffy::create_patch(&old, &new);
    let lines = || patch.hunks().iter().flat_map(diffy::Hunk::lines);
    Ok(Some(Patch {
        added: lines()
            .filter(|line| matches!(line, diffy::Line::Insert(_)))
            .count(),
        removed: lines()
            .filter(|line| matches!(line, diffy::Line::Delete(_)))
            .count(),
        // Skip the two header lines that name the files.
        hunks: patch.to_string().split_inclusive('\n').skip(2).collect(),
    }))
}
