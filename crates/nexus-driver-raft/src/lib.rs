//! For each zone a [`Metastore`](nexus_kernel::Metastore) and an [`ObjectStore`](nexus_kernel::ObjectStore) that several
//! nodes keep together, by a group of Raft. This crate is meant for users who embed Nexus.
//!
//! Transactions and blobs are entries of one log, and each node does them to stores of its own. So a blob is on a
//! quorum of disks before the commit that names it, by the same proof. The node that leads is given a [`Leadership`]:
//! the two stores, for one term. The others may read theirs, by a [`Following`], and pass clients on to it.
//!
//! | file | holds |
//! | --- | --- |
//! | `driver` | a running member: a host with its port |
//! | `host` | all zones of a node, over any network and disk; the clock is the runtime's |
//! | `leadership` | the stores of one term |
//! | `following` | those of a node that does not lead |
//! | `replica` | the three tasks of one zone on it |
//! | `group` | the first: Raft itself, which never waits |
//! | `log` | the second: entries on their way to the disk |
//! | `state` | the third: committed entries on their way into the stores; snapshots |
//! | `sources` | fetching from the other nodes |
//! | `config` | how long and how much |
//! | `command` | transactions as entries |
//! | `disk`, `network` | what a replica stands on |
//! | `peers` | the network that there is: gRPC over mutual TLS, and tunnels for clients |
//! | `credentials` | the cluster's authority, and invitations |
//! | `founding` | how a disk comes to be a member's |
//! | `recovery` | going on without a quorum |
//! | `operator` | asking and changing a running cluster |
//! | `reports` | the texts that an operator reads |
#![deny(missing_docs)]

mod command;
mod config;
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
mod recovery;
mod replica;
#[doc(hidden)]
pub mod reports;
mod sources;
mod state;
#[cfg(test)]
mod tests;
mod wire;

pub use credentials::Credentials;
pub use disk::{Disk, ROOT, ZoneDisk};
pub use driver::Cluster;
pub use following::Following;
pub use founding::{found, join};
pub use leadership::Leadership;
pub use operator::{Checked, ClusterStatus, MemberStatus, Operator};
pub use peers::Connection;
pub use recovery::{REVISIONS_LEFT_OUT, RecoveredZone, Recovery};
