//! The table of the memory that this node shares with clients on the same machine.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use nexus_buffers::SharedMemory;
use nexus_kernel::{Error, Result};
use nexus_service_api::Principal;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The size of one client's memory.
const REGION_BYTES: u64 = 32 << 20;
/// The maximum number of regions of one key, and of all keys.
const REGIONS_OF_ONE_MAX: usize = 16;
const REGIONS_MAX: usize = 64;
/// A region that is unused for this long is released.
const LEASE: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct Regions(Mutex<HashMap<u128, Region>>);

struct Region {
    memory: Arc<SharedMemory>,
    owner: Arc<Principal>,
    used: Instant,
}

impl Regions {
    /// Creates the region `id` and sends it to a client's socket. A key that has too many regions
    /// loses the one that it used least recently.
    pub(crate) fn offer(
        self: &Arc<Self>,
        owner: &Arc<Principal>,
        socket: u128,
        id: u128,
    ) -> Result<()> {
        let mut regions = self.0.lock();
        let own = regions.iter().filter(|(_, region)| region.owner == *owner);
        let own: Vec<_> = own.map(|(id, region)| (region.used, *id)).collect();
        let replaced = own.iter().min().filter(|_| own.len() >= REGIONS_OF_ONE_MAX);
        if replaced.is_none() && regions.len() >= REGIONS_MAX {
            let error = Error::limit(
                "too many clients share memory with the node; connect without shared memory",
            );
            return Err(error.with("limit", REGIONS_MAX));
        }
        let memory = SharedMemory::offer(REGION_BYTES, socket, id).map_err(|cause| {
            Error::unsupported(
                "the node cannot share memory with this client; both must run on the same machine \
                 and in the same network namespace",
            )
            .with("cause", cause)
        })?;
        if let Some((_, replaced)) = replaced {
            regions.remove(replaced);
        }
        let (memory, owner, used) = (Arc::new(memory), Arc::clone(owner), Instant::now());
        regions.insert(
            id,
            Region {
                memory,
                owner,
                used,
            },
        );
        tokio::spawn(expire(Arc::downgrade(self), id));
        Ok(())
    }

    /// Returns one of the caller's regions and renews its lease.
    pub(crate) fn get(&self, owner: &Arc<Principal>, id: u128) -> Result<Arc<SharedMemory>> {
        let mut regions = self.0.lock();
        let region = regions.get_mut(&id).filter(|region| region.owner == *owner);
        let region = region.ok_or_else(|| {
            Error::not_found("there is no such shared memory; share memory again")
                .with("shared_memory", true)
        })?;
        region.used = Instant::now();
        Ok(Arc::clone(&region.memory))
    }

    /// Returns when a region's lease ends, or removes the region if it has ended.
    fn lease_end(&self, id: u128) -> Option<Instant> {
        let mut regions = self.0.lock();
        let end = regions.get(&id)?.used + LEASE;
        if end <= Instant::now() {
            regions.remove(&id);
            return None;
        }
        Some(end)
    }
}

async fn expire(regions: Weak<Regions>, id: u128) {
    while let Some(end) = regions.upgrade().and_then(|all| all.lease_end(id)) {
        tokio::time::sleep_until(end).await;
    }
}
