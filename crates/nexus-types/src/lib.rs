//! The value types of the filesystem, for crates that do not need the filesystem itself, such as
//! the mount of a remote zone.
//!
//! This crate is internal: programs use the re-exports in `nexus-fs` and `nexus-fuse`.
//!
//! Several types have a counterpart with the same name in `nexus-api`. The `nexus-api` types hold
//! raw wire values (`u64`, `String`), and the types here hold validated values ([`Ino`], [`Etag`],
//! [`At`]). The `convert` module converts between them.
#![deny(missing_docs)]

use nexus_kernel::Error;

mod convert;
mod crossing;
mod deferred;
pub mod etag;
pub mod feed;
mod files;
mod log;
mod mounts;
pub mod objects;
pub mod parts;

pub use deferred::{DeferredAction, DeferredChange, EntryName};
pub use etag::{Etag, HashAlgorithm, Hasher};
pub use files::*;
pub use log::{Change, ChangeKind, Record};
pub use mounts::{Conflicts, PastContent, SystemFiles};
pub use nexus_api::{QuotaKind, QuotaUse, Replicated, ReplicationLevel, SiteConflict, time};

/// Returns the error for stored data that cannot be decoded.
pub fn unreadable(what: &'static str) -> Error {
    Error::corrupt("stored metadata cannot be read; run `nexus verify` and restore from a backup")
        .with("what", what)
}
