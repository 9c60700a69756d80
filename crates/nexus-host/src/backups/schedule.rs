//! Runs scheduled backups to the bucket that holds the file contents.

use std::time::Duration;

use nexus_app::ServedZones;
use nexus_kernel::Result;

use super::{NodeBackups, OwnBucket};

pub(super) async fn run(
    backups: &NodeBackups,
    own: &OwnBucket,
    zones: &ServedZones,
    every: Duration,
) {
    // A restart does not postpone the next backup.
    let newest = own.newest(backups.origin).await.ok().flatten();
    let since = newest.map_or(backups.origin, |newest| newest.created);
    let age = u64::try_from(backups.now().0.saturating_sub(since.0)).unwrap_or(0);
    let mut wait = every.saturating_sub(Duration::from_nanos(age));
    loop {
        tokio::time::sleep(wait).await;
        wait = every;
        match backups.back_up_to_own(own, zones).await {
            Ok(made) if made.problems.is_empty() => {
                tracing::debug!(made.id, made.added_bytes, "made a scheduled backup");
            }
            Ok(made) => tracing::error!(made.id, ?made.problems, "the backup is incomplete"),
            Err(error) => {
                tracing::error!(%error, "the scheduled backup failed");
                continue;
            }
        }
        if let Err(error) = Box::pin(expire(backups, own, zones)).await {
            tracing::warn!(%error, "could not remove old backups; will retry after the next backup");
        }
    }
}

/// Removes old backups, and then the blobs that garbage collection or an erasure had to keep for
/// them.
async fn expire(backups: &NodeBackups, own: &OwnBucket, zones: &ServedZones) -> Result<()> {
    let keep = backups.settings.keep;
    backups.prune_unless_read(zones, None, keep).await?;
    for zone in own.take_withheld() {
        if let Err(error) = Box::pin(zones.gc(&zone)).await {
            tracing::warn!(%error, zone, "could not delete unused file contents; they remain until the next gc");
        }
    }
    Ok(())
}
