//! The revision of its origin from which a fork inherits.

use nexus_kernel::Revision;
use prost::Message;

/// An update, stored under the fork's number and the revision of its commit.
#[derive(Clone, PartialEq, Message)]
pub struct UpdateRecord {
    #[prost(uint64, tag = "1")]
    pub base: u64,
    #[prost(sfixed64, tag = "2")]
    pub time: i64,
    /// The parts of the fork, from which a follower learns what to drop from its cache.
    #[prost(uint64, repeated, tag = "3")]
    pub parts: Vec<u64>,
}

/// A time in which a fork inherits from one revision of its origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Epoch {
    /// The commit that created or updated the fork.
    pub since: Revision,
    pub base: Revision,
    pub time: i64,
}

/// Makes a view show a fork without any of its own changes.
#[derive(Clone, Copy, Debug)]
pub struct Baseline {
    pub fork: u64,
    pub epoch: Epoch,
}
