//! Finds the passage of a text that is most similar to a quote, so that a failed edit can report
//! it.
//!
//! Similarity is 1 - (Levenshtein distance / longer length), computed over bytes. Distances come
//! from Myers' bit-parallel algorithm in Hyyrö's form ("A bit-vector algorithm for computing
//! Levenshtein and Damerau edit distances", 2003). One pass over the text finds, for each byte, the
//! distance between the quote and the best passage that ends there. The algorithm processes 64
//! bytes of the quote at a time.

use std::ops::Range;

use nexus_kernel::Result;

use super::work::{Work, cost};

/// The maximum length of a quote.
const QUOTE_BYTES_MAX: usize = 64 << 10;
/// A passage less similar than this is not reported.
const SIMILARITY_MIN: f64 = 0.5;

/// A passage of the text and its similarity to the quote.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Window {
    pub(super) range: Range<usize>,
    pub(super) similarity: f64,
}

/// Returns the most similar passage, if it is similar enough to report. The passage extends to line
/// boundaries, except at an edge that has the quote's first or last word.
pub(super) fn nearest(text: &str, quote: &str, work: &mut Work) -> Result<Option<Window>> {
    if quote.is_empty() || quote.len() > QUOTE_BYTES_MAX {
        return Ok(None);
    }
    let mut search = Search::new(text, quote, work);
    let ends = search.ends()?;
    let Some(closest) = ends.into_iter().min_by_key(|end| end.distance) else {
        return Ok(None);
    };
    let window = search.window(closest)?;
    Ok((window.similarity >= SIMILARITY_MIN).then_some(window))
}

/// A position at which a passage similar to the quote may end.
#[derive(Clone, Copy)]
struct End {
    at: usize,
    distance: usize,
}

struct Search<'a> {
    text: &'a [u8],
    quote: &'a [u8],
    forward: Automaton,
    backward: Automaton,
    work: &'a mut Work,
}

impl<'a> Search<'a> {
    fn new(text: &'a str, quote: &'a str, work: &'a mut Work) -> Self {
        let quote = quote.as_bytes();
        Self {
            text: text.as_bytes(),
            quote,
            forward: Automaton::new(quote.iter()),
            backward: Automaton::new(quote.iter().rev()),
            work,
        }
    }

    fn spend(&mut self, bytes: usize) -> Result<()> {
        self.work
            .spend(bytes.saturating_mul(self.forward.blocks.len()), cost::FUZZY)
    }

    /// Returns the best end position in each line.
    fn ends(&mut self) -> Result<Vec<End>> {
        self.spend(self.text.len())?;
        let with_line_end = self.quote.ends_with(b"\n");
        self.forward.reset();
        let mut ends = Vec::new();
        let mut best: Option<End> = None;
        for (i, &byte) in self.text.iter().enumerate() {
            let distance = self.forward.step(byte, 0);
            if (byte != b'\n' || with_line_end) && best.is_none_or(|end| distance <= end.distance) {
                best = Some(End {
                    at: i + 1,
                    distance,
                });
            }
            if byte == b'\n' {
                ends.extend(best.take());
            }
        }
        Ok(ends)
    }

    fn window(&mut self, end: End) -> Result<Window> {
        let start = self.start(end)?;
        let range = self.snapped(start..end.at);
        let distance = self.distance(range.clone())?;
        let longer = range.len().max(self.quote.len());
        Ok(Window {
            similarity: 1.0 - distance as f64 / longer as f64,
            range,
        })
    }

    /// Returns the start of the best passage that ends at `end`. Ties go to the passage whose line
    /// count is closest to the quote's, and then to the longest.
    fn start(&mut self, end: End) -> Result<usize> {
        let earliest = end.at.saturating_sub(self.quote.len() + end.distance);
        self.spend(end.at - earliest)?;
        let with_line_end = self.quote.starts_with(b"\n");
        let lines_wanted = line_ends(self.quote);
        self.backward.reset();
        let mut lines = 0_usize;
        let mut best = (usize::MAX, usize::MAX, end.at);
        for at in (earliest..end.at).rev() {
            let byte = self.text[at];
            let distance = self.backward.step(byte, 1);
            lines += usize::from(byte == b'\n');
            let rank = (distance, lines.abs_diff(lines_wanted));
            if (byte != b'\n' || with_line_end) && rank <= (best.0, best.1) {
                best = (rank.0, rank.1, at);
            }
        }
        Ok(best.2)
    }

    fn distance(&mut self, range: Range<usize>) -> Result<usize> {
        self.spend(range.len())?;
        self.forward.reset();
        let mut distance = self.quote.len();
        for at in range {
            distance = self.forward.step(self.text[at], 1);
        }
        Ok(distance)
    }

    /// Extends the range to line boundaries. An edge that has the quote's own first or last word
    /// stays as it is, because the quote starts or ends in the middle of that line.
    fn snapped(&self, range: Range<usize>) -> Range<usize> {
        let (before, after) = (&self.text[..range.start], &self.text[range.end..]);
        let mut snapped = range.clone();
        if !begins_with_its_word(self.quote, &self.text[range.start..], before) {
            snapped.start = before
                .iter()
                .rposition(|&byte| byte == b'\n')
                .map_or(0, |at| at + 1);
        }
        if !ends_with_its_word(self.quote, &self.text[..range.end], after) {
            let line_end = after
                .iter()
                .position(|&byte| byte == b'\n')
                .unwrap_or(after.len());
            let taken = line_end + usize::from(self.quote.ends_with(b"\n"));
            snapped.end = (range.end + taken).min(self.text.len());
        }
        snapped
    }
}

fn line_ends(text: &[u8]) -> usize {
    text.iter().filter(|&&byte| byte == b'\n').count()
}

fn begins_with_its_word(quote: &[u8], text: &[u8], before: &[u8]) -> bool {
    let len = quote.iter().take_while(|byte| is_wordy(**byte)).count();
    let apart = len == 0 || !before.last().is_some_and(|byte| is_wordy(*byte));
    apart && text.starts_with(&quote[..len.max(1)])
}

fn ends_with_its_word(quote: &[u8], text: &[u8], after: &[u8]) -> bool {
    let len = quote
        .iter()
        .rev()
        .take_while(|byte| is_wordy(**byte))
        .count();
    let apart = len == 0 || !after.first().is_some_and(|byte| is_wordy(*byte));
    apart && text.ends_with(&quote[quote.len() - len.max(1)..])
}

/// Returns whether a byte is part of a word. Non-ASCII bytes count as such, so that no character is
/// split.
fn is_wordy(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

/// Compares one quote with texts, byte by byte.
struct Automaton {
    /// For each 64-byte block of the quote and each byte value, a bit mask of the positions that
    /// hold the value.
    positions: Vec<[u64; 256]>,
    blocks: Vec<Block>,
    /// The bit of the quote's last byte in its block.
    last: u64,
    len: usize,
    distance: usize,
}

/// The differences between adjacent cells in a column of the distance matrix, as bit masks for +1
/// and -1.
#[derive(Clone, Copy)]
struct Block {
    plus: u64,
    minus: u64,
}

impl Automaton {
    fn new<'a>(quote: impl ExactSizeIterator<Item = &'a u8>) -> Self {
        let len = quote.len();
        let mut positions = vec![[0; 256]; len.div_ceil(64)];
        for (i, &byte) in quote.enumerate() {
            positions[i / 64][usize::from(byte)] |= 1 << (i % 64);
        }
        let blocks = vec![Block { plus: 0, minus: 0 }; positions.len()];
        let last = 1 << (len.wrapping_sub(1) % 64);
        Self {
            positions,
            blocks,
            last,
            len,
            distance: len,
        }
    }

    fn reset(&mut self) {
        self.blocks.fill(Block {
            plus: u64::MAX,
            minus: 0,
        });
        self.distance = self.len;
    }

    /// Consumes the next byte of the text and returns the distance so far. `first` is the cost of
    /// skipping this byte before the quote starts: 0 if the quote may start anywhere, otherwise 1.
    fn step(&mut self, byte: u8, first: i8) -> usize {
        let mut carry = first;
        let count = self.blocks.len();
        for (i, block) in self.blocks.iter_mut().enumerate() {
            let high = if i + 1 == count { self.last } else { 1 << 63 };
            carry = block.step(self.positions[i][usize::from(byte)], carry, high);
        }
        self.distance = self.distance.saturating_add_signed(carry.into());
        self.distance
    }
}

impl Block {
    /// Advances by one column. `carry` is the horizontal difference in the row above the block.
    /// Returns the horizontal difference in the row of the bit `high`.
    fn step(&mut self, equal: u64, carry: i8, high: u64) -> i8 {
        let vertical = equal | self.minus;
        let equal = equal | u64::from(carry < 0);
        let horizontal = ((equal & self.plus).wrapping_add(self.plus) ^ self.plus) | equal;
        let plus = self.minus | !(horizontal | self.plus);
        let minus = self.plus & horizontal;
        let out = i8::from(plus & high != 0) - i8::from(minus & high != 0);
        let plus = (plus << 1) | u64::from(carry > 0);
        let minus = (minus << 1) | u64::from(carry < 0);
        self.plus = minus | !(vertical | plus);
        self.minus = plus & vertical;
        out
    }
}

#[cfg(test)]
mod tests;
