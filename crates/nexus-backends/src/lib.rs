//! Combines storage drivers into the [backends](nexus_host::Backend) of zones. This crate is internal
//! to Nexus.
//!
//! | module | where a zone is |
//! | --- | --- |
//! | `local` | In the stores that the settings name, which belong to one node |
//! | `database` | In PostgreSQL, for one node with standbys or for the members of a cluster |
//! | `raft` | In a Raft group of a cluster |
//! | `sites` | In a Raft group that spans sites |
//! | `bucket` | With its contents in a bucket, for any of the first three |

pub mod access;
#[cfg_attr(not(feature = "bucket"), path = "no_bucket.rs")]
pub mod bucket;
#[cfg_attr(not(feature = "postgres"), path = "no_database.rs")]
pub mod database;
mod local;
#[cfg(feature = "local")]
pub mod local_objects;
#[cfg(feature = "raft")]
mod member_disk;
#[cfg(feature = "raft")]
pub mod raft;
#[cfg(feature = "redb")]
pub mod redb;
pub mod runtime;
#[cfg(all(feature = "redb", feature = "local"))]
pub mod salvage;
#[cfg(feature = "raft")]
pub mod sites;

pub use local::{Local, StoreOpener};
