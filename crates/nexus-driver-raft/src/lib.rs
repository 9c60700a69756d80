//! A [`Metastore`](nexus_kernel::Metastore) and an [`ObjectStore`](nexus_kernel::ObjectStore) for
//! each zone, replicated across several nodes with one Raft group per zone. This crate is meant for
//! users who embed Nexus.
//!
//! Transactions and blobs are entries in the same Raft log, and each member applies them to its
//! local stores. The order of the log therefore guarantees that a blob is on a quorum of disks
//! before the commit that refers to it. The leader gets a [`Leadership`], which provides both
//! stores for one term. Followers can read their local stores through a [`Following`], and can
//! forward clients to the leader.
//!
//! | module | contents |
//! | --- | --- |
//! | `driver` | a running member: a host and its network port |
//! | `host` | all zones of a member, over any network and disk, on the runtime's clock |
//! | `placement` | which members are assigned to lead and to hold each zone |
//! | `leadership` | the leader's stores for one term |
//! | `copies`, `async_rows` | async mode, its failovers, and the lag of each copy |
//! | `following` | a follower's read-only stores |
//! | `replica` | one zone on one member, which runs the three tasks below |
//! | `group` | the Raft loop, which never blocks on I/O |
//! | `log` | the task that persists the Raft log |
//! | `state` | the state machine, which applies committed entries; snapshots |
//! | `sources` | fetching snapshots and blobs from other members |
//! | `config` | timeouts and size limits |
//! | `command` | the encoding of transactions as log entries |
//! | `disk`, `network` | the storage and network traits that a replica depends on |
//! | `peers` | the real network: gRPC over mutual TLS, and tunnels for clients |
//! | `credentials` | a member's keys and certificate, and invitations |
//! | `trust` | which keys belong to members |
//! | `rebuild` | replacing a damaged metastore with another member's copy |
//! | `founding` | founding and joining a cluster |
//! | `recovery` | recovery after the permanent loss of a quorum |
//! | `sites` | the group of a single zone whose members are at different sites |
//! | `operator` | inspecting and administering a running cluster |
//! | `reports` | the output of the `nexus-node cluster` commands |
#![deny(missing_docs)]

mod async_rows;
mod command;
mod config;
mod copies;
mod credentials;
mod disk;
mod driver;
mod error;
mod following;
mod founding;
mod group;
mod host;
mod leadership;
mod log;
mod network;
mod operator;
mod peers;
mod placement;
mod rebuild;
mod recovery;
mod replica;
#[doc(hidden)]
pub mod reports;
#[doc(hidden)]
pub mod sites;
mod sources;
mod state;
#[cfg(test)]
mod tests;
mod trust;
mod wire;

pub use config::RaftConfig;
pub use credentials::Credentials;
pub use disk::{Disk, ROOT, ZoneDisk};
pub use driver::Cluster;
pub use following::Following;
pub use founding::{found, join};
pub use group::Health;
pub use leadership::Leadership;
pub use operator::{Checked, ClusterStatus, MemberStatus, Operator};
pub use peers::Connection;
pub use recovery::{REVISIONS_LEFT_OUT, RecoveredZone, Recovery};
#[doc(hidden)]
pub use {
    async_rows::is_async,
    copies::{Loss, ZoneCopies},
    group::CopyLag,
};
#[doc(hidden)]
pub use {driver::MemberInfo, peers::lanes::Lane, placement::Assignment};
