//! Allocation of inode numbers.

use std::ops::Range;

use bytes::Bytes;
use nexus_kernel::{Commit, Durability, Error, Freshness, Guard, Metastore, Op, Result, Txn};
use tokio::sync::Mutex;

use crate::forks::PART_SHIFT;
use crate::keys;
use crate::records::unreadable;

/// The number of inode numbers that one commit reserves. Numbers that remain at shutdown are never
/// used.
const BLOCK: u64 = 4096;

/// Allocates inode numbers from blocks that are reserved in the metastore. This keeps the numbers
/// dense, and so adjacent in the key space, and avoids an extra commit for each new inode.
#[derive(Default)]
pub struct InoAllocator {
    block: Mutex<Range<u64>>,
}

#[nexus_macros::declare_send]
impl InoAllocator {
    pub async fn next(&self, metastore: &dyn Metastore) -> Result<u64> {
        let mut block = self.block.lock().await;
        if block.is_empty() {
            *block = reserve(metastore).await?;
        }
        Ok(block.next().expect("a reserved block is not empty"))
    }

    /// Never allocates a number below `least` from now on.
    pub async fn skip_to(&self, metastore: &dyn Metastore, least: u64) -> Result<()> {
        let mut block = self.block.lock().await;
        *block = reserve_from(metastore, least).await?;
        Ok(())
    }
}

/// Reserves the next block. `Relaxed` is enough: a crash that loses the reservation also loses
/// every later commit, including all uses of its numbers.
#[nexus_macros::declare_send]
pub async fn reserve(metastore: &dyn Metastore) -> Result<Range<u64>> {
    reserve_from(metastore, 0).await
}

#[nexus_macros::declare_send]
async fn reserve_from(metastore: &dyn Metastore, least: u64) -> Result<Range<u64>> {
    loop {
        let found = metastore
            .get(keys::NEXT_INO, Freshness::Linearizable)
            .await?;
        let found = found.ok_or_else(|| unreadable("inode counter"))?;
        let first = found
            .bytes
            .as_ref()
            .try_into()
            .map_err(|_| unreadable("inode counter"))?;
        let first = u64::from_be_bytes(first).max(least);
        let end = first + BLOCK;
        if end > 1 << PART_SHIFT {
            return Err(Error::limit(
                "all inode numbers of this zone are used up; export it and import it into a new one",
            ));
        }
        let key = Bytes::from_static(keys::NEXT_INO);
        let txn = Txn {
            id: None,
            guards: vec![Guard::RevisionIs(key.clone(), found.revision)],
            ops: vec![Op::Put(key, Bytes::copy_from_slice(&end.to_be_bytes()))],
            durability: Durability::Relaxed,
        };
        if let Commit::Applied(_) = metastore.commit(txn).await? {
            return Ok(first..end);
        }
    }
}
