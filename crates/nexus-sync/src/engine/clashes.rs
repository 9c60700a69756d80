//! Notices renames that cannot both hold: one entry to two names, or two directories into each other.
//! The sites keep both results, and the status lists them while both exist.

use std::collections::HashMap;

use nexus_kernel::Result;
use nexus_tree::path::{self, is_within};

use super::Engine;
use crate::records::{Update, ancestors};
use crate::store::Batch;

/// The index starts again when it has this many renames.
const RENAMES_MAX: usize = 100_000;
/// An entry is followed through this many renames.
const STEPS_MAX: usize = 8;

/// The new path of each rename in the log, by its old path. It is brought up to date when it is needed.
#[derive(Default)]
pub(super) struct Renames {
    position: u64,
    targets: HashMap<String, String>,
}

impl Renames {
    /// Returns the paths to which an entry has moved, in order.
    fn after<'a>(&'a self, path: &str) -> impl Iterator<Item = &'a String> + use<'a> {
        std::iter::successors(self.targets.get(path), |it| self.targets.get(*it)).take(STEPS_MAX)
    }
}

#[nexus_macros::declare_send]
impl Engine {
    /// Checks an update that begins a rename which is not replayed.
    #[nexus_macros::compile_once]
    pub(super) async fn note_clash(&mut self, batch: &mut Batch, update: &Update) -> Result<()> {
        let (Some(from), Some(moved)) = (&update.moved_from, update.heads.last()) else {
            return Ok(());
        };
        let parent = path::split(&update.path).unwrap_or_default().0;
        let source = self.row(batch, from).await?;
        let is_in_place = source.winner().is_some_and(|it| it.is_same_entry(moved));
        if moved.unit.is_some() || is_in_place && self.row(batch, parent).await?.is_directory() {
            return Ok(());
        }
        self.index_renames().await?;
        let mut rivals = Vec::new();
        for path in Vec::from_iter(self.renames.after(from)) {
            let row = self.row(batch, path).await?;
            rivals.extend(
                row.winner()
                    .is_some_and(|it| it.is_same_entry(moved))
                    .then_some(path),
            );
        }
        let above = ancestors(&update.path).into_iter();
        rivals.extend(
            above
                .flat_map(|it| self.renames.after(it))
                .filter(|it| is_within(it, from)),
        );
        if let Some(rival) = rivals.into_iter().find(|it| **it != update.path) {
            batch.clashes.push([rival.clone(), update.path.clone()]);
        }
        Ok(())
    }

    async fn index_renames(&mut self) -> Result<()> {
        let mut position = self.renames.position.max(self.state.trimmed);
        while position < self.state.logged {
            for entry in self.entries_after(position, super::offering::READ).await? {
                position += 1;
                if self.renames.targets.len() >= RENAMES_MAX {
                    self.renames.targets.clear();
                }
                let Update {
                    moved_from, path, ..
                } = entry.update;
                self.renames
                    .targets
                    .extend(moved_from.map(|from| (from, path)));
            }
        }
        self.renames.position = position;
        Ok(())
    }
}
