//! Contracts of the stores beside the zone. This crate is meant for users who embed Nexus or write a driver.
//!
//! * [`ExternalStore`]: a bucket or a folder that others use, too, mounted in its own layout.
//! * [`RecordStore`]: [tables] about a zone for questions in SQL, made from a [`RecordSource`].
//! * [`CacheStore`]: what may be forgotten: counters, copies, wake-ups.
//! * [`DerivedStore`]: texts, indexes and vectors that were worked out of contents.
//! * [`Listeners`] and [`Turns`]: for drivers; the latter so that changes of one object arrive in the order they were made.
//! * [`Attempts`] and [`Progress`]: for drivers; timeouts that measure time without progress.
//! * [`list_blobs`] and [`check_blob_prefix`]: for drivers that keep blobs in a bucket.
#![deny(missing_docs)]

mod buckets;
mod cache;
mod derived;
mod external;
mod listeners;
mod managed;
mod progress;
mod records;
mod turns;

pub use buckets::{check_blob_prefix, folder_prefix, is_loopback, list_blobs};
pub use cache::{
    CACHE_KEY_BYTES_MAX, CACHE_VALUE_BYTES_MAX, CacheStore, Heard, cache_fits, lifetime_ms,
};
pub use derived::DerivedStore;
pub use external::{
    Changed, Condition, ExternalBlob, ExternalCapabilities, ExternalObject, ExternalStore,
    KEY_BYTES_MAX, ListRequest, Listing, OpenExternal, check_key,
};
pub use listeners::Listeners;
#[doc(hidden)]
pub use managed::{Managed, Metric, MetricValue};
pub use progress::{Attempts, Progress, to_its_end};
pub use records::{
    CLAIM_EVERY, Cell, Claim, Edit, Fit, Mark, QueryLimits, RecordSource, RecordStore, Rows,
    ServiceTable, Update, tables,
};
pub use turns::{Turn, Turns};
