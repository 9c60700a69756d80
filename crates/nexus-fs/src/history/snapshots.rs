//! Snapshots: named revisions of a directory.
//!
//! A snapshot copies nothing, because history is kept anyway, as in WAFL (Hitz et al. 1994). It
//! consists of a row that names a revision, and a pin that stops retention from collecting that
//! revision. The revision is that of the commit that creates the snapshot. The snapshot therefore
//! includes every write acknowledged before it was requested and no write committed after it,
//! whatever else is in flight. Creating or deleting a snapshot costs the same for any number of
//! files.

use nexus_api::convert;
use nexus_kernel::{Durability, Error, Kind, Result, Revision, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::Action;
use nexus_service_api::helpers::is_permitted;

use crate::keys;
use crate::path;
use crate::records;
use crate::session::Session;
use crate::steps::{ATTEMPTS_MAX, TORN_MAX};
use crate::tx::Tx;
use crate::types::{At, FileKind, Ino};

mod change;
mod parts;

use change::SnapshotChange;
pub use nexus_api::NewSnapshot;
pub(crate) use nexus_tree::snapshot_record::{SnapshotRecord, no_such_snapshot};
use parts::PartChange;

/// The maximum length of a snapshot's description, in bytes.
pub const SNAPSHOT_DESCRIPTION_BYTES_MAX: usize = 4_096;
/// The maximum number of tags on a snapshot.
pub const SNAPSHOT_TAGS_MAX: usize = 64;
/// The maximum length of a snapshot's tag, in bytes.
pub const SNAPSHOT_TAG_BYTES_MAX: usize = 128;
/// The maximum number of snapshots in one page.
pub const SNAPSHOTS_LIMIT_MAX: usize = 10_000;
/// The number of rows read at a time.
const PAGE: usize = 500;
/// The maximum number of snapshots examined for one page. After that, the page is returned as it
/// is, with a cursor.
const LOOK_MAX: usize = 10_000;
const CURSOR: &str = "g:";

/// A named revision of a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// The name, which is unique among the zone's snapshots.
    pub name: String,
    /// The number of the snapshot among those of its directory, counted from 1. Numbers are never
    /// reused.
    pub number: u64,
    /// The inode of the directory.
    pub directory: Ino,
    /// The path of the directory when the snapshot was created.
    pub path: String,
    /// The revision that the snapshot names.
    pub revision: Revision,
    /// A description of the snapshot's purpose.
    pub description: String,
    /// The tags, in byte order and without duplicates.
    pub tags: Vec<String>,
    /// The actor who created the snapshot, as `kind:id`.
    pub actor: String,
    /// The time at which the snapshot was created.
    pub time: Timestamp,
    /// Whether the snapshot is protected against deletion and expiry.
    pub pinned: bool,
    /// The time from which the snapshot may be deleted automatically, if any.
    pub expires: Option<Timestamp>,
}

/// The changes to make to a snapshot. A field that is `None` is left unchanged.
#[derive(Clone, Debug, Default)]
pub struct SnapshotUpdate {
    /// The new description.
    pub description: Option<String>,
    /// The new tags, which replace all existing tags.
    pub tags: Option<Vec<String>>,
    /// Whether the snapshot is protected against deletion and expiry.
    pub pinned: Option<bool>,
    /// When the snapshot may be deleted automatically.
    pub expires: Option<Expiry>,
}

/// When a snapshot may be deleted automatically.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// The snapshot never expires.
    Never,
    /// The snapshot is deleted by the first history collection at or after this time.
    At(Timestamp),
}

/// Which snapshots to list.
#[derive(Clone, Debug, Default)]
pub struct SnapshotQuery {
    /// Lists only snapshots of the directory that is at this path now, or was when the snapshot was
    /// created.
    pub path: Option<String>,
    /// Lists only snapshots with this tag.
    pub tag: Option<String>,
    /// The maximum number of snapshots in the page, from 1 to [`SNAPSHOTS_LIMIT_MAX`]. 0 selects
    /// the default of 100.
    pub limit: usize,
    /// Continues after the page that returned this cursor.
    pub cursor: Option<String>,
}

/// A page of snapshots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotPage {
    /// The snapshots, sorted by name in byte order.
    pub snapshots: Vec<Snapshot>,
    /// The cursor for the next page, or `None` on the last page.
    pub next: Option<String>,
}

#[compile_once]
impl Session {
    /// Creates a snapshot of a directory, durably. The cost does not depend on the directory's
    /// contents.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` for an invalid name or an expiry time in the past, `AlreadyExists`
    /// if the name is taken, and `LimitExceeded` if the description is too long or there are too
    /// many tags. Returns `WrongType` for a file, and `PermissionDenied` if the caller may not
    /// write to the directory.
    pub async fn create_snapshot(&self, path: &str, new: NewSnapshot) -> Result<Snapshot> {
        self.zone.prepared.admit_read_of_all().await?;
        self.create_snapshot_over(path, new, &[]).await
    }

    /// Updates the description, tags, pin or expiry of a snapshot. Its revision does not change.
    ///
    /// # Errors
    ///
    /// Returns `PermissionDenied` unless the caller created the snapshot, owns the directory or is
    /// an administrator. Otherwise fails as [`snapshot`](Self::snapshot) and
    /// [`create_snapshot`](Self::create_snapshot) do.
    pub async fn update_snapshot(&self, name: &str, update: SnapshotUpdate) -> Result<Snapshot> {
        self.change_snapshot(&SnapshotChange::Update { name, update })
            .await
    }

    /// Deletes a snapshot and returns it. The history that it pinned becomes subject to retention
    /// again.
    ///
    /// # Errors
    ///
    /// Returns `Conflict` if the snapshot is pinned. Otherwise fails as
    /// [`update_snapshot`](Self::update_snapshot) does.
    pub async fn delete_snapshot(&self, name: &str) -> Result<Snapshot> {
        self.change_snapshot(&SnapshotChange::Delete { name }).await
    }

    /// Returns the snapshot with this name.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the snapshot does not exist or the caller may not read its directory.
    pub async fn snapshot(&self, name: &str) -> Result<Snapshot> {
        let (record, _) = self.listed_snapshot(name).await?;
        Ok(snapshot(name, record))
    }

    /// Returns the snapshot of a directory that has this number.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if there is no such snapshot. Otherwise fails as [`stat`](Self::stat)
    /// does.
    pub async fn numbered_snapshot(&self, path: &str, number: u64) -> Result<Snapshot> {
        let directory = self.stat(path, At::Latest).await?.ino;
        let view = self.zone.view(At::Latest).await?;
        let row = view
            .get(&keys::numbered_snapshot(directory.0, number))
            .await?;
        let Some(name) = row.filter(|_| number > 0) else {
            return Err(no_such_number(path, number));
        };
        let name = String::from_utf8_lossy(&name.bytes).into_owned();
        match self.snapshot(&name).await {
            Err(error) if error.kind() == Kind::NotFound => Err(no_such_number(path, number)),
            found => found,
        }
    }

    /// Returns a page of the snapshots whose directories the caller may read. A page can have fewer
    /// snapshots than requested, or none, and still have a cursor.
    ///
    /// # Errors
    ///
    /// Returns `LimitExceeded` if the page is too large, and `InvalidArgument` for an unknown
    /// cursor or a malformed path.
    pub async fn snapshots(&self, query: SnapshotQuery) -> Result<SnapshotPage> {
        let limit = if query.limit == 0 { 100 } else { query.limit };
        if limit > SNAPSHOTS_LIMIT_MAX {
            return Err(
                Error::limit("a page can hold at most 10000 snapshots; lower the limit")
                    .with("limit", limit),
            );
        }
        let wanted = self.wanted(&query).await?;
        let view = self.zone.view(At::Latest).await?;
        let after = query.cursor.as_deref().map(parse_cursor).transpose()?;
        let mut rows = view.scanner(keys::all_snapshots(after), PAGE);
        let (mut snapshots, mut looked) = (Vec::new(), 0);
        while let Some(page) = rows.next_page().await? {
            for entry in page {
                let name = keys::parse_snapshot(&entry.key)?.to_owned();
                let record = SnapshotRecord::decode_row(entry.value)?;
                if wanted.holds(&record) && self.sees(&record).await? {
                    snapshots.push(snapshot(&name, record));
                }
                looked += 1;
                if snapshots.len() == limit || looked == LOOK_MAX {
                    let next = Some(format!("{CURSOR}{name}"));
                    return Ok(SnapshotPage { snapshots, next });
                }
            }
            self.caller.check_may_continue()?;
        }
        Ok(SnapshotPage {
            snapshots,
            next: None,
        })
    }

    async fn wanted(&self, query: &SnapshotQuery) -> Result<SnapshotFilter> {
        let mut wanted = SnapshotFilter {
            tag: query.tag.clone(),
            ..SnapshotFilter::default()
        };
        if let Some(path) = &query.path {
            let view = self.zone.view(At::Latest).await?;
            let place = self.caller.resolve(&view, path, true).await?;
            let is_hidden = self.caller.is_hidden(&place).await?;
            wanted.directory = place
                .found()
                .ok()
                .filter(|_| !is_hidden)
                .map(|dentry| dentry.ino);
            wanted.path = Some(path::normalize(path)?.to_owned());
        }
        Ok(wanted)
    }

    async fn sees(&self, record: &SnapshotRecord) -> Result<bool> {
        if record.part_of.is_some() {
            let is_at_home = self.context().principal.guest().is_none();
            return Ok(is_at_home && is_permitted(self.caller.administer().await)?);
        }
        is_permitted(self.permit_snapshot(Action::Read, record).await)
    }

    /// Like `seen_snapshot`, but only the zone's own administrators find a part.
    async fn listed_snapshot(&self, name: &str) -> Result<(SnapshotRecord, Revision)> {
        let (record, written) = self.seen_snapshot(name).await?;
        match record.part_of.is_none() || self.sees(&record).await? {
            true => Ok((record, written)),
            false => Err(no_such_snapshot(name)),
        }
    }

    /// Checks a permission on a snapshot's directory, at the path that it had when the snapshot was
    /// created.
    async fn permit_snapshot(&self, action: Action, record: &SnapshotRecord) -> Result<()> {
        self.caller
            .permit_on_record(action, (&record.path, record.directory), record.revision())
            .await
    }

    /// Returns the record of a snapshot that is visible to the caller, and the revision of its row.
    /// Anybody may read at a part, which gives no more access than its revision does.
    #[compile_once]
    pub(crate) async fn seen_snapshot(&self, name: &str) -> Result<(SnapshotRecord, Revision)> {
        let view = self.zone.view(At::Latest).await?;
        let row = view.get(&keys::snapshot(name)).await?;
        let row = row.ok_or_else(|| no_such_snapshot(name))?;
        let written = row.revision;
        let record = SnapshotRecord::decode_row(row)?;
        match record.part_of.is_some() || self.sees(&record).await? {
            true => Ok((record, written)),
            false => Err(no_such_snapshot(name)),
        }
    }

    /// Returns the names and pinned revisions of the snapshots that have expired by `now`.
    pub(crate) async fn expired_snapshots(
        &self,
        now: Timestamp,
    ) -> Result<Vec<(String, Revision)>> {
        let view = self.zone.view(At::Latest).await?;
        let mut rows = view.scanner(keys::all_snapshots(None), PAGE);
        let mut expired = Vec::new();
        while let Some(entry) = rows.next_row().await? {
            let name = keys::parse_snapshot(&entry.key)?.to_owned();
            let record = SnapshotRecord::decode_row(entry.value)?;
            if record.has_expired(now) {
                expired.push((name, record.revision()));
            }
        }
        Ok(expired)
    }

    /// Deletes a snapshot if it is still expired.
    pub(crate) async fn expire_snapshot(&self, name: &str, now: Timestamp) -> Result<()> {
        let change = SnapshotChange::Expire { name, now };
        self.change_snapshot(&change).await.map(drop)
    }

    async fn change_snapshot(&self, change: &SnapshotChange<'_>) -> Result<Snapshot> {
        change.check(self.zone.config.clock.now())?;
        for attempt in 0..ATTEMPTS_MAX {
            let mut tx = Tx::begin(&self.caller, attempt);
            let (name, mut record) = match change.apply(self, &mut tx).await {
                Err(_) if tx.is_torn() && attempt < TORN_MAX => continue,
                applied => applied?,
            };
            let mut durability = Durability::Sync;
            match change {
                SnapshotChange::Create { .. } => {}
                SnapshotChange::Part {
                    change: PartChange::Add(_),
                    ..
                } => durability = Durability::Relaxed,
                _ => tx.makes_room(),
            }
            if let Some(committed) = tx.commit(durability).await? {
                record.made_by(committed.revision);
                return Ok(snapshot(&name, record));
            }
            tokio::task::yield_now().await;
        }
        Err(
            Error::conflict("the snapshot kept being changed by other writers; try again")
                .with("attempts", ATTEMPTS_MAX),
        )
    }
}

/// The filter of a snapshot query.
#[derive(Default)]
struct SnapshotFilter {
    path: Option<String>,
    /// The inode that `path` resolves to now.
    directory: Option<u64>,
    tag: Option<String>,
}

impl SnapshotFilter {
    fn holds(&self, record: &SnapshotRecord) -> bool {
        let here = |path| record.path == path || self.directory == Some(record.directory);
        let tagged = |tag| record.tags.contains(tag);
        self.path.as_deref().is_none_or(here) && self.tag.as_ref().is_none_or(tagged)
    }
}

fn parse_cursor(cursor: &str) -> Result<&str> {
    cursor.strip_prefix(CURSOR).ok_or_else(|| {
        Error::invalid("unknown cursor; use one returned by a previous page of snapshots")
            .with("cursor", path::shown(cursor))
    })
}

fn snapshot(name: &str, record: SnapshotRecord) -> Snapshot {
    convert!(Snapshot {
        name: name.to_owned(),
        directory: Ino(record.directory),
        revision: record.revision(),
        time: Timestamp(record.time),
        expires: record.expires.map(Timestamp),
        ..record.{number, path, description, tags, actor, pinned}
    })
}

fn no_such_number(path: &str, number: u64) -> Error {
    Error::not_found("the directory has no snapshot with this number; list its snapshots")
        .with("path", path)
        .with("number", number)
}

/// The file type that the operation log records for a change to a snapshot.
pub(crate) const FILE_KIND: u32 = records::kind_code(FileKind::Directory);
