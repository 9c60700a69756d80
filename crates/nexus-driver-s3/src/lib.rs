//! Content in a bucket of S3, or of a server that speaks it. This crate is meant for users who embed Nexus.
//!
//! [`S3Store`] keeps the blobs of a zone in a bucket of its own; [`S3Bucket`] is a bucket that its owners go
//! on using, mounted in its own layout. Both stand on the same inside:
//!
//! | file | what |
//! | --- | --- |
//! | `config.rs` | [`S3Config`]: which bucket, how it is reached and used |
//! | `driver.rs` | [`S3Store`], the kernel's `ObjectStore` |
//! | `external.rs` | [`S3Bucket`], the `ExternalStore` |
//! | `bucket.rs` | the connection, and what both ask of a bucket |
//! | `credentials.rs` | where credentials come from, and where never |
//! | `probe.rs` | what is tried before a bucket is used |
//! | `calls.rs` | one request, tried until it is answered or its time is over |
//! | `transfer.rs` | the progress of bodies, by which `calls.rs` tells slow from stalled |
//! | `checksum.rs` | `Content-MD5`, for buckets that demand it |
//! | `upload.rs`, `parts.rs`, `multipart.rs` | storing, at once or in parts |
//! | `properties.rs` | what an object has beside its bytes, and what of it a new one gets |
//! | `download.rs`, `copy.rs`, `remove.rs`, `listing.rs` | the other requests |
//! | `error.rs` | from what the store answers to the kernel's errors |
//!
//! What a server needs beside the usual requests: conditions of puts, which are tried when a store is
//! opened, and lists in the order of keys. Those of SeaweedFS are in another order where one name is also a
//! folder or continues it (`a`, `a-b`, `a/b`); the names of blobs are never like that, those of a mounted
//! bucket may be.
#![deny(missing_docs)]

mod bucket;
mod calls;
mod checksum;
mod config;
mod copy;
mod credentials;
mod download;
mod driver;
mod error;
mod external;
mod listing;
mod multipart;
mod parts;
mod probe;
mod properties;
mod remove;
mod transfer;
mod upload;

pub use config::{Encryption, S3Config};
pub use driver::S3Store;
pub use external::S3Bucket;

#[cfg(test)]
mod tests;
