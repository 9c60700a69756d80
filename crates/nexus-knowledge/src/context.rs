//! Builds a context for a model's prompt from files, search results, memories and literal text, in
//! the order given, until a token budget is used up.

use std::collections::HashSet;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt};
use nexus_api::{
    BuildContext, BuiltContext, ContextPart, ContextSource, Recall, SearchAnswer, SearchPassages,
    ask,
};
use nexus_fs::{At, FileKind, GlobQuery};
use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_macros::compile_once;
use nexus_ranking::tokens;

use crate::files::point;
use crate::search::LIMIT_MAX;
use crate::texts;
use crate::{Knowledge, Requester, bounded, why};

mod mounted;

pub use mounted::MountedTree;

const SOURCES_MAX: usize = 100;
/// How long to wait for the index to catch up. A result that depended on the index's progress would
/// not be reproducible.
const INDEXED_WITHIN_MS: u64 = 60_000;
const NO_ROOM: &str = "it does not fit in the token budget";
const REPEATED: &str = "it is already included";

struct Builder {
    tree: Option<Arc<dyn MountedTree>>,
    built: BuiltContext,
    /// The tokens that remain in the total budget and in the current source's budget.
    room: usize,
    room_of_source: usize,
    source: String,
    /// The paths of the parts included so far. The path of a passage includes its line range.
    there: HashSet<String>,
}

impl Builder {
    fn room(&self) -> usize {
        self.room.min(self.room_of_source)
    }

    /// Adds a part whole, or records why it was left out. A part is never truncated.
    fn add(&mut self, element: &str, path: Option<String>, text: &str) {
        let quoted = |text: &str| {
            text.replace('&', "&amp;")
                .replace('"', "&quot;")
                .replace('<', "&lt;")
                .replace('\n', " ")
        };
        let from = path.as_deref().map_or_else(
            || format!("name=\"{}\"", quoted(&self.source)),
            |path| format!("path=\"{}\"", quoted(path)),
        );
        // Escape the closing tag, so that a text cannot end its element and pose as another source.
        let text = text
            .trim_end()
            .replace(&format!("</{element}"), &format!("<\\/{element}"));
        let part = format!("<{element} {from}>\n{text}\n</{element}>\n");
        let cost = tokens(&part);
        if path.as_ref().is_some_and(|path| self.there.contains(path)) {
            return self.leave_out(path, cost, REPEATED.to_owned());
        }
        if cost > self.room() {
            return self.leave_out(path, cost, NO_ROOM.to_owned());
        }
        (self.room, self.room_of_source) = (self.room - cost, self.room_of_source - cost);
        self.there.extend(path.clone());
        self.built.text += &part;
        self.built.tokens += cost as u32;
        self.built.included.push(ContextPart {
            source: self.source.clone(),
            path,
            tokens: cost as u32,
            why: None,
        });
    }

    /// Adds the passages that a search found, and returns the search's notes about incomplete
    /// results.
    fn add_hits(&mut self, found: SearchAnswer) -> Vec<String> {
        for hit in found.hits {
            let lines = Some(format!("{}:{}-{}", hit.path, hit.first_line, hit.last_line));
            match self.there.contains(&hit.path) {
                true => self.leave_out(lines, tokens(&hit.text), REPEATED.to_owned()),
                false => self.add("passage", lines, &hit.text),
            }
        }
        found.missing
    }

    fn leave_out(&mut self, path: Option<String>, cost: usize, why: String) {
        self.built.left_out.push(ContextPart {
            source: self.source.clone(),
            path,
            tokens: cost as u32,
            why: Some(why),
        });
    }
}

#[compile_once]
impl Knowledge {
    /// Builds a context from several sources within a token budget. See [`BuildContext`].
    ///
    /// # Errors
    ///
    /// `InvalidArgument` if a source is not of exactly one kind. An error from a source is returned
    /// with the source's name.
    pub async fn build_context(
        &self,
        caller: &Requester,
        ask: BuildContext,
    ) -> Result<BuiltContext> {
        self.build_context_with(caller, ask, None).await
    }

    /// Like [`build_context`](Self::build_context), but reads mounted zones through `tree` if it is given.
    #[doc(hidden)]
    pub async fn build_context_with(
        &self,
        caller: &Requester,
        ask: BuildContext,
        tree: Option<Arc<dyn MountedTree>>,
    ) -> Result<BuiltContext> {
        bounded("sources", Some(ask.sources.len()), 1, SOURCES_MAX)?;
        let room = bounded("tokens", ask.tokens, 8_000, Recall::TOKENS_MAX)?;
        let revision = caller.files.revision_at(&point(&ask.at)?).await?;
        let built = BuiltContext {
            text: String::new(),
            tokens: 0,
            revision,
            included: Vec::new(),
            left_out: Vec::new(),
        };
        let mut builder = Builder {
            tree,
            built,
            room,
            room_of_source: 0,
            source: String::new(),
            there: HashSet::new(),
        };
        for (number, mut source) in (1..).zip(ask.sources) {
            builder.source = source.name.take().unwrap_or_else(|| format!("{number}"));
            builder.room_of_source = source.tokens.unwrap_or(room);
            if source.at.as_str().is_empty() {
                source.at = ask.at.clone();
            }
            let before = builder.built.included.len() + builder.built.left_out.len();
            self.add_source(caller, source, revision, &mut builder)
                .await
                .map_err(|error| error.with("source", &builder.source))?;
            if builder.built.included.len() + builder.built.left_out.len() == before {
                builder.leave_out(None, 0, "the source matched nothing".to_owned());
            }
        }
        Ok(builder.built)
    }

    async fn add_source(
        &self,
        caller: &Requester,
        source: ContextSource,
        revision: Revision,
        builder: &mut Builder,
    ) -> Result<()> {
        if mounted::add(&caller.files, &source, builder).await? {
            return Ok(());
        }
        let ContextSource {
            glob,
            search,
            memories,
            text,
            path,
            at,
            limit,
            ..
        } = source;
        let wait_ms = Some(INDEXED_WITHIN_MS);
        let missing = match (glob, search, memories, text) {
            (Some(pattern), None, None, None) => {
                let at = if at.as_str().is_empty() {
                    At::Revision(revision)
                } else {
                    point(&at)?
                };
                let query = GlobQuery {
                    pattern,
                    path: path.unwrap_or_else(|| "/".to_owned()),
                    at,
                    ..GlobQuery::default()
                };
                let limit = bounded("limit", limit, LIMIT_MAX, LIMIT_MAX)?;
                return self.add_files(caller, query, limit, builder).await;
            }
            (None, Some(query), None, None) => {
                let search = ask!(SearchPassages {
                    query,
                    path,
                    at,
                    limit,
                    wait_ms
                });
                builder.add_hits(self.search(&caller.files, search).await?)
            }
            (None, None, query @ Some(_), None) => {
                let (directory, tokens) = (path, Some(Recall::TOKENS_MAX));
                let recall = ask!(Recall {
                    query,
                    directory,
                    limit,
                    tokens,
                    wait_ms
                });
                self.add_memories(caller, recall, builder).await?
            }
            (None, None, None, Some(text)) => {
                builder.add("text", None, &text);
                return Ok(());
            }
            _ => {
                return Err(Error::invalid(
                    "a source must have exactly one of `glob`, `search`, `memories` and \
                     `text`",
                ));
            }
        };
        missing
            .into_iter()
            .for_each(|why| builder.leave_out(None, 0, why));
        Ok(())
    }

    async fn add_memories(
        &self,
        caller: &Requester,
        recall: Recall,
        builder: &mut Builder,
    ) -> Result<Vec<String>> {
        let found = match &builder.tree {
            Some(tree) => tree.recall(recall).await?,
            None => self.recall(caller, recall).await?,
        };
        for memory in found.memories {
            builder.add("memory", Some(memory.path), &memory.text);
        }
        Ok(found.missing)
    }

    async fn add_files(
        &self,
        caller: &Requester,
        query: GlobQuery,
        limit: usize,
        builder: &mut Builder,
    ) -> Result<()> {
        /// An upper bound on the number of bytes per token in any text.
        const BYTES_A_TOKEN: u64 = 8;
        let (files, at) = (&caller.files, query.at.clone());
        let found = files
            .glob(query)
            .try_filter(|entry| std::future::ready(entry.kind == FileKind::File));
        let mut found: Vec<_> = found.take(limit + 1).try_collect().await?;
        if found.len() > limit {
            builder.leave_out(
                found.pop().map(|entry| entry.path),
                0,
                format!("this file and all later files exceed the limit of {limit} files"),
            );
        }
        for entry in found {
            let file = texts::open(files, &entry.path, at.clone()).await?;
            if file.format.is_some_and(|format| !format.needs_parser())
                && file.stat.size > builder.room() as u64 * BYTES_A_TOKEN
            {
                builder.leave_out(Some(entry.path), 0, NO_ROOM.to_owned());
                continue;
            }
            match self.index.texts.of(files, file).await {
                Ok(text) => builder.add("file", Some(entry.path), &text.text),
                Err(error) if error.kind() == Kind::Unavailable => return Err(error),
                Err(error) => builder.leave_out(Some(entry.path), 0, why(&error)),
            }
        }
        Ok(())
    }
}
