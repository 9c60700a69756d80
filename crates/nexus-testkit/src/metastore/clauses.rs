//! The clauses of the metastore contract. Each clause is a function that takes an empty store and
//! panics if the store violates the contract.
//!
//! [`metastore_contract!`](crate::metastore_contract) generates a test of the same name for each
//! clause.

pub mod barrier;
pub mod concurrency;
pub mod guards;
pub mod limits;
pub mod ops;
pub mod reads;
pub mod refusals;
pub mod restoring;
pub mod retries;
pub mod revisions;
pub mod scans;
pub mod snapshots;
