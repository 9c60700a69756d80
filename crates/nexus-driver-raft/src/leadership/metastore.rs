//! The leader's metastore. Transactions go through the Raft log, and reads are served from the
//! local rows.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::{
    Commit, Error, FlushBarrier, Freshness, Limits, Metastore, MetastoreSnapshot, Op, Page,
    RestoreStep, Restoring, Result, Revision, Scan, Txn, Value,
};
use nexus_service_api::helpers::BarrierSlot;

use super::Leadership;
use crate::command;
use crate::error::not_leading;
use crate::state::{LIMITS, Outcome, POSITION, revision_of};
use crate::wire::command::What;

pub(super) struct Replicated {
    leader: Leadership,
    confirms: bool,
    barrier: BarrierSlot,
}

impl Replicated {
    pub(super) fn new(leader: Leadership, confirms: bool) -> Self {
        Self {
            leader,
            confirms,
            barrier: BarrierSlot::default(),
        }
    }

    fn rows(&self) -> &dyn Metastore {
        &*self.leader.term.rows
    }

    fn checked<T>(&self, read: Result<T>) -> Result<T> {
        self.leader
            .replica
            .unless_damaged(self.leader.lasting(read))
    }

    /// Waits until the local rows satisfy `freshness`.
    async fn reach(&self, freshness: Freshness) -> Result<()> {
        match freshness {
            Freshness::Linearizable if self.confirms => self.leader.confirm().await,
            Freshness::AtLeast(Revision(least @ 1..)) => {
                self.changed(Revision(least - 1)).await.map(drop)
            }
            _ => Ok(()),
        }
    }
}

#[async_trait]
impl Metastore for Replicated {
    fn limits(&self) -> Limits {
        LIMITS
    }

    async fn get(&self, key: &[u8], freshness: Freshness) -> Result<Option<Value>> {
        self.reach(freshness).await?;
        self.checked(self.rows().get(key, Freshness::Local).await)
    }

    async fn get_many(&self, keys: &[Bytes], freshness: Freshness) -> Result<Vec<Option<Value>>> {
        LIMITS.check_keys(keys)?;
        self.reach(freshness).await?;
        self.checked(self.rows().get_many(keys, Freshness::Local).await)
    }

    async fn scan(&self, scan: Scan, freshness: Freshness) -> Result<Page> {
        self.reach(freshness).await?;
        self.checked(self.rows().scan(scan, Freshness::Local).await)
    }

    async fn commit(&self, txn: Txn) -> Result<Commit> {
        LIMITS.check_txn(&txn)?;
        let mut deletes = false;
        for op in &txn.ops {
            match op {
                Op::Put(key, _) | Op::Delete(key) | Op::Add(key, _) | Op::Max(key, _)
                    if key[..] == POSITION =>
                {
                    return Err(Error::invalid(
                        "the highest possible row key is reserved for the cluster; use \
                         another key",
                    ));
                }
                Op::Delete(_) | Op::DeleteRange(_) => deletes = true,
                _ => {}
            }
        }
        if !deletes {
            self.leader.check_room()?;
        }
        self.barrier.pass().await?;
        match self
            .leader
            .propose(What::Transaction(command::to_wire(txn)))
            .await?
        {
            Outcome::Commit(commit) => Ok(commit),
            other => unreachable!("unexpected outcome of a transaction: {other:?}"),
        }
    }

    async fn changed(&self, after: Revision) -> Result<Revision> {
        let changed = self
            .leader
            .term
            .ended
            .run_until_cancelled(self.rows().changed(after))
            .await;
        self.leader
            .lasting(changed.unwrap_or_else(|| Err(not_leading())))
    }

    /// Every visible commit is already durable in the Raft log.
    async fn sync(&self) -> Result<Revision> {
        self.barrier.pass().await?;
        self.leader.lasting(revision_of(self.rows()).await)
    }

    async fn reclaimable_bytes(&self) -> Result<u64> {
        self.checked(self.rows().reclaimable_bytes().await)
    }

    async fn compact(&self) -> Result<u64> {
        self.checked(self.rows().compact().await)
    }

    async fn scrub(&self) -> Result<Vec<String>> {
        let mut remains = self.leader.lasting(self.rows().scrub().await)?;
        remains.push(
            "the data may remain in the cluster's Raft log, and in the freed space, SQL \
             tables and caches of the other members"
                .into(),
        );
        Ok(remains)
    }

    fn set_barrier(&self, barrier: Arc<dyn FlushBarrier>) {
        self.barrier.set(barrier);
    }

    async fn snapshot(&self) -> Result<Arc<dyn MetastoreSnapshot>> {
        self.reach(Freshness::Linearizable).await?;
        self.leader.lasting(self.rows().snapshot().await)
    }

    async fn restore(&self, _: RestoreStep) -> Result<()> {
        Err(Error::unsupported(
            "cannot restore into a running cluster; import into a new data folder, and \
             start a cluster from that folder",
        ))
    }

    async fn restoring(&self) -> Result<Option<Restoring>> {
        Ok(None)
    }
}
