//! The first stage of a query: proposes the contents of a view that match best as a whole, and reads
//! what is needed to rank their passages. All statistics are counted within the view.

use std::sync::Arc;

use nexus_api::path::below;
use nexus_index::{Entry, Ids, Rows};
use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_ranking::{
    Candidate, DIRECTORY_MATCH, Digest, NAME_MATCH, Name, Statistics, Vectors, Wanted, file_match,
    path_terms,
};

use super::content::{Content, LENGTH, PASSAGES};
use super::{File, Index, Key, View};

/// At least this many contents are proposed by words, and as many by meaning.
const PROPOSED_MIN: usize = 100;
/// No more contents are proposed once they have this many passages. This bounds a query's memory.
const PASSAGES_MAX: u64 = 500_000;
/// The number of files with the same content among which the shortest paths are chosen.
const COPIES_COMPARED: usize = 32;

pub(crate) struct Question {
    pub wanted: Wanted,
    /// The directory that is searched, if the names of the directories below it count.
    pub directory: Option<String>,
    /// Texts that may be relevant without sharing a word with the query.
    pub hinted: Rows,
}

pub(crate) struct Proposal {
    /// Some files with this content, shortest path first.
    pub files: Vec<File>,
    pub content: Content,
    pub(super) digest: Digest,
    pub(super) vectors: Option<Vectors>,
    /// The part of the first path whose words count, and its terms.
    pub name: String,
    name_terms: Name,
}

pub(crate) struct Proposals {
    /// Sorted by path.
    pub all: Vec<Proposal>,
    pub statistics: Statistics,
    pub wanted: Wanted,
    /// The reasons why the result is incomplete.
    pub missing: Vec<String>,
}

impl Proposal {
    pub(crate) fn candidate(&self, weight: f32) -> Candidate<'_> {
        Candidate::new(
            &self.digest,
            self.vectors.as_ref(),
            &self.name_terms,
            weight,
        )
    }
}

impl Index {
    #[compile_once]
    pub(crate) async fn propose(
        self: &Arc<Self>,
        mut view: View,
        mut question: Question,
    ) -> Result<Proposals> {
        let limit = PROPOSED_MIN.max(2 * question.wanted.limit);
        let keyword_only = |error| format!("searched by keyword only: {}", crate::why(&error));
        let mut nearest = Vec::new();
        if let Some(meaning) = &question.wanted.meaning {
            match self.nearest(&view, meaning, limit).await {
                Ok(found) => nearest = found,
                Err(error) if question.wanted.words.is_none() => return Err(error),
                Err(error) => {
                    question.wanted.meaning = None;
                    view.missing.push(keyword_only(error));
                }
            }
        }
        let vectors = Arc::clone(&view.state.vectors);
        let mut proposals = self
            .blocking(move |_| view.propose(question, nearest, limit))
            .await?;
        if proposals.wanted.meaning.is_some() {
            let loaded = self.load_vectors(&mut proposals.all, &vectors.stored).await;
            proposals.missing.extend(loaded.err().map(keyword_only));
        }
        Ok(proposals)
    }
}

impl View {
    fn propose(self, question: Question, nearest: Vec<Entry>, limit: usize) -> Result<Proposals> {
        let mut texts = self.texts.with(&Key::Readable.bytes())?;
        let mut statistics = Statistics {
            files: texts.len(),
            passages: texts.sum(PASSAGES),
            length: texts.sum(LENGTH),
            having: Vec::new(),
        };
        let mut lists = vec![nearest];
        if let Some(query) = &question.wanted.words {
            let (mut words, mut bonuses) = (Vec::new(), Vec::new());
            // Every file is below the searched directory, so its own names tell nothing.
            let common = question
                .directory
                .as_ref()
                .map(|it| path_terms(&format!("{it}/.")).1);
            for (number, term) in query.terms().into_iter().enumerate() {
                let of_files = |key: Key<'_>| texts.with_ids(&self.files.with(&key.bytes())?.ids());
                let named = of_files(Key::InName(term))?;
                let placed = match common
                    .as_ref()
                    .is_some_and(|common| !common.contains(&term))
                {
                    true => of_files(Key::InDirectoryName(term))?,
                    false => Rows::default(),
                };
                let either = Rows::union(vec![named.clone(), placed.clone()]);
                statistics
                    .having
                    .push(texts.count(term)? + either.len() - either.count(term)?);
                let weight = statistics.weight(query, number);
                words.push((term, weight));
                bonuses.extend([
                    (named, weight * NAME_MATCH),
                    (placed, weight * DIRECTORY_MATCH),
                ]);
            }
            for phrase in query.phrases() {
                texts = texts.with_phrase(&phrase)?;
            }
            let per_term = statistics.files as f32 / statistics.length.max(1) as f32;
            let matching = |count, length| file_match(count, length * per_term);
            lists.push(texts.best(&words, matching, &bonuses, limit)?);
            bonuses.push((question.hinted.clone(), 1.0));
            lists.push(question.hinted.best(&words, matching, &bonuses, limit)?);
        }
        let (mut unproposed, mut passages, mut all): (Ids, _, _) = (texts.ids(), 0, Vec::new());
        let lookups = question
            .wanted
            .words
            .iter()
            .flat_map(nexus_ranking::Query::lookups)
            .collect::<Vec<_>>();
        let longest = lists.iter().map(Vec::len).max().unwrap_or_default();
        for text in
            (0..longest).flat_map(|place| lists.iter().filter_map(move |list| list.get(place)))
        {
            if passages < PASSAGES_MAX && unproposed.remove(text.id()) {
                passages += text.number(PASSAGES);
                all.push(self.proposal(text, &question, &lookups)?);
            }
        }
        all.sort_by(|a, b| a.files[0].path.cmp(&b.files[0].path));
        Ok(Proposals {
            all,
            statistics,
            wanted: question.wanted,
            missing: self.missing,
        })
    }

    fn proposal(&self, text: &Entry, question: &Question, lookups: &[u64]) -> Result<Proposal> {
        let (content, mut files) = (
            Content::of(text)?,
            File::some_of(&self.files.with_id(text.id())?, COPIES_COMPARED)?,
        );
        files.sort_by_key(|file| file.path.len());
        let positions = lookups
            .iter()
            .map(|term| text.positions(*term))
            .collect::<Result<Vec<_>>>()?;
        let path = &files[0].path;
        let relative = question
            .directory
            .as_deref()
            .and_then(|top| below(path, top))
            .filter(|it| !it.is_empty());
        let name = relative.or(path.rsplit('/').next()).unwrap_or_default();
        Ok(Proposal {
            name: name.to_owned(),
            name_terms: Name::of_path(name),
            digest: Digest::from_positions(
                &content.shapes,
                question.wanted.words.as_ref(),
                &positions,
            ),
            vectors: None,
            files,
            content,
        })
    }
}
