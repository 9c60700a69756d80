//! [`Transactions`]: the outcomes that a zone has decided, and the end of its own prepared part.
//!
//! The deciding zone keeps one row for each other zone, with the id of their last committed
//! transaction. That is enough, because a zone ends a part durably before it prepares the next.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use nexus_kernel::{
    Commit, Durability, Error, Freshness, KeyRange, Op, Result, Revision, Scan, Txn, Value,
};
use tokio::sync::watch;
use tokio::time::Instant;

use super::PreparedPart;
use super::part::{ABORTS, APPLIED, DECISIONS};
use crate::keys;
use crate::records::{self, LogRecord};
use crate::tree::Tree;
use crate::tx::{Tx, unchanged};

/// The fact of an error after which the whole transaction may succeed if it starts again.
pub const MAY_RESTART: &str = "may_restart";

/// A part that is applied within this time keeps the time that its files have, as a slow commit does.
const CONCURRENT_NS: i64 = 1_000_000_000;

fn decision_key(participant: &str) -> Bytes {
    format!("{DECISIONS}{participant}").into()
}

#[nexus_macros::declare_send]
impl Tx<'_> {
    /// Makes this commit the decision to commit a transaction.
    pub(crate) async fn decide(
        &mut self,
        id: &str,
        participants: &[String],
        epoch: u64,
    ) -> Result<()> {
        let aborts = self.read_guarded(Bytes::from_static(ABORTS)).await?;
        if aborts.as_ref().map_or(0, |row| row.revision.0) != epoch {
            let message = "the change across zones was aborted, because it was interrupted or took \
                 more than 10 seconds; try again, or split it";
            return Err(Error::conflict(message).with(MAY_RESTART, true));
        }
        for participant in participants {
            self.also(Op::Put(decision_key(participant), id.to_owned().into()));
        }
        Ok(())
    }
}

/// A zone's side of transactions across zones. It checks no permissions.
pub struct Transactions(pub Arc<Tree>);

#[nexus_macros::compile_once]
impl Transactions {
    async fn get(&self, key: &[u8]) -> Result<Option<Value>> {
        self.0.metastore.get(key, Freshness::Linearizable).await
    }

    /// Returns the epoch for a new transaction that this zone will decide.
    pub async fn epoch(&self) -> Result<u64> {
        Ok(self.get(ABORTS).await?.map_or(0, |row| row.revision.0))
    }

    /// Returns whether a transaction has committed, and otherwise ensures that it never will. The
    /// result is valid only while `participant` holds its part.
    pub async fn outcome(&self, id: &str, participant: &str) -> Result<bool> {
        let key = decision_key(participant);
        loop {
            let row = self.get(&key).await?;
            if row.as_ref().is_some_and(|row| *row.bytes == *id.as_bytes()) {
                return self.sync().await.map(|()| true);
            }
            let guards = vec![unchanged(key.clone(), row.as_ref().map(|row| row.revision))];
            let ops = vec![
                Op::Put(Bytes::from_static(ABORTS), Bytes::new()),
                Op::Delete(Bytes::from_static(keys::ROOM)),
            ];
            if self
                .0
                .commit_rows(guards, ops, Durability::Sync)
                .await?
                .is_some()
            {
                return Ok(false);
            }
        }
    }

    /// Returns the zones that may still need an outcome from this zone.
    pub async fn participants(&self) -> Result<Vec<String>> {
        let mut rows = self
            .0
            .scanner(Scan::forward(KeyRange::prefix(DECISIONS), 500));
        let mut names = Vec::new();
        while let Some(row) = rows.next_row().await? {
            names.push(String::from_utf8_lossy(&row.key[DECISIONS.len()..]).into_owned());
        }
        Ok(names)
    }

    /// Waits until the zone holds no part, and lets it prepare none until the result is dropped.
    pub async fn hold_back(&self) -> Result<Arc<tokio::sync::OwnedMutexGuard<()>>> {
        self.0.prepared.turn().await
    }

    /// Makes the ends of earlier parts durable.
    pub async fn sync(&self) -> Result<()> {
        self.0.metastore.sync().await.map(drop)
    }

    /// Makes reads wait for prepared parts from now on. The result says when the held part must be
    /// resolved. Once it is dropped, requests fail instead of waiting.
    pub fn serve(&self) -> watch::Receiver<Option<Instant>> {
        let due = self.0.prepared.due.subscribe();
        self.0.prepared.holds_reads.store(true, Ordering::Release);
        due
    }

    /// Returns the id and the deciding zone of the held part.
    pub fn prepared(&self) -> Option<(String, String)> {
        let part = self.0.prepared.part()?;
        Some((part.id.clone(), part.decider.clone()))
    }

    /// Drops the in-memory effects of a part that may be held for long. They include locks that
    /// would delay changes to other files.
    pub fn set_aside(&self) {
        if let Some(part) = self.0.prepared.part()
            && let Ok(mut effects) = part.effects.try_lock()
        {
            *effects = None;
        }
    }

    /// Applies or aborts a part if it is held. Returns its revision if it is the last applied part.
    pub async fn finish(&self, id: &str, commits: bool) -> Result<Option<Revision>> {
        let tree = &self.0;
        let Some(part) = tree.prepared.part().filter(|part| part.id == id) else {
            return self.applied(id).await;
        };
        let mut slot = part.effects.lock().await;
        if !tree
            .prepared
            .part()
            .is_some_and(|now| Arc::ptr_eq(&now, &part))
        {
            return self.applied(id).await;
        }
        if !commits {
            *slot = None;
            // After a conflict, the rows are absent already.
            let _ = tree.metastore.commit(part.ending(false)).await?;
            tree.release(&part.rows[0], None);
            return Ok(None);
        }
        let mut txn = part.ending(true);
        self.update_log_time(&mut txn)?;
        match slot.take() {
            Some(effects) => tree.apply_with_effects(&part, txn, effects).await.map(Some),
            None => self.apply_from_rows(&part, txn).await,
        }
    }

    async fn applied(&self, id: &str) -> Result<Option<Revision>> {
        let row = self.get(APPLIED).await?;
        Ok(row
            .filter(|row| *row.bytes == *id.as_bytes())
            .map(|row| row.revision))
    }

    /// Applies a part whose in-memory effects are lost, and derives them from its rows.
    async fn apply_from_rows(&self, part: &PreparedPart, txn: Txn) -> Result<Option<Revision>> {
        let tree = &self.0;
        let admitted = tree.mounts.admit_commit().await;
        let applied = match tree.metastore.commit(txn).await? {
            Commit::Applied(revision) => Some(revision),
            Commit::Conflict { .. } => self.applied(&part.id).await?,
        };
        if let Some(revision) = applied {
            if part.writes(keys::TOPOLOGY) {
                tree.topology.fetch_max(revision.0, Ordering::AcqRel);
                tree.detached.notify_one();
            }
            tree.counters.moves.fetch_add(1, Ordering::AcqRel);
            if let Some(meter) = &tree.meter {
                meter.add(part.load);
            }
        }
        tree.release(&part.rows[0], applied);
        drop(admitted);
        let orphans = keys::all_orphans();
        for op in part.ops.iter().filter(|_| applied.is_some()) {
            if let Op::Put(key, _) = op
                && orphans.contains(key)
            {
                tree.hooks.lost_its_names(tree, keys::last_number(key));
            }
        }
        tree.recount_directories().await.map(|()| applied)
    }

    /// Gives a late part's operation record the present time, because times increase along the log.
    fn update_log_time(&self, txn: &mut Txn) -> Result<()> {
        for op in &mut txn.ops {
            if let Op::PutStamped(key, value) = op
                && *key == keys::log_prefix()
            {
                let now = self.0.moments.next();
                let record = records::decode::<LogRecord>(value.clone())?;
                if now.time.0 - record.time < CONCURRENT_NS {
                    break;
                }
                let updated = records::encode(&LogRecord {
                    time: now.time.0,
                    behind: now.behind,
                    set_back: now.set_back,
                    ..record
                });
                if updated.len() <= self.0.metastore.limits().value_bytes_max {
                    *value = updated;
                }
            }
        }
        Ok(())
    }
}
