//! Every kernel contract in memory: the reference that other drivers are compared with,
//! and what tests and throw-away nodes run on. This crate is meant for users who embed Nexus.
#![deny(missing_docs)]

mod cache_store;
mod external_store;
pub mod metastore;
mod object_store;
pub mod router;

pub use cache_store::{MemoryCacheStore, NoCacheStore};
pub use external_store::MemoryExternalStore;
pub use metastore::MemoryMetastore;
pub use object_store::MemoryObjectStore;
pub use router::MemoryRouter;
