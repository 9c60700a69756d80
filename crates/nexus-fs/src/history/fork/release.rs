//! Releases the pins of a deleted fork, so that retention can collect the history that only the
//! fork needed.

use bytes::Bytes;
use nexus_kernel::{Freshness, Op, Result};

use super::{Part, part_of};
use crate::keys;
use crate::records::{self, DentryRecord, Pin, kind_code};
use crate::tx::Tx;
use crate::types::FileKind;

/// The number of rows read at a time.
const PAGE: usize = 100;

/// Ends a fork's pins at the current revision if, after this commit, none of its directories is in
/// the tree or in a tree that is waiting to be purged. `going` is the key of the row that this
/// commit removes: a name, or an entry of the purge queue.
pub(crate) async fn release_fork(tx: &mut Tx<'_>, number: u64, going: &Bytes) -> Result<()> {
    let Some(part) = tx.tree().part(number).await? else {
        return Ok(());
    };
    // Resolved paths are invalidated when a name that leads into the fork is created, and when a
    // tree joins the purge queue, so this guard covers both.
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
        // A pin that has lapsed no longer has any history to keep.
        if held.is_some() {
            tx.also(Op::Put(pin, records::encode(&Pin { until: until.0 })));
        }
    }
    Ok(())
}

/// Returns whether a directory of the fork, other than `going`, is the root of a tree that is
/// waiting to be purged. Purging that tree reads the fork's origin.
async fn is_being_cleared(tx: &Tx<'_>, part: &Part, going: &Bytes) -> Result<bool> {
    let mut queue = tx.view().scanner(keys::purge_queue(), PAGE);
    while let Some(entry) = queue.next_row().await? {
        if entry.key != going && part.is_with(part_of(keys::purged(&entry.key))) {
            return Ok(true);
        }
    }
    Ok(false)
}
