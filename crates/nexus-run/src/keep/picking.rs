//! Keeps the hunks that the user picks. The others stay in the run.

use std::collections::HashMap;
use std::path::PathBuf;

use nexus_kernel::Result;

use super::{KeepOptions, Outcome};
use crate::diff::{FileDiff, apply_hunks, sides, texts};
use crate::failure::Context;
use crate::file_state::{Body, FileState};
use crate::git;
use crate::review::Filter;
use crate::run::{Run, Selection};
use crate::stage::{Change, Entry, Set};

impl Run {
    /// Keeps parts of the files that a diff of the same paths shows. `pick` gets each file's diff and
    /// its hunks, and returns whether to keep each hunk. A change that cannot be divided has one.
    ///
    /// # Errors
    ///
    /// Returns the first error of `pick`, and the errors of [`keep`](Self::keep).
    pub fn keep_picked(
        &mut self,
        options: &KeepOptions,
        mut pick: impl FnMut(&FileDiff, &[String]) -> Result<Vec<bool>>,
    ) -> Result<Outcome> {
        let selection = self.selection(&options.paths)?;
        let mut filter = Filter::new(self, &selection, false);
        let (mut picked, mut parts) = (Vec::new(), HashMap::<PathBuf, FileState>::new());
        for change in self.effective_changes(self.state.stage.changes())? {
            if git::directory_of(&change.path).is_some() || !filter.shows(&change.path) {
                continue;
            }
            let diffs = self.diffs(&change.path, sides(&self.contents, &change), false)?;
            let Some(diff) = diffs.last() else { continue };
            let mut hunks = diff.each_hunk();
            if hunks.is_empty() || diff.old_mode.is_none() || diff.new_mode.is_none() {
                hunks = vec![hunks.concat()];
            }
            let chosen = pick(diff, &hunks)?;
            if chosen.contains(&true) && chosen.contains(&false) {
                let part = self
                    .with_hunks(&change, &chosen)
                    .could_not("write a part of a file", &change.path)?;
                parts.insert(change.path.clone(), part);
            }
            picked.extend(chosen.contains(&true).then_some(change.path));
        }
        if picked.is_empty() {
            return Ok(Outcome {
                applied: true,
                ..Outcome::default()
            });
        }
        let mut wishes = self.wishes(&Selection(picked.into_iter().collect()), false)?;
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
        let content = self.contents.create_with(&apply_hunks(&texts, chosen))?;
        self.contents.open(content)?.sync_all()?;
        Ok(old.with(Body::Staged(content)))
    }
}
