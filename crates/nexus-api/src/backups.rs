//! Backups of all zones, which the administrators of the root zone manage.

use nexus_kernel::{Revision, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::json::{Number, Rfc3339};
use crate::operation::operations;
use crate::zones::Quota;

operations! { "backups":
    CreateBackup => BackupInfo:
        "create_backup", Post "/api/v2/backups", "Backups/Create", for_admins [Zone];
    ListBackups => Vec<BackupInfo>:
        "list_backups", Get "/api/v2/backups", "Backups/List", for_admins [Zone];
    PruneBackups => PrunedBackups:
        "prune_backups", Post "/api/v2/backups/prune", "Backups/Prune", for_admins [Zone];
    CheckBackup => Vec<RestoreReport>:
        "check_backup", Post "/api/v2/backups/check", "Backups/Check", for_admins [Zone];
    RestoreZone => RestoreReport:
        "restore_zone", Post "/api/v2/backups/restore", "Backups/RestoreZone", for_admins [Zone];
    GetBackupStatus => BackupStatus:
        "backup_status", Get "/api/v2/backups/status", "Backups/Status", for_admins [Zone];
    RecordBackup => BackupStatus:
        "record_backup", Post "/api/v2/backups/status", "Backups/Record", for_admins [Zone];
}

/// A finished backup.
#[serde_as]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupInfo {
    /// Its number in the destination. A later backup has a higher one.
    pub id: u64,
    /// The folder or bucket that holds it.
    pub destination: String,
    /// When it began. It has every change that was acknowledged before then.
    #[serde_as(as = "Rfc3339")]
    pub created: Timestamp,
    /// How many zones it has, the root zone included.
    pub zones: u64,
    /// Whether it refers to the contents in the node's own bucket instead of copying them.
    pub metadata_only: bool,
    /// How many bytes it added to the destination.
    pub added_bytes: u64,
    /// What could not be backed up. Empty for a complete backup.
    pub problems: Vec<String>,
}

/// Whether the node is backed up.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct BackupStatus {
    /// The newest backup in any destination. Absent if there has been none.
    pub last: Option<BackupInfo>,
    /// The time between scheduled backups. Absent if the node makes none.
    pub every_seconds: Option<u64>,
    /// Why the last backup to the node's own bucket failed, if it did.
    pub error: Option<String>,
}

/// What pruning removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct PrunedBackups {
    /// Backups that were removed.
    pub removed: u64,
    /// Backups that remain.
    pub kept: u64,
    /// Stored objects that only the removed backups needed.
    pub objects: u64,
}

/// A zone that was restored, for use or as a check.
#[serde_as]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RestoreReport {
    /// Its name.
    pub zone: String,
    /// The revision at which it was backed up.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// Whether it has its keys and users.
    pub secrets: bool,
    /// What is damaged or missing. Empty for a sound zone.
    pub problems: Vec<String>,
}

/// Back up all zones to a bucket.
///
/// Only what the bucket lacks is stored. The answer comes when the backup is finished.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CreateBackup {
    /// The URL of a bucket. By default, the bucket that holds the node's contents.
    pub destination: Option<String>,
}

/// List the backups in a bucket, oldest first.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListBackups {
    /// The URL of a bucket. By default, the bucket that holds the node's contents.
    pub destination: Option<String>,
}

/// Remove old backups from a bucket, with the data that only they need.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct PruneBackups {
    /// The URL of a bucket. By default, the bucket that holds the node's contents.
    pub destination: Option<String>,
    /// How many of the newest backups to keep. Required; 0 removes all.
    pub keep: Option<u32>,
}

/// Restore each zone of a backup into a scratch folder on the node, and verify it there.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CheckBackup {
    /// The URL of a bucket. By default, the bucket that holds the node's contents.
    pub destination: Option<String>,
    /// The number of the backup. By default, the newest.
    pub id: Option<u64>,
}

/// Restore one zone from a backup in a bucket. The other zones are not touched.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RestoreZone {
    /// The zone.
    pub name: String,
    /// The URL of a bucket. By default, the bucket that holds the node's contents.
    pub destination: Option<String>,
    /// The number of the backup. By default, the newest.
    pub id: Option<u64>,
    /// Replace the zone if it exists. Its changes since the backup are lost.
    #[serde(default)]
    pub replace: bool,
}

/// What to do with the zone archive that a client sends to a running node.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ImportZone {
    /// The zone that the archive was exported from.
    pub name: String,
    /// Replace the zone if it exists. It keeps its description and quota.
    pub replace: bool,
    /// Only restore it into a scratch folder, and verify it there.
    pub check: bool,
    /// The description of a zone that does not exist yet.
    pub description: String,
    /// The quota of a zone that does not exist yet.
    pub quota: Quota,
}

/// Show when the node was last backed up.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetBackupStatus {}

/// Tell the node of a backup that a client has made, so that its status and metrics show it.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RecordBackup {
    /// The backup.
    pub backup: BackupInfo,
}
