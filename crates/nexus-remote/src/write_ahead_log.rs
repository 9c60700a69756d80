//! The in-memory write-ahead log of an open file: the writes that the node has not yet confirmed as
//! flushed, in order.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::{Bytes, BytesMut};
use nexus_client::{Piece, Written};

use crate::covered::Covered;

#[cfg(test)]
mod tests;

/// The maximum number of bytes in one call.
const CALL_BYTES_MAX: usize = 3 << 20;
/// The maximum number of bytes in one write. This many are worth a call.
pub(crate) const PIECE_BYTES_MAX: usize = 1 << 20;
/// The maximum number of writes in one call.
const CALL_PIECES_MAX: usize = 1_024;
/// A write smaller than this is merged with the previous one if the two are adjacent.
const JOINED_BYTES_MAX: usize = 64 << 10;

/// The unflushed writes of a file: first those that the node has acknowledged, then those in
/// flight, then those that are only buffered.
#[derive(Default)]
pub(crate) struct WriteAheadLog {
    entries: VecDeque<Entry>,
    has: usize,
    in_flight: usize,
    /// The sequence number of the current or most recent call.
    sequence: u64,
    /// The total size of all entries.
    bytes: usize,
    /// The total size of the entries that are only buffered.
    buffered: usize,
    /// The file's size before the first entry.
    base: u64,
    /// The file's version before the first entry that the node acknowledged.
    version: u64,
    /// The number of acknowledged entries at the time when the node lost the handle.
    had: usize,
    /// The number of entries that were in flight at that time.
    in_doubt: usize,
}

struct Entry {
    what: WriteOp,
    /// The offset at which the write ended, as reported by the node or else as predicted.
    end: Option<u64>,
    /// Whether this is an append that the node may have stored before it lost the handle.
    doubtful: bool,
}

enum WriteOp {
    Put(u64, Data),
    Append(Data),
    Truncate(u64),
}

enum Data {
    Whole(Bytes),
    /// The data of several merged writes.
    Joined(BytesMut),
}

/// The next step in sending the log.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// The node has acknowledged every entry.
    Done,
    /// Send or resend these writes with this sequence number.
    Call(u64, Vec<Piece>),
    /// Check whether the file already contains these bytes at this offset.
    Check(u64, Bytes),
}

/// How to continue with a file that was reopened after the node lost its handle.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Reopened {
    /// The file is as it was before the first entry, so all entries must be resent.
    AsBefore,
    /// The file has a new version. If it contains these bytes, that version consists of the
    /// acknowledged entries.
    Compare(Vec<(u64, Bytes)>),
    /// Another client has changed the file.
    Changed,
}

impl WriteAheadLog {
    /// Creates an empty log for a file of this size.
    pub(crate) fn new(size: u64) -> Self {
        Self {
            base: size,
            ..Self::default()
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the total size of all entries.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns whether any entry has not been acknowledged.
    pub(crate) fn is_unsent(&self) -> bool {
        self.has < self.entries.len()
    }

    /// Returns the file's size after the entries, if there are some and no call was ever made.
    pub(crate) fn size_if_all_unsent(&self) -> Option<u64> {
        let size = |size, entry: &Entry| entry.size_after(size);
        let is_unsent = self.sequence == 0 && self.had == 0 && !self.is_empty();
        is_unsent.then(|| self.entries.iter().fold(self.base, size))
    }

    /// Returns a range of a file that was empty before the entries, if no call was ever made.
    pub(crate) fn read_if_all_unsent(&self, offset: u64, length: usize) -> Option<Bytes> {
        let size = self.size_if_all_unsent().filter(|_| self.base == 0)?;
        let end = offset.saturating_add(length as u64).min(size).max(offset);
        let index = |at: u64| (at.clamp(offset, end) - offset) as usize;
        let (mut read, mut size) = (vec![0_u8; index(end)], 0);
        for entry in &self.entries {
            size = entry.size_after(size);
            let (at, bytes) = match &entry.what {
                WriteOp::Put(at, data) => (*at, data.as_slice()),
                WriteOp::Append(data) => (size - data.len() as u64, data.as_slice()),
                WriteOp::Truncate(at) => {
                    read[index(*at)..].fill(0);
                    continue;
                }
            };
            let part = &mut read[index(at)..index(at + bytes.len() as u64)];
            let skipped = offset.saturating_sub(at).min(bytes.len() as u64) as usize;
            let rest = &bytes[skipped..skipped + part.len()];
            part.copy_from_slice(rest);
        }
        Some(Bytes::from(read))
    }

    /// Returns whether enough writes are buffered to send them before they are needed.
    pub(crate) fn is_worth_a_call(&self) -> bool {
        self.buffered >= PIECE_BYTES_MAX || self.is_full()
    }

    /// Returns whether enough writes are buffered to fill a call.
    pub(crate) fn is_full(&self) -> bool {
        let buffered = self.entries.len() - self.has - self.in_flight;
        self.buffered >= CALL_BYTES_MAX || buffered >= CALL_PIECES_MAX
    }

    pub(crate) fn put(&mut self, offset: u64, bytes: Bytes) {
        self.count(bytes.len());
        let touches = |entry: &Entry| match &entry.what {
            WriteOp::Put(at, data) => at + data.len() as u64 == offset,
            _ => false,
        };
        if let Some(entry) = self.joinable(bytes.len(), touches) {
            return entry.join(&bytes);
        }
        self.push(WriteOp::Put(offset, Data::Whole(bytes)));
    }

    pub(crate) fn append(&mut self, bytes: Bytes) {
        self.count(bytes.len());
        let touches = |entry: &Entry| matches!(entry.what, WriteOp::Append(_));
        if let Some(entry) = self.joinable(bytes.len(), touches) {
            return entry.join(&bytes);
        }
        self.push(WriteOp::Append(Data::Whole(bytes)));
    }

    pub(crate) fn truncate(&mut self, size: u64) {
        self.push(WriteOp::Truncate(size));
    }

    fn count(&mut self, bytes: usize) {
        self.bytes += bytes;
        self.buffered += bytes;
    }

    fn push(&mut self, what: WriteOp) {
        self.entries.push_back(Entry {
            what,
            end: None,
            doubtful: false,
        });
    }

    /// Returns the last entry if it is unsent, has room for `more` bytes and satisfies `touches`.
    fn joinable(&mut self, more: usize, touches: impl Fn(&Entry) -> bool) -> Option<&mut Entry> {
        let may_grow = self.entries.len() > self.has + self.in_flight;
        let last = self.entries.back_mut().filter(|_| may_grow)?;
        let fits = more < JOINED_BYTES_MAX && last.len() + more <= PIECE_BYTES_MAX;
        (fits && !last.doubtful && !last.is_large_write() && touches(last)).then_some(last)
    }

    /// Returns the next step. The same call is returned until it is [answered](Self::answered).
    pub(crate) fn next(&mut self) -> Next {
        let rest = self.entries.range(self.has..);
        if self.in_flight == 0 {
            match rest.clone().next() {
                None => return Next::Done,
                Some(entry) if entry.doubtful => return entry.check(),
                Some(_) => {}
            }
            let mut bytes = 0;
            let fits = |entry: &&Entry| {
                bytes += entry.len();
                !entry.doubtful && (bytes <= CALL_BYTES_MAX || bytes == entry.len())
            };
            self.in_flight = rest.take(CALL_PIECES_MAX).take_while(fits).count();
            self.sequence += 1;
            let sent = self.entries.range(self.has..self.has + self.in_flight);
            self.buffered -= sent.map(Entry::len).sum::<usize>();
        }
        let call = self.entries.range_mut(self.has..self.has + self.in_flight);
        Next::Call(self.sequence, call.map(Entry::piece).collect())
    }

    /// Records that the node has applied the call in flight.
    pub(crate) fn answered(&mut self, Written { ends, version }: &Written) {
        if self.has == 0 {
            self.version = *version;
        }
        let call = self.entries.range_mut(self.has..self.has + self.in_flight);
        for (entry, end) in call.zip(ends) {
            entry.end = Some(*end);
        }
        self.has += self.in_flight;
        self.in_flight = 0;
    }

    /// Returns whether nothing is left to send after the call in flight.
    pub(crate) fn is_last_call(&self) -> bool {
        self.has + self.in_flight == self.entries.len()
    }

    /// Records the result of a [check](Next::Check).
    pub(crate) fn checked(&mut self, is_there: bool) {
        let Some(entry) = self.entries.get_mut(self.has) else {
            return;
        };
        entry.doubtful = false;
        if is_there {
            self.buffered -= entry.len();
            self.has += 1;
        }
    }

    /// Returns the sequence number for a flush when there are no writes left to send.
    pub(crate) fn next_sequence(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
    }

    /// Removes the acknowledged entries after the node has committed them as a version.
    pub(crate) fn flushed(&mut self) {
        for entry in self.entries.drain(..self.has) {
            self.bytes -= entry.len();
            self.base = entry.size_after(self.base);
        }
        self.has = 0;
    }

    /// Returns whether the node had received no entry when it lost the handle.
    pub(crate) fn was_all_unsent(&self) -> bool {
        self.had + self.in_doubt == 0
    }

    /// Empties the log. Returns the writes after the acknowledged ones and the next `applied`.
    pub(crate) fn take_rest(&mut self, applied: usize) -> Vec<Piece> {
        let mut taken = std::mem::take(self);
        self.sequence = taken.sequence;
        let rest = taken.entries.iter_mut().skip(taken.has).skip(applied);
        rest.map(Entry::piece).collect()
    }

    /// Records that the node has lost the handle. The unflushed entries must be resent, with new
    /// sequence numbers.
    pub(crate) fn lost(&mut self) {
        let mut size = self.base;
        let (known, sent) = (self.has, self.has + self.in_flight);
        for (index, entry) in self.entries.iter_mut().enumerate() {
            if index >= known {
                entry.end = Some(entry.size_after(size));
            }
            size = entry.size_after(size);
            if index < sent {
                entry.doubtful = matches!(entry.what, WriteOp::Append(_));
                self.buffered += entry.len();
            }
        }
        (self.had, self.in_doubt) = (self.has, self.in_flight);
        (self.has, self.in_flight, self.sequence) = (0, 0, 0);
    }

    /// Decides how to continue with a file that was reopened with this version and size. Entries
    /// that the node never acknowledged may be applied after other clients' changes.
    pub(crate) fn reopened(&self, version: u64, size: u64) -> Reopened {
        if self.had == 0 || version == self.version {
            return Reopened::AsBefore;
        }
        if self.sizes().contains(&size) {
            Reopened::Compare(self.image())
        } else {
            Reopened::Changed
        }
    }

    /// Records that the file still contains the entries that were acknowledged before the handle
    /// was lost.
    pub(crate) fn kept(&mut self) {
        for entry in self.entries.range_mut(..self.had) {
            entry.doubtful = false;
            self.buffered -= entry.len();
        }
        self.has = self.had;
    }

    /// Returns the sizes that the file can have after the acknowledged entries and any prefix of
    /// those in flight.
    fn sizes(&self) -> Vec<u64> {
        let mut size = self.base;
        let sizes = self.entries.iter().take(self.had + self.in_doubt);
        let sizes = sizes.map(|entry| {
            size = entry.size_after(size);
            size
        });
        sizes.skip(self.had - 1).collect()
    }

    /// Returns the acknowledged byte ranges that no later entry can have overwritten.
    fn image(&self) -> Vec<(u64, Bytes)> {
        let mut covered = Covered::default();
        let mut image = Vec::new();
        let sent = self.entries.range(..self.had + self.in_doubt);
        for (index, entry) in sent.enumerate().rev() {
            let touched = entry.touches();
            if let (true, Some(bytes)) = (index < self.had, entry.bytes()) {
                let part = |gap: Range<u64>| {
                    let from = |at| (at - touched.start) as usize;
                    (gap.start, bytes.slice(from(gap.start)..from(gap.end)))
                };
                image.extend(covered.gaps(&touched).into_iter().map(part));
            }
            covered.add(touched);
        }
        image
    }
}

impl Entry {
    fn len(&self) -> usize {
        match &self.what {
            WriteOp::Put(_, data) | WriteOp::Append(data) => data.len(),
            WriteOp::Truncate(_) => 0,
        }
    }

    /// Returns whether a merge would have to copy many bytes. The kernel splits a large write from
    /// an unaligned buffer into such a write and a tiny one.
    fn is_large_write(&self) -> bool {
        match &self.what {
            WriteOp::Put(_, Data::Whole(bytes)) | WriteOp::Append(Data::Whole(bytes)) => {
                bytes.len() >= JOINED_BYTES_MAX
            }
            _ => false,
        }
    }

    fn join(&mut self, bytes: &Bytes) {
        // The recorded end was that of the entry before the merge.
        self.end = None;
        if let WriteOp::Put(_, data) | WriteOp::Append(data) = &mut self.what {
            data.join(bytes);
        }
    }

    fn piece(&mut self) -> Piece {
        match &mut self.what {
            WriteOp::Put(offset, data) => Piece::Put(*offset, data.whole()),
            WriteOp::Append(data) => Piece::Append(data.whole()),
            WriteOp::Truncate(size) => Piece::Truncate(*size),
        }
    }

    fn check(&self) -> Next {
        Next::Check(self.touches().start, self.bytes().unwrap_or_default())
    }

    fn bytes(&self) -> Option<Bytes> {
        match &self.what {
            WriteOp::Put(_, data) | WriteOp::Append(data) => Some(data.bytes()),
            WriteOp::Truncate(_) => None,
        }
    }

    /// Returns the range of the file that this entry changes.
    fn touches(&self) -> Range<u64> {
        let length = self.len() as u64;
        match self.what {
            WriteOp::Put(offset, _) => offset..offset + length,
            WriteOp::Append(_) => {
                let end = self.end.unwrap_or_default();
                end.saturating_sub(length)..end
            }
            WriteOp::Truncate(size) => size..u64::MAX,
        }
    }

    /// Returns the size that a file of `size` bytes has after this entry.
    fn size_after(&self, size: u64) -> u64 {
        let length = self.len() as u64;
        match &self.what {
            WriteOp::Put(offset, _) => size.max(offset + length),
            WriteOp::Append(_) => self.end.unwrap_or(size + length),
            WriteOp::Truncate(size) => *size,
        }
    }
}

impl Data {
    fn len(&self) -> usize {
        match self {
            Self::Whole(bytes) => bytes.len(),
            Self::Joined(bytes) => bytes.len(),
        }
    }

    fn as_slice(&self) -> &[u8] {
        match self {
            Self::Whole(bytes) => bytes,
            Self::Joined(bytes) => bytes,
        }
    }

    fn bytes(&self) -> Bytes {
        match self {
            Self::Whole(bytes) => bytes.clone(),
            Self::Joined(bytes) => Bytes::copy_from_slice(bytes),
        }
    }

    fn join(&mut self, more: &Bytes) {
        if let Self::Whole(bytes) = self {
            let mut joined = BytesMut::with_capacity(2 * (bytes.len() + more.len()));
            joined.extend_from_slice(bytes);
            *self = Self::Joined(joined);
        }
        if let Self::Joined(bytes) = self {
            bytes.extend_from_slice(more);
        }
    }

    /// Returns the bytes, freezing the buffer of merged writes.
    fn whole(&mut self) -> Bytes {
        if let Self::Joined(bytes) = self {
            *self = Self::Whole(std::mem::take(bytes).freeze());
        }
        match self {
            Self::Whole(bytes) => bytes.clone(),
            Self::Joined(_) => Bytes::new(),
        }
    }
}
