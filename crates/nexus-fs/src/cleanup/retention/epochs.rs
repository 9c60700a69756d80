//! Collects what the updates of a fork have recorded about epochs that can no longer be read.

use nexus_kernel::{Entry, Op, Result, Revision};

use super::step::{Pass, Step};
use crate::forks::epochs::SpanRecord;
use crate::forks::{is_forked, part_of};
use crate::keys;
use crate::records;
use crate::view::View;

impl Pass<'_> {
    /// Deletes each update whose epoch has lapsed. The latest epoch of a fork never does.
    pub(super) async fn epochs(&self, entries: Vec<Entry>, step: &mut Step) -> Result<()> {
        for Entry { key, .. } in entries {
            let since = Revision(keys::last_number(&key));
            if since >= self.plan.floor {
                continue;
            }
            let later = keys::fork_updates_between(keys::updated_fork(&key), since, Revision::MAX);
            if let Some(next) = self.zone.first_row(later).await?
                && self.is_unreadable(since, stamp(&next)).await?
            {
                step.ops.push(Op::Delete(key));
            }
        }
        Ok(())
    }

    /// Deletes the ended spans that no readable revision depends on.
    pub(super) async fn spans(&self, entries: Vec<Entry>, step: &mut Step) -> Result<()> {
        for entry in entries {
            let mut end = stamp(&entry);
            if end == Revision::ZERO || end > self.plan.floor {
                continue;
            }
            let span: SpanRecord = records::decode(entry.value.bytes)?;
            let (fork, row) = (
                keys::updated_fork(&entry.key),
                keys::spanned_row(&entry.key),
            );
            // The versions of a file count on from its span until the next one ends.
            if span.versions > 0 && self.may_be_inherited(keys::last_number(row)).await? {
                let later = keys::spans_between(fork, row, end, Revision::MAX);
                let next = self.zone.first_row(later).await?;
                end = next.as_ref().map_or(Revision::MAX, stamp);
            }
            if self.is_unreadable(Revision(span.since), end).await? {
                step.ops.push(Op::Delete(entry.key));
            }
        }
        Ok(())
    }

    /// Returns whether no revision from `since` up to but excluding `end` can be read.
    async fn is_unreadable(&self, since: Revision, end: Revision) -> Result<bool> {
        if end > self.plan.floor {
            return Ok(false);
        }
        let pin = self.zone.first_row(keys::pins_between(since, end)).await?;
        Ok(pin.is_none())
    }

    /// Returns whether the origin may have a state of a fork's inode, now or in its history.
    async fn may_be_inherited(&self, ino: u64) -> Result<bool> {
        let Some(part) = self.zone.part(part_of(ino)).await? else {
            return Ok(false);
        };
        let (view, source) = (View::latest(self.zone), part.source_of(ino));
        if is_forked(source) || view.get(&keys::inode(source)).await?.is_some() {
            return Ok(true);
        }
        let past = self.zone.first_row(keys::inode_history_of(source)).await?;
        Ok(past.is_some())
    }
}

fn stamp(entry: &Entry) -> Revision {
    Revision(keys::last_number(&entry.key))
}
