//! The log on the disk, as rows of a metastore, whose flushes, checksums and recovery it so has.
//!
//! | key | value |
//! | --- | --- |
//! | `h` | the [`Head`] |
//! | `e`, index, how many pieces follow | a piece of an entry, which may be larger than a value |

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Durability, Error, Freshness, KeyRange, Metastore, Op, Result, Scan, Txn};
use prost::Message as _;
use protobuf::Message as _;
use raft::eraftpb::Entry;

use crate::error::unreadable;
use crate::wire::{self, Head};

/// The layout that this build reads and writes.
pub(crate) const FORMAT: u32 = 1;

const HEAD: &[u8] = b"h";
const PIECE_BYTES: usize = 1 << 20;
/// A transaction is sent on when it has so much: well within `Limits::STANDARD`.
const TXN_BYTES: usize = 16 << 20;
const TXN_ITEMS: usize = 50_000;

/// What becomes durable in one step.
pub(crate) struct Write {
    pub(crate) head: Head,
    /// All entries go first: a snapshot has taken their place.
    pub(crate) clears: bool,
    /// In place of those from the first one's index on.
    pub(crate) entries: Vec<Entry>,
}

pub(crate) struct Log {
    store: Arc<dyn Metastore>,
    /// The indexes that may have rows.
    stored: Range<u64>,
}

/// Counts down, so that an entry is whole when its piece 0 is there, and pieces sort in their order.
fn key(index: u64, following: u8) -> Bytes {
    [&b"e"[..], &index.to_be_bytes(), &[!following]]
        .concat()
        .into()
}

fn rows_of(indexes: Range<u64>) -> KeyRange {
    KeyRange {
        start: key(indexes.start, u8::MAX),
        end: key(indexes.end, u8::MAX),
    }
}

impl Log {
    /// In a store that has none.
    pub(crate) async fn create(store: Arc<dyn Metastore>, head: Head) -> Result<()> {
        Self {
            store,
            stored: 0..0,
        }
        .set_head(head)
        .await
    }

    pub(crate) async fn open(store: Arc<dyn Metastore>) -> Result<(Self, Head, Vec<Entry>)> {
        let head = store.get(HEAD, Freshness::Local).await?;
        let mut head: Head =
            wire::decode("the log", head.ok_or_else(|| unreadable("the log"))?.bytes)?;
        if head.format != FORMAT || head.membership.is_none() {
            let message = "this build does not read the format of the cluster's log; run the version that wrote it";
            return Err(Error::unsupported(message).with("format", head.format));
        }
        let first = head.compacted_index + 1;
        let entries = read_entries(&*store, first).await?;
        let end = first + entries.len() as u64;
        // A crash may have come between a head and the entries that it counts as committed.
        head.commit = head.commit.min(end - 1);
        // Or in the middle of one.
        let stored = first..end + 1;
        Ok((Self { store, stored }, head, entries))
    }

    pub(crate) async fn set_head(&mut self, head: Head) -> Result<()> {
        let (clears, entries) = (false, Vec::new());
        self.write(vec![Write {
            head,
            clears,
            entries,
        }])
        .await
    }

    /// With one flush. A crash keeps a beginning of it, in which a head comes with what it removes.
    pub(crate) async fn write(&mut self, writes: Vec<Write>) -> Result<()> {
        let (mut ops, mut bytes) = (Vec::new(), 0);
        for write in writes {
            ops.extend(self.make_way(&write).map(rows_of).map(Op::DeleteRange));
            ops.push(Op::Put(
                Bytes::from_static(HEAD),
                write.head.encode_to_vec().into(),
            ));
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
                        u8::try_from(following).expect("an entry has less than 256 MiB");
                    bytes += piece.len();
                    ops.push(Op::Put(key(entry.index, following), piece));
                }
                self.stored.end = entry.index + 1;
            }
        }
        self.commit(ops, Durability::Sync).await
    }

    /// The indexes whose rows go with a write.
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

/// Those that are whole.
async fn read_entries(store: &dyn Metastore, first: u64) -> Result<Vec<Entry>> {
    let (mut entries, mut pieces) = (Vec::new(), Vec::new());
    let mut rest = rows_of(first..u64::MAX);
    loop {
        let scan = Scan::forward(rest.clone(), 10_000).bytes_max(TXN_BYTES);
        let page = store.scan(scan, Freshness::Local).await?;
        for row in page.entries {
            let index = first + entries.len() as u64;
            pieces.extend_from_slice(&row.value.bytes);
            if row.key == key(index, 0) {
                let entry = Entry::parse_from_bytes(&std::mem::take(&mut pieces));
                entries.push(entry.map_err(|why| unreadable("an entry").because(why))?);
            } else if !rows_of(index..index + 1).contains(&row.key) {
                return Err(unreadable("an entry").with("missing", index));
            }
            rest.start = [&row.key[..], &[0]].concat().into();
        }
        if !page.more {
            return Ok(entries);
        }
    }
}
