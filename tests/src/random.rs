//! Seeded random numbers and file contents for reproducible tests.

use std::io::{self, Read};

use bytes::Bytes;

/// A `SplitMix64` generator. The same seed gives the same sequence on every machine.
#[derive(Clone, Debug)]
pub struct Random(u64);

impl Random {
    /// Creates a generator from `seed`.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns the next random number.
    pub fn number(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// Returns a random number less than `end`.
    pub fn below(&mut self, end: usize) -> usize {
        let end = end as u64;
        usize::try_from(self.number() % end)
            .expect("the result is less than `end`, which is a usize")
    }

    /// Returns `length` random bytes.
    #[must_use]
    pub fn content(&mut self, length: usize) -> Bytes {
        let mut bytes = vec![0; length];
        self.fill(&mut bytes);
        bytes.into()
    }

    fn fill(&mut self, bytes: &mut [u8]) {
        let (words, rest) = bytes.as_chunks_mut::<8>();
        for word in words {
            *word = self.number().to_le_bytes();
        }
        if !rest.is_empty() {
            rest.copy_from_slice(&self.number().to_le_bytes()[..rest.len()]);
        }
    }
}

/// An endless stream of random bytes, generated on demand. The bytes do not depend on the sizes of
/// the reads.
impl Read for Random {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let whole = buffer.len() / 8 * 8;
        self.fill(&mut buffer[..whole]);
        Ok(whole)
    }
}

/// Returns the amount of work for a randomised test: `count` multiplied by the `NEXUS_WIDE`
/// environment variable, if that is set. `cargo xtask wide` sets the variable.
#[must_use]
#[expect(
    clippy::disallowed_methods,
    reason = "a developer requests more work through the environment"
)]
pub fn widened(count: usize) -> usize {
    count
        * std::env::var("NEXUS_WIDE").map_or(1, |times| {
            times.parse().expect("NEXUS_WIDE should be a number")
        })
}
