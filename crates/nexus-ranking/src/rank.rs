//! Scores passages. A score combines BM25 for the passage, its neighbourhood and its file with
//! cosine similarity for the passage and its neighbourhood.
//!
//! The neighbourhood matters because a passage, such as a reply, often answers a question whose
//! words appear only in nearby passages. Each signal is normalised by its highest value, and the
//! signals are then added. Unlike rank fusion, this keeps a weak signal from outvoting a strong
//! one.

use crate::digest::{Digest, Name, unpacked};
use crate::query::Query;
use crate::vectors::{Meaning, Vectors};

/// The BM25 parameters `k1` and `b`, with Anserini's default values.
const SATURATION: f32 = 0.9;
const BY_LENGTH: f32 = 0.4;
/// The weight of the preceding passage. The passage, its neighbourhood, its file and both cosines
/// each have weight 1.
const BEFORE: f32 = 0.3;
/// A term in the file's name counts as this many occurrences in the first passage.
const NAMED: f32 = 2.0;
/// The minimum cosine at which a passage matches without sharing a word with the query.
const SIMILAR: f32 = 0.25;

/// A file to rank.
#[derive(Clone, Copy)]
pub struct Candidate<'c> {
    digest: Digest<&'c [u64]>,
    vectors: Option<&'c [u8]>,
    name: &'c Name,
    weight: f32,
}

impl<'c> Candidate<'c> {
    /// Creates a candidate whose scores are multiplied by `weight`.
    #[must_use]
    #[inline]
    pub fn new(
        digest: &'c Digest,
        vectors: Option<&'c Vectors>,
        name: &'c Name,
        weight: f32,
    ) -> Self {
        Self {
            digest: digest.at_hand(name),
            vectors: vectors.map(|vectors| &*vectors.0),
            name,
            weight,
        }
    }
}

/// A ranking request.
#[derive(Clone, Debug)]
pub struct Wanted {
    /// The query's terms, or `None` to rank by meaning only.
    pub words: Option<Query>,
    /// The query's vector, or `None` to rank by keywords only.
    pub meaning: Option<Meaning>,
    /// The maximum number of passages to return.
    pub limit: usize,
    /// Whether to return only the best passage of each file.
    pub one_per_file: bool,
}

/// A passage that matched, and its score.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Ranked {
    /// The index of the passage's file among the candidates.
    pub candidate: usize,
    /// The index of the passage within its file.
    pub passage: usize,
    /// The score, which is meaningful only relative to the other scores of the same query.
    pub score: f32,
    /// The cosine similarity of the passage to the query, if both have vectors.
    pub similarity: Option<f32>,
}

/// Returns the best passages, best first. Of passages with equal scores, the earlier comes first.
#[must_use]
pub fn rank(candidates: &[Candidate<'_>], wanted: &Wanted) -> Vec<Ranked> {
    let passages = candidates
        .iter()
        .map(|candidate| candidate.digest.passages())
        .sum();
    let mut evidence = Evidence {
        passages: vec![PassageScores::default(); passages],
        files: vec![0.0; candidates.len()],
    };
    if let Some(query) = &wanted.words {
        evidence.by_words(candidates, query);
    }
    let cosines = wanted
        .meaning
        .as_ref()
        .and_then(|meaning| evidence.by_meaning(candidates, meaning));
    let scales = Scales::of(&evidence, cosines);
    let mut best = Best {
        found: Vec::new(),
        limit: wanted.limit,
        bar: 0.0,
    };
    let mut rest = &evidence.passages[..];
    for (number, (candidate, file)) in candidates.iter().zip(&evidence.files).enumerate() {
        let own;
        (own, rest) = rest.split_at(candidate.digest.passages());
        let has_vectors = cosines.is_some() && candidate.vectors.is_some();
        let is_found = |at: &usize| own[*at].around > 0.0 || own[*at].cosine >= SIMILAR;
        let found = (0..own.len()).filter(is_found).map(|passage| Ranked {
            candidate: number,
            passage,
            score: scales.score(candidate, own, passage, *file) * candidate.weight,
            similarity: has_vectors.then_some(own[passage].cosine),
        });
        match wanted.one_per_file {
            true => found
                .reduce(|best, next| if next.score > best.score { next } else { best })
                .into_iter()
                .for_each(|one| best.offer(one)),
            false => found.for_each(|one| best.offer(one)),
        }
    }
    best.cut();
    best.found
}

#[derive(Clone, Copy, Default)]
struct PassageScores {
    own: f32,
    around: f32,
    cosine: f32,
}

/// The raw signals for all passages and files of all candidates, in order.
struct Evidence {
    passages: Vec<PassageScores>,
    files: Vec<f32>,
}

/// The occurrences of one query term in one candidate.
struct Match<'c> {
    term: usize,
    candidate: usize,
    /// The index of the candidate's first passage among the passages of all candidates.
    start: usize,
    postings: &'c [u64],
    is_named: bool,
}

impl Match<'_> {
    /// Returns the passages that contain the term, in order, each with its number of occurrences.
    fn counts(&self) -> impl Iterator<Item = (usize, f32)> {
        let mut counts = self.postings.iter().copied().map(unpacked).peekable();
        let first = self.is_named.then(|| {
            (
                0,
                NAMED
                    + counts
                        .next_if(|(passage, _)| *passage == 0)
                        .map_or(0.0, |(_, count)| count),
            )
        });
        first.into_iter().chain(counts)
    }
}

impl Evidence {
    fn by_words(&mut self, candidates: &[Candidate<'_>], query: &Query) {
        let (matches, length) = matches(candidates, query);
        // Count the passages and the files that contain each term.
        let mut having = vec![(0, 0); query.terms.len()];
        for found in &matches {
            having[found.term].0 += found.postings.len().max(1);
            having[found.term].1 += 1;
        }
        let (passages, files) = (self.passages.len(), candidates.len());
        let rarities: Vec<_> = having
            .into_iter()
            .map(|having| (rarity(having.0, passages), rarity(having.1, files)))
            .collect();
        let (by_passage, by_file) = (passages as f32 / length, files as f32 / length);
        let mut around = Vec::new();
        for found in fetched_ahead(&matches, |found| candidates[found.candidate].digest.touch()) {
            let (digest, (rarity, rarity_in_files)) =
                (candidates[found.candidate].digest, rarities[found.term]);
            let (own, mut in_file) = (&mut self.passages[found.start..], 0.0);
            for (passage, count) in found.counts() {
                let shape = digest.shape(passage);
                own[passage].own += rarity * saturated(count, f32::from(shape.length) * by_passage);
                shape
                    .around(passage)
                    .for_each(|near| count_near(&mut around, near, count));
                in_file += count;
            }
            for (passage, count) in around.drain(..) {
                own[passage].around += rarity
                    * saturated(
                        count,
                        f32::from(digest.shape(passage).length_around) * by_passage,
                    );
            }
            self.files[found.candidate] +=
                rarity_in_files * saturated(in_file, digest.length as f32 * by_file);
        }
    }

    /// Computes the cosine of every passage that has a vector. Returns the minimum and the maximum,
    /// if there are any.
    fn by_meaning(
        &mut self,
        candidates: &[Candidate<'_>],
        meaning: &Meaning,
    ) -> Option<(f32, f32)> {
        let (mut start, mut least, mut most) = (0, f32::MAX, f32::MIN);
        let touch = |it: &Candidate<'_>| {
            it.vectors
                .unwrap_or_default()
                .iter()
                .step_by(64)
                .take(7)
                .map(|byte| u64::from(*byte))
                .sum()
        };
        for candidate in fetched_ahead(candidates, touch) {
            let own = &mut self.passages[start..][..candidate.digest.passages()];
            start += own.len();
            for (passage, cosine) in own
                .iter_mut()
                .zip(meaning.similarities(candidate.vectors.unwrap_or_default()))
            {
                passage.cosine = cosine;
                (least, most) = (least.min(cosine), most.max(cosine));
            }
        }
        (least <= most).then_some((least, most))
    }
}

/// Returns the matches in candidate order, and the total number of terms in all candidates.
fn matches<'c>(candidates: &[Candidate<'c>], query: &Query) -> (Vec<Match<'c>>, f32) {
    let (mut matches, mut start, mut length) = (Vec::new(), 0, 0_u64);
    for (number, Candidate { digest, name, .. }) in
        fetched_ahead(candidates, |it| it.digest.touch()).enumerate()
    {
        for (which, term) in query
            .terms
            .iter()
            .enumerate()
            .filter(|(_, term)| digest.may_have(**term))
        {
            let (postings, is_named) = (
                digest.postings(*term),
                name.has(*term) && digest.passages() > 0,
            );
            if is_named || !postings.is_empty() {
                matches.push(Match {
                    term: which,
                    candidate: number,
                    start,
                    postings,
                    is_named,
                });
            }
        }
        start += digest.passages();
        length += u64::from(digest.length);
    }
    (matches, length.max(1) as f32)
}

/// Iterates over items whose data is scattered in memory, with prefetching. `touch` reads a little
/// of an item's data and is called for 64 items at a time, so that their cache misses overlap.
pub fn fetched_ahead<T>(all: &[T], touch: impl Fn(&T) -> u64) -> impl Iterator<Item = &T> {
    all.chunks(64).flat_map(move |some| {
        std::hint::black_box(some.iter().fold(0, |all, one| all ^ touch(one)));
        some
    })
}

/// Adds to a passage's count. Passages arrive nearly in order, so an existing entry is near the
/// end.
fn count_near(counts: &mut Vec<(usize, f32)>, passage: usize, count: f32) {
    let mut latest = counts
        .iter_mut()
        .rev()
        .take_while(|(other, _)| *other >= passage);
    match latest.find(|(other, _)| *other == passage) {
        Some((_, sum)) => *sum += count,
        None => counts.push((passage, count)),
    }
}

fn rarity(having: usize, all: usize) -> f32 {
    ((all as f32 + 1.0) / (having as f32 + 0.5)).ln()
}

/// Returns BM25's saturated term frequency. `length` is relative to the average length.
fn saturated(count: f32, length: f32) -> f32 {
    count / (count + SATURATION * (1.0 - BY_LENGTH + BY_LENGTH * length))
}

/// The factors that normalise the highest value of each signal to 1.
struct Scales {
    own: f32,
    around: f32,
    file: f32,
    /// The offset to subtract from a cosine, and the factor. The offset is needed because some
    /// models give any two texts a cosine of 0.7.
    cosine: Option<(f32, f32)>,
}

impl Scales {
    fn of(evidence: &Evidence, cosines: Option<(f32, f32)>) -> Self {
        const TINY: f32 = 1e-6;
        let most = |(own, around): (f32, f32), it: &PassageScores| {
            (own.max(it.own), around.max(it.around))
        };
        let (own, around) = evidence.passages.iter().fold((TINY, TINY), most);
        let cosine = cosines.map(|(least, most)| {
            let least = least.min(most - SIMILAR);
            (least, (most - least).recip())
        });
        Self {
            own: own.recip(),
            around: around.recip(),
            file: evidence.files.iter().copied().fold(TINY, f32::max).recip(),
            cosine,
        }
    }

    fn score(&self, candidate: &Candidate<'_>, own: &[PassageScores], at: usize, file: f32) -> f32 {
        // Most memories have only one passage, so avoid reading their digests again.
        let around = if own.len() == 1 {
            0..1
        } else {
            candidate.digest.shape(at).around(at)
        };
        let before = if around.start < at {
            own[at - 1].own
        } else {
            0.0
        };
        let by_words = (own[at].own + BEFORE * before) * self.own
            + own[at].around * self.around
            + file * self.file;
        let Some((least, scale)) = self.cosine.filter(|_| candidate.vectors.is_some()) else {
            return by_words;
        };
        let near =
            own[around.clone()].iter().map(|it| it.cosine).sum::<f32>() / around.len() as f32;
        by_words + (own[at].cosine + near - 2.0 * least) * scale
    }
}

/// Collects the passages with the highest scores.
struct Best {
    found: Vec<Ranked>,
    limit: usize,
    /// The score that a passage must exceed to be kept.
    bar: f32,
}

impl Best {
    fn offer(&mut self, one: Ranked) {
        if one.score > self.bar {
            self.found.push(one);
            if self.found.len() > 2 * self.limit + 64 {
                self.cut();
                self.bar = self.found.last().map_or(f32::MAX, |last| last.score);
            }
        }
    }

    fn cut(&mut self) {
        self.found.sort_by(|a, b| b.score.total_cmp(&a.score));
        self.found.truncate(self.limit);
    }
}
