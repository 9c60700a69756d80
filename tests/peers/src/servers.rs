//! Starts the servers. Each value owns its processes and its data folder, and removes both when it is
//! dropped.

pub(crate) mod etcd;
pub(crate) mod juicefs;
pub(crate) mod memory;
pub(crate) mod minio;
pub(crate) mod nexus;
pub(crate) mod unison;

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU16, Ordering};

/// Returns an unused loopback address. The network namespace has no other servers, and these ports
/// are below the range of outgoing connections.
fn new_address() -> SocketAddr {
    static NEXT: AtomicU16 = AtomicU16::new(13_000);
    SocketAddr::from(([127, 0, 0, 1], NEXT.fetch_add(1, Ordering::Relaxed)))
}
