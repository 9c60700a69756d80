//! Protobuf conversions for backups and zone imports.

use super::{messages, requests};

messages! {
    BackupInfo = BackupInfo {
        id, destination, created = created_ns, zones, metadata_only, added_bytes, problems,
    }
    BackupStatus = BackupStatus {
        last, every_seconds, error, bucket_problem, zones_in_old_buckets, is_copy,
    }
    ZoneCut = ZoneCut { zones, is_deferred, problem, }
    ZoneInCut = ZoneInCut { name, id, is_copied, cut, problem, }
    ZoneBucket = ZoneBucket { zone, bucket, }
    PrunedBackups = PrunedBackups { removed, kept, objects, }
    RestoreReport = RestoreReport { zone, revision, secrets, problems, site, }
}

requests! {
    CreateBackup = CreateBackupRequest { destination, }
    ListBackups = ListBackupsRequest { destination, }
    PruneBackups = PruneBackupsRequest { destination, keep, }
    CheckBackup = CheckBackupRequest { destination, id, }
    RestoreZone = RestoreZoneRequest { name, destination, id, replace, foreign, }
    ImportZone = ImportBegin { name, replace, check, description, quota, storage_quota, }
    GetBackupStatus = GetBackupStatusRequest { check_bucket, }
    CutZones = CutZonesRequest { destination, copied, changed_max, }
    RecordBackup = RecordBackupRequest { backup, }
}
