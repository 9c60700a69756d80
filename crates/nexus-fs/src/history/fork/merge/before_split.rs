//! Tells the layer that splits zones about the forks and merges from before a split.

use nexus_kernel::{Kind, Result, Revision};
use nexus_macros::compile_once;

use super::history::is_collected;
use super::pending::differences;
use super::sides::Sides;
use crate::forks::{PartRecord, part_of};
use crate::history::fork::mounts::SplitOff;
use crate::history::handover::PAGE;
use crate::session::Session;
use crate::tx::Tx;
use crate::types::{At, Ino};
use crate::{keys, records};

#[compile_once]
impl Session {
    /// Returns the root of each fork that is merged into a directory, directly or through other forks, and
    /// whether it may have unmerged changes there. Call this as the system.
    #[doc(hidden)]
    pub async fn forks_reaching(&self, top: Ino) -> Result<Vec<(Ino, bool)>> {
        let view = self.zone.view(At::Latest).await?;
        // The directory, and what stands for it in the forks so far. A fork's row follows that of its origin.
        let (mut tops, mut forks) = (vec![top.0], Vec::new());
        let mut rows = view.scanner(keys::all_parts(), PAGE);
        while let Some(row) = rows.next_row().await? {
            let fork: PartRecord = records::decode(row.value.bytes)?;
            if fork.fork() != keys::last_number(&row.key) {
                continue;
            }
            let place = match view.path_of(fork.root()).await {
                Err(error) if is_collected(&error) => None,
                place => place?,
            };
            let Some((path, _)) = place else { continue };
            let Some((origin, chain)) = view.path_of(fork.origin).await? else {
                continue;
            };
            let (mut borders, mut inherited) = (Vec::new(), Vec::new());
            for top in &tops {
                if chain.contains(top) {
                    borders.push(origin.clone());
                    inherited.push(Ino(fork.root()));
                } else if let Some((border, _)) = view.path_within(*top, fork.origin).await?
                    && (part_of(*top) == 0 || part_of(*top) == part_of(fork.origin))
                {
                    borders.push(border);
                    inherited.extend(self.inode_in_fork(Ino(fork.root()), Ino(*top)).await?);
                }
            }
            if !borders.is_empty() {
                tops.extend(inherited.iter().map(|it| it.0));
                let has_changes = self.has_changes_behind(&path, &borders, top.0).await?;
                forks.push((Ino(fork.root()), has_changes));
            }
        }
        Ok(forks)
    }

    /// Returns the commit of a fork's last merge that is in effect here, and the mount points in its target.
    #[doc(hidden)]
    pub async fn last_merge(
        &self,
        fork: &str,
        into: Option<String>,
    ) -> Result<Option<(u64, Vec<u64>)>> {
        let mut tx = Tx::begin(&self.caller, 0);
        let sides = Sides::find(self, &mut tx, fork, into.as_deref()).await?;
        let Some(last) = sides.history.merges.iter().rfind(|it| !it.is_empty) else {
            return Ok(None);
        };
        let points = sides.view.mounts_in(&[sides.top_of_target()]).await?;
        let points = points.iter().filter_map(|it| it.1.last().copied());
        Ok(Some((last.commit, points.collect())))
    }

    /// Returns whether this zone has undone the merge that a commit made. It checks no permissions.
    #[doc(hidden)]
    pub async fn has_undone_merge(&self, commit: u64) -> Result<bool> {
        let view = self.zone.view(At::Latest).await?;
        Ok(view
            .get(&keys::undo_mark(Revision(commit)))
            .await?
            .is_some())
    }

    async fn has_changes_behind(&self, fork: &str, borders: &[String], top: u64) -> Result<bool> {
        let mut tx = Tx::begin(&self.caller, 0);
        let sides = Sides::find(self, &mut tx, fork, None).await?;
        let changes = match differences(self, &sides).await {
            Err(error) if error.kind() == Kind::LimitExceeded || is_collected(&error) => {
                return Ok(true);
            }
            changes => changes?,
        };
        let mut split = SplitOff::planned(sides.view, top);
        let first = sides.first_behind(&changes, borders, &mut split).await?;
        Ok(first.is_some())
    }
}
