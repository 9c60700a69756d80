//! Recognises a file that was moved by writing it under another name and deleting it, as tools do
//! that apply patches or synchronise folders.

use std::collections::BTreeMap;
use std::sync::Arc;

use nexus_kernel::{Result, Revision};
use nexus_macros::compile_once;

use super::rule::Likeness;
use super::states::State;
use super::{Handover, Identity, Step, Verdict, before};
use crate::history::log::{ChangeKind, Heads};

/// The log is read in blocks of this many revisions.
const BLOCK: u64 = 256;
/// The number of blocks on either side of a deletion that are searched for an exact copy.
const BLOCKS: u64 = 4;
/// The number of revisions on either side that are searched for an edited copy.
const EDITED_WITHIN: u64 = 16;
/// The number of blocks that are cached.
const CACHED_MAX: usize = 512;
/// Smaller files are often equal by chance.
const BYTES_MIN: u64 = 16;
/// The number of files that are compared with a deleted one.
const CANDIDATES_MAX: usize = 8;

/// The contents that the commits of one block wrote: the etag, the revision and the inode.
pub(super) type Written = Arc<Vec<(Vec<u8>, Revision, u64)>>;

impl Identity<'_> {
    /// Returns the handover from a file that the commit `freed` deleted to its only copy.
    #[compile_once]
    pub(crate) async fn transfer(&mut self, ino: u64, freed: Revision) -> Result<Option<Handover>> {
        let was = self.state_at(ino, before(freed)).await?;
        let Some(was) = was.filter(|it| it.record.size >= BYTES_MIN && it.end == Some(freed))
        else {
            return Ok(None);
        };
        let mut copies = Vec::new();
        for (new, written) in self.candidates(ino, &was, freed).await? {
            let filled = freed.max(written);
            if self.are_close(freed, written).await?
                && let Some(is) = self.state_at(new, filled).await?
                && self.is_new_file(new, &is, was.since).await?
                && self.may_read(ino, &was.record, before(freed)).await?
                && self.may_read(new, &is.record, filled).await?
                && let likeness @ (Likeness::Equal | Likeness::Similar) =
                    self.likeness(&was, &is).await?
            {
                let is_near =
                    is.record.parent == was.record.parent || is.record.name == was.record.name;
                copies.push((new, filled, is_near || likeness == Likeness::Equal));
            }
        }
        let [(new, filled, is_sure)] = copies[..] else {
            return Ok(None);
        };
        let is_replaced = self
            .view
            .as_of(freed)
            .dentry(was.record.parent, &was.record.name)
            .await?
            .is_some();
        Ok((!is_replaced).then_some(Handover {
            old: ino,
            freed,
            new,
            filled,
            verdict: if is_sure {
                Verdict::Same
            } else {
                Verdict::Unsure
            },
            by_one_program: self.relate([freed, filled], Step::has_program_of).await?,
            keeps_old: false,
            is_new: false,
        }))
    }

    /// Returns the inodes that were written near a deletion, each with its first such write.
    async fn candidates(
        &mut self,
        ino: u64,
        was: &State,
        freed: Revision,
    ) -> Result<BTreeMap<u64, Revision>> {
        let (mut exact, mut near) = (BTreeMap::new(), BTreeMap::new());
        let first = (was.since.0 / BLOCK).max((freed.0 / BLOCK).saturating_sub(BLOCKS));
        for block in first..=freed.0 / BLOCK + BLOCKS {
            for (etag, by, other) in self.written_in(block).await?.iter() {
                if *other == ino || *by <= was.since {
                    continue;
                }
                if *etag == was.record.etag {
                    exact.entry(*other).or_insert(*by);
                } else if by.0.abs_diff(freed.0) <= EDITED_WITHIN {
                    near.entry(*other).or_insert(*by);
                }
            }
        }
        let found = if exact.is_empty() { near } else { exact };
        Ok(Some(found)
            .filter(|it| it.len() <= CANDIDATES_MAX)
            .unwrap_or_default())
    }

    /// Returns whether one writer has created a file after a revision, and not by saving another.
    async fn is_new_file(&mut self, ino: u64, state: &State, after: Revision) -> Result<bool> {
        let past = self.past(ino, state.since).await?;
        if !past.is_recent || past.states.last().unwrap_or(state).since <= after {
            return Ok(false);
        }
        let mut step = Some(state.clone());
        // It may still be the temporary file of a save.
        while let Some(state) = step {
            if self
                .predecessor(&state.name(), state.since)
                .await?
                .is_some()
            {
                return Ok(false);
            }
            step = match state.end {
                Some(end) if self.are_close(state.since, end).await? => {
                    let next = self.state_at(ino, end).await?;
                    next.filter(|next| next.record.etag == state.record.etag)
                }
                _ => None,
            };
        }
        Ok(true)
    }

    async fn written_in(&mut self, block: u64) -> Result<Written> {
        if let Some(known) = self.written.get(&block) {
            return Ok(Arc::clone(known));
        }
        if self.written.len() >= CACHED_MAX {
            self.written.clear();
        }
        let [after, until] = [block, block + 1].map(|it| before(Revision(it * BLOCK)));
        let (mut heads, mut written) = (Heads::oldest_first(after, until), Vec::new());
        while let Some(head) = heads.read(self.session).await? {
            for change in head.record.changes.iter().take(CANDIDATES_MAX) {
                if let (ChangeKind::FileWrite | ChangeKind::FileCopy, Some(etag), 1..) =
                    (change.kind, change.etag, change.size)
                {
                    written.push((etag.to_bytes().to_vec(), head.record.revision, change.ino.0));
                }
            }
        }
        Ok(Arc::clone(
            self.written.entry(block).or_insert(Arc::new(written)),
        ))
    }
}
