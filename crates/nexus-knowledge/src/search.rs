//! Searches files by keyword and by meaning, reports the status of the index, and returns the
//! extracted text of a file.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use nexus_api::{
    FileText, GetSearchStatus, Hit, ReadText, SearchAnswer, SearchMode, SearchPassages,
    SearchStatus, Unreadable,
};
use nexus_documents::{Outline, outline};
use nexus_fs::{At, Etag, PathPattern, Session};
use nexus_kernel::{Error, Result, Revision};
use nexus_macros::compile_once;
use nexus_ranking::{Query, Ranked, Wanted, rank};

use crate::files::{if_accessible, point};
use crate::index::{Content, Reading, View, VisibleFile, WaitPolicy};
use crate::texts::{self, Text};
use crate::{Knowledge, bounded, run_blocking};

const QUERY_BYTES_MAX: usize = 4_096;
pub(crate) const LIMIT_MAX: usize = 1_000;
const GLOBS_MAX: usize = 100;
const COPIES_MAX: usize = 5;

/// The matching passages of one file.
struct Found {
    path: String,
    etag: Etag,
    copies: Vec<String>,
    passages: Vec<Ranked>,
}

/// Counts of the files that are not fully indexed.
#[derive(Default)]
pub(crate) struct IndexGaps {
    waiting: u64,
    without_vectors: u64,
    unreadable: u64,
}

impl IndexGaps {
    pub(crate) fn count(&mut self, content: &Content) {
        match content.reading.get() {
            None => self.waiting += 1,
            Some(Reading::Text(_)) => {
                self.without_vectors += u64::from(content.vectors().is_none());
            }
            Some(Reading::Failed(_)) => self.unreadable += 1,
            Some(Reading::NoText) => {}
        }
    }

    pub(crate) fn told(&self, by_meaning: bool) -> impl Iterator<Item = String> {
        let all = [
            (
                self.waiting,
                "not indexed yet; try again, or wait for the index",
            ),
            (
                if by_meaning { self.without_vectors } else { 0 },
                "searched by keyword only, because there are no vectors yet",
            ),
            (
                self.unreadable,
                "not readable; see the search status for the cause",
            ),
        ];
        let some = all.into_iter().filter(|(count, _)| *count > 0);
        some.map(|(count, what)| {
            format!(
                "{count} {} {what}",
                if count == 1 { "file is" } else { "files are" }
            )
        })
    }
}

#[compile_once]
impl Knowledge {
    /// Returns the passages that best match a query. See [`SearchPassages`].
    ///
    /// # Errors
    ///
    /// `InvalidArgument` if the query contains no words, `Unsupported` for a search by meaning
    /// without an embedding model, and the errors of looking up the path.
    pub async fn search(&self, files: &Session, ask: SearchPassages) -> Result<SearchAnswer> {
        let (at, path) = (point(&ask.at)?, ask.path.as_deref().unwrap_or("/"));
        let (path, _) = files.locate(path, at.clone()).await?;
        bounded("include", Some(ask.include.len().max(1)), 1, GLOBS_MAX)?;
        let globs = ask
            .include
            .iter()
            .map(|glob| PathPattern::for_names(glob, &path))
            .collect::<Result<Vec<_>>>()?;
        let limit = bounded("limit", ask.limit, 10, LIMIT_MAX)?;
        let (wanted, query, mut missing) = self.wanted(&ask.query, ask.mode, limit).await?;
        let wanted = Wanted {
            one_per_file: ask.one_per_file,
            ..wanted
        };
        let view = self
            .index
            .look(files, &[path], &at, WaitPolicy::of(ask.wait_ms))
            .await?;
        let revision = view.revision();
        let (found, lacking) = run_blocking(move || best(&view, &globs, &wanted)).await?;
        missing.extend(lacking);
        let mut hits = Vec::new();
        for file in found {
            // Read the file as the caller, so that nothing unreadable is shown even if the catalog
            // is wrong.
            if let Some(text) = self
                .text_as_indexed(files, &file.path, file.etag, revision)
                .await?
            {
                let query = query.clone();
                hits.extend(run_blocking(move || hits_in(file, &text, &query)).await?);
            }
        }
        hits.sort_by(|a, b| b.score.total_cmp(&a.score));
        Ok(SearchAnswer {
            hits,
            revision,
            missing,
        })
    }

    /// Prepares a query for ranking, and starts the index. Also returns the query's words and, if
    /// the query could not be embedded, the reason.
    pub(crate) async fn wanted(
        &self,
        text: &str,
        mode: SearchMode,
        limit: usize,
    ) -> Result<(Wanted, Query, Vec<String>)> {
        if text.len() > QUERY_BYTES_MAX {
            return Err(
                Error::limit("a query can have at most 4096 bytes; use a sentence or two")
                    .with("bytes", text.len()),
            );
        }
        let query = Query::new(text).ok_or_else(|| {
            Error::invalid(
                "the query contains no words; use words, or use grep to search for symbols",
            )
        })?;
        self.start()?;
        let (meaning, missing) = match (&self.index.dependencies.meanings, mode) {
            (None, SearchMode::Meaning) => {
                return Err(Error::unsupported(
                    "this node has no embedding model to search by meaning; configure one \
                     with the setting `search.embedder`",
                ));
            }
            (None, _) | (_, SearchMode::Words) => (None, Vec::new()),
            (Some(model), _) => match model.of_query(text).await {
                Ok(meaning) => (Some(meaning), Vec::new()),
                Err(why) => (None, vec![format!("searched by keyword only: {why}")]),
            },
        };
        let words = (mode != SearchMode::Meaning || meaning.is_none()).then(|| query.clone());
        Ok((
            Wanted {
                words,
                meaning,
                limit,
                one_per_file: true,
            },
            query,
            missing,
        ))
    }

    /// Returns a file's text as it was indexed, or `None` if the caller has since lost access or
    /// the file has been erased.
    pub(crate) async fn text_as_indexed(
        &self,
        files: &Session,
        path: &str,
        etag: Etag,
        revision: Revision,
    ) -> Result<Option<Text>> {
        match if_accessible(texts::open(files, path, At::Revision(revision)).await)?
            .filter(|file| file.etag == etag)
        {
            Some(file) => self.index.texts.of(files, file).await.map(Some),
            None => Ok(None),
        }
    }

    /// Reports how much of a directory is indexed. See [`GetSearchStatus`].
    ///
    /// # Errors
    ///
    /// The errors of looking up the path.
    pub async fn status(&self, files: &Session, ask: GetSearchStatus) -> Result<SearchStatus> {
        let (path, _) = files
            .locate(ask.path.as_deref().unwrap_or("/"), At::Latest)
            .await?;
        self.start()?;
        let newest = files.revision().await?;
        let view = self
            .index
            .look(files, &[path], &At::Latest, WaitPolicy::of(ask.wait_ms))
            .await?;
        let model = self.index.dependencies.meanings.clone();
        run_blocking(move || {
            let embedder = model.as_ref().and_then(|model| model.opened());
            let (mut lack, mut files, mut passages, mut without_text, mut unreadable) =
                (IndexGaps::default(), 0, 0, 0, Vec::new());
            for seen in view.files() {
                let content = &seen.file.content;
                lack.count(content);
                files += u64::from(content.read().is_some());
                passages += content
                    .read()
                    .map_or(0, |read| read.digest.passages() as u64);
                without_text += u64::from(matches!(content.reading.get(), Some(Reading::NoText)));
                unreadable.extend(
                    content
                        .problem()
                        .filter(|_| unreadable.len() < LIMIT_MAX)
                        .map(|why| Unreadable {
                            path: seen.path(),
                            why,
                        }),
                );
            }
            let problem = model.as_ref().and_then(|model| model.problem());
            SearchStatus {
                revision: view.revision(),
                newest: newest.max(view.revision()),
                files,
                passages,
                without_text,
                waiting: lack.waiting,
                without_vectors: if model.is_some() {
                    lack.without_vectors
                } else {
                    0
                },
                model: embedder.map(|embedder| embedder.model().to_owned()),
                dimension: embedder.map(|embedder| embedder.dimension() as u32),
                unreadable,
                missing: view.missing.iter().cloned().chain(problem).collect(),
            }
        })
        .await
    }

    /// Returns the extracted text of a file. See [`ReadText`].
    ///
    /// # Errors
    ///
    /// `WrongType` if the file contains no text, `InvalidArgument` if it is damaged or encrypted,
    /// `LimitExceeded` if it is too large, and the errors of reading a file.
    pub async fn text(&self, files: &Session, ask: ReadText) -> Result<FileText> {
        let Text { text, format } = self
            .index
            .texts
            .read(files, &ask.path, point(&ask.at)?)
            .await?;
        Ok(FileText {
            text,
            format: format.as_str().to_owned(),
        })
    }
}

/// Ranks the visible files. Of several files with the same content, the one with the shortest path
/// represents the rest.
fn best(view: &View, globs: &[PathPattern], wanted: &Wanted) -> (Vec<Found>, Vec<String>) {
    let is_chosen = |seen: &VisibleFile<'_>| {
        globs.is_empty() || globs.iter().any(|glob| glob.matches(&seen.path()))
    };
    let length = |seen: &VisibleFile<'_>| seen.directory_view.directory().len() + seen.name.len();
    let (mut lack, mut chosen, mut candidates) = (
        IndexGaps::default(),
        Vec::<VisibleFile<'_>>::new(),
        Vec::new(),
    );
    let (mut shared, mut copies) = (HashMap::new(), Vec::new());
    for seen in view.files().filter(is_chosen) {
        let content = &seen.file.content;
        lack.count(content);
        let Some(read) = content.read() else { continue };
        match (Arc::strong_count(content) > 1).then(|| shared.entry(Arc::as_ptr(content))) {
            Some(Entry::Occupied(first)) if length(&seen) < length(&chosen[*first.get()]) => {
                candidates[*first.get()] = seen.candidate(read, 1.0);
                copies.push((
                    *first.get(),
                    std::mem::replace(&mut chosen[*first.get()], seen),
                ));
            }
            Some(Entry::Occupied(first)) => copies.push((*first.get(), seen)),
            first => {
                first.map(|first| first.or_insert(chosen.len()));
                chosen.push(seen);
                candidates.push(seen.candidate(read, 1.0));
            }
        }
    }
    let mut ranked = rank(&candidates, wanted);
    ranked.sort_by_key(|one| (one.candidate, one.passage));
    let found = ranked
        .chunk_by(|a, b| a.candidate == b.candidate)
        .map(|passages| {
            let number = passages[0].candidate;
            let copies = copies
                .iter()
                .filter(|(of, _)| *of == number)
                .map(|(_, copy)| copy.path());
            Found {
                path: chosen[number].path(),
                etag: chosen[number].file.content.etag,
                copies: copies.take(COPIES_MAX).collect(),
                passages: passages.to_vec(),
            }
        });
    (
        found.collect(),
        view.missing
            .iter()
            .cloned()
            .chain(lack.told(wanted.meaning.is_some()))
            .collect(),
    )
}

fn hits_in(file: Found, Text { text, format }: &Text, query: &Query) -> Vec<Hit> {
    let Outline { passages, headings } = outline(text, format.layout());
    let place = |one: &Ranked| (passages[one.passage].section, passages[one.passage].page);
    let name = file.path.rsplit('/').next().unwrap_or_default();
    let neighbours = file
        .passages
        .chunk_by(|a, b| a.passage + 1 == b.passage && place(a) == place(b));
    let hits = neighbours.map(|run| {
        let (first, last) = (
            &passages[run[0].passage],
            &passages[run[run.len() - 1].passage],
        );
        let (text, heading) = (
            &text[first.bytes.start..last.bytes.end],
            &headings[first.section],
        );
        Hit {
            path: file.path.clone(),
            first_line: first.first_line,
            last_line: last.last_line,
            page: first.page,
            heading: Some(heading.clone()).filter(|heading| !heading.is_empty()),
            text: text.to_owned(),
            score: rounded(run.iter().map(|one| one.score).fold(0.0, f32::max)),
            words: query.found_in(&[text, heading, name]),
            similarity: run
                .iter()
                .filter_map(|one| one.similarity)
                .reduce(f32::max)
                .map(rounded),
            copies: file.copies.clone(),
        }
    });
    hits.collect()
}

/// Rounds a score to four decimal places. More digits would only cost the reading model tokens.
pub(crate) fn rounded(number: f32) -> f64 {
    (f64::from(number) * 1e4).round() / 1e4
}
