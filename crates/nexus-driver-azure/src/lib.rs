//! Blobs in a container of Azure Blob Storage, and containers in their own layout.
//! This crate is meant for users who embed Nexus.
//!
//! [`AzureStore`] keeps the blobs of a zone in a container of its own; [`AzureContainer`] is a container that
//! its owners go on using, mounted in its own layout. Both stand on the same inside:
//!
//! | file | what |
//! | --- | --- |
//! | `config` | where the container is, and who asks |
//! | `credentials`, `shared_key` | how they prove who they are |
//! | `driver` | [`AzureStore`], the kernel's `ObjectStore` |
//! | `external` | [`AzureContainer`], the `ExternalStore` |
//! | `container` | the connection, and the small requests |
//! | `calls` | one request, tried until it is answered or its time is over |
//! | `transport` | HTTP, which reports the progress of bodies |
//! | `reading`, `writing`, `listing` | the other requests |
//! | `error` | from the service's answers to the kernel's errors |
#![deny(missing_docs)]

mod calls;
mod config;
mod container;
mod credentials;
mod driver;
mod error;
mod external;
mod listing;
mod reading;
mod shared_key;
mod transport;
mod writing;

pub use config::{AzureConfig, AzureCredentials};
pub use driver::AzureStore;
pub use external::AzureContainer;

#[cfg(test)]
mod tests;
