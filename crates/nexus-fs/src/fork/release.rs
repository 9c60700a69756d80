//! When a fork has gone, what it was made from need not stay readable for it.

use bytes::Bytes;
use nexus_kernel::{Freshness, Op, Result};

use super::{Part, part_of};
use crate::keys;
use crate::records::{self, DentryRecord, Pin, kind_code};
use crate::tx::Tx;
use crate::types::FileKind;

/// Rows read at a time.
const PAGE: usize = 100;

/// Lets history before now go that only a fork needed, if with this commit none of its
/// directories is in the tree any more, nor in one that is still to be cleared away. `going` is
/// the row of a name, or of the queue of such trees, that goes with it.
pub(crate) async fn release_fork(tx: &mut Tx<'_>, number: u64, going: &Bytes) -> Result<()> {
    let Some(part) = tx.tree().part(number).await? else {
        return Ok(());
    };
    // A name that leads into the fork from outside voids paths when it comes, and so does a
    // tree that goes into the queue.
    tx.depends_on_path();
    let directory = kind_code(FileKind::Directory);
    let counts = |key: &Bytes, dentry: DentryRecord| dentry.kind == directory && key != going;
    if tx.tree().leads_into(&part, counts).await? || is_being_cleared(tx, &part, going).await? {
        return Ok(());
    }
    let until = tx.tree().revision().await?;
    let pins = tx.tree().pins_of_fork(&part).await?;
    let keys: Vec<Bytes> = pins.into_iter().map(|(_, pin)| pin).collect();
    let metastore = &tx.tree().metastore;
    let held = metastore.get_many(&keys, Freshness::Linearizable).await?;
    for (pin, held) in keys.into_iter().zip(held) {
        // What has lapsed has no history any more.
        if held.is_some() {
            tx.also(Op::Put(pin, records::encode(&Pin { until: until.0 })));
        }
    }
    Ok(())
}

/// Whether a directory of a fork, but for `going`, is at the top of a tree that is still to be
/// cleared away, which reads what the fork is made from.
async fn is_being_cleared(tx: &Tx<'_>, part: &Part, going: &Bytes) -> Result<bool> {
    let mut queue = tx.view().scanner(keys::purge_queue(), PAGE);
    while let Some(entry) = queue.next_row().await? {
        if entry.key != going && part.is_with(part_of(keys::purged(&entry.key))) {
            return Ok(true);
        }
    }
    Ok(false)
}
