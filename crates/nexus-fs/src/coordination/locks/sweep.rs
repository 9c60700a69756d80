//! The background task that purges long-expired leases and queue entries.

use std::sync::Arc;
use std::time::Duration;

use nexus_api::time::nanos;
use nexus_kernel::{Commit, Durability, Guard, KeyRange, Op, Result, Scan, Timestamp, Txn};

use super::rows::Row;
use crate::keys;
use crate::tree::Tree;
use crate::view::next_key;

/// The interval between two sweeps.
const EVERY: Duration = Duration::from_secs(60 * 60);
/// How long an expired row is kept, so that a late holder can be told that its lease expired.
const KEPT: Duration = Duration::from_secs(60 * 60);
/// The number of rows examined in one step.
const STEP: usize = 1000;

/// Sweeps periodically for as long as the zone is open.
pub(crate) async fn run(tree: Arc<Tree>) {
    loop {
        tokio::time::sleep(EVERY).await;
        if let Err(error) = sweep(&tree).await {
            tracing::warn!(
                ?error,
                "failed to purge expired leases; they have no effect, and the next sweep \
                 tries again"
            );
        }
    }
}

async fn sweep(tree: &Tree) -> Result<()> {
    let mut rest = keys::all_locks();
    loop {
        let (step, more) = step(tree, &rest).await?;
        if !step.ops.is_empty()
            && let Commit::Conflict { .. } = tree.metastore.commit(step).await?
        {
            tracing::debug!(
                "a lease changed while it was being purged; the next sweep tries again"
            );
        }
        match more {
            Some(start) => rest = KeyRange { start, ..rest },
            None => return Ok(()),
        }
    }
}

/// Returns a transaction that removes the long-expired rows of the next page, and the key at which
/// the following page starts, if there is one.
async fn step(tree: &Tree, rest: &KeyRange) -> Result<(Txn, Option<bytes::Bytes>)> {
    let scan = Scan::forward(rest.clone(), STEP);
    let page = tree.scan(scan).await?;
    let now = tree.clock.now();
    let mut txn = Txn {
        durability: Durability::Relaxed,
        ..Txn::default()
    };
    let last = page.entries.last().filter(|_| page.more);
    let more = last.map(|entry| next_key(&entry.key));
    for entry in page.entries {
        let row = Row::read(&entry.key, entry.value)?;
        if is_long_over(&row, now) {
            txn.guards
                .push(Guard::RevisionIs(entry.key.clone(), row.revision));
            txn.ops.push(Op::Delete(entry.key));
        }
    }
    Ok((txn, more))
}

fn is_long_over(row: &Row, now: Timestamp) -> bool {
    row.until().plus_nanos(nanos(KEPT)) <= now
}
