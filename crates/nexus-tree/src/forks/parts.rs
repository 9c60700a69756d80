//! The records that describe a fork, and the mapping between its inode numbers and those of its
//! origin.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use nexus_kernel::Revision;
use prost::Message;

use super::numbers::{in_part, part_of};

/// The description of a fork, stored under the fork's number. The records of its further parts
/// refer to it, except in zones of format 3, where each holds a full copy. The record is written
/// once, when the fork is created.
#[derive(Clone, PartialEq, Message)]
pub struct PartRecord {
    /// The base revision, at which the origin was forked.
    #[prost(uint64, tag = "1")]
    pub base: u64,
    /// The directory that was forked.
    #[prost(uint64, tag = "2")]
    pub origin: u64,
    /// The parts of the fork. The first is the part of its root and serves as the fork's number.
    #[prost(message, repeated, tag = "3")]
    pub pairs: Vec<PartPair>,
    /// The directory in which the root of the fork was created.
    #[prost(uint64, tag = "4")]
    pub parent: u64,
    #[prost(string, tag = "5")]
    pub name: String,
    #[prost(sfixed64, tag = "6")]
    pub time: i64,
    #[prost(string, tag = "7")]
    pub owner: String,
    /// The nesting depth, which is 1 for a fork whose origin is not a fork.
    #[prost(uint32, tag = "8")]
    pub depth: u32,
    /// The number of the fork. It is set only in the record of a further part, which has no other
    /// fields.
    #[prost(uint64, tag = "9")]
    pub of: u64,
}

impl PartRecord {
    /// Creates the record of a further part of a fork.
    pub fn further(fork: u64) -> Self {
        Self {
            of: fork,
            ..Self::default()
        }
    }

    /// Returns the number of the fork.
    pub fn fork(&self) -> u64 {
        match self.pairs.first() {
            Some(first) => first.part,
            None => self.of,
        }
    }

    /// Returns the inode of the fork's root directory.
    pub fn root(&self) -> u64 {
        in_part(self.fork(), self.origin)
    }
}

/// A part of the origin's tree, and the corresponding part of the fork.
#[derive(Clone, Copy, PartialEq, Message)]
pub struct PartPair {
    #[prost(uint64, tag = "1")]
    pub source: u64,
    #[prost(uint64, tag = "2")]
    pub part: u64,
}

/// A part of a fork.
#[derive(Debug)]
pub struct Part {
    /// The revision that created the fork. No row stored under the part has this revision.
    pub since: Revision,
    /// The part of the origin's tree from which this part inherits.
    source: u64,
    /// The description of the fork. All its parts share this field and the next two.
    pub record: Arc<PartRecord>,
    /// Maps the parts of the origin's tree to the parts of the fork.
    by_source: Arc<HashMap<u64, u64>>,
    own: Arc<HashSet<u64>>,
}

impl Part {
    /// Returns the revision that was forked. Later bases are in the fork's [epochs](super::epochs).
    pub fn base(&self) -> Revision {
        Revision(self.record.base)
    }

    /// Returns the inode of the fork's root directory.
    pub fn root(&self) -> u64 {
        self.record.root()
    }

    /// Returns the number of the fork.
    pub fn fork(&self) -> u64 {
        self.record.fork()
    }

    /// Returns the numbers of all parts of the fork.
    pub fn numbers(&self) -> Vec<u64> {
        self.record.pairs.iter().map(|pair| pair.part).collect()
    }

    /// Returns whether another part belongs to the same fork.
    pub fn is_with(&self, part: u64) -> bool {
        self.own.contains(&part)
    }

    /// Returns the origin's inode from which an inode of this part inherits.
    pub fn source_of(&self, ino: u64) -> u64 {
        in_part(self.source, ino)
    }

    /// Returns the fork's inode for an inode of the origin, or `None` if its part is not in the
    /// origin's tree.
    pub fn shown(&self, source: u64) -> Option<u64> {
        let part = self.by_source.get(&part_of(source))?;
        Some(in_part(*part, source))
    }

    pub(super) fn first(since: Revision, record: PartRecord) -> Self {
        let pairs = record.pairs.iter();
        Self {
            since,
            source: record.pairs.first().map_or(0, |pair| pair.source),
            by_source: Arc::new(pairs.clone().map(|pair| (pair.source, pair.part)).collect()),
            own: Arc::new(pairs.map(|pair| pair.part).collect()),
            record: Arc::new(record),
        }
    }

    /// Returns another part of the same fork, or `None` if the fork has no part with this number.
    pub(super) fn further(&self, number: u64) -> Option<Self> {
        let pairs = &self.record.pairs;
        let pair = pairs.iter().find(|pair| pair.part == number)?;
        Some(Self {
            since: self.since,
            source: pair.source,
            record: Arc::clone(&self.record),
            by_source: Arc::clone(&self.by_source),
            own: Arc::clone(&self.own),
        })
    }
}
