//! Ranks passages against a search query, by keywords (BM25) and by meaning (vector similarity).
//! This crate is internal to Nexus.
//!
//! Each text has its own immutable index: a [`Digest`] and optionally [`Vectors`]. A query is
//! evaluated against only the [`Candidate`]s that its caller may read, and all statistics come from
//! those candidates. With one shared index, as in FTS5 or Lucene, hidden files would influence
//! every score and the response time. The cost is a visit to every candidate, which vector
//! comparison needs anyway.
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
