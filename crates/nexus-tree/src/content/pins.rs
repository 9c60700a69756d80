//! Protects content from garbage collection until the commit that references it has finished.
//!
//! A blob looks unused from the moment a writer stores or finds it until the commit that references
//! it. A writer therefore holds a shared lock on the shard of the blob's hash, from before the
//! lookup until after the commit. The collector tries to lock the shard exclusively, without
//! waiting, and skips the blob if that fails.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock};

use crate::etag::Etag;

const SHARDS: usize = 1024;

pub struct Pins(Box<[Arc<RwLock<()>>]>);

impl Default for Pins {
    fn default() -> Self {
        Self((0..SHARDS).map(|_| Arc::default()).collect())
    }
}

/// The shard locks that a writer holds. They are released on drop.
#[derive(Default)]
pub struct Pinned(HashMap<usize, OwnedRwLockReadGuard<()>>);

#[nexus_macros::declare_send]
impl Pins {
    /// Adds the shard of `etag` to `held`. It waits only while the collector is deleting from that
    /// shard.
    pub async fn pin(&self, held: &mut Pinned, etag: &Etag) {
        let shard = shard(etag);
        if let Entry::Vacant(place) = held.0.entry(shard) {
            place.insert(Arc::clone(&self.0[shard]).read_owned().await);
        }
    }

    /// Locks every shard, so that nothing is collected.
    pub async fn pin_all(&self) -> Pinned {
        let mut held = Pinned::default();
        for (shard, lock) in self.0.iter().enumerate() {
            held.0.insert(shard, Arc::clone(lock).read_owned().await);
        }
        held
    }

    /// Tries to lock the shard of this content exclusively. Returns `None` if a writer holds it.
    pub fn lock(&self, etag: &Etag) -> Option<OwnedRwLockWriteGuard<()>> {
        Arc::clone(&self.0[shard(etag)]).try_write_owned().ok()
    }
}

fn shard(etag: &Etag) -> usize {
    usize::from(u16::from_be_bytes([etag.hash[0], etag.hash[1]])) % SHARDS
}
