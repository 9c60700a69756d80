//! The tree of a zone over the kernel's stores: how files and directories lie in rows, and how a
//! change of them becomes one commit. This crate is internal to Nexus.
//!
//! A [`Tree`](tree::Tree) is what all work on a zone shares; a [`Caller`](caller::Caller) is who
//! asks. Reading goes through a [`View`](view::View), a state of the tree; changing goes through a
//! [`Tx`](tx::Tx), which gathers what was read and what is to be written and commits it as one
//! transaction of the metastore. `keys` is the table of rows, `records` what they hold.
//!
//! Nothing here knows the features that stand on it (undo, locks, the change feed and others, in
//! `nexus-fs`). What a commit needs from them it asks through [`CommitHooks`](hooks::CommitHooks).
//!
//! This crate is the inside of `nexus-fs`: programs use that one.

pub mod cache;
pub mod caller;
pub mod compute;
pub mod content;
pub mod endings;
pub mod errors;
pub mod external;
pub mod floor;
pub mod forks;
pub mod hooks;
pub mod inos;
pub mod intercept;
pub mod journal;
pub mod keys;
pub mod log;
pub mod metadata;
pub mod moments;
mod observer;
pub mod path;
pub mod pins;
pub mod places;
pub mod points;
pub mod quota;
pub mod receipts;
pub mod records;
pub mod resolve;
pub mod snapshot_record;
pub mod source;
pub mod steps;
pub mod tree;
pub mod tx;
pub mod view;

pub use nexus_api::time;
pub use nexus_types::{self as types, etag};

/// A boxed future, whose code is compiled only in the crate that makes it. New code uses `#[compile_once]` for that. This
/// alias is needed where a released signature returns it, and where a function hands on another's boxed future as it is.
pub type Compiled<'a, T> = futures::future::BoxFuture<'a, nexus_kernel::Result<T>>;
