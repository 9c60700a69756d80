//! The requests, responses and data types of the Nexus API, shared by every protocol. This crate is
//! meant for users who call a node or embed Nexus.
//!
//! Each type is defined here in Rust, and its serialised form is the JSON that the REST API and the
//! command line use. `nexus-proto` converts the types to and from gRPC messages. Each request
//! implements [`Operation`] or [`Streamed`], and its descriptor, a [`Row`], gives its REST route
//! and gRPC method.
#![deny(missing_docs)]

mod accounts;
mod activity;
mod audit;
#[doc(hidden)]
pub mod backoff;
mod backups;
mod blame;
mod changes;
mod cluster;
mod compare;
mod conflicts;
mod contexts;
mod convert;
mod credentials;
#[doc(hidden)]
pub mod crossing;
mod erase;
mod federation;
mod feed;
mod files;
mod health;
mod history;
mod hooks;
mod inodes;
mod jobs;
mod json;
mod keys;
mod learning;
mod links;
mod locks;
mod maintenance;
mod membership;
mod memories;
mod merge_review;
mod metadata;
mod operation;
pub mod page;
#[doc(hidden)]
pub mod path;
mod peers;
mod people;
pub mod personal;
mod placement;
mod policy;
#[doc(hidden)]
pub mod proposal_paths;
mod proposals;
mod quotas;
#[doc(hidden)]
pub mod quoting;
mod records;
mod relations;
mod retention;
mod row_policy;
pub mod run_forks;
mod saves;
mod search;
mod sharing;
mod sites;
mod skills;
mod snapshots;
mod status;
mod steps;
mod stores;
mod subscriptions;
mod tasks;
mod text_search;
pub mod time;
mod undo;
mod uploads;
mod workflows;
mod workspaces;
mod zones;

pub use accounts::*;
pub use activity::*;
pub use audit::*;
pub use backups::*;
pub use blame::*;
pub use changes::*;
pub use cluster::*;
pub use compare::*;
pub use conflicts::*;
pub use contexts::*;
pub use credentials::*;
pub use crossing::AtMount;
pub use erase::*;
pub use federation::*;
pub use feed::*;
pub use files::*;
pub use health::*;
pub use history::*;
pub use hooks::*;
pub use inodes::*;
pub use jobs::*;
pub use keys::*;
pub use learning::*;
pub use links::*;
pub use locks::*;
pub use maintenance::*;
pub use membership::*;
pub use memories::*;
pub use merge_review::*;
pub use metadata::*;
pub use operation::{Asks, Operation, Right, Row, Streamed, Verb};
pub use peers::*;
pub use people::*;
pub use placement::*;
pub use policy::*;
pub use proposals::*;
pub use quotas::*;
pub use records::*;
pub use relations::*;
pub use retention::*;
pub use saves::*;
pub use search::*;
pub use sharing::*;
pub use sites::*;
pub use skills::*;
pub use snapshots::*;
pub use status::http_status_of;
pub use stores::*;
pub use subscriptions::*;
pub use tasks::*;
pub use text_search::*;
pub use undo::*;
pub use uploads::*;
pub use workflows::*;
pub use workspaces::*;
pub use zones::*;
