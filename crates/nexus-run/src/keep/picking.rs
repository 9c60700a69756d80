//! Keeps the hunks that the user picks. The others stay in the run.

use std::collections::HashMap;

use nexus_kernel::{Error, Result};
use serde::{Deserialize, Serialize};

use super::{KeepOptions, Outcome};
use crate::diff::{FileDiff, apply_hunks, sides, texts};
use crate::failure::Context;
use crate::file_state::{Body, FileState};
use crate::git;
use crate::paths::AnyPath;
use crate::review::Filter;
use crate::run::{Run, Selection};
use crate::stage::{Change, Entry, Set};

/// A change as the user saw it, and which of its hunks to keep.
#[derive(Debug, Deserialize, Serialize)]
pub struct Picked {
    change: Change,
    hunks: Vec<String>,
    chosen: Vec<bool>,
}

impl Run {
    /// Lets the user choose parts of the files that a diff of the same paths shows. `pick` gets each file's diff
    /// and its hunks, and returns whether to keep each hunk. A change that cannot be divided has one.
    ///
    /// # Errors
    ///
    /// Returns the first error of `pick`, and `NotFound` if a path has no changes.
    pub fn pick(
        &self,
        paths: &[AnyPath],
        mut pick: impl FnMut(&FileDiff, &[String]) -> Result<Vec<bool>>,
    ) -> Result<Vec<Picked>> {
        let (selection, worktrees) = (self.selection(paths)?, self.new_worktrees());
        let (mut filter, mut picked) = (Filter::new(self, &selection, false)?, Vec::new());
        for change in self.effective_changes(self.state.stage.changes())? {
            let is_of_git = git::directory_of(&change.path).is_some()
                || worktrees
                    .iter()
                    .any(|(_, it)| change.path.starts_with(&it.work_tree));
            if !is_of_git
                && filter.shows(&change)
                && let Some((diff, hunks)) = self.hunks(&change)?
            {
                let chosen = pick(&diff, &hunks)?;
                picked.extend(chosen.contains(&true).then_some(Picked {
                    change,
                    hunks,
                    chosen,
                }));
            }
        }
        Ok(picked)
    }

    fn hunks(&self, change: &Change) -> Result<Option<(FileDiff, Vec<String>)>> {
        let diff = self
            .diffs(&change.path, sides(&self.contents, change), false)?
            .pop();
        Ok(diff.map(|diff| {
            let hunks = diff.each_hunk();
            let is_whole = hunks.is_empty() || diff.old_mode.is_none() || diff.new_mode.is_none();
            (
                diff,
                if is_whole {
                    vec![hunks.concat()]
                } else {
                    hunks
                },
            )
        }))
    }

    pub(super) fn keep_picked(
        &mut self,
        picked: &[Picked],
        options: &KeepOptions,
    ) -> Result<Outcome> {
        if picked.is_empty() {
            return Ok(Outcome {
                applied: true,
                ..Outcome::default()
            });
        }
        let mut parts = HashMap::new();
        for Picked {
            change,
            hunks,
            chosen,
        } in picked
        {
            let path = &change.path;
            if self
                .state
                .stage
                .get(path)
                .is_none_or(|it| it.now != change.to)
                || self.hunks(change)?.is_none_or(|now| now.1 != *hunks)
            {
                let message = "the run changed a file while you were choosing, so nothing was kept; choose again";
                return Err(Error::conflict(message).with("path", self.shown(path)));
            }
            if chosen.contains(&false) {
                parts.insert(
                    path,
                    self.with_hunks(change, chosen)
                        .could_not("write a part of a file", path)?,
                );
            }
        }
        let paths = picked
            .iter()
            .map(|it| super::file_groups::group_of(&it.change.path).to_owned());
        let mut wishes = self.wishes(&Selection(paths.collect()), false)?;
        for wish in &mut wishes.pending {
            if let Some(part) = parts.remove(&wish.change.path) {
                let whole = wish.change.to.replace(part.clone());
                wishes
                    .rest
                    .push(Set::new(&wish.change.path, Entry::new(Some(part), whole)));
            }
        }
        self.fulfil(wishes, options)
    }

    /// Returns the state of a file with only the chosen hunks of its change.
    fn with_hunks(&self, change: &Change, chosen: &[bool]) -> std::io::Result<FileState> {
        let texts = texts(&change.path, sides(&self.contents, change))?;
        let (texts, old) = texts
            .zip(change.from.as_ref())
            .ok_or(std::io::ErrorKind::NotFound)?;
        let content = self.contents.create_with(apply_hunks(&texts, chosen))?;
        self.contents.open(content)?.sync_all()?;
        Ok(old.holding(Body::Staged(content)))
    }
}
