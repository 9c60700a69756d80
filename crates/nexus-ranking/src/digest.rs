//! The terms of one text, their positions, and the passages that the positions belong to.
//!
//! The words of all passages come first and in reading order, so that a phrase can continue from
//! one passage into the next. The extra terms of all passages follow: headings, parts of words and
//! definitions.

use std::ops::Range;

use crate::definitions::defined_by;
use crate::query::Query;
use crate::terms::{Analyzer, Role, Term};

const PASSAGES_MAX: usize = 1 << 20;
/// The number of passages on each side of a passage, within the same section, that count as its
/// neighbourhood.
pub(crate) const REACH: usize = 2;
/// Separates extra terms that do not form a phrase.
const GAP: u64 = 1;

/// A text in the form that an index stores.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sequence {
    /// The terms, each below 2^40. A term's position is its index.
    pub terms: Vec<u64>,
    /// Two LEB128 numbers for each passage: the number of its words, and twice the number of its
    /// extra terms, plus 1 if the passage begins a section.
    pub shapes: Vec<u8>,
    /// The number of passages.
    pub passages: u32,
}

/// The inverted index of one text, for all of its terms or for those of one query.
#[derive(Clone, Copy, Debug)]
pub struct Digest<Numbers = Box<[u64]>> {
    /// For each passage, the running totals of words (high half) and of extra terms (low half,
    /// doubled). The lowest bit is set if the passage begins a section.
    totals: Numbers,
    /// Sorted pairs of a term and the start (high half) and end (low half) of its occurrences.
    terms: Numbers,
    /// The passage (high half) and position (low half) of each occurrence, sorted within each term.
    occurrences: Numbers,
}

pub(crate) fn passage_of(occurrence: u64) -> usize {
    (occurrence >> 32) as usize
}

fn words_in(total: u64) -> u32 {
    (total >> 32) as u32
}

fn extras_in(total: u64) -> u32 {
    total as u32 >> 1
}

impl Digest {
    /// Builds the digest for one query from [`Sequence::shapes`] and the positions of each of
    /// [`Query::lookups`]. Positions beyond the last passage are ignored.
    #[must_use]
    pub fn from_positions(shapes: &[u8], query: Option<&Query>, positions: &[Vec<u32>]) -> Self {
        let lookups = query.map_or(&[][..], |query| &query.lookups);
        let lists = lookups
            .iter()
            .zip(positions)
            .filter(|(_, list)| !list.is_empty());
        Self::of(
            shapes,
            lists.map(|(term, list)| (term.0, list.iter().copied())),
        )
    }

    fn of(
        shapes: &[u8],
        lists: impl Iterator<Item = (u64, impl ExactSizeIterator<Item = u32>)> + Clone,
    ) -> Self {
        let totals = totals(shapes);
        let words = totals.last().copied().map_or(0, words_in);
        let mut terms = Vec::with_capacity(2 * lists.clone().count());
        let mut occurrences = Vec::with_capacity(lists.clone().map(|(_, list)| list.len()).sum());
        for (term, positions) in lists {
            let start = occurrences.len();
            occurrences.extend(positions.filter_map(|position| {
                let passage = match position.checked_sub(words) {
                    None => totals.partition_point(|total| words_in(*total) <= position),
                    Some(extra) => totals.partition_point(|total| extras_in(*total) <= extra),
                };
                (passage < totals.len()).then_some((passage as u64) << 32 | u64::from(position))
            }));
            occurrences[start..].sort();
            terms.extend([term, (start as u64) << 32 | occurrences.len() as u64]);
        }
        terms.as_chunks_mut::<2>().0.sort_unstable();
        Self {
            totals: totals.into(),
            terms: terms.into(),
            occurrences: occurrences.into(),
        }
    }

    /// Returns the number of passages.
    #[must_use]
    pub fn passages(&self) -> usize {
        self.totals.len()
    }

    /// Returns the size of the digest's heap allocations in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        size_of::<u64>() * (self.totals.len() + self.terms.len() + self.occurrences.len())
    }

    /// Returns the number of terms in a range of passages.
    pub(crate) fn length(&self, passages: Range<usize>) -> u64 {
        let before = |passage: usize| {
            let total = passage.checked_sub(1).map_or(0, |last| self.totals[last]);
            u64::from(words_in(total)) + u64::from(extras_in(total))
        };
        before(passages.end) - before(passages.start)
    }

    /// Returns the neighbourhood of a passage, which includes the passage.
    pub(crate) fn around(&self, passage: usize) -> Range<usize> {
        let continues = |at: &usize| self.totals[*at] & 1 == 0;
        let before = (1..=passage).rev().take(REACH).take_while(continues);
        let after = (passage + 1..self.passages())
            .take(REACH)
            .take_while(continues);
        passage - before.count()..passage + after.count() + 1
    }

    /// Returns the occurrences of a term, in passage order.
    pub(crate) fn occurrences(&self, term: Term) -> &[u64] {
        let terms = self.terms.as_chunks::<2>().0;
        let Ok(at) = terms.binary_search_by_key(&term.0, |[term, _]| *term) else {
            return &[];
        };
        let range = terms[at][1];
        &self.occurrences[(range >> 32) as usize..range as u32 as usize]
    }

    /// Returns the occurrences of a phrase's first term at which the whole phrase follows.
    pub(crate) fn phrase_starts(&self, phrase: &[Term]) -> Vec<u64> {
        let mut lists = phrase.iter().map(|term| {
            let mut list = self.occurrences(*term).to_vec();
            list.sort_by_key(|occurrence| *occurrence as u32);
            list
        });
        let mut starts = lists.next().unwrap_or_default();
        for (offset, list) in (1..).zip(lists) {
            let mut positions = list.iter().map(|occurrence| *occurrence as u32).peekable();
            starts.retain(|start| {
                let needed = (*start as u32).saturating_add(offset);
                while positions.next_if(|position| *position < needed).is_some() {}
                positions.peek() == Some(&needed)
            });
        }
        starts
    }
}

/// Decodes [`Sequence::shapes`] into running totals.
fn totals(shapes: &[u8]) -> Vec<u64> {
    let mut numbers = shapes.split_inclusive(|byte| *byte < 0x80).map(|bytes| {
        bytes
            .iter()
            .rfold(0, |number, byte| number << 7 | u32::from(byte & 0x7f))
    });
    let (mut totals, mut words, mut extras) = (Vec::with_capacity(shapes.len() / 2), 0_u32, 0_u32);
    while let (Some(more_words), Some(more_extras)) = (numbers.next(), numbers.next()) {
        words = words.saturating_add(more_words);
        extras = (extras & !1).saturating_add(more_extras);
        totals.push(u64::from(words) << 32 | u64::from(extras));
    }
    totals
}

/// Builds a [`Sequence`] or a [`Digest`], one passage at a time.
#[derive(Default)]
pub struct DigestBuilder {
    words: Vec<u64>,
    extras: Vec<u64>,
    passages: Vec<Shape>,
    /// The last section whose definition was recorded.
    defined: Option<usize>,
}

struct Shape {
    section: usize,
    words: usize,
    extras: usize,
}

impl DigestBuilder {
    /// Adds the next passage. The first of `texts` is the passage itself, and the others are labels
    /// such as its heading. Passages after about the first million are ignored.
    pub fn passage(&mut self, analyzer: &mut Analyzer, section: usize, texts: &[&str]) {
        if self.passages.len() == PASSAGES_MAX {
            return;
        }
        let (words, extras) = (self.words.len(), self.extras.len());
        let mut label = Vec::new();
        for (number, text) in texts.iter().enumerate() {
            analyzer.terms(text, |Term(term), role| match role {
                Role::Word if number == 0 => self.words.push(term),
                Role::Word => label.push(term),
                Role::FirstPart => self.extras.extend([GAP, term]),
                Role::Extra => self.extras.push(term),
            });
            if !label.is_empty() {
                self.extras.push(GAP);
                self.extras.append(&mut label);
            }
        }
        self.passages.push(Shape {
            section,
            words: self.words.len() - words,
            extras: self.extras.len() - extras,
        });
    }

    /// Marks the last passage as the definition that its heading names, such as
    /// `impl Vault > fn open(&self)`. A section that resumes after a nested definition is not marked
    /// again.
    pub fn defines(&mut self, heading: &str) {
        if let Some(last) = self.passages.last_mut()
            && self.defined < Some(last.section)
        {
            let terms = defined_by(heading);
            self.defined = Some(last.section);
            last.extras += terms.len();
            self.extras.extend(terms.iter().map(|term| term.0));
        }
    }

    /// Returns the passages that have been added, in the form that an index stores.
    #[must_use]
    pub fn into_sequence(mut self) -> Sequence {
        let (mut shapes, mut section) = (Vec::new(), None);
        for shape in &self.passages {
            let begins_section = section.replace(shape.section) != Some(shape.section);
            for mut number in [shape.words, 2 * shape.extras + usize::from(begins_section)] {
                while number >= 0x80 {
                    shapes.push(number as u8 | 0x80);
                    number >>= 7;
                }
                shapes.push(number as u8);
            }
        }
        self.words.append(&mut self.extras);
        Sequence {
            terms: self.words,
            shapes,
            passages: self.passages.len() as u32,
        }
    }

    /// Returns the digest of the passages that have been added. It serves any query.
    #[must_use]
    pub fn finish(self) -> Digest {
        let Sequence { terms, shapes, .. } = self.into_sequence();
        let mut placed: Vec<(u64, u32)> = terms.into_iter().zip(0..).collect();
        placed.sort_unstable();
        let lists = placed.chunk_by(|a, b| a.0 == b.0);
        Digest::of(
            &shapes,
            lists.map(|same| (same[0].0, same.iter().map(|it| it.1))),
        )
    }
}
