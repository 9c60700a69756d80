//! Blobs in a bucket of Google Cloud Storage, and buckets in their own layout.
//! This crate is meant for users who embed Nexus.
//!
//! [`GcsStore`] keeps the blobs of a zone in a bucket of its own; [`GcsBucket`] is a bucket that its owners
//! go on using, mounted in its own layout. What they promise stands on generations: each change of an
//! object gives it another number, and the server makes a change only if the number is the expected one, 0
//! being none. So a put that creates never replaces, and a request whose answer was lost can be sent again.
//!
//! | file | what |
//! | --- | --- |
//! | `config` | where the bucket is, and who asks |
//! | `credentials` | finds them, and never asks the metadata server unless told to |
//! | `driver` | [`GcsStore`], the kernel's `ObjectStore` |
//! | `external` | [`GcsBucket`], the `ExternalStore` |
//! | `bucket` | the requests both are made of |
//! | `reading` | bodies that go on after a cut |
//! | `writing` | small bodies in one request |
//! | `session` | large ones piece by piece, in bounded memory |
//! | `resumes` | how often a body that breaks off is asked for again |
//! | `error` | from the server's answers to the kernel's errors |
#![deny(missing_docs)]

mod bucket;
mod config;
mod credentials;
mod driver;
mod error;
mod external;
mod reading;
mod resumes;
mod session;
mod writing;

pub use config::{GcsConfig, GcsCredentials, ServiceAccountKey};
pub use driver::GcsStore;
pub use external::GcsBucket;

#[cfg(test)]
mod tests;
