//! Which passages answer a question. This crate is internal to Nexus.
//!
//! Each text has an index of its own, a [`Digest`] and maybe [`Vectors`], which never changes. A question is put to the
//! [`Candidate`]s that its asker may see, and all statistics are of those. An index of all texts together, as FTS5 or
//! Lucene have, would let the others count in every score and in the time that an answer takes. The price is a look at
//! each candidate, which comparing vectors takes anyway.
#![deny(missing_docs)]

mod digest;
mod query;
mod rank;
mod terms;
mod vectors;

#[cfg(test)]
mod tests;

pub use digest::{Digest, DigestBuilder, Name};
pub use query::Query;
pub use rank::{Candidate, Ranked, Wanted, fetched_ahead, rank};
pub use terms::Analyzer;
pub use vectors::{Meaning, Vectors};
