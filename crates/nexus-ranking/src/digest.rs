//! The inverted index of one text, which records the terms in each of its passages.

use std::ops::Range;

use crate::terms::{Analyzer, Term, terms_of};

/// A posting packs a term, a passage number and a count into one integer, so that sorting groups
/// the postings by term.
const COUNT_BITS: u32 = 4;
const TERM_SHIFT: u32 = 64 - Term::BITS;
const PASSAGES_MAX: usize = 1 << (TERM_SHIFT - COUNT_BITS);
const COUNT_MAX: usize = (1 << COUNT_BITS) - 1;
/// The number of passages on each side of a passage, within the same section, that count as its
/// neighbourhood.
const REACH: u8 = 2;

/// The inverted index of one text.
#[derive(Clone, Copy, Debug)]
pub struct Digest<Numbers = Box<[u64]>> {
    /// The packed `Shape` of each passage, followed by the postings. They share one allocation,
    /// because a query visits every digest.
    numbers: Numbers,
    /// A Bloom filter with one bit per term. For a short text, it rules out most absent terms.
    signature: Signature,
    passages: u32,
    /// The total number of terms in all passages.
    pub(crate) length: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Signature([u64; 2]);

impl Signature {
    #[inline]
    fn with(mut self, term: u64) -> Self {
        self.0[(term >> 6 & 1) as usize] |= 1 << (term & 63);
        self
    }
}

/// The length and the neighbourhood of a passage, as ranking needs them.
#[derive(Clone, Copy)]
pub(crate) struct Shape {
    pub length: u16,
    /// The average passage length in the neighbourhood, including the passage itself.
    pub length_around: u16,
    before: u8,
    after: u8,
}

impl Shape {
    /// Returns the range of passages in the neighbourhood of `passage`, which must be the passage
    /// with this shape.
    pub(crate) fn around(self, passage: usize) -> Range<usize> {
        passage - usize::from(self.before)..passage + usize::from(self.after) + 1
    }

    fn packed(self) -> u64 {
        u64::from(self.length)
            | u64::from(self.length_around) << 16
            | u64::from(self.before) << 32
            | u64::from(self.after) << 40
    }
}

/// Returns a posting's passage number and term count.
pub(crate) fn unpacked(posting: u64) -> (usize, f32) {
    (
        (posting >> COUNT_BITS) as usize % PASSAGES_MAX,
        (posting as usize & COUNT_MAX) as f32,
    )
}

impl Digest {
    /// Returns the number of passages.
    #[must_use]
    pub fn passages(&self) -> usize {
        self.passages as usize
    }

    /// Returns the size of the digest's heap allocation in bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        size_of_val(&*self.numbers)
    }

    /// Returns a borrowed copy, which saves ranking a pointer dereference on each use. Its
    /// signature also covers the terms of `name`.
    #[inline]
    pub(crate) fn at_hand(&self, name: &Name) -> Digest<&[u64]> {
        let signature = name.0.iter().fold(self.signature, |signature, term| {
            signature.with((*term).into())
        });
        Digest {
            numbers: &self.numbers,
            signature,
            passages: self.passages,
            length: self.length,
        }
    }
}

impl<'d> Digest<&'d [u64]> {
    pub(crate) fn passages(&self) -> usize {
        self.passages as usize
    }

    pub(crate) fn may_have(&self, term: Term) -> bool {
        self.signature.with(term.0) == self.signature
    }

    /// Reads one value from each of the first cache lines, to prefetch them.
    pub(crate) fn touch(&self) -> u64 {
        self.numbers
            .iter()
            .step_by(8)
            .take(4)
            .fold(0, |all, number| all ^ number)
    }

    pub(crate) fn shape(&self, passage: usize) -> Shape {
        let packed = self.numbers[passage];
        Shape {
            length: packed as u16,
            length_around: (packed >> 16) as u16,
            before: (packed >> 32) as u8,
            after: (packed >> 40) as u8,
        }
    }

    /// Returns the postings of a term, in passage order.
    pub(crate) fn postings(&self, term: Term) -> &'d [u64] {
        let all = &self.numbers[self.passages()..];
        let from = &all[all.partition_point(|posting| posting >> TERM_SHIFT < term.0)..];
        &from[..from
            .iter()
            .take_while(|posting| *posting >> TERM_SHIFT == term.0)
            .count()]
    }
}

/// Builds a [`Digest`], one passage at a time.
#[derive(Default)]
pub struct DigestBuilder {
    postings: Vec<u64>,
    /// The section and the length of each passage.
    passages: Vec<(usize, u16)>,
}

impl DigestBuilder {
    /// Adds the next passage, and indexes it under the words of all `texts`. Passages after about
    /// the first million are ignored.
    pub fn passage(&mut self, analyzer: &mut Analyzer, section: usize, texts: &[&str]) {
        if self.passages.len() == PASSAGES_MAX {
            return;
        }
        let (number, before) = (
            (self.passages.len() as u64) << COUNT_BITS,
            self.postings.len(),
        );
        for text in texts {
            analyzer.terms(text, |term| {
                self.postings.push(term.0 << TERM_SHIFT | number);
            });
        }
        self.passages.push((
            section,
            u16::try_from(self.postings.len() - before).unwrap_or(u16::MAX),
        ));
    }

    /// Returns the digest of the passages that have been added.
    #[must_use]
    pub fn finish(mut self) -> Digest {
        self.postings.sort_unstable();
        let counted = self
            .postings
            .chunk_by(|a, b| a == b)
            .map(|same| same[0] | same.len().min(COUNT_MAX) as u64);
        let shapes = (0..self.passages.len()).map(|at| self.shape(at).packed());
        // Allocate the exact size at once, because shrinking would leave a gap in the heap after
        // each digest.
        let mut numbers = Vec::with_capacity(self.passages.len() + counted.clone().count());
        numbers.extend(shapes.chain(counted));
        Digest {
            numbers: numbers.into(),
            signature: self
                .postings
                .iter()
                .fold(Signature::default(), |signature, posting| {
                    signature.with(posting >> TERM_SHIFT)
                }),
            passages: self.passages.len() as u32,
            length: self.postings.len() as u32,
        }
    }

    fn shape(&self, at: usize) -> Shape {
        let (section, length) = self.passages[at];
        let is_near = |other: &&(usize, u16)| other.0 == section;
        let before = self.passages[..at]
            .iter()
            .rev()
            .take(REACH.into())
            .take_while(is_near)
            .count();
        let after = self.passages[at + 1..]
            .iter()
            .take(REACH.into())
            .take_while(is_near)
            .count();
        let around = &self.passages[at - before..=at + after];
        let sum: usize = around.iter().map(|(_, length)| usize::from(*length)).sum();
        Shape {
            length,
            length_around: (sum / around.len()) as u16,
            before: before as u8,
            after: after as u8,
        }
    }
}

/// The first terms of a file's name. They are kept outside the digest, because copies of a file
/// share one digest.
#[derive(Clone, Copy, Debug, Default)]
pub struct Name([u32; 6]);

impl Name {
    /// Extracts the terms of a file name, without its extension.
    #[must_use]
    pub fn of(name: &str) -> Self {
        let stem = name.rsplit_once('.').map_or(name, |(stem, _)| stem);
        let mut terms = terms_of(stem).into_iter();
        Self(std::array::from_fn(|_| {
            terms.next().map_or(0, |term| term.0 as u32)
        }))
    }

    pub(crate) fn has(&self, term: Term) -> bool {
        self.0.contains(&(term.0 as u32))
    }
}
