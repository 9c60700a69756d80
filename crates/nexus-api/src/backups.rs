//! Requests that create, check, prune and restore backups of all zones. Only administrators of the
//! root zone may send them.

use std::collections::BTreeMap;

use nexus_kernel::{Revision, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::json::{Number, Rfc3339};
use crate::operation::{operations, streams};
use crate::zones::Quota;

operations! { "backups":
    CreateBackup => BackupInfo:
        "create_backup", Post "/api/v2/backups", "Backups/Create", for_admins [Zone; Stays];
    ListBackups => Vec<BackupInfo>:
        "list_backups", Get "/api/v2/backups", "Backups/List", for_admins [Zone; Stays];
    PruneBackups => PrunedBackups:
        "prune_backups", Post "/api/v2/backups/prune", "Backups/Prune", for_admins [Zone; Stays];
    CheckBackup => Vec<RestoreReport>:
        "check_backup", Post "/api/v2/backups/check", "Backups/Check", for_admins [Zone; Stays];
    RestoreZone => RestoreReport:
        "restore_zone", Post "/api/v2/backups/restore", "Backups/RestoreZone", for_admins [Zone; Stays];
    GetBackupStatus => BackupStatus:
        "backup_status", Get "/api/v2/backups/status", "Backups/Status", for_admins [Zone; Stays];
    RecordBackup => BackupStatus:
        "record_backup", Post "/api/v2/backups/status", "Backups/Record", for_admins [Zone; Stays];
}

streams! { "backups":
    CutZones => ZoneCut:
        "cut_zones", Post "", "Backups/Cut", for_admins [Zone; Stays];
}

/// A finished backup.
#[serde_as]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupInfo {
    /// The number of the backup in its destination. Later backups have higher numbers.
    pub id: u64,
    /// The folder or bucket that holds the backup.
    pub destination: String,
    /// When the backup started. It contains every change that was acknowledged before then.
    #[serde_as(as = "Rfc3339")]
    pub created: Timestamp,
    /// The number of zones in the backup, including the root zone.
    pub zones: u64,
    /// Whether the backup refers to file contents in the node's own bucket instead of copying them.
    pub metadata_only: bool,
    /// The number of bytes that the backup added to the destination.
    pub added_bytes: u64,
    /// Descriptions of anything that could not be backed up. Empty for a complete backup.
    pub problems: Vec<String>,
}

/// The backup status of a node.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct BackupStatus {
    /// The newest backup in any destination. Absent if there has been none.
    pub last: Option<BackupInfo>,
    /// The time between scheduled backups. Absent if no backups are scheduled.
    pub every_seconds: Option<u64>,
    /// Why the last backup failed, for each destination where it did.
    pub error: Option<String>,
    /// With `check_bucket`, why the bucket that holds the node's file contents cannot be read.
    pub bucket_problem: Option<String>,
    /// With `check_bucket`, the zones whose contents are in a bucket other than `object_store`.
    pub zones_in_old_buckets: Vec<ZoneBucket>,
    /// Whether the node was restored with `--copy`, and so must leave the original's backups alone.
    /// An earlier release does not say.
    pub is_copy: Option<bool>,
}

/// A zone, and the bucket that holds its file contents.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ZoneBucket {
    /// The name of the zone.
    pub zone: String,
    /// The URL of the bucket, with its secrets masked.
    pub bucket: String,
}

/// The result of pruning backups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct PrunedBackups {
    /// The number of backups that were removed.
    pub removed: u64,
    /// The number of backups that remain.
    pub kept: u64,
    /// The number of stored objects that only the removed backups needed.
    pub objects: u64,
}

/// The result of restoring one zone, or of checking that it can be restored.
#[serde_as]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RestoreReport {
    /// The name of the zone.
    pub zone: String,
    /// The revision at which the zone was backed up.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// Whether the restored zone includes its keys and users.
    pub secrets: bool,
    /// Descriptions of damaged or missing data. Empty if the zone is intact.
    pub problems: Vec<String>,
    /// The site that made the backup, if it had joined the zone as a replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
}

/// Back up all zones to a bucket.
///
/// Only data that is not yet in the bucket is uploaded. The request returns when the backup has
/// finished.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CreateBackup {
    /// The URL of the bucket. Defaults to the bucket that holds the node's file contents.
    pub destination: Option<String>,
}

/// List the backups in a bucket, oldest first.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListBackups {
    /// The URL of the bucket. Defaults to the bucket that holds the node's file contents.
    pub destination: Option<String>,
}

/// Remove old backups from a bucket, with the data that only they need.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct PruneBackups {
    /// The URL of the bucket. Defaults to the bucket that holds the node's file contents.
    pub destination: Option<String>,
    /// How many of the newest backups to keep. Required; 0 removes all.
    pub keep: Option<u32>,
}

/// Restore each zone of a backup into a scratch folder on the node, and verify it there.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CheckBackup {
    /// The URL of the bucket. Defaults to the bucket that holds the node's file contents.
    pub destination: Option<String>,
    /// The number of the backup. By default, the newest.
    pub id: Option<u64>,
}

/// Restore one zone from a backup in a bucket. The other zones are not touched.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RestoreZone {
    /// The name of the zone to restore.
    pub name: String,
    /// The URL of the bucket. Defaults to the bucket that holds the node's file contents.
    pub destination: Option<String>,
    /// The number of the backup. By default, the newest.
    pub id: Option<u64>,
    /// Replace the zone if it exists. Its changes since the backup are lost.
    #[serde(default)]
    pub replace: bool,
    /// Replace the zone even if the backup is from another node or cluster.
    #[serde(default)]
    pub foreign: bool,
}

/// The options for importing a zone archive into a running node.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ImportZone {
    /// The zone that the archive was exported from.
    pub name: String,
    /// Replace the zone if it exists. It keeps its description and quota.
    pub replace: bool,
    /// Only restore the archive into a scratch folder, and verify it there.
    pub check: bool,
    /// The description to give the zone if it does not exist yet.
    pub description: String,
    /// The quota to give the zone if it does not exist yet.
    pub quota: Quota,
    /// The storage quota to give the zone if it does not exist yet.
    pub storage_quota: Option<u64>,
}

/// Show when the node was last backed up.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetBackupStatus {
    /// Also contact the node's own bucket, and list the zones that are still in an old bucket.
    #[serde(default)]
    pub check_bucket: bool,
}

/// Record a backup that a client made, so that the node's status and metrics show it.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RecordBackup {
    /// The backup to record. A failed backup has the number 0, and its problems say why it failed.
    pub backup: BackupInfo,
}

/// Hold the state that all zones have at one moment, for a backup that the client writes.
///
/// The stream has one item, and the states are held while it is open. The backup counts as failed if
/// the client closes the stream before it has recorded the backup or begun another cut.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CutZones {
    /// The destination, as the backup status shows it.
    pub destination: String,
    /// The revisions at which the client has already copied zones, by the ids of the zones.
    #[serde(default)]
    pub copied: BTreeMap<String, u64>,
    /// Defer the cut if more zones than this differ from their copies.
    pub changed_max: Option<u32>,
}

/// The state of all zones at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ZoneCut {
    /// The zones that existed then, with the root zone first.
    pub zones: Vec<ZoneInCut>,
    /// Whether too many zones have changed, so that the client must copy them and ask again.
    pub is_deferred: bool,
    /// Why no cut could be taken, if that is so. The zones can still be exported one by one.
    pub problem: Option<String>,
}

/// How a backup gets the state of one zone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct ZoneInCut {
    /// The name of the zone.
    pub name: String,
    /// Distinguishes the zone from others that have had this name. Empty for the root zone.
    pub id: String,
    /// Whether the client's copy has the state already.
    pub is_copied: bool,
    /// The id under which the state is held for one export. Without it, export the current state.
    pub cut: Option<String>,
    /// Why the zone cannot be read, if that is so.
    pub problem: Option<String>,
}
