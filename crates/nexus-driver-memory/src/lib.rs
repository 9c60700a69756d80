//! In-memory implementations of all kernel traits. They are the reference against which other
//! drivers are tested, and the storage for tests and temporary nodes. This crate is meant for users
//! who embed Nexus.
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
