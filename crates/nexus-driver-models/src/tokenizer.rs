//! The tokenizer of a transformer, with the special tokens that surround each text.

use kitoken::InsertionPosition::{SequenceEnd, SequenceStart, SubSequenceEnd, SubSequenceStart};
use kitoken::Kitoken;
use nexus_kernel::Result;

use crate::error::unusable;

pub(crate) struct Tokenizer {
    inner: Kitoken,
    /// The special tokens that precede a text.
    pub start: Vec<u32>,
    /// The special tokens that follow a text.
    pub end: Vec<u32>,
}

impl Tokenizer {
    pub(crate) fn new(inner: Kitoken) -> Self {
        // The library treats a token that ends each text of a pair, such as `[SEP]`, as the end of
        // a sub-sequence. It lists XLM-R's `</s>` twice, because two of them separate a pair.
        let special = |positions: [_; 2]| {
            let templates = inner.config().templates.iter();
            let mut tokens: Vec<u32> = templates
                .filter(|template| positions.contains(&template.position))
                .flat_map(|template| inner.encode(&template.content, true).unwrap_or_default())
                .collect();
            tokens.dedup();
            tokens
        };
        Self {
            start: special([SequenceStart, SubSequenceStart]),
            end: special([SubSequenceEnd, SequenceEnd]),
            inner,
        }
    }

    /// Returns at most `limit` tokens from the beginning of a text, without special tokens.
    pub(crate) fn tokens(&self, text: &str, limit: usize) -> Result<Vec<u32>> {
        let tokens = self.inner.encode(text, false);
        let mut tokens = tokens.map_err(|why| unusable("tokenizer.json", why))?;
        tokens.truncate(limit);
        Ok(tokens)
    }

    pub(crate) fn framed(&self, tokens: &[u32]) -> Vec<u32> {
        [&self.start, tokens, &self.end].concat()
    }
}
