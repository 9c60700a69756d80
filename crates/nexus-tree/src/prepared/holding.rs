//! Begins and ends the hold of a part: when it is prepared, when its zone is opened, and on followers.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use nexus_kernel::{AfterCommit, Freshness, Kind, Op, Result, Revision, Scan};
use tokio::sync::watch;
use tokio::time::Instant;

use super::part::all_rows;
use super::{Held, PreparedPart, Turn, is_prepared_row};
use crate::cache::Changing;
use crate::content::Pinned;
use crate::keys;
use crate::observer::drop_from_cache;
use crate::tree::Tree;

#[nexus_macros::declare_send]
impl Tree {
    /// Holds a part, protects its contents from the collector, and has it resolved after `patience`.
    pub(crate) async fn hold(&self, part: Arc<PreparedPart>, turn: Turn, patience: Duration) {
        let mut pinned = Pinned::default();
        for op in &part.ops {
            if let Op::Add(key, _) = op
                && let Ok(etag) = keys::parse_references(key)
            {
                self.content.pins.pin(&mut pinned, &etag).await;
            }
        }
        self.hold_rows(part, pinned, Some(turn));
        self.prepared
            .due
            .send_replace(Some(Instant::now() + patience));
    }

    fn hold_rows(&self, part: Arc<PreparedPart>, pinned: Pinned, turn: Option<Turn>) {
        let mut changing = Changing::default();
        for op in &part.ops {
            if let Op::Put(key, _) | Op::Delete(key) | Op::Max(key, _) = op {
                drop_from_cache(self, &mut changing, key);
            }
        }
        let mut held = self.prepared.held.lock();
        held.push(Held {
            part,
            changing,
            pinned,
            released: watch::Sender::new(()),
            _turn: turn,
        });
        self.prepared.is_holding.store(true, Ordering::Release);
    }

    /// Releases the part whose first row has this key.
    pub(crate) fn release(&self, row: &[u8], applied: Option<Revision>) {
        let mut all = self.prepared.held.lock();
        for held in all.extract_if(.., |it| *it.part.rows[0] == *row) {
            self.prepared.due.send_replace(None);
            match applied {
                Some(revision) => {
                    held.pinned.committed();
                    self.cache.changed_elsewhere(revision, held.changing);
                }
                None => self.cache.unchanged(held.changing),
            }
        }
        self.prepared
            .is_holding
            .store(!all.is_empty(), Ordering::Release);
    }

    /// Returns a revision at which to read the latest state. It includes every change across zones
    /// that another zone has already shown.
    pub async fn revision_to_read(&self) -> Result<Revision> {
        self.prepared.admit_read_of_all().await?;
        self.revision().await
    }

    async fn stored_part(&self) -> Result<Option<PreparedPart>> {
        let scan = Scan::forward(all_rows(), self.metastore.limits().scan_entries_max);
        let rows = self.scan(scan).await?.entries;
        PreparedPart::read(rows.into_iter().map(|row| (row.key, row.value.bytes)))
    }

    /// Holds the part that an earlier process has prepared. Call this before any commit.
    pub async fn recover_prepared(&self) -> Result<()> {
        match self.stored_part().await {
            Ok(None) => {}
            Ok(Some(part)) => {
                tracing::warn!(
                    deciding_zone = part.decider,
                    "a change across zones was interrupted; it is finished or aborted when a node serves this zone"
                );
                let turn = self.prepared.turn().await?;
                self.hold(Arc::new(part), turn, Duration::ZERO).await;
            }
            // A damaged zone must open, so that it can be verified and its files can be saved.
            Err(error) if error.kind() == Kind::Corrupt => {
                tracing::error!(
                    ?error,
                    "cannot look for an interrupted change across zones, because the zone is damaged"
                );
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Holds the part that the leader prepared before this follower began to observe its commits.
    pub(crate) async fn follow_prepared(&self) -> Result<()> {
        self.prepared.is_follower.store(true, Ordering::Relaxed);
        self.prepared.holds_reads.store(true, Ordering::Release);
        let Some(part) = self.stored_part().await? else {
            return Ok(());
        };
        let row = part.rows[0].clone();
        self.hold_rows(Arc::new(part), Pinned::default(), None);
        // The part may have ended before it was held.
        if self
            .metastore
            .get(&row, Freshness::Linearizable)
            .await?
            .is_none()
        {
            self.release(&row, None);
        }
        Ok(())
    }

    /// Follows a commit of the leader, if it stores or ends a part.
    pub(crate) fn observe_prepared(self: &Arc<Self>, ops: &[Op]) -> Result<Option<AfterCommit>> {
        let found = ops.iter().find_map(|op| match op {
            Op::Put(key, _) | Op::Delete(key) if is_prepared_row(key) => Some(key.clone()),
            _ => None,
        });
        let Some(row) = found else {
            return Ok(None);
        };
        let stored = PreparedPart::read(ops.iter().filter_map(|op| match op {
            Op::Put(key, value) if is_prepared_row(key) => Some((key.clone(), value.clone())),
            _ => None,
        }))?;
        let (tree, is_ending) = (Arc::clone(self), stored.is_none());
        if let Some(part) = stored {
            self.hold_rows(Arc::new(part), Pinned::default(), None);
        }
        Ok(Some(Box::new(move |applied: Option<Revision>| {
            if applied.is_some() == is_ending {
                tree.release(&row, applied);
            }
        })))
    }
}
