//! A setting that says when a zone last had directory leases. The leases exist only in memory, so
//! the next process that opens the zone learns from it that mounts may still rely on some.

use std::time::Duration;

use bytes::{Buf, Bytes};
use nexus_kernel::{Freshness, Metastore, Op, Result, Timestamp, Txn};
use nexus_service_api::Clock;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::keys;

const NAME: &str = "directory-leases";
/// How long the marker counts. It is renewed after half that time, and the other half allows for
/// nodes whose clocks differ.
const LIFETIME: Duration = Duration::from_mins(10);

#[derive(Default)]
pub(super) struct Marker {
    /// The time that is known to be stored.
    stored: Mutex<Option<Timestamp>>,
    /// When the zone was opened, if the marker counted then.
    found: Option<Instant>,
}

impl Marker {
    pub(super) async fn load(metastore: &dyn Metastore, clock: &dyn Clock) -> Result<Self> {
        let key = keys::setting(NAME);
        let row = metastore.get(&key, Freshness::Linearizable).await?;
        let stored = row.and_then(|mut row| row.bytes.try_get_i64().ok());
        let stored = stored.map(Timestamp);
        let counts = stored.is_some_and(|then| distance(then, clock.now()) < LIFETIME);
        Ok(Self {
            stored: Mutex::new(stored),
            found: counts.then(Instant::now),
        })
    }

    /// Stores the time, unless that was done lately.
    pub(super) async fn renew(&self, metastore: &dyn Metastore, now: Timestamp) -> Result<()> {
        let mut stored = self.stored.lock().await;
        if stored.is_some_and(|then| distance(then, now) < LIFETIME / 2) {
            return Ok(());
        }
        let time = Bytes::copy_from_slice(&now.0.to_be_bytes());
        let ops = vec![
            Op::Put(keys::setting(NAME), time),
            Op::Delete(Bytes::from_static(keys::ROOM)),
        ];
        let txn = Txn {
            ops,
            ..Txn::default()
        };
        // A transaction without guards is always applied.
        let _ = metastore.commit(txn).await?;
        *stored = Some(now);
        Ok(())
    }

    /// Returns the end of a period that began when the zone was opened, if the zone had leases
    /// before and the period is not over.
    pub(super) fn inherited_for(&self, period: Duration) -> Option<Instant> {
        let ends = self.found? + period;
        (ends > Instant::now()).then_some(ends)
    }
}

fn distance(one: Timestamp, other: Timestamp) -> Duration {
    Duration::from_nanos(one.0.abs_diff(other.0))
}
