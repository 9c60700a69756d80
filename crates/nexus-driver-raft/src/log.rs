//! The persistent Raft logs of all zones. They are stored as rows of one metastore, which provides
//! group commit, checksums and crash recovery.
//!
//! | row key | value |
//! | --- | --- |
//! | `h`, zone | the zone's [`Head`] |
//! | `e`, zone, 0, index, number of pieces that follow | one piece of an entry; a whole entry may exceed the size limit of a value |

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Durability, Error, Freshness, KeyRange, Metastore, Op, Result, Scan, Txn};
use nexus_service_api::helpers::Scanner;
use prost::Message as _;
use protobuf::Message as _;
use raft::eraftpb::Entry;

use crate::error::unreadable;
use crate::wire::{self, Head};

/// The format of a log that does not depend on placement.
pub(crate) const FORMAT: u32 = 1;
/// The format of a log that does. Earlier versions refuse it, because they would give every zone the
/// root zone's members again.
pub(crate) const PLACED_FORMAT: u32 = 2;

const PIECE_BYTES: usize = 1 << 20;
/// A transaction is committed once it reaches this size, which is well within `Limits::STANDARD`.
const TXN_BYTES: usize = 16 << 20;
const TXN_ITEMS: usize = 50_000;

/// One update of the log: a new head and the entries to append.
pub(crate) struct Write {
    pub(crate) head: Head,
    /// Whether to delete all existing entries first, because a snapshot has replaced them.
    pub(crate) clears: bool,
    /// The entries to append. They replace any existing ones from the first new index onwards.
    pub(crate) entries: Vec<Entry>,
}

pub(crate) struct Log {
    store: Arc<dyn Metastore>,
    keys: Keys,
    /// The range of indexes that may have rows.
    stored: Range<u64>,
}

struct Keys(Arc<str>);

impl Keys {
    fn head(&self) -> Bytes {
        [b"h", self.0.as_bytes()].concat().into()
    }

    /// Returns the row key of one piece of an entry. `following` counts down, so an entry is
    /// complete when its piece 0 exists. It is stored inverted so that pieces sort in order.
    fn piece(&self, index: u64, following: u8) -> Bytes {
        let (zone, index) = (self.0.as_bytes(), index.to_be_bytes());
        [b"e", zone, &[0], &index, &[!following]].concat().into()
    }

    fn entries(&self, indexes: Range<u64>) -> KeyRange {
        KeyRange {
            start: self.piece(indexes.start, u8::MAX),
            end: self.piece(indexes.end, u8::MAX),
        }
    }
}

impl Log {
    fn unread(store: Arc<dyn Metastore>, zone: &str) -> Self {
        Self {
            store,
            keys: Keys(zone.into()),
            stored: 0..0,
        }
    }

    /// Creates the log of a zone that has none.
    pub(crate) async fn create(store: Arc<dyn Metastore>, zone: &str, head: Head) -> Result<()> {
        let (clears, entries) = (false, Vec::new());
        Self::unread(store, zone)
            .write(vec![Write {
                head,
                clears,
                entries,
            }])
            .await
    }

    pub(crate) async fn exists(store: &dyn Metastore, zone: &str) -> Result<bool> {
        let head = Keys(zone.into()).head();
        Ok(store.get(&head, Freshness::Local).await?.is_some())
    }

    /// Returns the id and log head of every non-root zone that has a log.
    pub(crate) async fn others(store: &dyn Metastore) -> Result<Vec<(String, Head)>> {
        let mut range = KeyRange::prefix("h");
        range.start = "h\0".into();
        let rows = Scanner::new(store, Scan::forward(range, 1_000), Freshness::Local);
        let heads = rows.all().await?.into_iter().map(|row| {
            let zone = String::from_utf8_lossy(&row.key[1..]).into_owned();
            Ok((zone, wire::decode("the log", row.value.bytes)?))
        });
        heads.collect()
    }

    /// Returns the index of the last stored entry, or 0 if there is none.
    pub(crate) async fn end(store: &dyn Metastore, zone: &str) -> Result<u64> {
        let last = Scan::backward(Keys(zone.into()).entries(0..u64::MAX), 1);
        let page = store.scan(last, Freshness::Local).await?;
        let index = page
            .entries
            .first()
            .and_then(|row| row.key.split_last()?.1.last_chunk().copied());
        Ok(index.map_or(0, u64::from_be_bytes))
    }

    pub(crate) async fn erase(store: Arc<dyn Metastore>, zone: &str) -> Result<()> {
        let log = Self::unread(store, zone);
        let entries = Op::DeleteRange(log.keys.entries(0..u64::MAX));
        log.commit(vec![Op::Delete(log.keys.head()), entries], Durability::Sync)
            .await
    }

    pub(crate) async fn head(store: &dyn Metastore, zone: &str) -> Result<Head> {
        let head = store
            .get(&Keys(zone.into()).head(), Freshness::Local)
            .await?;
        let head: Head = wire::decode("the log", head.ok_or_else(|| unreadable("the log"))?.bytes)?;
        if !(FORMAT..=PLACED_FORMAT).contains(&head.format) || head.membership.is_none() {
            let message = "this version of Nexus cannot read the format of the Raft log; run the \
                 version that wrote it";
            return Err(Error::unsupported(message).with("format", head.format));
        }
        Ok(head)
    }

    pub(crate) async fn open(
        store: Arc<dyn Metastore>,
        zone: &str,
    ) -> Result<(Self, Head, Vec<Entry>)> {
        let mut head = Self::head(&*store, zone).await?;
        let mut log = Self::unread(store, zone);
        let first = head.compacted_index + 1;
        let entries = read_entries(&*log.store, &log.keys, first).await?;
        let end = first + entries.len() as u64;
        // A crash may have occurred after a head was written but before the entries that it counts
        // as committed.
        head.commit = head.commit.min(end - 1);
        // A crash may also have left part of the next entry.
        log.stored = first..end + 1;
        Ok((log, head, entries))
    }

    /// Persists `writes` with one flush. A crash preserves a prefix of them, and a head is always
    /// committed atomically with the deletions that it implies.
    pub(crate) async fn write(&mut self, writes: Vec<Write>) -> Result<()> {
        let (mut ops, mut bytes) = (Vec::new(), 0);
        for mut write in writes {
            if depends_on_placement(&write.head) {
                write.head.format = PLACED_FORMAT;
            }
            let gone = self.make_way(&write);
            ops.extend(gone.map(|indexes| Op::DeleteRange(self.keys.entries(indexes))));
            ops.push(Op::Put(self.keys.head(), write.head.encode_to_vec().into()));
            for entry in write.entries {
                let mut rest = Bytes::from(
                    entry
                        .write_to_bytes()
                        .map_err(|why| unreadable("an entry").because(why))?,
                );
                for following in (0..rest.len().div_ceil(PIECE_BYTES)).rev() {
                    if bytes >= TXN_BYTES || ops.len() >= TXN_ITEMS {
                        self.commit(std::mem::take(&mut ops), Durability::Relaxed)
                            .await?;
                        bytes = 0;
                    }
                    let piece = rest.split_to(rest.len().min(PIECE_BYTES));
                    let following =
                        u8::try_from(following).expect("an entry is smaller than 256 MiB");
                    bytes += piece.len();
                    ops.push(Op::Put(self.keys.piece(entry.index, following), piece));
                }
                self.stored.end = entry.index + 1;
            }
        }
        self.commit(ops, Durability::Sync).await
    }

    /// Updates `stored`, and returns the ranges of indexes whose rows `write` deletes.
    fn make_way(&mut self, write: &Write) -> impl Iterator<Item = Range<u64>> + use<> {
        let (before, first) = (self.stored.clone(), write.head.compacted_index + 1);
        let end = match write.entries.first() {
            _ if write.clears => first,
            Some(entry) => entry.index,
            None => before.end,
        };
        self.stored = first..end;
        [before.start..first, end..before.end]
            .into_iter()
            .filter(|gone| !gone.is_empty())
    }

    async fn commit(&self, ops: Vec<Op>, durability: Durability) -> Result<()> {
        let txn = Txn {
            ops,
            durability,
            ..Txn::default()
        };
        self.store.commit(txn).await.map(drop)
    }
}

fn depends_on_placement(head: &Head) -> bool {
    let members = head.members();
    !members.placed_on.is_empty() || members.epoch.max(head.held_at).max(head.erased_at) > 0
}

/// Reads the complete entries from index `first` onwards.
async fn read_entries(store: &dyn Metastore, keys: &Keys, first: u64) -> Result<Vec<Entry>> {
    let (mut entries, mut pieces) = (Vec::new(), Vec::new());
    let scan = Scan::forward(keys.entries(first..u64::MAX), 10_000).bytes_max(TXN_BYTES);
    let mut rows = Scanner::new(store, scan, Freshness::Local);
    while let Some(row) = rows.next_row().await? {
        let index = first + entries.len() as u64;
        pieces.extend_from_slice(&row.value.bytes);
        if row.key == keys.piece(index, 0) {
            let entry = Entry::parse_from_bytes(&std::mem::take(&mut pieces));
            entries.push(entry.map_err(|why| unreadable("an entry").because(why))?);
        } else if !keys.entries(index..index + 1).contains(&row.key) {
            return Err(unreadable("an entry").with("missing", index));
        }
    }
    Ok(entries)
}
