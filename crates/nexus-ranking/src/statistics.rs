//! BM25's formulas, and the score by which an index proposes files.

use crate::query::Query;

/// What a term in a file's name adds to [`file_match`].
pub const NAME_MATCH: f32 = 0.6;
/// What a term in the name of one of a file's directories adds to [`file_match`].
pub const DIRECTORY_MATCH: f32 = 0.3;
/// In [`file_match`], no file counts as longer than this many average files.
const LENGTH_MAX: f32 = 3.0;
/// The weight of a definition's term in proposing files, relative to an equally rare word.
const DEFINITION_MATCH: f32 = 8.0;
const PROPOSAL: Bm25 = Bm25 { k1: 0.9, b: 0.5 };

/// Counts over all files that a search covers and that its caller may read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Statistics {
    /// The number of files.
    pub files: u64,
    /// The number of passages in all files.
    pub passages: u64,
    /// The number of terms in all files.
    pub length: u64,
    /// For each of [`Query::terms`], the number of files that have it in their text or path.
    pub having: Vec<u64>,
}

impl Statistics {
    /// Returns the weight of the term with this index in [`Query::terms`]. A file's score is the sum
    /// over all terms of `weight * (file_match + NAME_MATCH + DIRECTORY_MATCH)`, where the last two
    /// count only if the path has the term.
    #[must_use]
    #[inline]
    pub fn weight(&self, query: &Query, term: usize) -> f32 {
        let rarity = rarity(self.having[term] as f32, self.files as f32);
        match term < query.terms.len() {
            true => rarity,
            false => rarity * DEFINITION_MATCH * query.name_share,
        }
    }
}

/// Returns how well a file that has a term `count` times matches the term, from 0 to 1.
/// `relative_length` is the file's length divided by the average. Its effect is limited, so that a
/// long file with one excellent passage is still proposed.
#[must_use]
#[inline]
pub fn file_match(count: f32, relative_length: f32) -> f32 {
    PROPOSAL.saturated(count, relative_length.min(LENGTH_MAX))
}

/// Returns BM25's inverse document frequency, which is always positive.
#[inline]
pub(crate) fn rarity(having: f32, all: f32) -> f32 {
    ((all + 1.0) / (having.min(all) + 0.5)).ln()
}

/// The parameters of BM25.
pub(crate) struct Bm25 {
    /// How much the repetitions of a term count.
    pub k1: f32,
    /// How much a text's length counts against it, from 0 to 1.
    pub b: f32,
}

impl Bm25 {
    /// Returns the saturated term frequency. `length` is relative to the average length.
    #[inline]
    pub(crate) fn saturated(&self, count: f32, length: f32) -> f32 {
        count / (count + self.k1 * (1.0 - self.b + self.b * length))
    }
}
