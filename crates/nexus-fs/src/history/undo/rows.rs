//! Reads the history of each row from the point at which the operations being undone first touched
//! it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use nexus_kernel::{Error, KeyRange, Result, Revision, Scan};
use nexus_service_api::helpers::Scanner;

use super::limits::too_much;
use super::selection::{Touched, keep_first};
use super::timeline::{Known, RETURN, Span, Timeline};
use super::values::Contents;
use crate::cleanup::retention::collected;
use crate::history::fork::is_forked;
use crate::history::identity::{Name, before};
use crate::keys;
use crate::records::{self, DentryRecord, Ended, InodeRecord, unreadable};
use crate::tx::Tx;
use crate::types::FileKind;
use crate::view::View;

/// The number of history rows read at a time.
const PAGE: usize = 1_000;
/// The number of bytes read at a time. The last row of a page may exceed it.
const PAGE_BYTES: usize = 1 << 20;
/// The maximum number of states of one file that are examined.
const STATES_MAX: usize = 100_000;
/// The maximum total size of the states read for one undo, in bytes.
const BYTES_MAX: usize = 256 << 20;

/// The past and current values of the touched rows.
#[derive(Default)]
pub(super) struct Rows {
    pub names: BTreeMap<Name, Timeline<DentryRecord>>,
    pub inodes: BTreeMap<u64, InodeRows>,
    /// The stored size of all that has been read.
    bytes: usize,
}

pub(super) struct InodeRows {
    /// The revision from which the history was read.
    pub first: Revision,
    pub states: Vec<Span<Known<InodeRecord>>>,
    pub timeline: Timeline<Known<InodeRecord>>,
    pub metadata: BTreeMap<String, Timeline<Known<Bytes>>>,
    /// The states of the earlier inodes of a [united](super::files) file, oldest first.
    pub inherited: Vec<(u64, Vec<Span<Known<InodeRecord>>>)>,
    /// The newest version that the inode has had.
    pub newest_version: u64,
    /// The stored size of these rows.
    pub bytes: usize,
    /// Whether the operations being undone may have changed more than the inode's names.
    pub more_than_names: bool,
}

impl InodeRows {
    /// Returns the states that have not been collected, oldest first.
    pub(super) fn known(
        &self,
    ) -> impl DoubleEndedIterator<Item = (&InodeRecord, &Span<Known<InodeRecord>>)> {
        let states = self.states.iter();
        states.filter_map(|span| Some((span.value.value()?, span)))
    }

    /// Returns the inode whose history has a past content, and the revision at which that state
    /// ended.
    pub(super) fn ended(&self, ino: u64, contents: &Contents) -> Option<(u64, Revision)> {
        let inherited = self.inherited.iter().map(|(ino, states)| (*ino, states));
        let mut all = [(ino, &self.states)].into_iter().chain(inherited);
        all.find_map(|(ino, states)| {
            let had = |span: &&Span<Known<InodeRecord>>| {
                let record = span.value.value();
                let then = record.and_then(Contents::of);
                then.is_some_and(|then| then == *contents && then.is_stored_like(contents))
            };
            Some((ino, states.iter().rev().find(had)?.end?))
        })
    }

    /// Returns whether the inode has a name now.
    pub(super) fn is_there(&self) -> bool {
        let now = self.timeline.now().as_ref().and_then(Known::value);
        now.is_some_and(|record| record.links > 0)
    }

    pub(super) fn is_file(&self) -> bool {
        let last = self.known().next_back();
        last.is_some_and(|(record, _)| record.file_kind() == FileKind::File)
    }

    /// Returns the state in which to revive the inode: its state before our writes, or else the
    /// last state in which it had a name.
    pub(super) fn to_revive(&self) -> Option<&InodeRecord> {
        let before = self.timeline.before.as_ref().and_then(Known::value);
        let last = self.known().rev().map(|(record, _)| record);
        let mut states = before.into_iter().chain(last);
        states.find(|record| record.links > 0)
    }

    /// Returns the end of the gap of collected history that contains a revision.
    pub(super) fn hole_at(&self, revision: Revision) -> Option<Revision> {
        let holes = self
            .states
            .iter()
            .filter(|span| span.value.value().is_none());
        holes.fold(None, |known: Option<Revision>, span| match span.end {
            Some(end) if span.since <= known.unwrap_or(revision) && revision < end => Some(end),
            _ => known,
        })
    }
}

impl Rows {
    /// Reads the touched rows. `ours` identifies the writes to undo.
    pub(super) async fn load(
        tx: &mut Tx<'_>,
        touched: &Touched,
        ours: impl Fn(Revision) -> bool,
    ) -> Result<Self> {
        let mut rows = Self::default();
        let names = touched.names.keys().cloned();
        tx.preload(touched.inodes.keys().copied(), names).await?;
        let mut inodes = touched.inodes.clone();
        let mut metadata = touched.metadata.clone();
        let mut replaced = BTreeSet::new();
        for (name, first) in &touched.names {
            let timeline = read_name(tx, name, *first).await?;
            let places = (&mut replaced, &mut metadata);
            add_inodes(&timeline, *first, &ours, &mut inodes, places);
            rows.names.insert(name.clone(), timeline);
        }
        metadata.extend(&replaced);
        let named = rows.names.values().filter_map(|name| *name.now());
        let named = named.map(|dentry| dentry.ino);
        let all: Vec<u64> = inodes.keys().copied().chain(named).collect();
        tx.preload(all, []).await?;
        for (ino, first) in inodes {
            let more_than_names = touched.values.contains(&ino) || replaced.contains(&ino);
            let has_metadata = |by: Revision| metadata.contains(&ino) || !ours(by);
            rows.read(tx, touched, (ino, first), more_than_names, has_metadata)
                .await?;
        }
        Ok(rows)
    }

    /// Reads an inode from a revision on, and its metadata if one of its writes may concern that.
    pub(super) async fn read(
        &mut self,
        tx: &Tx<'_>,
        touched: &Touched,
        (ino, first): (u64, Revision),
        more_than_names: bool,
        has_metadata: impl Fn(Revision) -> bool,
    ) -> Result<()> {
        tx.caller.check_may_continue()?;
        let own = touched.inodes.get(&ino).copied();
        let mut found = read_inode(tx, ino, first, own.filter(|_| more_than_names)).await?;
        found.more_than_names = more_than_names;
        if has_metadata(first) || revisions(&found.timeline).any(has_metadata) {
            let own = own.filter(|_| touched.metadata.contains(&ino));
            let (metadata, more) = read_metadata(tx.view(), ino, first, own).await?;
            found.metadata = metadata;
            found.bytes += more;
        }
        self.bytes += found.bytes;
        self.bytes -= self.inodes.insert(ino, found).map_or(0, |old| old.bytes);
        check_bytes(self.bytes)
    }

    /// Returns every revision that wrote one of the rows.
    pub(super) fn revisions(&self) -> BTreeSet<Revision> {
        let names = self.names.values().flat_map(revisions);
        let inodes = self.inodes.values().flat_map(|inode| {
            let metadata = inode.metadata.values().flat_map(revisions);
            revisions(&inode.timeline).chain(metadata)
        });
        names.chain(inodes).collect()
    }
}

impl Timeline<DentryRecord> {
    /// Returns every inode that the name has pointed to since just before the first write.
    pub(super) fn inos(&self) -> BTreeSet<u64> {
        let values = self.writes.iter().filter_map(|(_, value)| *value);
        let all = values.chain(self.before);
        all.map(|dentry| dentry.ino).collect()
    }
}

fn revisions<V>(timeline: &Timeline<V>) -> impl Iterator<Item = Revision> {
    timeline.writes.iter().map(|(revision, _)| *revision)
}

/// Adds the inodes involved in our writes to a name: the inode that it pointed to before, which may
/// have been replaced, and the inode that it pointed to afterwards, which may have inherited the
/// metadata.
fn add_inodes(
    timeline: &Timeline<DentryRecord>,
    first: Revision,
    ours: &impl Fn(Revision) -> bool,
    inodes: &mut BTreeMap<u64, Revision>,
    (replaced, heirs): (&mut BTreeSet<u64>, &mut BTreeSet<u64>),
) {
    let mut before = timeline.before;
    for (revision, value) in &timeline.writes {
        if ours(*revision) {
            for dentry in before.iter().chain(value) {
                keep_first(inodes, dentry.ino, first);
            }
            let old = before.filter(|dentry| value.is_some_and(|new| new.ino != dentry.ino));
            replaced.extend(old.map(|dentry| dentry.ino));
            heirs.extend(value.filter(|_| old.is_some()).map(|new| new.ino));
        }
        before = *value;
    }
}

pub(super) async fn read_name(
    tx: &Tx<'_>,
    name: &Name,
    first: Revision,
) -> Result<Timeline<DentryRecord>> {
    let range = keys::dentry_history_after(name.0, &name.1, before(first));
    let ended: PastStates<DentryRecord> = ended(tx.view(), range).await?;
    // Retention never leaves gaps in the history of names.
    let spans = ended.spans.into_iter().map(|span| match span.value {
        Known::Is(value) => Ok(Span {
            since: span.since,
            end: span.end,
            value,
        }),
        Known::Collected => Err(collected(span.end.unwrap_or(span.since))),
    });
    let mut spans: Vec<Span<DentryRecord>> = spans.collect::<Result<_>>()?;
    let now = match tx.stored_name(name) {
        Some(stored) => Some(*stored),
        None if tx.has_read_name(name) && tx.tree().external().is_none() => None,
        None => tx.view().dentry(name.0, &name.1).await?,
    };
    push_current(&mut spans, now.as_ref().map(live));
    Ok(Timeline::new(&spans, first))
}

/// Returns the past states in a range of a name's history in which it pointed to an inode.
pub(super) async fn past_namings(
    view: View<'_>,
    history: KeyRange,
    ino: u64,
) -> Result<Vec<Span<Known<DentryRecord>>>> {
    let mut spans = ended::<DentryRecord>(view, history).await?.spans;
    spans.retain(|span| span.value.value().is_some_and(|dentry| dentry.ino == ino));
    Ok(spans)
}

/// Reads the history of an inode. `own` is our first write to the inode itself, if it may have
/// changed more than names. That write is known to exist even inside a gap of collected history.
pub(super) async fn read_inode(
    tx: &Tx<'_>,
    ino: u64,
    first: Revision,
    own: Option<Revision>,
) -> Result<InodeRows> {
    let range = keys::inode_history_after(ino, before(first));
    let ended: PastStates<InodeRecord> = ended(tx.view(), range).await?;
    let mut states = divide_holes(ended.spans, own);
    let now = match tx.stored_inode(ino) {
        Some(stored) => Some(stored.clone()),
        None if tx.has_read_inode(ino) => None,
        None => {
            let inode = tx.view().inode(ino).await?;
            inode.map(|inode| (inode.record.clone(), inode.revision))
        }
    };
    let now = now.as_ref().map(live).map(|live| Span {
        since: live.since,
        end: live.end,
        value: Known::Is(live.value),
    });
    push_current(&mut states, now);
    let versions = states.iter().filter_map(|span| span.value.value());
    let newest = versions.map(|record| record.version).max();
    Ok(InodeRows {
        first,
        timeline: Timeline::new(&states, first),
        newest_version: newest.unwrap_or_default().max(ended.collected_version),
        bytes: ended.bytes,
        states,
        metadata: BTreeMap::new(),
        inherited: Vec::new(),
        more_than_names: true,
    })
}

/// Appends the current state. A state that has ended but is shown through the overlay is treated as
/// returning later, by no operation.
fn push_current<V>(spans: &mut Vec<Span<V>>, now: Option<Span<V>>) {
    let Some(mut now) = now else { return };
    if spans.last().is_some_and(|last| last.end > Some(now.since)) {
        now.since = RETURN;
    }
    spans.push(now);
}

/// Splits the gap of collected history that contains the write `own`, so that the write appears in
/// the timeline.
fn divide_holes<V>(spans: Vec<Span<Known<V>>>, own: Option<Revision>) -> Vec<Span<Known<V>>> {
    let Some(own) = own else { return spans };
    let divide = |span: Span<Known<V>>| {
        let is_within = span.since < own && span.end.is_some_and(|end| own < end);
        if span.value.value().is_some() || !is_within {
            return [Some(span), None];
        }
        let part = |since, end| Span {
            since,
            end,
            value: Known::Collected,
        };
        [Some(part(span.since, Some(own))), Some(part(own, span.end))]
    };
    spans.into_iter().flat_map(divide).flatten().collect()
}

fn live<M: Clone>((record, since): &(M, Revision)) -> Span<M> {
    Span {
        since: *since,
        end: None,
        value: record.clone(),
    }
}

/// Past states, and the newest version among those that were collected.
struct PastStates<M> {
    spans: Vec<Span<Known<M>>>,
    collected_version: u64,
    bytes: usize,
}

/// Reads the past states in a key range. Each row key contains the revision at which the state
/// ended.
async fn ended<M: prost::Message + Default>(
    view: View<'_>,
    range: KeyRange,
) -> Result<PastStates<M>> {
    let (mut spans, mut collected_version, mut bytes) = (Vec::new(), 0, 0);
    let mut pages = states(view, range);
    while let Some(page) = pages.next_page().await? {
        for entry in &page {
            bytes += entry.value.bytes.len();
            let ended: Ended = records::decode(entry.value.bytes.clone())?;
            collected_version = collected_version.max(ended.collected().unwrap_or_default());
            spans.push(Span {
                since: Revision(ended.since),
                end: Some(Revision(keys::last_number(&entry.key))),
                value: match ended.collected() {
                    Some(_) => Known::Collected,
                    None => Known::Is(records::decode(ended.into_known())?),
                },
            });
        }
        check_states(spans.len())?;
        check_bytes(bytes)?;
    }
    Ok(PastStates {
        spans,
        collected_version,
        bytes,
    })
}

/// Scans the states in a key range, in pages of bounded size however large the states are.
fn states(view: View<'_>, range: KeyRange) -> Scanner<'_> {
    let scan = Scan::forward(range, PAGE).bytes_max(PAGE_BYTES);
    view.tree.scanner(scan)
}

fn check_bytes(bytes: usize) -> Result<()> {
    if bytes <= BYTES_MAX {
        return Ok(());
    }
    Err(too_much().with("history_bytes_max", BYTES_MAX))
}

fn check_states(states: usize) -> Result<()> {
    if states <= STATES_MAX {
        return Ok(());
    }
    Err(Error::limit(
        "a file has changed more than 100000 times since that point; roll it back to an \
         earlier version instead",
    ))
}

/// Reads every custom metadata value that an inode has had since `first`.
pub(super) async fn read_metadata(
    view: View<'_>,
    ino: u64,
    first: Revision,
    own: Option<Revision>,
) -> Result<(BTreeMap<String, Timeline<Known<Bytes>>>, usize)> {
    let (mut count, mut bytes) = (0, 0);
    let mut spans: BTreeMap<String, Vec<Span<Known<Bytes>>>> = BTreeMap::new();
    let range = keys::all_metadata_history(ino);
    let mut pages = states(view, range);
    while let Some(page) = pages.next_page().await? {
        for entry in &page {
            let end = Revision(keys::last_number(&entry.key));
            if end < first {
                continue;
            }
            count += 1;
            bytes += entry.value.bytes.len();
            let key = &entry.key[9..entry.key.len() - 9];
            let key = std::str::from_utf8(key).map_err(|_| unreadable("metadata key"))?;
            let ended: Ended = records::decode(entry.value.bytes.clone())?;
            spans.entry(key.to_owned()).or_default().push(Span {
                since: Revision(ended.since),
                end: Some(end),
                value: match ended.collected() {
                    Some(_) => Known::Collected,
                    None => Known::Is(ended.into_known()),
                },
            });
        }
        check_states(count)?;
        check_bytes(bytes)?;
    }
    let live = view.scan(keys::all_metadata(ino), crate::steps::KEYS_MAX);
    for entry in live.await?.entries {
        let key = std::str::from_utf8(&entry.key[9..]);
        let key = key.map_err(|_| unreadable("metadata key"))?;
        spans.entry(key.to_owned()).or_default().push(Span {
            since: entry.value.revision,
            end: None,
            value: Known::Is(entry.value.bytes),
        });
    }
    if let Some(overlay) = view.overlay
        && view.get(&keys::inode(ino)).await?.is_none()
        && let Some((_, then)) = overlay.inode(view, ino).await?
    {
        // Through the overlay, the inode still has the values that it had when it was deleted.
        let all = spans.values_mut().filter_map(|spans| spans.last_mut());
        let had = all.filter(|last| last.since <= then && last.end > Some(then));
        had.for_each(|last| last.end = None);
    }
    let timelines = spans.into_iter().map(|(key, spans)| {
        let spans = divide_holes(spans, own);
        let mut timeline = Timeline::new(&spans, first);
        // A split writes each value again.
        timeline.forget_repeated();
        (key, timeline)
    });
    let mut timelines = timelines.collect();
    if is_forked(ino) {
        add_shown(view, ino, first, &mut timelines).await?;
    }
    Ok((timelines, bytes))
}

/// Adds the metadata values that a fork inherited, which have no rows until the first of them
/// changes.
async fn add_shown(
    view: View<'_>,
    ino: u64,
    first: Revision,
    timelines: &mut BTreeMap<String, Timeline<Known<Bytes>>>,
) -> Result<()> {
    let Some(own) = view.get(&keys::own_metadata(ino)).await? else {
        return Ok(());
    };
    let then = View {
        at: Some(before(first)),
        ..view
    };
    for (key, value) in then.metadata_of(ino).await? {
        let timeline = timelines.entry(key).or_insert_with(|| Timeline {
            before: None,
            writes: vec![(own.revision, None)],
        });
        timeline.before.get_or_insert(Known::Is(value));
    }
    for timeline in timelines.values_mut() {
        timeline.forget_repeated();
    }
    Ok(())
}
