//! Tells which part of a zone's history it has handed over to its subzones.
//!
//! The zone keeps those rows for its forks and for reads of the past, but leaves reviewing and undoing
//! that work to the subzone.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::ops::Range;

use bytes::Bytes;
use nexus_kernel::{KeyRange, Op, Result, Revision};
use nexus_macros::compile_once;
use nexus_tree::log::{Change, ChangeKind, Record};

use crate::forks::is_forked;
use crate::records::{self, Ended, InodeRecord, MOUNT};
use crate::resolve::resolve;
use crate::session::Session;
use crate::types::{At, Ino};
use crate::view::View;
use crate::{keys, path};

/// The number of rows read at a time.
pub(crate) const PAGE: usize = 256;
/// The end of a state that has not ended.
pub(crate) const OPEN: u64 = u64::MAX;
/// The subject of a creation or deletion in a subzone's log that was a move across its later border.
pub(crate) const CROSSED: &str = "moved before the split";
/// The prefix of the settings that describe handovers.
const SETTINGS: &str = "handed/";

/// A range of revisions.
pub(crate) type Span = Range<u64>;

pub(crate) fn overlap(one: &Span, other: &Span) -> Option<Span> {
    Some(one.start.max(other.start)..one.end.min(other.end)).filter(|it| !it.is_empty())
}

/// A directory that has become a subzone, and the revisions whose states that has.
#[derive(Clone)]
pub(crate) struct Handover {
    pub top: u64,
    pub span: Span,
}

impl Handover {
    /// Returns the operation that records a handover in the commit that ends it. The subzone records
    /// one of no directory.
    pub(crate) fn record(top: u64, from: u64) -> Op {
        let value = [top.to_be_bytes(), from.to_be_bytes()].concat();
        Op::Put(
            keys::setting(&format!("{SETTINGS}{top}")),
            Bytes::from(value),
        )
    }
}

/// The directories that inodes have been in. A deleted inode stays where it last was.
#[derive(Clone)]
pub(crate) struct Ancestry<'a> {
    view: View<'a>,
    parents: HashMap<u64, Vec<(Span, u64)>>,
}

#[compile_once]
async fn read_parents(view: View<'_>, ino: u64) -> Result<Vec<(Span, u64)>> {
    let mut parents = Vec::<(Span, u64)>::new();
    let mut add = |since: u64, state: InodeRecord| match parents.last_mut() {
        None => parents.push((0..OPEN, state.parent)),
        Some((span, parent)) if *parent != state.parent && span.start < since => {
            span.end = since;
            parents.push((since..OPEN, state.parent));
        }
        Some(_) => {}
    };
    if ino != Ino::ROOT.0 && !is_forked(ino) {
        let live = view.get(&keys::inode(ino)).await?;
        let mut rows = view.scanner(keys::inode_history_of(ino), PAGE);
        while let Some(row) = rows.next_row().await? {
            let ended: Ended = records::decode(row.value.bytes)?;
            add(ended.since, records::decode(ended.into_known())?);
        }
        if let Some(live) = live {
            add(live.revision.0, records::decode(live.bytes)?);
        }
    }
    Ok(parents)
}

impl<'a> Ancestry<'a> {
    pub(crate) fn new(view: View<'a>) -> Self {
        let parents = HashMap::new();
        Self { view, parents }
    }

    pub(crate) async fn parents(&mut self, ino: u64) -> Result<&[(Span, u64)]> {
        let parents: &Vec<_> = match self.parents.entry(ino) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(read_parents(self.view, ino).await?),
        };
        Ok(parents)
    }

    /// Returns the parts of a span in which an inode was the directory `top` or below it, in order.
    pub(crate) async fn within(&mut self, ino: u64, top: u64, span: Span) -> Result<Vec<Span>> {
        let (mut found, mut pending) = (Vec::<Span>::new(), vec![(ino, span, 0)]);
        while let Some((ino, span, depth)) = pending.pop() {
            if ino == top {
                let before = found.pop_if(|last| last.end == span.start);
                found.push(before.map_or(span.start, |it| it.start)..span.end);
            } else if depth <= path::DEPTH_MAX {
                for (during, parent) in self.parents(ino).await?.iter().rev() {
                    pending.extend(overlap(during, &span).map(|it| (*parent, it, depth + 1)));
                }
            }
        }
        Ok(found)
    }

    pub(crate) async fn was_within(&mut self, ino: u64, top: u64, at: u64) -> Result<bool> {
        Ok(!self.within(ino, top, at..at + 1).await?.is_empty())
    }
}

/// Returns whether a change concerns only the attributes or metadata of its inode.
pub(crate) fn describes(kind: ChangeKind) -> bool {
    matches!(
        kind,
        ChangeKind::AttributeChange | ChangeKind::MetadataChange
    )
}

pub(crate) fn is_move(kind: ChangeKind) -> bool {
    matches!(kind, ChangeKind::FileRename | ChangeKind::DirRename)
}

/// The zone that can undo a change.
#[derive(PartialEq, Eq)]
pub(crate) enum Side<'c> {
    Here,
    Subzone,
    /// Neither: the change moved this path across a later border, or made the directory that became one.
    Border(&'c str),
}

/// All the handovers of a zone.
#[derive(Clone)]
pub(crate) struct Handovers<'a> {
    pub all: Vec<Handover>,
    pub ancestry: Ancestry<'a>,
}

impl<'a> Handovers<'a> {
    pub(crate) async fn of(view: View<'a>) -> Result<Self> {
        let range = KeyRange::prefix(keys::setting(SETTINGS));
        let rows = view.scanner(range, PAGE).all().await?.into_iter();
        let all = rows.filter_map(|row| {
            let top = u64::from_be_bytes(*row.value.bytes.first_chunk()?);
            let span = keys::last_number(&row.value.bytes)..row.value.revision.0;
            Some(Handover { top, span })
        });
        Ok(Self {
            all: all.collect(),
            ancestry: Ancestry::new(view),
        })
    }

    /// Returns the handed directory that has an inode's states before and after a commit.
    pub(crate) async fn top_of(&mut self, mut ino: u64, commit: u64) -> Result<Option<u64>> {
        let covers = |it: &Handover| it.span.start < commit && commit <= it.span.end;
        if !self.all.iter().any(covers) {
            return Ok(None);
        }
        for _ in 0..=path::DEPTH_MAX {
            if self.all.iter().any(|it| it.top == ino && covers(it)) {
                return Ok(Some(ino));
            }
            let mut parents = self.ancestry.parents(ino).await?.iter();
            match parents.find(|it| it.0.contains(&commit)) {
                Some((_, parent)) => ino = *parent,
                None => break,
            }
        }
        Ok(None)
    }

    pub(crate) async fn side<'c>(
        &mut self,
        change: &'c Change,
        when: Revision,
    ) -> Result<Side<'c>> {
        if self.all.iter().any(|it| it.span.end == when.0) {
            return Ok(Side::Subzone);
        }
        let is_top = |it: &Handover| it.top == change.ino.0 && it.span.contains(&when.0);
        if self.all.iter().any(is_top) {
            return Ok(match describes(change.kind) {
                true => Side::Subzone,
                false => Side::Border(&change.path),
            });
        }
        if is_forked(change.ino.0) {
            return Ok(Side::Here);
        }
        let top = self.top_of(change.parent.0, when.0).await?;
        if let Some(old) = change.old_parent.filter(|_| is_move(change.kind))
            && self.top_of(old.0, when.0).await? != top
        {
            let outside = top.and(change.old_path.as_deref());
            return Ok(Side::Border(outside.unwrap_or(&change.path)));
        }
        Ok(match top {
            Some(_) => Side::Subzone,
            None if change.subject.as_deref() == Some(CROSSED) => Side::Border(&change.path),
            None => Side::Here,
        })
    }

    /// Drops the changes that another zone lists.
    pub(crate) async fn keep_own(&mut self, record: &mut Record) -> Result<()> {
        if self.all.is_empty() {
            return Ok(());
        }
        for change in std::mem::take(&mut record.changes) {
            if change.subject.as_deref() != Some(CROSSED)
                && self.side(&change, record.revision).await? != Side::Subzone
            {
                record.changes.push(change);
            }
        }
        Ok(())
    }
}

#[compile_once]
impl Session {
    /// Returns the paths that became subzones between two revisions. Those zones can compare the two.
    pub(crate) async fn split_between(&self, mut revisions: [Revision; 2]) -> Result<Vec<String>> {
        revisions.sort_unstable();
        let ([first, last], mut paths) = (revisions, Vec::new());
        let view = self.view(At::Latest).await?;
        for it in Handovers::of(view).await?.all {
            if it.span.contains(&first.0)
                && it.span.end <= last.0
                && let Some((path, _)) = view.as_of(first).path_of(it.top).await?
                && resolve(&view.as_of(last), &path, false)
                    .await?
                    .found()
                    .is_ok_and(|it| it.kind == MOUNT)
            {
                paths.push(path);
            }
        }
        Ok(paths)
    }

    /// Returns whether an inode is only the past of a file in the subzone that the directory `top` became,
    /// or in the parent if `top` is 0. A restore since the split has made it a separate file.
    #[doc(hidden)]
    pub async fn is_left_behind(&self, ino: u64, top: u64) -> Result<bool> {
        let view = self.view(At::Latest).await?;
        let Handovers { all, mut ancestry } = Handovers::of(view).await?;
        let Some(split) = all.iter().find(|it| it.top == top).map(|it| it.span.end) else {
            return Ok(false);
        };
        let since = match view.inode(ino).await? {
            Some(live) => live.revision.0,
            None => match self.zone.last_row(keys::inode_history_of(ino)).await? {
                Some(row) => records::decode::<Ended>(row.value.bytes)?.since,
                None => OPEN,
            },
        };
        Ok(since <= split
            && view.path_of(ino).await?.is_none()
            && (top == 0 || ancestry.was_within(ino, top, split - 1).await?))
    }

    /// Returns the directories whose subzones have got only the past of an inode.
    #[doc(hidden)]
    pub async fn subzones_with_past(&self, ino: u64) -> Result<Vec<u64>> {
        let Handovers { all, mut ancestry } = Handovers::of(self.view(At::Latest).await?).await?;
        let mut tops = Vec::new();
        for it in all {
            if let Some(last) = ancestry.within(ino, it.top, it.span.clone()).await?.pop()
                && (last.end < it.span.end || self.is_left_behind(ino, it.top).await?)
            {
                tops.push(it.top);
            }
        }
        Ok(tops)
    }

    /// Returns the revision of a point, if the subzone that the directory `former` became has it too.
    #[doc(hidden)]
    pub async fn revision_in_subzone(&self, former: u64, at: &At) -> Result<Option<Revision>> {
        let revision = self.point(at).await?;
        let all = Handovers::of(self.view(At::Latest).await?).await?.all;
        let has_it = |it: &Handover| it.top == former && it.span.contains(&revision.0);
        Ok(all.iter().any(has_it).then_some(revision))
    }
}
