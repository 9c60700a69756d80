//! Counts and scores the words of a set of rows.
//!
//! Scoring reads every posting. Tantivy could skip blocks, but chooses their bounds by the average
//! length of all rows, so rows outside the set could change which are found.

use nexus_kernel::Result;
use roaring::RoaringBitmap;
use tantivy::fieldnorm::FieldNormReader;
use tantivy::postings::{Postings, TermInfo};
use tantivy::query::{EnableScoring, PhraseQuery, Query, TermQuery};
use tantivy::schema::IndexRecordOption;
use tantivy::{DocSet, InvertedIndexReader, Term};

use crate::rows::Top;
use crate::segment::{SCHEMA, Segment, WORDS, spelled};
use crate::selection::{Part, all_rows, ascending};
use crate::{Entry, Rows, damaged};

/// Seeking to a row costs about as much as reading this many postings.
const SEEK_COST: u64 = 16;

/// Passes each of the `wanted` rows that has a term, with its count. It may pass other rows too.
pub(crate) fn visit(
    index: &InvertedIndexReader,
    term: &TermInfo,
    detail: IndexRecordOption,
    wanted: &RoaringBitmap,
    mut take: impl FnMut(u32, u32),
) -> Result<()> {
    if wanted.len() * SEEK_COST < u64::from(term.doc_freq) {
        let mut postings = index
            .read_postings_from_terminfo(term, detail)
            .map_err(damaged)?;
        for row in wanted {
            if postings.doc() <= row && postings.seek(row) == row {
                take(row, postings.term_freq());
            }
        }
        return Ok(());
    }
    let mut blocks = index
        .read_block_postings_from_terminfo(term, detail)
        .map_err(damaged)?;
    while !blocks.docs().is_empty() {
        for (at, row) in blocks.docs().iter().enumerate() {
            take(*row, blocks.freq(at));
        }
        blocks.advance();
    }
    Ok(())
}

impl Segment {
    fn word(&self, word: u64) -> Result<Option<TermInfo>> {
        self.words.terms().get(spelled(word)).map_err(damaged)
    }
}

impl Part {
    fn count(&self, word: &TermInfo) -> Result<u64> {
        let among = |rows: &RoaringBitmap| {
            let mut count = 0;
            let add = |row, _| count += u64::from(rows.contains(row));
            visit(
                &self.segment.words,
                word,
                IndexRecordOption::Basic,
                rows,
                add,
            )
            .map(|()| count)
        };
        let all = u64::from(word.doc_freq);
        match u64::from(self.segment.rows()) - self.rows().len() {
            0 => Ok(all),
            others if others * SEEK_COST < all => {
                Ok(all - among(&(all_rows(&self.segment) - self.rows()))?)
            }
            _ => among(self.rows()),
        }
    }
}

impl Entry {
    /// Returns the positions of a word in the row's text.
    pub fn positions(&self, word: u64) -> Result<Vec<u32>> {
        let mut positions = Vec::new();
        if let Some(word) = self.segment.word(word)? {
            let postings = self
                .segment
                .words
                .read_postings_from_terminfo(&word, IndexRecordOption::WithFreqsAndPositions);
            let mut postings = postings.map_err(damaged)?;
            if postings.doc() <= self.row && postings.seek(self.row) == self.row {
                postings.positions(&mut positions);
            }
        }
        Ok(positions)
    }
}

impl Rows {
    /// Returns the number of rows whose text has a word.
    pub fn count(&self, word: u64) -> Result<u64> {
        self.0
            .iter()
            .map(|part| {
                part.segment
                    .word(word)?
                    .map_or(Ok(0), |word| part.count(&word))
            })
            .sum()
    }

    /// Selects the rows whose text has these words in succession.
    pub fn with_phrase(&self, words: &[u64]) -> Result<Self> {
        let term =
            |word: &u64| Term::from_field_text(WORDS, &String::from_utf8_lossy(&spelled(*word)));
        let query: &dyn Query = match words {
            [] => return Ok(self.clone()),
            [word] => &TermQuery::new(term(word), IndexRecordOption::Basic),
            _ => &PhraseQuery::new(words.iter().map(term).collect()),
        };
        let weight = query
            .weight(EnableScoring::disabled_from_schema(&SCHEMA))
            .map_err(damaged)?;
        self.select(&|part| {
            let mut rows = Vec::<u32>::new();
            weight
                .for_each_no_score(&part.segment.reader, &mut |some| rows.extend(some))
                .map_err(damaged)?;
            Ok(Some(
                part.changed_to(ascending(rows.into_iter()) & part.rows()),
            ))
        })
    }

    /// Returns the rows with the highest positive scores, best first.
    ///
    /// Each word adds its weight times `matching(count, length of the text)` to the score of a row, and
    /// each set in `bonuses` adds its amount.
    pub fn best(
        &self,
        words: &[(u64, f32)],
        matching: impl Fn(f32, f32) -> f32,
        bonuses: &[(Self, f32)],
        limit: usize,
    ) -> Result<Vec<Entry>> {
        let length = |code: u8| FieldNormReader::id_to_fieldnorm(code) as f32;
        let usual: [[f32; 4]; 256] = std::array::from_fn(|code| {
            [1.0, 2.0, 3.0, 4.0].map(|count| matching(count, length(code as u8)))
        });
        let (mut top, mut scores) = (Top::new(limit), Vec::new());
        top.bar = 1;
        for part in &self.0 {
            let segment = &*part.segment;
            scores.clear();
            scores.resize(segment.rows() as usize, 0.0_f32);
            for (word, weight) in words {
                let Some(word) = segment.word(*word)? else {
                    continue;
                };
                visit(
                    &segment.words,
                    &word,
                    IndexRecordOption::WithFreqs,
                    part.rows(),
                    |row, count| {
                        let code = segment.lengths.fieldnorm_id(row);
                        let known = usual[usize::from(code)].get(count as usize - 1).copied();
                        scores[row as usize] +=
                            weight * known.unwrap_or_else(|| matching(count as f32, length(code)));
                    },
                )?;
            }
            for (rows, bonus) in bonuses {
                rows.beside(part)
                    .into_iter()
                    .flatten()
                    .for_each(|row| scores[row as usize] += bonus);
            }
            offer_scores(&mut top, part, &scores);
        }
        Ok(top.finish())
    }
}

fn offer_scores<'p>(top: &mut Top<'p>, part: &'p Part, scores: &[f32]) {
    const AT_ONCE: usize = 32;
    for (first, scores) in (0..).step_by(AT_ONCE).zip(scores.chunks(AT_ONCE)) {
        // Positive floats are ordered as their bits are. The compiler vectorises the first test.
        let bar = f32::from_bits(top.bar as u32);
        if scores
            .iter()
            .fold(false, |any, score| any | (*score >= bar))
        {
            for (row, score) in (first..).zip(scores) {
                if *score >= bar && part.rows().contains(row) {
                    top.offer(score.to_bits().into(), part, row);
                }
            }
        }
    }
}
