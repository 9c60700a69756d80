//! Copies a directory together with its history, row by row, at the same revisions and inode numbers.
//!
//! Each state is cut to the revisions in which it lay in the directory. The past does not change while
//! collection is paused, so a pass only adds what has happened since the last one.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Entry, Error, Op, Result, Revision};
use nexus_macros::compile_once;
use nexus_tree::backdated;
use tokio::sync::{OwnedRwLockReadGuard, watch};

use crate::forks::is_forked;
use crate::history::handover::{Ancestry, OPEN, PAGE, Span, overlap};
use crate::keys;
use crate::records::{self, DentryRecord, Ended, InodeRecord, MOUNT, place, unreadable};
use crate::shared::Shared;
use crate::types::{At, Ino};
use crate::view::View;

mod finishing;
mod log;
mod writer;

use writer::Writer;

/// The maximum number of files, deleted ones included. Their names are kept in memory.
const INODES_MAX: usize = 4_000_000;

/// Returns the name that a principal has in the new zone.
pub(super) type Rename = dyn Fn(&str) -> String + Send + Sync;

/// What has been copied of an inode.
#[derive(Clone, Copy, Default)]
struct Known {
    is_dir: bool,
    is_live: bool,
    is_named: bool,
    /// The last version whose content was counted.
    version: u64,
}

pub(super) struct History {
    old: Arc<Shared>,
    new: Arc<Shared>,
    writer: Writer,
    rename: Arc<Rename>,
    top: u64,
    /// The number of directories above the top.
    depth: usize,
    /// When it or one of those last moved to another directory. Earlier states lay under other roles, so
    /// they stay behind.
    pub(super) from: u64,
    /// The revision that has been copied, and the one that the present pass copies.
    copied: u64,
    until: u64,
    inodes: HashMap<u64, Known>,
    /// The changes of live rows that wait for the end of the pass, so that no name lacks its inode.
    deferred: BTreeMap<Bytes, Option<Bytes>>,
    erased: watch::Receiver<BTreeSet<u64>>,
    _no_collection: [OwnedRwLockReadGuard<()>; 2],
}

/// A live or superseded state of a row.
#[derive(Clone)]
struct State {
    /// The name or metadata key, if the row has one.
    name: String,
    span: Span,
    bytes: Bytes,
    collected: Option<u64>,
}

impl State {
    fn of(Entry { key, value }: Entry) -> Result<Self> {
        // These keys have a tag, an inode, perhaps a name, and in the history a zero and a revision.
        let is_past = keys::is_history(&key);
        let name = key.get(9..key.len() - if is_past { 9 } else { 0 });
        let name = str::from_utf8(name.unwrap_or_default()).map_err(|_| unreadable("name"))?;
        let (end, ended) = match is_past {
            true => (keys::last_number(&key), records::decode(value.bytes)?),
            false => (OPEN, Ended::new(value.revision, value.bytes)),
        };
        Ok(Self {
            name: name.to_owned(),
            span: ended.since..end,
            collected: ended.collected(),
            bytes: ended.into_known(),
        })
    }

    /// Returns the parts of the state that lie in one of the spans, and that matter between two revisions.
    fn cut(&self, spans: &[Span], after: u64, until: u64) -> Vec<Self> {
        let parts = spans.iter().filter_map(|it| overlap(it, &self.span));
        let parts = parts.filter(|it| it.end > after && it.start <= until);
        Vec::from_iter(parts.map(|span| Self {
            span,
            ..self.clone()
        }))
    }

    fn ended(&self) -> Bytes {
        let (since, bytes) = (Revision(self.span.start), self.bytes.clone());
        records::encode(&match self.collected {
            Some(version) => Ended::marker(since, version, bytes),
            None => Ended::new(since, bytes),
        })
    }

    fn history_row(&self, prefix: &[u8]) -> Op {
        Op::Put(stamped(prefix, self.span.end), self.ended())
    }

    fn live_row(&self) -> Bytes {
        backdated::row(Revision(self.span.start), &self.bytes)
    }
}

fn stamped(prefix: &[u8], revision: u64) -> Bytes {
    [prefix, &revision.to_be_bytes()].concat().into()
}

/// The names of an inode, each with its directory.
type Names = Vec<(u64, State)>;

/// Extends the spans of a file to the time when it had only a hard link in the directory. Returns those
/// links, each for that time.
fn extend_to_links(inside: &mut [Span], names: &Names) -> Names {
    let (mut links, mut last_end) = (Names::new(), 0);
    for span in inside {
        let present = names.iter().filter(|it| it.1.span.contains(&span.start));
        if let Some((directory, mut link)) = present.min_by_key(|it| it.1.span.start).cloned() {
            link.span = link.span.start.max(last_end)..span.start;
            span.start = link.span.start;
            links.push((directory, link));
        }
        last_end = span.end;
    }
    links
}

#[compile_once]
impl History {
    pub(super) async fn new(
        old: Arc<Shared>,
        top: u64,
        new: Arc<Shared>,
        rename: Arc<Rename>,
    ) -> Self {
        Self {
            _no_collection: [old.retention.pause().await, new.retention.pause().await],
            erased: old.retention.watch_erasures(),
            writer: Writer::new(Arc::clone(&old), Arc::clone(&new)).await,
            old,
            new,
            rename,
            top,
            depth: 0,
            from: 0,
            copied: 0,
            until: 0,
            inodes: HashMap::new(),
            deferred: BTreeMap::new(),
        }
    }

    /// Copies what has happened up to a revision, which the new zone must have reached.
    pub(super) async fn copy(&mut self, until: Revision) -> Result<()> {
        let old = Arc::clone(&self.old);
        let view = old.view(At::Latest).await?;
        let mut ancestry = Ancestry::new(view);
        self.until = until.0;
        self.find_start(&mut ancestry).await?;
        let found = Vec::from_iter(self.walk(view, &mut ancestry).await?);
        for page in found.chunks(PAGE) {
            let inos = Vec::from_iter(page.iter().map(|it| it.0));
            for ((ino, names), now) in page.iter().zip(view.inodes(&inos).await?) {
                if now.is_none_or(|it| it.revision.0 > self.copied)
                    || names.is_empty()
                    || names.iter().any(|it| self.is_news(&it.1))
                {
                    let mut inside = ancestry.within(*ino, self.top, self.span()).await?;
                    let links = extend_to_links(&mut inside, names);
                    self.copy_inode(view, *ino, &inside, &links).await?;
                    self.copy_names(*ino, names, &inside).await?;
                }
            }
        }
        for (key, value) in std::mem::take(&mut self.deferred) {
            let op = match value {
                Some(value) => Op::Put(key, value),
                None => Op::Delete(key),
            };
            self.writer.push(op).await?;
        }
        self.copy_log(view, &mut ancestry).await?;
        self.copied = self.until;
        self.writer.flush().await
    }
}

impl History {
    fn span(&self) -> Span {
        self.from.max(1)..OPEN
    }

    fn is_news(&self, state: &State) -> bool {
        state.span.start > self.copied || state.span.end <= self.until
    }

    /// Returns the number that an inode has in the new zone.
    fn number(&self, ino: u64) -> u64 {
        if ino == self.top { Ino::ROOT.0 } else { ino }
    }

    /// Returns whether an inode has ever been in the directory.
    pub(super) fn has(&self, ino: u64) -> bool {
        self.inodes.contains_key(&ino)
    }

    async fn find_start(&mut self, ancestry: &mut Ancestry<'_>) -> Result<()> {
        let (mut ino, mut from, mut depth) = (self.top, 0, 0);
        while let Some((span, parent)) = ancestry.parents(ino).await?.last()
            && depth <= crate::path::DEPTH_MAX
        {
            (ino, from, depth) = (*parent, span.start.max(from), depth + 1);
        }
        if self.copied > 0 && from != self.from {
            return Err(Error::unavailable(
                "the directory was moved during the split; split it again",
            ));
        }
        (self.from, self.depth) = (from, depth);
        Ok(())
    }

    /// Finds the inodes that have been in the directory since the last pass, with their names since then.
    async fn walk(
        &self,
        view: View<'_>,
        ancestry: &mut Ancestry<'_>,
    ) -> Result<BTreeMap<u64, Names>> {
        let (mut found, mut pending) = (BTreeMap::from([(self.top, Names::new())]), vec![self.top]);
        // A deleted tree has no name while it is purged.
        for (ino, known) in &self.inodes {
            if known.is_live && found.insert(*ino, Names::new()).is_none() && known.is_dir {
                pending.push(*ino);
            }
        }
        while let Some(directory) = pending.pop() {
            let inside = ancestry.within(directory, self.top, self.span()).await?;
            // Live rows come first, so that one that changes meanwhile is found in the history.
            for range in [
                keys::dentries(directory, None),
                keys::dentries_history(directory, None),
            ] {
                let mut rows = view.scanner(range, PAGE);
                while let Some(row) = rows.next_row().await? {
                    for name in State::of(row)?.cut(&inside, self.copied, self.until) {
                        let entry: DentryRecord = records::decode(name.bytes.clone())?;
                        if is_forked(entry.ino) || entry.kind == MOUNT {
                            continue;
                        }
                        if entry.is_dir() && !found.contains_key(&entry.ino) {
                            pending.push(entry.ino);
                        }
                        found.entry(entry.ino).or_default().push((directory, name));
                    }
                    if found.len() > INODES_MAX {
                        let message = "the directory's history has too many files; split its \
                            subdirectories, or shorten its retention";
                        return Err(Error::limit(message).with("files_max", INODES_MAX));
                    }
                }
            }
        }
        Ok(found)
    }

    async fn copy_names(&mut self, ino: u64, names: &Names, inside: &[Span]) -> Result<()> {
        let mut is_named = ino == self.top;
        for (directory, name) in names {
            let directory = self.number(*directory);
            for state in name.cut(inside, self.copied, self.until) {
                let key = keys::dentry(directory, &state.name);
                if state.span.end > self.until {
                    is_named = true;
                    self.deferred.insert(key, Some(state.live_row()));
                    continue;
                }
                if state.span.start <= self.copied {
                    self.deferred.entry(key).or_default();
                }
                let prefix = keys::dentry_history(directory, &state.name);
                self.writer.push(state.history_row(&prefix)).await?;
            }
        }
        self.inodes.entry(ino).or_default().is_named = is_named;
        Ok(())
    }

    async fn copy_inode(
        &mut self,
        view: View<'_>,
        ino: u64,
        inside: &[Span],
        links: &Names,
    ) -> Result<()> {
        let (key, number) = (keys::inode(ino), self.number(ino));
        let before = self.inodes.get(&ino).copied();
        let mut known = Known {
            is_live: false,
            ..before.unwrap_or_default()
        };
        let mut live = view.get(&key).await?.map(|value| Entry { key, value });
        let mut rows = view.scanner(keys::inode_history_after(ino, Revision(self.copied)), PAGE);
        // A zone has always had its root.
        let (mut is_first_root, mut has_links) = (ino == self.top && self.copied == 0, false);
        while let Some(row) = rows.next_row().await?.or_else(|| live.take()) {
            let mut whole = State::of(row)?;
            if std::mem::take(&mut is_first_root) {
                whole.span.start = 0;
            }
            for mut state in whole.cut(inside, self.copied, self.until) {
                let record = self.translate(ino, &mut state, links).await?;
                if state.collected.is_none() && record.version != known.version {
                    known.version = record.version;
                    self.writer.retain(record.content_references()?).await?;
                }
                (known.is_dir, known.is_live) = (record.is_dir(), state.span.end > self.until);
                has_links |= record.links > 1;
                let op = match known.is_live {
                    true => Op::Put(keys::inode(number), state.live_row()),
                    false => state.history_row(&keys::inode_history(number)),
                };
                self.writer.push(op).await?;
            }
        }
        if before.is_some_and(|it| it.is_live) && !known.is_live {
            self.deferred.insert(keys::inode(number), None);
        }
        self.inodes.insert(ino, known);
        if before.is_some() {
            self.clear_attachments(number).await?;
        }
        if has_links && known.is_live {
            for row in view.scanner(keys::extra_names(ino), PAGE).all().await? {
                let (parent, name) =
                    keys::parse_extra_name(&row.key).ok_or_else(|| unreadable("name"))?;
                let key = keys::extra_name(ino, self.number(parent), name);
                self.writer.push(Op::Put(key, Bytes::new())).await?;
            }
        }
        self.copy_metadata(view, ino, inside).await
    }

    /// Rewrites the state of an inode for the new zone.
    async fn translate(&self, ino: u64, state: &mut State, links: &Names) -> Result<InodeRecord> {
        let mut record: InodeRecord = records::decode(state.bytes.clone())?;
        let since = state.span.start;
        if let Some((directory, link)) = links.iter().find(|it| it.1.span.contains(&since)) {
            (record.parent, record.name) = (*directory, link.name.clone());
        }
        for actor in [&mut record.owner, &mut record.author] {
            if !actor.is_empty() {
                *actor = (self.rename)(actor);
            }
        }
        (record.parent, record.external) = (self.number(record.parent), None);
        if record.place == place::EXTERNAL {
            state.collected = Some(record.version);
        }
        if ino == self.top {
            let root = self.new.view(At::Latest).await?.inode(Ino::ROOT.0).await?;
            // This time identifies the zone, for example to its SQL tables.
            record.created = root.map_or(0, |root| root.record.created);
            (record.parent, record.name) = (Ino::ROOT.0, String::new());
        }
        state.bytes = records::encode(&record);
        Ok(record)
    }

    /// Removes the metadata and the additional names that an earlier pass has copied.
    async fn clear_attachments(&mut self, ino: u64) -> Result<()> {
        let view = self.new.view(At::Latest).await?;
        for row in view.scanner(keys::all_metadata(ino), PAGE).all().await? {
            let index = keys::metadata_index(&State::of(row)?.name, ino);
            self.writer.push(Op::Delete(index)).await?;
        }
        for range in [
            keys::all_metadata(ino),
            keys::all_metadata_history(ino),
            keys::extra_names(ino),
        ] {
            self.writer.push(Op::DeleteRange(range)).await?;
        }
        Ok(())
    }

    async fn copy_metadata(&mut self, view: View<'_>, ino: u64, inside: &[Span]) -> Result<()> {
        let number = self.number(ino);
        for range in [keys::all_metadata(ino), keys::all_metadata_history(ino)] {
            let mut rows = view.scanner(range, PAGE);
            while let Some(row) = rows.next_row().await? {
                for state in State::of(row)?.cut(inside, 0, self.until) {
                    let prefix = keys::metadata_history(number, &state.name);
                    if state.span.end <= self.until {
                        self.writer.push(state.history_row(&prefix)).await?;
                        continue;
                    }
                    // A value can be any bytes, so it cannot be backdated. It supersedes itself instead.
                    let ops = vec![
                        Op::PutStamped(prefix, state.ended()),
                        Op::Put(keys::metadata_index(&state.name, number), Bytes::new()),
                        Op::Put(keys::metadata(number, &state.name), state.bytes),
                    ];
                    self.writer.push_together(ops).await?;
                }
            }
        }
        Ok(())
    }
}
