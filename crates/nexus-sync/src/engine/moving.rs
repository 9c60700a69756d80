//! Records a local change of a path, and carries what is known about a file across renames and saves.

use std::sync::Arc;

use nexus_fs::identity::{PAUSE_MAX, is_backup};
use nexus_kernel::Result;
use nexus_text::TEXT_BYTES_MAX;
use nexus_tree::path;

use super::Engine;
use super::replaying::rebased;
use crate::appends::Appends;
use crate::records::{FILE, Role, Row, Version};
use crate::store::{Batch, LocalCommit, Observed};
use crate::units::{Shape, Unit};
use crate::vector::{Dot, Lineage};

/// A version names this many of its former paths.
const FORMER_MAX: usize = 8;
/// The engine remembers this many files that were removed here.
const REMOVED_MAX: usize = 64;

/// A file that has lost its name, which a save may give to its next version.
pub(super) struct Removed {
    row: Row,
    time: i64,
    actor: String,
    /// Whether it was deleted or became a backup. Otherwise it lives on as a file of its own.
    is_superseded: bool,
    /// Whether its losers may be listed under the next file of its name, without more people seeing them.
    may_pass_losers: bool,
}

#[nexus_macros::declare_send]
impl Engine {
    /// Records a path that a local commit has changed.
    pub(super) async fn record(
        &mut self,
        batch: &mut Batch,
        old: Arc<Row>,
        seen: Option<Observed>,
        commit: &LocalCommit,
    ) -> Result<()> {
        let (dot, mut row) = (self.next_dot(batch), Row::empty(&old.path));
        let removed = self.removed.extract_if(.., |it| it.row.path == old.path);
        let removed = { removed }.next().filter(|_| old.heads.is_empty());
        let Some(mut seen) = seen else {
            self.publish(batch, &old, row, dot, commit).await?;
            self.remember_removal(&old, batch.state.logged, commit);
            return Ok(());
        };
        let kind = seen.value.kind;
        let has_kind = |row: &Row| row.winner().is_some_and(|it| it.value.kind == kind);
        let removed = removed.filter(|it| has_kind(&it.row));
        let mut source = None;
        if let Some(path) = commit.source_of(&old.path) {
            source = Some(self.row(batch, &path).await?).filter(|it| has_kind(it));
        }
        if let Some(source) = source.as_ref().filter(|_| commit.moves_plainly(&old.path)) {
            // The tree shows the present roles, but a replay changes none. Their commits are recorded later.
            seen.roles = source.role_texts();
        }
        let moved = source.as_ref().and_then(|it| it.winner());
        // Some editors save by moving a file away and creating it again. That is an edit, and can be merged.
        let saved = removed.as_ref().filter(|it| {
            let is_back = it.row.winner().zip(moved);
            it.is_superseded || is_back.is_some_and(|(one, other)| one.is_same_entry(other))
        });
        let mut before = Arc::clone(&old);
        // A file that is renamed over another becomes that file's next version.
        let is_replaced = !old.heads.is_empty() && (commit.is_replayed || !old.is_directory());
        row.heads = match source.as_ref().filter(|_| !is_replaced) {
            Some(source) => Vec::from_iter(source.written(seen.clone(), dot, commit.time).pop()),
            None => old.written(seen.clone(), dot, commit.time),
        };
        let version = row.heads.last_mut().expect("a write leaves a version");
        match source.as_ref().zip(moved) {
            Some((source, _)) if !is_replaced => version.leave(&source.path),
            Some((_, moved)) if commit.is_replayed => version.carry(moved),
            Some((_, it)) => {
                version.renamed_from = [&it.identities[..], &it.renamed_from[..]].concat();
                version.renamed_from.truncate(FORMER_MAX);
            }
            None => {}
        }
        if let Some(saved) = saved
            && let Some(it) = saved.row.written(seen, dot, commit.time).pop()
        {
            (version.lineage, version.written, version.clock) = (it.lineage, it.written, it.clock);
            if moved.is_none() && saved.is_close_to(commit) {
                version.identities = it.identities;
            }
            Arc::make_mut(&mut before).newest = saved.row.newest;
        } else if let Some(earlier) = removed.as_ref().and_then(|it| it.row.winner()) {
            version.displaced.clone_from(&earlier.identities);
        }
        if !commit.is_replayed {
            self.note_append(&old, version, commit.revision).await?;
        }
        self.publish(batch, &before, row, dot, commit).await?;
        match removed.filter(|it| it.may_pass_losers && it.is_close_to(commit)) {
            Some(removed) => self.relist(batch, &removed.row, &old.path, commit).await,
            None => Ok(()),
        }
    }

    fn remember_removal(&mut self, old: &Row, newest: u64, commit: &LocalCommit) {
        if old.is_directory() {
            // A new directory of this name may lack the restriction of the old one.
            for removed in &mut self.removed {
                removed.may_pass_losers &= !path::is_within(&removed.row.path, &old.path);
            }
            return;
        } else if commit.is_replayed {
            return;
        }
        let only_moves = |is_fit: fn(&str, &str) -> bool| {
            let mut moves = commit.moves.iter();
            moves.all(|(new, from)| *from == old.path && is_fit(new, from))
        };
        let is_sibling = |new: &str, from: &str| parent_of(new) == parent_of(from);
        self.removed.push(Removed {
            row: Row {
                newest,
                ..old.clone()
            },
            time: commit.time,
            actor: commit.by.actor.clone(),
            is_superseded: only_moves(is_backup),
            may_pass_losers: only_moves(is_sibling) && !old.roles().iter().any(Role::is_barrier),
        });
        self.removed
            .drain(..self.removed.len().saturating_sub(REMOVED_MAX));
    }

    /// Marks a version that only adds bytes to the end of the file in `old`.
    async fn note_append(&self, old: &Row, version: &mut Version, revision: u64) -> Result<()> {
        let Some(earlier) = old.winner() else {
            return Ok(());
        };
        let (before, after) = (&earlier.value, version.source(&old.path, revision));
        if (before.kind, version.value.kind) == (FILE, FILE)
            && (before.size + 1..=TEXT_BYTES_MAX).contains(&after.size)
            && (before.size == 0 || self.store.extends(&after, before).await?)
        {
            let length = after.size - before.size;
            version.appends = Some(Appends::after(earlier, self.origin, length));
        }
        Ok(())
    }

    /// Lists the losers of a moved file at its new path.
    pub(super) async fn move_losers(
        &self,
        batch: &mut Batch,
        path: &str,
        commit: &LocalCommit,
    ) -> Result<()> {
        let Some(former) = commit.source_of(path) else {
            return Ok(());
        };
        let source = self.row(batch, &former).await?;
        self.relist(batch, &source, path, commit).await
    }

    /// Lists the losers of another row at a path, unless it has their contents, or they were erased.
    async fn relist(
        &self,
        batch: &mut Batch,
        other: &Row,
        path: &str,
        commit: &LocalCommit,
    ) -> Result<()> {
        for loser in other.losers().into_iter().rev() {
            let old = self.row(batch, path).await?;
            let Some(clock) = old.winner().map(|it| it.clock) else {
                break;
            };
            let fits = |unit: &Unit| unit.fits(Shape::of(path));
            if old.heads.iter().any(|it| it.value.etag == loser.value.etag)
                || !loser.unit.as_ref().is_none_or(fits)
                || !self.has_contents(loser, path, commit.revision).await?
            {
                continue;
            }
            let dot = self.next_dot(batch);
            // No lineage at the new path may contain the loser.
            let written = Dot {
                origin: !dot.origin,
                ..dot
            };
            let mut row = Row::clone(&old);
            row.insert(Version {
                dot,
                written,
                clock: loser.clock.min(clock - 1),
                lineage: Lineage::default(),
                appends: None,
                ..loser.clone()
            });
            self.publish(batch, &old, row, dot, commit).await?;
        }
        Ok(())
    }

    async fn has_contents(&self, version: &Version, path: &str, revision: u64) -> Result<bool> {
        for (source, _) in version.sources(path, revision) {
            if !self.store.has(&source).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// For an entry that another site has moved here, returns a version with the roles that it has at its
    /// former paths, if they were changed without that site's knowledge.
    pub(super) async fn roles_left_behind(
        &self,
        batch: &mut Batch,
        old: &Row,
        row: &Row,
    ) -> Result<Option<Version>> {
        let mut behind = Row::empty(&row.path);
        let mut moved = None;
        for head in &row.heads {
            if !head.inputs.is_empty()
                || old
                    .heads
                    .iter()
                    .any(|it| it.is_same_entry(head) && it.former == head.former)
            {
                continue;
            }
            for path in &head.former {
                let former = self.row(batch, path).await?;
                behind.heads.extend(
                    former
                        .heads
                        .iter()
                        .filter(|it| it.is_same_entry(head))
                        .cloned(),
                );
                moved = Some(head);
            }
        }
        let Some(moved) = moved else { return Ok(None) };
        let version = Version {
            roles: behind.roles(),
            revoked: behind.revoked(),
            is_revived: moved.is_directory(),
            ..moved.clone()
        };
        let mut combined = row.clone();
        combined.insert(version.clone());
        Ok((combined.role_texts() != row.role_texts()).then_some(version))
    }
}

impl Version {
    /// Makes this version stand for one that was written here while another site renamed its file.
    fn carry(&mut self, edit: &Self) {
        self.clock = self.clock.max(edit.clock);
        self.site.clone_from(&edit.site);
        self.appends.clone_from(&edit.appends);
    }

    /// Turns the next version at `path` into the first one at another path. It keeps its clock, because a
    /// move is not an edit.
    fn leave(&mut self, path: &str) {
        (self.written, self.lineage) = (self.dot, Lineage::default());
        if !self.is_directory() {
            self.lineage.push(Dot::default(), self.dot);
        }
        if self.is_directory() || !self.roles.is_empty() {
            self.former.push(path.to_owned());
            self.former
                .drain(..self.former.len().saturating_sub(FORMER_MAX));
        }
    }
}

impl Removed {
    fn is_close_to(&self, commit: &LocalCommit) -> bool {
        self.actor == commit.by.actor && self.time.abs_diff(commit.time) <= PAUSE_MAX
    }
}

fn parent_of(path: &str) -> Option<&str> {
    Some(path::split(path)?.0)
}

impl LocalCommit {
    /// Returns the old path of the rename to `path`, if other sites can replay that rename.
    pub(super) fn plain_move_to(&self, path: &str) -> Option<&str> {
        let from = self.moves.get(self.plain_moves.get(path)?)?;
        Some(from)
    }

    /// Returns whether a path, or a directory above it, is the new path of such a rename.
    fn moves_plainly(&self, path: &str) -> bool {
        self.move_above(path)
            .is_some_and(|(to, _)| self.plain_moves.contains(to))
    }

    /// Returns the path from which the commit moved a path, or a directory above it.
    pub(super) fn source_of(&self, path: &str) -> Option<String> {
        self.move_above(path)
            .map(|(to, from)| rebased(path, to, from))
    }

    /// Returns the new and the old path of the nearest move at or above a path.
    fn move_above(&self, mut path: &str) -> Option<(&String, &String)> {
        while !self.moves.is_empty() {
            match self.moves.get_key_value(path) {
                None => path = parent_of(path)?,
                found => return found,
            }
        }
        None
    }
}
