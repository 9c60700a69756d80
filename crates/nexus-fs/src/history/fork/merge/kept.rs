//! The conflicts in which an [update](super::update) has kept the fork's side. The fork's new base has the
//! origin's side, so without these records a merge would overwrite it unnoticed.

use std::collections::{HashMap, HashSet};

use nexus_kernel::{Result, Revision};

use super::MergeConflictKind;
use super::sides::Sides;
use crate::forks::Part;
use crate::forks::epochs::ConflictRecord;
use crate::keys;
use crate::records::{self, InodeRecord};
use crate::view::View;

/// The number of rows read at a time.
const PAGE: usize = 500;
/// The kind of a record that is no conflict: the fork's file `base_ino` takes the place of the inherited `ino`.
pub(super) const STAND_IN: u32 = 9;

impl MergeConflictKind {
    /// Returns the number under which a conflict is stored.
    pub(super) const fn code(self) -> u32 {
        match self {
            Self::Content => 1,
            Self::Removed => 2,
            Self::Changed => 3,
            Self::Added => 4,
            Self::Attributes => 5,
            Self::Metadata => 6,
            Self::Renamed => 7,
            Self::Kind => 8,
        }
    }

    /// Returns whether the fork may lack a content that the origin has.
    pub(super) const fn concerns_content(self) -> bool {
        matches!(self, Self::Content | Self::Changed | Self::Added)
    }
}

#[derive(Default)]
pub(super) struct KeptConflicts {
    by_inode: HashMap<u64, Vec<ConflictRecord>>,
    /// The names of the entries that the origin has removed, which the fork may since have saved anew.
    removed: HashSet<(u64, String)>,
    stand_ins: HashMap<u64, ConflictRecord>,
}

impl KeptConflicts {
    pub(super) async fn read(view: View<'_>, part: &Part) -> Result<Self> {
        let mut kept = Self::default();
        let mut rows = view.scanner(keys::fork_conflicts(part.fork()), PAGE);
        while let Some(row) = rows.next_row().await? {
            let record: ConflictRecord = records::decode(row.value.bytes)?;
            if record.kind == STAND_IN {
                kept.stand_ins.insert(record.ino, record);
                continue;
            }
            if record.kind == MergeConflictKind::Removed.code() {
                kept.removed.insert((record.parent, record.name.clone()));
            }
            kept.by_inode.entry(record.ino).or_default().push(record);
        }
        Ok(kept)
    }

    pub(super) fn has_removals(&self) -> bool {
        !self.removed.is_empty()
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &ConflictRecord> {
        self.by_inode.values().flatten()
    }

    /// Returns the conflicts and the other records.
    pub(super) fn rows(&self) -> impl Iterator<Item = &ConflictRecord> {
        self.all().chain(self.stand_ins.values())
    }

    /// Returns the fork's file that the update has left in place of an inherited one.
    pub(super) fn stand_in(&self, ino: u64) -> Option<u64> {
        self.stand_ins.get(&ino).map(|it| it.base_ino)
    }
}

impl Sides<'_> {
    /// Returns the conflicts of an inode that no merge has decided since the update.
    pub(super) fn kept_for(&self, ino: u64) -> &[ConflictRecord] {
        match self.kept.by_inode.get(&ino) {
            Some(kept) if self.is_before_update(self.history.base_of(ino)) => kept.as_slice(),
            _ => &[],
        }
    }

    /// Returns whether the fork may lack the origin's change of this kind.
    pub(super) fn has_kept(&self, ino: u64, kind: MergeConflictKind) -> bool {
        let kinds = [kind.code(), MergeConflictKind::Changed.code()];
        self.kept_for(ino).iter().any(|it| kinds.contains(&it.kind))
    }

    pub(super) fn kept_content(&self, ino: u64) -> Option<&ConflictRecord> {
        use MergeConflictKind::{Added, Changed, Content};
        let kinds = [Content, Changed, Added].map(MergeConflictKind::code);
        let mut kept = self.kept_for(ino).iter();
        kept.find(|it| kinds.contains(&it.kind))
    }

    /// Returns the last state of an inode whose content both sides had. `before` is its state in the base.
    pub(super) async fn ancestor(
        &self,
        ino: u64,
        before: &InodeRecord,
    ) -> Result<Option<InodeRecord>> {
        let Some(kept) = self.kept_content(ino) else {
            return Ok(Some(before.clone()));
        };
        if kept.base == 0 {
            return Ok(None);
        }
        let then = self.view.as_of(Revision(kept.base));
        let found = then.inode(kept.base_ino).await?;
        Ok(found.map(|it| it.record.clone()))
    }

    /// Returns whether a new entry of the fork is one that the origin has removed.
    pub(super) async fn was_removed(&self, ino: u64) -> Result<bool> {
        if !self.is_before_update(self.history.base_of(ino)) {
            return Ok(false);
        }
        let removed = MergeConflictKind::Removed.code();
        if self.kept_for(ino).iter().any(|it| it.kind == removed) {
            return Ok(true);
        }
        let inode = self.theirs().inode(ino).await?;
        let place = inode.map(|it| (it.record.parent, it.record.name.clone()));
        Ok(place.is_some_and(|it| self.kept.removed.contains(&it)))
    }
}
