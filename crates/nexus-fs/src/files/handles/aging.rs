//! Periodic write-back for files that stay open. Their buffered writes become versions after a
//! time, in the way that a kernel writes back its page cache.

use std::sync::Arc;
use std::time::Duration;

use nexus_api::time::nanos;
use nexus_kernel::Timestamp;
use nexus_service_api::Context;

use crate::session::Session;
use crate::shared::Shared;

/// How many times the open files are checked within the maximum age of a buffered write.
const LOOKS: u32 = 4;
const LOOK_AFTER_MIN: Duration = Duration::from_millis(100);
/// After a write-back, the next one of the same file waits this many times as long as it took.
const REST: i64 = 20;

/// Runs the periodic write-back for as long as the zone is open.
pub(crate) async fn run(zone: Arc<Shared>) {
    let pause = zone.config.draft_age_max / LOOKS;
    loop {
        tokio::time::sleep(pause.max(LOOK_AFTER_MIN)).await;
        write_back(&zone).await;
    }
}

/// Writes back, one at a time, the files whose buffered writes are too old.
async fn write_back(zone: &Arc<Shared>) {
    let session = Session::new(zone, Context::system());
    let now = || zone.config.clock.now();
    let age_max = zone.config.draft_age_max;
    for file in zone.handles.drafted() {
        let begun = now();
        if !file.is_due(begun, oldest(begun, age_max)) {
            continue;
        }
        if let Err(error) = file.write_back(&session).await {
            let ino = file.ino();
            tracing::warn!(
                ?error,
                ino,
                "failed to write back an open file; its unflushed data stays in memory"
            );
        }
        let took = now().0.saturating_sub(begun.0).max(0);
        let rest = took.saturating_mul(REST);
        file.rest_until(Timestamp(begun.0.saturating_add(rest)));
    }
}

/// Returns the time before which a buffered write is overdue.
fn oldest(now: Timestamp, age_max: Duration) -> Timestamp {
    now.plus_nanos(-nanos(age_max))
}
