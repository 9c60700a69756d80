//! The Azure Blob Storage driver. This crate is meant for users who embed Nexus.
//!
//! [`AzureStore`] stores the blobs of a zone in a dedicated container. [`AzureContainer`] gives
//! access to an existing container that other programs also use, so that it can be attached to a
//! zone with its layout unchanged. Both are built on the same modules:
//!
//! | module | contents |
//! | --- | --- |
//! | `config` | the container's location and credentials |
//! | `credentials`, `shared_key` | authentication of requests |
//! | `driver` | [`AzureStore`], which implements `ObjectStore` |
//! | `external` | [`AzureContainer`], which implements `ExternalStore` |
//! | `container` | the connection and the basic requests |
//! | `calls` | retries and deadlines |
//! | `transport` | an HTTP client that reports transfer progress |
//! | `reading`, `writing`, `listing` | downloads, uploads and listings |
//! | `error` | conversion of the service's errors to Nexus errors |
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
