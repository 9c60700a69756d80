//! The stores for the data that search derives from file contents. The one on PostgreSQL is in
//! `postgres::derived`.

use nexus_kernel::{Error, Result};
use nexus_store_api::EmbeddedContent;

mod moving;
mod sqlite;

pub use sqlite::SqliteDerivedStore;

/// The longest vector that sqlite-vec indexes.
const BITS_MAX: usize = 8_192;

/// What a call does to a store. Only `Create` sets up a store that does not exist yet.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Access {
    Read,
    Delete,
    Create,
}

/// Checks the length of a vector, and returns its number of dimensions.
pub(crate) fn bits_of(signs: &[u8]) -> Result<usize> {
    match signs.len() * 8 {
        bits @ 64..=BITS_MAX if bits.is_multiple_of(64) => Ok(bits),
        bits => Err(Error::invalid(
            "a vector cannot be indexed; it must have a multiple of 64 bits, and at most 8,192",
        )
        .with("bits", bits)),
    }
}

/// Returns the number of dimensions that all vectors of `entries` have, if there are any.
pub(crate) fn common_bits(entries: &[EmbeddedContent]) -> Result<Option<usize>> {
    let mut all = entries.iter().flat_map(|entry| &entry.signs);
    match all.next() {
        Some(first) if all.any(|other| other.len() != first.len()) => Err(Error::invalid(
            "the vectors of one model differ in length; check the embedding model",
        )),
        first => first.map(|first| bits_of(first)).transpose(),
    }
}

/// Converts a number of rows for a `LIMIT` clause.
pub(crate) fn sql_limit(rows: usize) -> i64 {
    i64::try_from(rows).unwrap_or(i64::MAX)
}

/// Sorts entries by their keys, and keeps the last one for each key.
pub(crate) fn distinct(mut entries: Vec<EmbeddedContent>) -> Vec<EmbeddedContent> {
    entries.reverse();
    entries.sort_by(|a, b| (&a.content, &a.kind).cmp(&(&b.content, &b.kind)));
    entries.dedup_by(|a, b| a.content == b.content && a.kind == b.kind);
    entries
}
