//! Uses embedded zones directly, under the team's own access policy.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use nexus_api::{ChangedFileKind, ListActivity, MergeChoice, MergeResolution, ReviewSession, SetQuota, ask};
use nexus_archive::BlobName;
use nexus_driver_memory::{MemoryMetastore, MemoryObjectStore};
use nexus_fs::{
    At, Changed, Checkpoint, DeferredAction, DeferredChange, ForkOptions, GcProgress, Housekeeper, Housekeeping,
    HousekeepingConfig, Ino, MergeOptions, MountPoint, NewInode, NewKind, PausedSplit, ProgressEdits, ProgressRecords,
    QuotaKind, RetainedContents, RetentionLimits, Session, Split, Stores, Thinning, TreeErasure, UndoOptions, UndoWhat,
    WriteOptions, Zone, ZoneConfig,
};
use nexus_kernel::{Durability, Error, Kind, Result};
use nexus_service_api::{Action, Authorizer, Clock, Context, Effect, PendingChange, SystemClock, Target};

/// Allows every access, but admits no file whose name ends with `.exe`.
pub struct Policy;

#[async_trait]
impl Authorizer for Policy {
    async fn authorize(&self, _: &Context, _: Action, _: Target<'_>) -> Result<()> {
        Ok(())
    }

    async fn visible(&self, _: &Context, targets: &[Target<'_>]) -> Result<Vec<bool>> {
        Ok(vec![true; targets.len()])
    }

    async fn sees_all_below(&self, _: &Context, _: Target<'_>) -> bool {
        true
    }

    fn guards(&self, change: &PendingChange<'_>) -> bool {
        matches!(change.effect, Effect::PutsFile) && change.path.ends_with(".exe")
    }

    async fn admit(&self, _: &Context, changes: &[PendingChange<'_>]) -> Result<()> {
        match changes.iter().any(|change| self.guards(change)) {
            true => Err(Error::denied("programs are not stored here")),
            false => Ok(()),
        }
    }
}

pub async fn open() -> Result<(Zone, Session)> {
    let objects = Arc::new(MemoryObjectStore::new(Arc::new(SystemClock)));
    let stores = Stores { metastore: Arc::new(MemoryMetastore::new()), objects };
    let zone =
        Zone::open(stores, Arc::new(Policy), ZoneConfig { inline_bytes_max: 16, ..ZoneConfig::default() }).await?;
    let files = zone.session(Context::system());
    Ok((zone, files))
}

pub async fn write(files: &Session, path: &str, text: &'static str) -> Result<Changed> {
    files.write(path, text.into(), WriteOptions { parents: true, ..WriteOptions::default() }).await
}

pub async fn history() -> Result<()> {
    let (zone, files) = open().await?;
    write(&files, "/docs/plan.md", "May").await?;
    let agent = zone.session(Context { session: Some("tidy".into()), ..Context::system() });
    write(&agent, "/docs/plan.md", "June").await?;
    write(&agent, "/docs/notes.md", "late").await?;
    assert_eq!(write(&agent, "/docs/tool.exe", "").await.unwrap_err().kind(), Kind::PermissionDenied);

    assert_eq!(files.list_activity(ListActivity::default()).await?.sessions[0].session.as_deref(), Some("tidy"));
    let review = files.review_session(ask!(ReviewSession { session: Some("tidy".into()) })).await?;
    assert_eq!((review.summary.added, review.summary.modified), (1, 1));
    let paths = [review.files.into_iter().find(|file| file.kind == ChangedFileKind::Modified).unwrap().path];
    assert_eq!(files.last_changes(&paths, At::Latest).await?[0].session.as_deref(), Some("tidy"));
    nexus_fs::check_undo_paths(&paths)?;
    files.undo_paths(UndoOptions::new(UndoWhat::OfSession("tidy".into())), &paths, &[]).await?;
    assert_eq!(files.read("/docs/plan.md", At::Latest).await?.bytes, "May");
    assert_eq!(files.read("/docs/notes.md", At::Latest).await?.bytes, "late");

    let keep = Thinning {
        within_ms: None,
        last: Some(5),
        hourly: None,
        daily: Some(7),
        weekly: None,
        monthly: None,
        yearly: None,
    };
    let limits = RetentionLimits { max_age: None, max_versions: None };
    assert_eq!(files.set_thinning_retention("/docs/**", limits, keep).await?.keep.daily, Some(7));

    let before = At::Revision(write(&files, "/private/address.md", "Main Street").await?.revision);
    let erasure: TreeErasure = files.erase_tree("/private", false).await?;
    assert_eq!(erasure.report.files, 1);
    assert!(files.read("/private/address.md", before).await?.bytes.is_empty());

    files.set_quota(ask!(SetQuota { path: "/docs".into(), bytes: Some(10) })).await?;
    let quota = files.quotas("/docs").await?.remove(0);
    assert_eq!((quota.kind, quota.used, quota.available()), (QuotaKind::Bytes, 7, 3));
    assert_eq!(write(&files, "/docs/more.md", "too long").await.unwrap_err().kind(), Kind::LimitExceeded);
    zone.close().await
}

pub async fn merge() -> Result<()> {
    let (zone, files) = open().await?;
    write(&files, "/main/date.md", "May").await?;
    files.fork("/main", "/draft", ForkOptions::default()).await?;
    write(&files, "/main/date.md", "June").await?;
    write(&files, "/draft/date.md", "July").await?;
    let path = files.merge("/draft", MergeOptions::default()).await?.conflicts.remove(0).path;
    let resolution =
        MergeResolution { path, take: MergeChoice::Content, content: Some("summer".into()), if_match: None };
    files.merge_resolving("/draft", MergeOptions::default(), &[resolution]).await?;
    assert_eq!(files.read("/main/date.md", At::Latest).await?.bytes, "summer");
    zone.close().await
}

pub async fn split() -> Result<()> {
    let ((old_zone, old), (new_zone, new)) = (open().await?, open().await?);
    write(&old, "/sales/leads.md", "Acme").await?;
    let point: Ino = old_zone.reserve_inode().await?;
    let mut split = Split::new(old.clone(), old.check_split("/sales").await?, new.clone(), str::to_owned);
    split.copy().await?;
    assert!(split.entries() == 1 && split.outward_links().is_empty());
    let paused: PausedSplit<'_> = split.pause().await?;
    paused.replace(point).await?;
    assert_eq!(new.read("/leads.md", At::Latest).await?.bytes, "Acme");
    let MountPoint { path, ino, .. } = old.mount_point(point).await?;
    assert_eq!((path.as_str(), ino), ("/sales", point));
    new_zone.close().await?;
    old_zone.close().await
}

/// Keeps every content while it is switched on.
struct Hold(AtomicBool);

#[async_trait]
impl RetainedContents for Hold {
    async fn is_needed(&self, _: BlobName, _dry_run: bool) -> Result<bool> {
        Ok(self.0.load(Ordering::SeqCst))
    }
}

/// Saves the position of a garbage collection in the zone.
struct SavedCursor(ProgressRecords);

#[async_trait]
impl Checkpoint<GcProgress> for SavedCursor {
    async fn reached(&self, progress: &GcProgress) -> Result<()> {
        let mut edits = ProgressEdits::default();
        edits.put("team/gc", progress.cursor().into());
        self.0.commit(edits, Durability::Relaxed).await
    }
}

pub async fn housekeeping() -> Result<()> {
    let (zone, files) = open().await?;
    let hold = Arc::new(Hold(AtomicBool::new(true)));
    zone.retain_contents(hold.clone())?;
    zone.compress_contents();
    let mut config = HousekeepingConfig::default();
    (config.share, config.scrub_every) = (100, None);
    zone.set_housekeeper(Housekeeper::new(config)?, "root").await?;
    let housekeeping: Housekeeping = zone.housekeeping().expect("the zone has a housekeeper");

    write(&files, "/old.md", "This content is too long to be stored in its inode.").await?;
    files.erase("/old.md", None, None).await?;
    let cursor = SavedCursor(zone.journal());
    assert_eq!(files.gc_from(false, None, &cursor).await?.blobs, 0);
    hold.0.store(false, Ordering::SeqCst);
    assert_eq!(housekeeping.collect(&cursor).await?.blobs, 1);
    assert!(cursor.0.get("team/gc").await?.is_some());
    zone.close().await
}

pub async fn deferred_changes() -> Result<()> {
    let (zone, files) = open().await?;
    let first = files.reserve_inodes(Ino::ROOT).await?.start;
    let new = NewInode { kind: NewKind::File, mode: 0o644, uid: 1000, gid: 1000 };
    let action = DeferredAction::Make { at: (Ino::ROOT, "late.md".into()), new, content: "late".into(), written: None };
    let change = DeferredChange { sequence: 1, time: SystemClock.now(), ino: Ino(first), action };
    files.apply_deferred(first, 0, vec![change]).await?;
    assert_eq!(files.stat("/late.md", At::Latest).await?.ino, Ino(first));
    zone.close().await
}
