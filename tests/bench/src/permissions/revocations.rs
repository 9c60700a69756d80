//! Checks that no read is allowed after a revocation while the two race. The zone is in memory, so
//! that revocations follow each other quickly.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::thread;

use anyhow::Result;
use nexus_api::{WriteRelations, ask};
use nexus_driver_memory::{MemoryMetastore, MemoryObjectStore};
use nexus_fs::{At, Session, Stores, Zone, ZoneConfig};
use nexus_service_api::{Context, SystemClock};
use nexus_services::sharing::SharingAuthorizer;

use super::{FILE, shared_with_ann, write};
use crate::report::Report;

const READERS: usize = 8;

pub(crate) fn race(report: &mut Report, revocations: u64) -> Result<()> {
    let raced = thread::spawn(move || alone(revoke(revocations))).join();
    let (judged, stale) = raced.expect("the revoking thread should not panic")?;
    report.row(
        format!("{revocations} revocations beside {READERS} threads that read"),
        format!("{stale} stale allows"),
        format!("{judged} reads while revoked"),
        None,
        "0",
        stale == 0 && judged > 0,
    );
    Ok(())
}

fn alone<T>(work: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build();
    runtime
        .expect("building a runtime with only a timer should succeed")
        .block_on(work)
}

/// Returns the number of reads that began and ended while the user's access was revoked, and how
/// many of those were allowed.
async fn revoke(revocations: u64) -> Result<(u64, u64)> {
    let stores = Stores {
        metastore: Arc::new(MemoryMetastore::new()),
        objects: Arc::new(MemoryObjectStore::new(Arc::new(SystemClock))),
    };
    let (authorizer, system) = (Arc::new(SharingAuthorizer::new("root")), Context::system());
    let zone = Zone::open(stores, authorizer.clone(), ZoneConfig::default()).await?;
    for path in [FILE, "/elsewhere/0"] {
        write(&zone.session(system.clone()), path).await;
    }
    let (shares, ann) = shared_with_ann(&zone, authorizer).await?;
    // Odd while she is out.
    let turn = Arc::new(AtomicU64::new(0));
    let readers = [(); READERS].map(|()| {
        let (ann, turn) = (ann.clone(), Arc::clone(&turn));
        thread::spawn(move || alone(read(&ann, &turn, 2 * revocations)))
    });
    // In the middle of her groups, so that their closure has to follow.
    let link = || vec!["group:2#member@group:1#member".to_owned()];
    for _ in 0..revocations {
        ann.read(FILE, At::Latest).await?;
        shares
            .write(&system, ask!(WriteRelations { delete: link() }))
            .await?;
        turn.fetch_add(1, SeqCst);
        thread::yield_now();
        turn.fetch_add(1, SeqCst);
        shares
            .write(&system, ask!(WriteRelations { write: link() }))
            .await?;
    }
    let counts = readers.map(|reader| reader.join().expect("it does not panic"));
    Ok(counts
        .iter()
        .fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1)))
}

async fn read(ann: &Session, turn: &AtomicU64, turns: u64) -> (u64, u64) {
    let (mut judged, mut stale) = (0, 0);
    while let Some(before) = Some(turn.load(SeqCst)).filter(|turn| *turn < turns) {
        let allowed = ann.read(FILE, At::Latest).await.is_ok();
        if before % 2 == 1 && turn.load(SeqCst) == before {
            judged += 1;
            stale += u64::from(allowed);
        }
        thread::yield_now();
    }
    (judged, stale)
}
