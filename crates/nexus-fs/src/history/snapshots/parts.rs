//! Snapshots that span zones. The zone of the directory has the snapshot, and each included zone has a
//! part: a row of the same name that pins one of its own revisions. Parts are not logged.

use nexus_kernel::{Kind, Op, Result, Timestamp};
use nexus_macros::compile_once;

use super::change::{SnapshotChange, insert, next_number, remove, taken};
use super::{NewSnapshot, Snapshot, SnapshotRecord, no_such_snapshot};
use crate::keys;
use crate::records;
use crate::session::Session;
use crate::tx::Tx;
use crate::types::At;

/// Parts are numbered under this inode, so that they use up no numbers of a real directory.
const NO_DIRECTORY: u64 = 0;

pub(super) enum PartChange {
    Add(SnapshotRecord),
    SetExpiry(Option<Timestamp>),
    Remove,
}

impl PartChange {
    /// `time` tells the snapshot from an earlier or later one of the same name.
    pub(super) async fn apply(
        &self,
        tx: &mut Tx<'_>,
        name: &str,
        time: Timestamp,
    ) -> Result<SnapshotRecord> {
        let row = tx.read_guarded(keys::snapshot(name)).await?;
        match (self, row.map(SnapshotRecord::decode_row).transpose()?) {
            (Self::Add(part), None) => {
                let number = next_number(tx, NO_DIRECTORY).await?;
                let part = SnapshotRecord {
                    number,
                    ..part.clone()
                };
                insert(tx, name, &part);
                Ok(part)
            }
            (Self::Add(_), Some(_)) => Err(taken(name)),
            (Self::SetExpiry(end), Some(mut part)) if part.time == time.0 => {
                part.expires = end.map(|end| end.0);
                tx.also(Op::Put(keys::snapshot(name), records::encode(&part)));
                Ok(part)
            }
            (Self::Remove, Some(record)) if record.time == time.0 => {
                remove(tx, name, &record);
                Ok(record)
            }
            _ => Err(no_such_snapshot(name)),
        }
    }
}

#[doc(hidden)]
#[compile_once]
impl Session {
    /// Checks that [`create_snapshot`](Self::create_snapshot) would succeed now.
    pub async fn check_snapshot(&self, path: &str, new: NewSnapshot) -> Result<()> {
        let change = SnapshotChange::Create {
            path,
            new,
            mounts: &[],
        };
        change.check(self.zone.config.clock.now())?;
        let mut tx = Tx::begin(&self.caller, 0);
        change.apply(self, &mut tx).await.map(drop)
    }

    /// Creates a snapshot that includes the zones at some mount points. The caller has paused commits.
    pub async fn create_snapshot_over(
        &self,
        path: &str,
        new: NewSnapshot,
        mounts: &[u64],
    ) -> Result<Snapshot> {
        self.change_snapshot(&SnapshotChange::Create { path, new, mounts })
            .await
    }

    /// Adds a part of a snapshot that `actor` has created in `zone`. It is durable after the next sync.
    pub async fn add_snapshot_part(
        &self,
        whole: &nexus_api::Snapshot,
        zone: &str,
        actor: String,
        mounts: Vec<u64>,
    ) -> Result<()> {
        self.caller.administer().await?;
        // That zone had the name free, so a part that it has left here belongs to no snapshot.
        if let Some(old) = self.snapshot_record(&whole.name).await?
            && old.part_of.as_deref() == Some(zone)
        {
            self.discard_snapshot(&whole.name, Timestamp(old.time))
                .await?;
        }
        let part = SnapshotRecord {
            actor,
            time: whole.time.0,
            expires: whole.expires.filter(|_| !whole.pinned).map(|end| end.0),
            mounts,
            ..SnapshotRecord::part(zone)
        };
        self.change_part(&whole.name, whole.time, PartChange::Add(part))
            .await
    }

    /// Makes a part expire together with its snapshot.
    pub async fn update_snapshot_part(&self, whole: &nexus_api::Snapshot) -> Result<()> {
        let change = PartChange::SetExpiry(whole.expires.filter(|_| !whole.pinned));
        self.change_part(&whole.name, whole.time, change).await
    }

    /// Removes the part or the unfinished snapshot that was created at `time`, even if it is pinned.
    pub async fn discard_snapshot(&self, name: &str, time: Timestamp) -> Result<()> {
        self.change_part(name, time, PartChange::Remove).await
    }

    /// Returns the inode and the former path of each mount point that a snapshot or a part includes, or
    /// `None` if the caller sees no such snapshot. The paths may be hidden from the caller.
    pub async fn snapshot_mounts(&self, name: &str) -> Result<Option<Vec<(u64, String)>>> {
        let Some(record) = self.snapshot_record(name).await? else {
            return Ok(None);
        };
        let then = self.zone.view(At::Revision(record.revision())).await?;
        let mut mounts = Vec::new();
        for ino in record.mounts {
            let place = then.path_of(ino).await?;
            mounts.push((ino, place.map(|(path, _)| path).unwrap_or_default()));
        }
        Ok(Some(mounts))
    }

    async fn snapshot_record(&self, name: &str) -> Result<Option<SnapshotRecord>> {
        match self.seen_snapshot(name).await {
            Err(error) if error.kind() == Kind::NotFound => Ok(None),
            seen => Ok(Some(seen?.0)),
        }
    }

    async fn change_part(&self, name: &str, time: Timestamp, change: PartChange) -> Result<()> {
        self.caller.administer().await?;
        match self
            .change_snapshot(&SnapshotChange::Part { name, time, change })
            .await
        {
            Err(error) if error.kind() == Kind::NotFound => Ok(()),
            changed => changed.map(drop),
        }
    }
}
