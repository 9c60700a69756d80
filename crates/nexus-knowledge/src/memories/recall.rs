//! Recalls memories: filters them, ranks them against a query, and returns as many as fit in a
//! token budget.

use std::cmp::Reverse;

use nexus_api::{MemoryScope, MemoryState, Recall, Recollection};
use nexus_documents::outline;
use nexus_fs::{At, Etag};
use nexus_kernel::{Result, Revision, Timestamp};
use nexus_macros::compile_once;
use nexus_ranking::{Wanted, fetched_ahead, rank};

use super::{PersonalDirectories, Roots, memory};
use crate::index::{DirectoryView, Read, View, VisibleFile, WaitPolicy};
use crate::note::{Facts, Note};
use crate::search::{IndexGaps, rounded};
use crate::texts::Text;
use crate::tokens::tokens;
use crate::{Knowledge, Requester, bounded, run_blocking};

const TOKENS: usize = 2_000;
/// For a memory longer than this, recall returns only one passage.
const WHOLE_BYTES_MAX: usize = 2_000;

/// The criteria that select memories.
pub(super) struct MemoryFilter {
    pub roots: Roots,
    pub own: PersonalDirectories,
    pub now: Timestamp,
    pub ask: Recall,
    /// Whether to include memories in every state, including those that await approval.
    pub in_any_state: bool,
}

/// The problems that were noticed while scanning memories.
#[derive(Default)]
pub(super) struct ScanReport {
    lack: IndexGaps,
    /// The number of memories with invalid front matter, and the error of the first.
    wrong: Option<(u64, String)>,
    has_expired: bool,
}

pub(super) struct RecallCandidate {
    pub path: String,
    etag: Etag,
    written: Timestamp,
    passage: usize,
    score: Option<f32>,
}

impl MemoryFilter {
    pub(super) fn each<'s>(
        &self,
        view: &'s View,
        mut take: impl FnMut(VisibleFile<'s>, &'s Read, &'s Facts),
    ) -> ScanReport {
        let is_covered = |directory| {
            self.roots
                .within(directory)
                .is_some_and(|within| self.own.covers(self.ask.scope, within))
        };
        let mut met = ScanReport::default();
        let directory_views = view
            .directory_views
            .iter()
            .filter(|directory_view| is_covered(directory_view.directory()));
        let all: Vec<VisibleFile<'s>> = directory_views.flat_map(DirectoryView::files).collect();
        for &seen in fetched_ahead(&all, |seen| seen.file.content.touch()) {
            met.lack.count(&seen.file.content);
            let Some(read) = seen.file.content.read() else {
                continue;
            };
            match &read.facts {
                Err(why) => {
                    met.wrong
                        .get_or_insert_with(|| (0, format!("{}: {why}", seen.path())))
                        .0 += 1;
                }
                Ok(facts) if facts.has_expired(self.now) => met.has_expired = true,
                Ok(facts) if self.takes(facts, seen.file.modified) => take(seen, read, facts),
                Ok(_) => {}
            }
        }
        met
    }

    fn takes(&self, facts: &Facts, written: Timestamp) -> bool {
        let Recall {
            kind,
            tags,
            entity,
            state,
            at,
            ..
        } = &self.ask;
        (self.in_any_state || facts.state == *state)
            && (facts.holds(*at, self.now, written) || *state == MemoryState::Pending)
            && kind.as_ref().is_none_or(|kind| kind == facts.kind())
            && tags.iter().all(|tag| facts.labels().tags.contains(tag))
            && entity.as_ref().is_none_or(|entity| {
                facts
                    .labels()
                    .all_entities()
                    .any(|other| other.to_lowercase() == entity.to_lowercase())
            })
    }

    /// Returns the memories that best match the query. Without a query, returns pinned memories
    /// first and then the newest.
    fn best(
        &self,
        view: &View,
        wanted: Option<&Wanted>,
        limit: usize,
    ) -> (Vec<RecallCandidate>, ScanReport) {
        let count = view.directory_views.iter().map(DirectoryView::len).sum();
        let (mut all, mut candidates) = (
            Vec::with_capacity(count),
            Vec::with_capacity(wanted.map_or(0, |_| count)),
        );
        let met = self.each(view, |seen, read, facts| {
            all.push((seen, facts));
            // Importance only breaks near-ties in relevance. It does not promote an irrelevant
            // memory.
            candidates.extend(wanted.map(|_| {
                seen.candidate(
                    read,
                    0.85 + 0.3 * facts.weight(self.now, seen.file.modified),
                )
            }));
        });
        let chosen = |seen: &VisibleFile<'_>, passage, score| RecallCandidate {
            path: seen.path(),
            etag: seen.file.content.etag,
            written: seen.file.modified,
            passage,
            score,
        };
        let Some(wanted) = wanted else {
            all.sort_by_cached_key(|(seen, facts)| {
                Reverse((facts.pinned, facts.valid_from(seen.file.modified)))
            });
            return (
                all.iter()
                    .take(limit)
                    .map(|(seen, _)| chosen(seen, 0, None))
                    .collect(),
                met,
            );
        };
        (
            rank(&candidates, wanted)
                .iter()
                .map(|one| chosen(&all[one.candidate].0, one.passage, Some(one.score)))
                .collect(),
            met,
        )
    }
}

#[compile_once]
impl Knowledge {
    pub(super) async fn choice(&self, caller: &Requester, ask: Recall) -> Result<MemoryFilter> {
        let roots = self.roots(&caller.files).await?;
        ask.directory
            .as_deref()
            .map(|directory| roots.check(directory))
            .transpose()?;
        self.start()?;
        Ok(MemoryFilter {
            roots,
            own: PersonalDirectories::of(caller),
            now: caller.files.now(),
            ask,
            in_any_state: false,
        })
    }

    pub(super) async fn view_for(
        &self,
        caller: &Requester,
        choice: &MemoryFilter,
        policy: WaitPolicy,
    ) -> Result<View> {
        let paths = choice
            .ask
            .directory
            .as_ref()
            .map_or(&choice.roots.0[..], std::slice::from_ref);
        self.index
            .look(&caller.files, paths, &At::Latest, policy)
            .await
    }

    /// Selects the best memories. Also returns the index's revision, notes about incomplete
    /// results, and the filter that was passed in.
    pub(super) async fn choose(
        &self,
        view: View,
        choice: MemoryFilter,
        wanted: Option<Wanted>,
        limit: usize,
    ) -> Result<(Vec<RecallCandidate>, Revision, Vec<String>, MemoryFilter)> {
        let (revision, mut missing) = (view.revision(), view.missing.clone());
        let by_meaning = wanted
            .as_ref()
            .is_some_and(|wanted| wanted.meaning.is_some());
        let ((chosen, met), choice) =
            run_blocking(move || (choice.best(&view, wanted.as_ref(), limit), choice)).await?;
        if met.has_expired {
            self.index.has_expired.notify_one();
        }
        missing.extend(met.lack.told(by_meaning));
        missing.extend(met.wrong.map(|(count, first)| {
            format!(
                "memories left out because of invalid front matter: {count}; for example, \
                     {first}"
            )
        }));
        Ok((chosen, revision, missing, choice))
    }

    /// Returns the memories that match a query and filters. See [`Recall`].
    ///
    /// # Errors
    ///
    /// `InvalidArgument` if the directory is not a memory directory, and the errors of
    /// [`search`](Self::search).
    pub async fn recall(&self, caller: &Requester, mut ask: Recall) -> Result<Recollection> {
        let (limit, budget) = (
            bounded("limit", ask.limit, 10, Recall::LIMIT_MAX)?,
            bounded("tokens", ask.tokens, TOKENS, Recall::TOKENS_MAX)?,
        );
        let (wanted, mut missing) = match ask
            .query
            .as_deref()
            .filter(|query| !query.trim().is_empty())
        {
            Some(query) => self
                .wanted(query, ask.mode, limit)
                .await
                .map(|(wanted, _, missing)| (Some(wanted), missing))?,
            None => (None, Vec::new()),
        };
        // Pending memories are approved by someone other than their author, so list those of all
        // scopes.
        if ask.state == MemoryState::Pending && ask.scope == MemoryScope::Mine {
            ask.scope = MemoryScope::All;
        }
        let policy = WaitPolicy::of(ask.wait_ms);
        let choice = self.choice(caller, ask).await?;
        let view = self.view_for(caller, &choice, policy).await?;
        let (chosen, revision, lacking, choice) = self.choose(view, choice, wanted, limit).await?;
        missing.extend(lacking);
        let (mut memories, mut spent, mut left_out) = (Vec::new(), 0, 0);
        for one in chosen {
            let Some(text) = self
                .text_as_indexed(&caller.files, &one.path, one.etag, revision)
                .await?
            else {
                continue;
            };
            let mut memory = memory(
                &choice.roots,
                &one.path,
                &excerpt(text, one.passage)?,
                choice.now,
                one.written,
            )?;
            memory.score = one.score.map(rounded);
            match spent + tokens(&memory.cited()) {
                more if more <= budget => {
                    spent = more;
                    memories.push(memory);
                }
                _ => left_out += 1,
            }
        }
        Ok(Recollection {
            memories,
            tokens: spent as u32,
            left_out,
            revision,
            missing,
        })
    }
}

fn excerpt(Text { text, format }: Text, passage: usize) -> Result<Note> {
    let mut note = match format {
        nexus_documents::Format::Markdown => Note::parse(&text)?,
        _ => Note {
            body: text.trim().to_owned(),
            ..Note::default()
        },
    };
    if note.body.len() > WHOLE_BYTES_MAX
        && let Some(passage) = outline(&text, format.layout()).passages.get(passage)
    {
        note.body = format!("{} […]", &text[passage.bytes.clone()]);
    }
    Ok(note)
}
