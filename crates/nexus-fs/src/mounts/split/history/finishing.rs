//! Copies the rows that have no history of their own, once, while the old zone's commits are paused.

use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Error, KeyRange, Op, Result, Revision};
use nexus_macros::compile_once;
use nexus_tree::log::Record;
use nexus_tree::snapshot_record::SnapshotRecord;

use super::History;
use super::log::system_record;
use crate::cleanup::purge::BEGUN;
use crate::history::handover::{Handover, OPEN, PAGE};
use crate::history::hidden_versions::{HIDDEN_ROWS, HiddenVersions};
use crate::keys;
use crate::records::{self, LogRecord, Pin};
use crate::types::At;
use crate::view::View;

fn number(value: u64) -> Bytes {
    Bytes::copy_from_slice(&value.to_be_bytes())
}

#[compile_once]
impl History {
    /// Completes the new zone. `zone` is the name of the old one.
    pub(crate) async fn finish(&mut self, zone: &str) -> Result<()> {
        if self.erased.borrow().iter().any(|ino| self.has(*ino)) {
            return Err(Error::unavailable(
                "a file in the directory was erased during the split; split it again",
            ));
        }
        let (old, new) = (Arc::clone(&self.old), Arc::clone(&self.new));
        let (view, copy) = (old.view(At::Latest).await?, new.view(At::Latest).await?);
        self.copy_snapshots(view, zone).await?;
        self.copy_snapshot_counters(view).await?;
        self.copy_marks(view, copy).await?;
        for (ino, known) in &self.inodes {
            let op = match (known.is_dir, known.is_named) {
                _ if !known.is_live => continue,
                (false, true) => continue,
                (false, false) => Op::Put(keys::orphan(*ino), Bytes::new()),
                (true, false) => Op::PutStamped(keys::purge_entry(*ino), BEGUN),
                (true, true) => {
                    let time = view.directory_time(*ino).await?.cast_unsigned();
                    Op::Put(keys::directory_time(self.number(*ino)), number(time))
                }
            };
            self.writer.push(op).await?;
        }
        let floor = old.oldest_readable();
        // This record makes the search index and the SQL tables read the whole zone.
        let record = LogRecord {
            time: new.now().0,
            operation: Some(Record::SPLIT.to_owned()),
            ..system_record()
        };
        let ops = vec![
            Op::Max(Bytes::from_static(keys::COMPACTED), number(floor.0)),
            Op::PutStamped(keys::log_prefix(), records::encode(&record)),
            Handover::record(0, OPEN),
        ];
        self.writer.push_together(ops).await?;
        self.writer.flush().await?;
        new.floor.raise(floor);
        new.detached.notify_one();
        Ok(())
    }
}

impl History {
    /// Gives the new zone a part of every snapshot, because each can be read at any path.
    async fn copy_snapshots(&mut self, view: View<'_>, zone: &str) -> Result<()> {
        let (mut rows, mut count) = (view.scanner(keys::all_snapshots(None), PAGE), 0);
        while let Some(row) = rows.next_row().await? {
            let whole = SnapshotRecord::decode_row(row.value)?;
            if whole.revision < self.from {
                continue;
            }
            count += 1;
            let part = SnapshotRecord {
                revision: whole.revision,
                number: count,
                actor: (self.rename)(&whole.actor),
                time: whole.time,
                expires: whole.expires.filter(|_| !whole.pinned),
                ..SnapshotRecord::part(whole.part_of.as_deref().unwrap_or(zone))
            };
            let ops = vec![
                Op::Put(keys::numbered_snapshot(part.directory, 0), number(count)),
                Op::Put(
                    keys::numbered_snapshot(part.directory, count),
                    row.key.slice(1..),
                ),
                Op::Put(
                    keys::pin(part.revision(), ""),
                    records::encode(&Pin::default()),
                ),
                Op::Put(row.key, records::encode(&part)),
            ];
            self.writer.push_together(ops).await?;
        }
        Ok(())
    }

    /// Copies the last snapshot number of each directory, so that no number is used twice.
    async fn copy_snapshot_counters(&mut self, view: View<'_>) -> Result<()> {
        let mut rows = view.scanner(keys::all_numbered_snapshots(), PAGE);
        while let Some(row) = rows.next_row().await? {
            if let Some((directory, 0)) = keys::parse_numbered_snapshot(&row.key)
                && self.has(directory)
            {
                let key = keys::numbered_snapshot(self.number(directory), 0);
                self.writer.push(Op::Put(key, row.value.bytes)).await?;
            }
        }
        Ok(())
    }

    /// Copies which operations are undone, and which versions S3 clients have deleted.
    async fn copy_marks(&mut self, view: View<'_>, copy: View<'_>) -> Result<()> {
        let mut rows = view.scanner(keys::undo_marks(Revision(self.from), Revision(OPEN)), PAGE);
        while let Some(row) = rows.next_row().await? {
            let operation = keys::log(Revision(keys::last_number(&row.key)));
            if copy.get(&operation).await?.is_some() {
                let by = Some(row.value.bytes).filter(|by| !by.is_empty());
                let by = by.unwrap_or_else(|| number(row.value.revision.0));
                self.writer.push(Op::Put(row.key, by)).await?;
            }
        }
        let mut rows = view.scanner(KeyRange::prefix(HIDDEN_ROWS), PAGE);
        while let Some(row) = rows.next_row().await? {
            let old = HiddenVersions::decode(row)?;
            if self.has(old.place.0) {
                let mut new =
                    HiddenVersions::of(copy, self.number(old.place.0), &old.place.1).await?;
                new.ranges = old.ranges;
                self.writer.push(new.write()).await?;
            }
        }
        Ok(())
    }
}
