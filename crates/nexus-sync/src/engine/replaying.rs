//! Replays another site's rename on this site's tree, so that open files and concurrent changes follow it.
//!
//! A rename is sent as the creation of each new path, and then the removal of each old one. If all of
//! those updates are at hand, the tree is renamed in one commit, and the updates change only the rows.
//! Whatever the renamed tree has beyond them is then published like a local change. If the rename cannot
//! be replayed, the updates are applied one by one, which makes a copy.

use std::collections::HashSet;

use nexus_fs::identity::{is_backup, is_rotated};
use nexus_kernel::{Kind, Result};
use nexus_macros::{compile_once, declare_send};
use nexus_tree::path::is_within;

use super::Engine;
use super::merging::BASES_MAX;
use crate::records::{Author, Base, Location, Rename, Row, SYSTEM, Update, Version};
use crate::store::{Batch, LocalCommit, Pause, Touched};
use crate::vector::Dot;

/// A save is looked for in this many updates after a rename.
const SAVE_UPDATES_MAX: usize = 64;

/// How much of a rename some updates begin with.
pub(crate) enum Extent {
    /// They begin with no rename, or with one that other updates interrupt.
    None,
    Unfinished,
    /// The number of its updates.
    Whole(usize),
}

impl Extent {
    pub(crate) fn of(updates: &[Update]) -> Self {
        let Some((first, from, id)) = updates
            .first()
            .and_then(|it| Some((it, it.moved_from.as_ref()?, it.id?)))
        else {
            return Self::None;
        };
        for (at, update) in updates.iter().enumerate() {
            let is_removal = update.heads.is_empty();
            let is_next = update.id.is_some_and(|it| {
                it.origin == id.origin && it.counter.checked_sub(id.counter) == Some(at as u64)
            });
            let is_in_place = match is_removal {
                true => is_within(&update.path, from),
                false => {
                    is_within(&update.path, &first.path)
                        && !updates[at.saturating_sub(1)].heads.is_empty()
                }
            };
            if !is_next || !is_in_place {
                return Self::None;
            } else if update.path == *from {
                return Self::Whole(at + 1);
            }
        }
        Self::Unfinished
    }
}

#[declare_send]
impl Engine {
    /// Returns the number of updates of a rename with which `updates` begin, if it can be replayed.
    #[compile_once]
    pub(super) async fn replayable(
        &self,
        batch: &mut Batch,
        updates: &[Update],
    ) -> Result<Option<usize>> {
        let Extent::Whole(count) = Extent::of(updates) else {
            return Ok(None);
        };
        let (first, last, vector) = (&updates[0], &updates[count - 1], &self.state.vector);
        let is_next = first
            .id
            .is_some_and(|id| id.origin != self.origin && id.counter == vector.of(id.origin) + 1);
        let source = self.row(batch, &last.path).await?;
        let target = self.row(batch, &first.path).await?;
        let Some((here, there)) = source.winner().zip(first.heads.last()) else {
            return Ok(None);
        };
        let is_same_entry = here.value.kind == there.value.kind
            && (here.is_same_entry(there)
                || there
                    .renamed_from
                    .iter()
                    .any(|it| here.identities.contains(it)));
        let is_changed = |row: &Row, update: &Update| {
            row.heads
                .iter()
                .any(|head| !update.context.covers(head.dot))
        };
        // The rename may overwrite only a file that it has seen, and does not keep as a loser.
        let is_free = target.winner().is_none_or(|it| {
            !(it.is_directory() || here.is_directory() || is_changed(&target, first))
                && first.heads.iter().all(|head| head.dot != it.dot)
        });
        // An edit that was made here belongs to the saved file, and not to the editor's backup.
        let would_misplace_edit = !source.is_directory()
            && is_changed(&source, last)
            && is_saved(&last.path, &first.path, &updates[count..]);
        // Renaming only the anchor of a unit could part it from its other files.
        let splits_unit = source.unit().or(target.unit()).is_some()
            || self.is_in_unit(batch, &first.path).await?;
        let can_replay = is_next
            && !splits_unit
            && is_same_entry
            && is_free
            && !would_misplace_edit
            && self.has_seen_all(&updates[..count])
            && self.missing_parents(batch, first).await?.is_empty();
        Ok(can_replay.then_some(count))
    }

    /// Returns whether this site has had every entry that a rename creates, in the state that it moves.
    /// Otherwise a missing entry would be taken for one that this site has deleted.
    fn has_seen_all(&self, updates: &[Update]) -> bool {
        let ((created, removals), vector) = (halves(updates), &self.state.vector);
        let (to, from) = (&updates[0].path, &updates[updates.len() - 1].path);
        let seen = removals.iter().filter(|it| vector.covers_all(&it.context));
        let seen: HashSet<&String> = seen.map(|it| &it.path).collect();
        vector.covers_all(&self.state.horizon)
            && created
                .iter()
                .all(|it| seen.contains(&rebased(&it.path, to, from)))
    }

    /// Renames the tree, and applies the updates of the rename. Returns `None` if a local commit got in
    /// between, and false if the zone refuses the rename.
    #[compile_once]
    pub(super) async fn replay(
        &mut self,
        mut batch: Batch,
        updates: &[Update],
        pause: Option<Pause>,
    ) -> Result<Option<bool>> {
        for update in updates {
            self.check_vector(&update.context)?;
        }
        let mut rename = Rename {
            from: updates[updates.len() - 1].path.clone(),
            to: updates[0].path.clone(),
            revision: 0,
        };
        batch.note_units(updates);
        (batch.by, batch.state.renaming) = (Some(updates[0].by.clone()), Some(rename.clone()));
        match self.try_commit(batch, pause).await {
            Ok(true) => rename.revision = self.state.scanned,
            Ok(false) => return Ok(None),
            Err(error) if matches!(error.kind(), Kind::Unavailable | Kind::LimitExceeded) => {
                return Err(error);
            }
            Err(error) => {
                tracing::debug!(%error, "another site's rename is applied as a copy");
                return Ok(Some(false));
            }
        }
        self.state.renaming = Some(rename.clone());
        let mut batch = self.begin().await?;
        let (created, removals) = halves(updates);
        for update in created {
            self.note_arrival(&mut batch, update, &rename).await?;
        }
        self.follow(&mut batch, &rename, &rename.to).await?;
        for update in removals {
            self.note_departure(&mut batch, update, &rename).await?;
        }
        self.end_rename(batch, &rename).await.map(|()| Some(true))
    }

    /// Makes the rows describe the tree after a replay was interrupted.
    #[compile_once]
    pub(super) async fn recover_rename(&mut self) -> Result<()> {
        let mut batch = self.begin().await?;
        let Some(rename) = batch.state.renaming.clone() else {
            return Ok(());
        };
        batch.state.scanned = rename.revision;
        self.follow(&mut batch, &rename, &rename.to).await?;
        self.end_rename(batch, &rename).await
    }

    async fn end_rename(&mut self, mut batch: Batch, rename: &Rename) -> Result<()> {
        self.follow(&mut batch, rename, &rename.from).await?;
        batch.state.renaming = None;
        self.commit(batch).await
    }

    /// Publishes what the tree has at and below a path, as far as the rows say otherwise.
    async fn follow(&mut self, batch: &mut Batch, rename: &Rename, path: &str) -> Result<()> {
        let commit = LocalCommit {
            revision: rename.revision,
            by: Author {
                actor: SYSTEM.to_owned(),
                ..Author::default()
            },
            touched: vec![Touched::tree(path)],
            moves: [(rename.to.clone(), rename.from.clone())].into(),
            is_replayed: true,
            ..LocalCommit::default()
        };
        self.observe(batch, &commit, None, None).await
    }

    /// Before this site removes versions that the renaming site had not seen, gives their contents versions
    /// of its own at the new path. That site may be replaying the opposite rename, and removing its own.
    pub(super) async fn vouch_for(
        &self,
        batch: &mut Batch,
        source: &Row,
        commit: &LocalCommit,
    ) -> Result<()> {
        let mut moves = commit.moves.iter();
        let Some((to, from)) = moves.find(|(_, from)| is_within(&source.path, from)) else {
            return Ok(());
        };
        for head in source.heads.iter().filter(|it| !it.is_directory()) {
            let old = self.row(batch, &rebased(&source.path, from, to)).await?;
            let same = || {
                old.heads
                    .iter()
                    .filter(|it| it.value.etag == head.value.etag)
            };
            if let Some(theirs) = same().next_back()
                && same().all(|it| it.dot.origin != self.origin)
            {
                let (mut row, dot) = (Row::clone(&old), self.next_dot(batch));
                row.insert(Version {
                    dot,
                    ..theirs.clone()
                });
                self.log_row(batch, &old, row, (None, Some(dot)), commit.revision)
                    .await?;
            }
        }
        Ok(())
    }

    /// Applies the update of a new path to its row. Its contents stay where the old path had them.
    #[compile_once]
    async fn note_arrival(
        &mut self,
        batch: &mut Batch,
        update: &Update,
        rename: &Rename,
    ) -> Result<()> {
        let old = self.row(batch, &update.path).await?;
        let former = rebased(&update.path, &rename.to, &rename.from);
        let source = self.row(batch, &former).await?;
        let mut row = old.joined(update, &batch.state.vector);
        let winner = row.winner().map(|it| it.dot);
        for head in row.heads.iter_mut().filter(|it| it.location.is_none()) {
            let mut here = source.heads.iter().rev();
            // This site is about to replace such a version. A copy of it would escape an erasure.
            let is_outdated = source.heads.is_empty() || winner == Some(head.dot);
            head.location = match here.find(|it| it.value.etag == head.value.etag) {
                Some(same) => {
                    head.unit.clone_from(&same.unit);
                    same.location
                }
                None if head.is_directory() => Some(Location::default()),
                None if is_outdated => self.find_earlier(&source, &head.value.etag).await?,
                None if head.unit.is_some() => {
                    self.set_members_aside(head, &update.path).await?;
                    Some(Location::default())
                }
                None => {
                    let content = head.source(&update.path, rename.revision);
                    Some(self.store.set_aside(&content, &head.author, None).await?)
                }
            };
        }
        let own = self.roles_left_behind(batch, &old, &row).await?;
        self.note(batch, &old, row, update, own, rename).await
    }

    /// Finds a content that a row has had, as far as the log reaches back.
    async fn find_earlier(&self, row: &Row, etag: &[u8]) -> Result<Option<Location>> {
        let is_it = |base: &Base| base.etag == etag;
        match self
            .search_log(&row.path, (row.newest, BASES_MAX), is_it)
            .await?
        {
            Some((_, source)) if self.store.has(&source).await? => match source.location {
                Location { inode: 0, revision } => {
                    self.store.locate(&row.path, revision).await.map(Some)
                }
                aside => Ok(Some(aside)),
            },
            _ => Ok(None),
        }
    }

    /// Applies the update of an old path to its row. A directory's row stays while rows are below it.
    #[compile_once]
    async fn note_departure(
        &mut self,
        batch: &mut Batch,
        update: &Update,
        rename: &Rename,
    ) -> Result<()> {
        let old = self.row(batch, &update.path).await?;
        let (row, mut own) = (old.joined(update, &batch.state.vector), None);
        if old.is_undermined_by(&row) {
            for entry in self.recorded_in(batch, &old.path).await? {
                if !self.row(batch, &entry.path).await?.heads.is_empty() {
                    own = Some(old.revived(Dot::default(), Vec::new()));
                    break;
                }
            }
        }
        self.note(batch, &old, row, update, own, rename).await
    }

    /// Stores and logs a row that an update has changed, and a further version of this site.
    async fn note(
        &mut self,
        batch: &mut Batch,
        old: &Row,
        mut row: Row,
        update: &Update,
        own: Option<Version>,
        rename: &Rename,
    ) -> Result<()> {
        batch.state.vector.add(update.id);
        let own = own.map(|version| {
            let dot = self.next_dot(batch);
            row.insert(Version { dot, ..version });
            dot
        });
        self.log_row(batch, old, row, (Some(update), own), rename.revision)
            .await?;
        if batch.is_full() {
            self.flush(batch).await?;
        }
        Ok(())
    }
}

/// Splits the updates of a rename into those of the new paths and those of the old ones.
fn halves(updates: &[Update]) -> (&[Update], &[Update]) {
    updates.split_at(updates.partition_point(|it| !it.heads.is_empty()))
}

/// Returns where a path at or below `old` lies below `new`.
pub(super) fn rebased(path: &str, old: &str, new: &str) -> String {
    [new, &path[old.len()..]].concat()
}

/// Returns whether the updates after a rename show that an editor only moved the file aside to save it.
fn is_saved(path: &str, aside: &str, later: &[Update]) -> bool {
    let later = || later.iter().take(SAVE_UPDATES_MAX);
    !is_rotated(aside)
        && later().any(|it| it.path == path && !it.heads.is_empty())
        && (is_backup(aside, path) || later().any(|it| it.path == aside && it.heads.is_empty()))
}
