//! Records who appended which bytes to a file, so that concurrent appends are merged without a base.
//!
//! Sites that append at the same time order the lines differently, and may never have had a common
//! content, so a three-way merge cannot keep up with them.

use std::collections::{BTreeMap, HashSet};

use bytes::Bytes;
use nexus_text::LineCodec;
use prost::Message;

use crate::records::Version;

/// A version locates this many pieces. Older ones cannot be added to another version.
const PIECES_MAX: usize = 64;
/// After this many streams, the next append starts from a new root.
const STREAMS_MAX: usize = 64;

/// The appends since the last write that replaced the content.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Appends {
    /// Identifies the content to which the first append was made.
    #[prost(bytes = "bytes", tag = "1")]
    root: Bytes,
    /// The length of each stream. A stream is what one origin has appended.
    #[prost(btree_map = "fixed64, uint64", tag = "2")]
    streams: BTreeMap<u64, u64>,
    /// The end of the content, in order.
    #[prost(message, repeated, tag = "3")]
    pieces: Vec<Piece>,
}

/// A part of a stream.
#[derive(Clone, Copy, PartialEq, Message)]
struct Piece {
    #[prost(fixed64, tag = "1")]
    stream: u64,
    #[prost(uint64, tag = "2")]
    end: u64,
    #[prost(uint64, tag = "3")]
    length: u64,
}

impl Appends {
    /// Returns the appends of a version in which `origin` adds `length` bytes to `earlier`.
    pub(crate) fn after(earlier: &Version, origin: u64, length: u64) -> Self {
        let continued = earlier.appends.as_ref();
        let mut appends = match continued.filter(|it| it.streams.len() < STREAMS_MAX) {
            Some(appends) => appends.clone(),
            None => Self {
                root: root_of(earlier),
                ..Self::default()
            },
        };
        appends.push(origin, length);
        appends
    }

    /// Adds to `text` the lines that were appended only to `other`, which `theirs` describes. Returns `None`
    /// unless the result has all lines of both. Pieces are measured in the bytes that `codec` writes.
    pub(crate) fn merge(
        &self,
        text: &str,
        theirs: &Self,
        other: &str,
        codec: LineCodec,
    ) -> Option<(String, Self)> {
        let (bytes, encoding) = (codec.encode(other.to_owned())?, codec.encoding());
        let line_end = encoding.encode("\n".to_owned()).ok()?;
        let mut lengths = theirs.pieces.iter().map(|it| it.length as usize);
        let mut offset = lengths.try_fold(bytes.len(), usize::checked_sub)?;
        let (mut merged, mut all) = (text.to_owned(), self.clone());
        for piece in &theirs.pieces {
            offset += piece.length as usize;
            let lacking = piece.end.saturating_sub(all.length_of(piece.stream));
            if lacking == 0 {
                continue;
            }
            let start = offset - (lacking <= piece.length).then_some(lacking)? as usize;
            let is_whole = merged.is_empty() || merged.ends_with('\n');
            let starts_line = start == 0 || bytes.get(..start)?.ends_with(&line_end);
            if !is_whole || !starts_line {
                return None;
            }
            merged += &encoding.decode(bytes.get(start..offset)?)?;
            all.push(piece.stream, lacking);
        }
        // An origin that returned to an earlier content has appended other bytes at the same positions.
        let lines: HashSet<&str> = merged.lines().collect();
        let mut streams = theirs.streams.iter();
        let has_all = streams.all(|(stream, length)| all.length_of(*stream) >= *length)
            && other.lines().all(|line| lines.contains(line));
        has_all.then_some((merged, all))
    }

    pub(crate) fn has_root_of(&self, other: &Self) -> bool {
        self.root == other.root
    }

    fn length_of(&self, stream: u64) -> u64 {
        self.streams.get(&stream).copied().unwrap_or(0)
    }

    fn push(&mut self, stream: u64, mut length: u64) {
        let end = self.length_of(stream).saturating_add(length);
        self.streams.insert(stream, end);
        if let Some(last) = self.pieces.pop_if(|it| it.stream == stream) {
            length = length.saturating_add(last.length);
        }
        self.pieces.push(Piece {
            stream,
            end,
            length,
        });
        self.pieces
            .drain(..self.pieces.len().saturating_sub(PIECES_MAX));
    }
}

/// Programs empty a file before they write it anew, so two empty contents are not the same root.
fn root_of(version: &Version) -> Bytes {
    match version.value.size {
        0 => version.written.encode_to_vec().into(),
        _ => version.value.etag.clone(),
    }
}
