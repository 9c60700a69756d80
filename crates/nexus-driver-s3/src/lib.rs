//! The driver for Amazon S3 and compatible servers. This crate is meant for users who embed Nexus.
//!
//! [`S3Store`] stores the blobs of a zone in a dedicated bucket. [`S3Bucket`] gives access to an
//! existing bucket that other programs also use, so that it can be attached to a zone with its
//! layout unchanged. Both are built on the same modules:
//!
//! | file | contents |
//! | --- | --- |
//! | `config.rs` | [`S3Config`], the settings |
//! | `driver.rs` | [`S3Store`], which implements `ObjectStore` |
//! | `external.rs` | [`S3Bucket`], which implements `ExternalStore` |
//! | `bucket.rs` | the connection and the basic requests |
//! | `transport.rs` | the HTTP client, and its use of proxies |
//! | `credentials.rs` | loading and renewal of credentials |
//! | `probe.rs` | the checks of the server when a bucket is opened |
//! | `calls.rs` | retries and deadlines |
//! | `transfer.rs` | progress reports, which distinguish slow transfers from stalled ones |
//! | `checksum.rs` | `Content-MD5`, for buckets that require it |
//! | `upload.rs`, `multipart.rs` | single-request and multipart uploads |
//! | `properties.rs` | preservation of headers, metadata and tags when an object is replaced |
//! | `download.rs`, `copy.rs`, `remove.rs`, `listing.rs` | downloads, copies, deletes and listings |
//! | `error.rs` | conversion of the server's errors to Nexus errors |
//!
//! In addition to the basic requests, a server must support conditional puts, which are tested when
//! a store is opened, and must list objects in key order. SeaweedFS uses a different order when one
//! name is also a folder or a prefix of another name (`a`, `a-b`, `a/b`). Blob names never have
//! that form, but the names in an attached bucket may.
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
mod probe;
mod properties;
mod remove;
mod transfer;
mod transport;
mod upload;

pub use config::{Encryption, S3Config};
pub use driver::S3Store;
pub use external::S3Bucket;

#[cfg(test)]
mod tests;
