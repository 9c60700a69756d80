//! The index of one text: which terms its passages have.

use std::ops::Range;

use crate::terms::{Analyzer, Term, terms_of};

/// A posting is a term, a passage and a count in one number, so that sorting brings those of a term together.
const COUNT_BITS: u32 = 4;
const TERM_SHIFT: u32 = 64 - Term::BITS;
const PASSAGES_MAX: usize = 1 << (TERM_SHIFT - COUNT_BITS);
const COUNT_MAX: usize = (1 << COUNT_BITS) - 1;
/// How many passages before and after one are its surroundings, within its section.
const REACH: u8 = 2;

/// The index of one text.
#[derive(Clone, Copy, Debug)]
pub struct Digest<Numbers = Box<[u64]>> {
    /// The shapes of its passages, and then its postings: one allocation, since a question looks at every digest.
    numbers: Numbers,
    /// A bit for each of its terms, which rules out most others in a short text.
    signature: Signature,
    passages: u32,
    /// Terms in all passages.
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

/// What ranking needs of a passage.
#[derive(Clone, Copy)]
pub(crate) struct Shape {
    pub length: u16,
    /// Of it and its surroundings, on average.
    pub length_around: u16,
    before: u8,
    after: u8,
}

impl Shape {
    /// The passage that has this shape, with its surroundings.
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

/// In which passage a term is, and how often.
pub(crate) fn unpacked(posting: u64) -> (usize, f32) {
    (
        (posting >> COUNT_BITS) as usize % PASSAGES_MAX,
        (posting as usize & COUNT_MAX) as f32,
    )
}

impl Digest {
    /// How many passages it has.
    #[must_use]
    pub fn passages(&self) -> usize {
        self.passages as usize
    }

    /// How much memory it takes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        size_of_val(&*self.numbers)
    }

    /// The same, for who must not fetch this again each time. It has the terms of the name too.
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

    /// Reads a number of each of its first lines of memory.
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

    /// Those of a term, in the order of the passages.
    pub(crate) fn postings(&self, term: Term) -> &'d [u64] {
        let all = &self.numbers[self.passages()..];
        let from = &all[all.partition_point(|posting| posting >> TERM_SHIFT < term.0)..];
        &from[..from
            .iter()
            .take_while(|posting| *posting >> TERM_SHIFT == term.0)
            .count()]
    }
}

/// Makes a [`Digest`], passage by passage.
#[derive(Default)]
pub struct DigestBuilder {
    postings: Vec<u64>,
    /// The section and the length of each passage.
    passages: Vec<(usize, u16)>,
}

impl DigestBuilder {
    /// Adds the next passage, which is found by the words of all these texts. Those after the first million are not found.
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

    /// After the last passage.
    #[must_use]
    pub fn finish(mut self) -> Digest {
        self.postings.sort_unstable();
        let counted = self
            .postings
            .chunk_by(|a, b| a == b)
            .map(|same| same[0] | same.len().min(COUNT_MAX) as u64);
        let shapes = (0..self.passages.len()).map(|at| self.shape(at).packed());
        // Of its exact size at once: shrinking would leave a hole behind each.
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

/// The first words of a file's name. It is no part of the digest, which copies share.
#[derive(Clone, Copy, Debug, Default)]
pub struct Name([u32; 6]);

impl Name {
    /// Of a name, without its extension.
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
