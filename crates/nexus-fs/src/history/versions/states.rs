//! Iterates over the states of a file, newest first: those of its own inode, and then those of its
//! predecessors.
//!
//! A file that replaced another by a rename continues that file's versions ([`Replaced`]). A file
//! in a fork continues the versions of the original. The walk ends at a version that lay where the
//! caller may not read.

use nexus_kernel::{Entry, Freshness, Result, Revision, Scan, Timestamp};

use crate::cache::CachedInode;
use crate::etag::Etag;
use crate::history::fork::is_forked;
use crate::history::identity::{Identity, before};
use crate::keys;
use crate::records::{self, Ended, InodeRecord, Replaced, unreadable};
use crate::session::Session;
use crate::types::{At, Version};

/// The number of history rows read at a time.
const PAGE: usize = 32;

/// A state of a file, with the revision that created it.
pub(crate) struct State {
    pub record: InodeRecord,
    pub since: Revision,
    /// The revision that ended the state, or `None` for the current state.
    pub(super) end: Option<Revision>,
}

/// Walks the states of a file backwards.
pub(crate) struct States<'a> {
    session: &'a Session,
    /// The inode that is being read.
    ino: u64,
    /// The inode reported to the caller. It remains the fork's inode while the history of the
    /// original is being read.
    file: u64,
    /// The file that this file replaced at its path, whose states come next.
    follows: Option<Replaced>,
    /// The version of the state at which the walk started.
    newest: u64,
    /// The revision that created that state.
    newest_since: Revision,
    pending: Option<State>,
    /// History rows at or after this revision have been read.
    before: Revision,
    /// Rows that have been read but not yet used, newest last.
    page: Vec<State>,
    /// Whether the walk has passed states that retention collected.
    passed_collected: bool,
    identity: Identity<'a>,
    /// The last version that the caller was found to be allowed to read.
    permitted: u64,
    /// Whether the walk has ended at a version that the caller may not read.
    is_hidden: bool,
    /// The last inode with a name that the walk left for a predecessor without one, such as the loser
    /// of a conflict between sites.
    named_successor: Option<u64>,
}

impl<'a> States<'a> {
    /// Starts at the given state, which may be the current state or a past one.
    pub(super) fn new(session: &'a Session, ino: u64, newest: &CachedInode) -> Self {
        let pending = State::of(newest);
        Self {
            session,
            ino,
            file: ino,
            follows: pending.follows(),
            newest: newest.record.version,
            newest_since: newest.revision,
            pending: Some(pending),
            before: newest.revision.next(),
            page: Vec::new(),
            passed_collected: false,
            identity: Identity::new(session),
            permitted: newest.record.version,
            is_hidden: false,
            named_successor: None,
        }
    }

    pub(super) fn newest(&self) -> u64 {
        self.newest
    }

    pub(super) fn is_hidden(&self) -> bool {
        self.is_hidden
    }

    /// Returns the inode that the next state belongs to.
    pub(crate) fn file(&self) -> u64 {
        self.file
    }

    pub(super) async fn versions(&mut self, limit: usize) -> Result<Vec<Version>> {
        let mut versions = Vec::new();
        while versions.len() < limit {
            let Some(state) = self.first_of_version().await? else {
                break;
            };
            versions.push(version(&state, self.newest)?);
        }
        Ok(versions)
    }

    /// Skips to the newest state in history whose version is at most `version`. Returns information
    /// about the states after it.
    pub(crate) async fn skip_to(&mut self, version: u64) -> Result<NewerStates> {
        let mut newer = NewerStates {
            readable: self.newest_since,
            hides_older: self.session.zone.floor.get() > Revision::ZERO,
        };
        while let Some(state) = &self.pending {
            if state.record.version <= version {
                break;
            }
            newer.readable = state.since;
            self.pending = match self.follows {
                Some(replaced) if version <= replaced.version => self.go_to(replaced).await?,
                // The file's states before the fork are in the history of another inode.
                _ if is_forked(self.ino) => None,
                _ => {
                    self.search(version, &mut newer).await?;
                    None
                }
            };
            if self.pending.is_none() {
                self.pending = self.older().await?;
            }
        }
        newer.hides_older |= self.passed_collected;
        // If this state lasted until the next readable state began, no state between them was
        // collected.
        let end = self.pending.as_ref().and_then(|state| state.end);
        newer.hides_older &= end != Some(newer.readable);
        Ok(newer)
    }

    /// Skips the states of this inode that have later versions. Versions never decrease along an
    /// inode's history, so a binary search finds the boundary however long the history is.
    async fn search(&mut self, version: u64, newer: &mut NewerStates) -> Result<()> {
        let (mut low, mut high) = (Revision::ZERO, self.before);
        // Whether the rows on either side of the boundary are markers of collected states.
        let (mut above, mut below) = (false, false);
        while low < high {
            let middle = Revision(low.0 + (high.0 - low.0) / 2);
            match self.ended_from(middle).await? {
                Some(row) if row.version <= version => {
                    below = row.is_marker;
                    low = row.end.next();
                }
                row => {
                    if let Some(row) = row {
                        above = row.is_marker;
                        newer.readable = row.readable;
                    }
                    high = middle;
                }
            }
        }
        newer.hides_older |= above || below;
        self.before = low;
        self.page.clear();
        Ok(())
    }

    /// Returns the row of the first state that ended at or after a revision.
    async fn ended_from(&self, revision: Revision) -> Result<Option<EndedRow>> {
        let after = Revision(revision.0.saturating_sub(1));
        let entry = self.ended_after(self.ino, after).await?;
        entry.map(EndedRow::read).transpose()
    }

    /// Returns the first row of an inode's history that ended after a revision.
    async fn ended_after(&self, ino: u64, after: Revision) -> Result<Option<Entry>> {
        let range = keys::inode_history_after(ino, after);
        self.session.zone.first_row(range).await
    }

    /// Consumes all states of the next version and returns the oldest, which is the state whose
    /// commit created the version. It has the end of the newest.
    pub(crate) async fn first_of_version(&mut self) -> Result<Option<State>> {
        let Some((_, mut first)) = self.next_state().await? else {
            return Ok(None);
        };
        while self
            .peek()
            .is_some_and(|(_, older)| older.version == first.record.version)
            && let Some((_, mut state)) = self.next_state().await?
        {
            state.record.take_content_of(&first.record);
            state.end = first.end;
            first = state;
        }
        Ok(Some(first))
    }

    /// Consumes the next state, and returns it with its inode.
    pub(super) async fn next_state(&mut self) -> Result<Option<(u64, State)>> {
        let Some(state) = self.pending.take() else {
            return Ok(None);
        };
        let (ino, record) = (self.ino, &state.record);
        if record.version != self.permitted && !self.may_read(&state).await? {
            self.is_hidden = true;
            return Ok(None);
        }
        self.permitted = record.version;
        self.pending = self.older().await?;
        Ok(Some((ino, state)))
    }

    async fn may_read(&mut self, state: &State) -> Result<bool> {
        if self.identity.sees_all().await? {
            return Ok(true);
        }
        if let Some(ino) = self.named_successor.filter(|_| state.record.links == 0) {
            // A version that never had a name counts as lying where its successor first lay.
            let Some(first) = self.state_from(ino, state.since).await? else {
                return Ok(false);
            };
            let at = first.since.max(state.since);
            return self.identity.may_read(ino, &first.record, at).await;
        }
        let (record, last) = (&state.record, state.end.map_or(state.since, before));
        Ok(self.identity.may_read(self.ino, record, last).await?
            || self
                .identity
                .may_read(self.ino, record, state.since)
                .await?)
    }

    /// Returns an inode's state at a revision, or its first state if it is newer. Returns `None` if that
    /// state was collected.
    async fn state_from(&self, ino: u64, at: Revision) -> Result<Option<State>> {
        let view = self.session.zone.view(At::Latest).await?;
        let now = view.inode(ino).await?;
        match self.ended_after(ino, at).await? {
            Some(row) => ended(row),
            None => Ok(now.map(|now| State::of(&now))),
        }
    }

    pub(super) fn peek(&self) -> Option<(u64, &InodeRecord)> {
        Some((self.ino, &self.pending.as_ref()?.record))
    }

    async fn older(&mut self) -> Result<Option<State>> {
        loop {
            let older = self.older_of_inode().await?;
            let follows = older.as_ref().and_then(State::follows);
            let Some(replaced) = self.follows else {
                self.follows = follows;
                return Ok(older);
            };
            // States from before the file replaced its predecessor belong to the path that it had
            // then.
            let state = match older.filter(|_| follows == self.follows) {
                Some(state) => Some(state),
                None => self.go_to(replaced).await?,
            };
            if state.is_some() {
                return Ok(state);
            }
        }
    }

    /// Continues with the history of the replaced file, from its state at the time of the
    /// replacement. Returns `None` if that state was collected.
    async fn go_to(&mut self, replaced: Replaced) -> Result<Option<State>> {
        let since = Revision(replaced.since);
        self.named_successor.get_or_insert(self.ino);
        (self.ino, self.file) = (replaced.ino, replaced.ino);
        self.before = since.next();
        self.page.clear();
        let view = self.session.zone.view(At::Latest).await?;
        let now = view.inode(replaced.ino).await?;
        if let Some(now) = now.filter(|now| now.revision <= since) {
            return Ok(Some(self.goes_on_from(State::of(&now))));
        }
        let Some(row) = self.ended_after(replaced.ino, since).await? else {
            self.follows = None;
            return Ok(None);
        };
        if let Some(state) = ended(row.clone())? {
            return Ok(Some(self.goes_on_from(state)));
        }
        // The marker of a collected state still records its predecessor.
        self.passed_collected = true;
        let row: Ended = records::decode(row.value.bytes)?;
        let known: InodeRecord = records::decode(row.into_known())?;
        self.follows = { known.follows }.filter(|further| further.since < replaced.since);
        Ok(None)
    }

    fn goes_on_from(&mut self, state: State) -> State {
        self.follows = state.follows();
        self.named_successor.take_if(|_| state.record.links > 0);
        state
    }

    /// Returns the next older state of the inode being read, or of the inode that it was forked
    /// from.
    async fn older_of_inode(&mut self) -> Result<Option<State>> {
        while self.page.is_empty() {
            self.session.caller.check_may_continue()?;
            let range = keys::inode_history_before(self.ino, self.before);
            let store = &self.session.zone.metastore;
            let page = store
                .scan(Scan::backward(range, PAGE), Freshness::Linearizable)
                .await?;
            let Some(oldest) = page.entries.last() else {
                break;
            };
            self.before = Revision(keys::last_number(&oldest.key));
            for entry in page.entries.into_iter().rev() {
                self.page.extend(ended(entry)?);
            }
        }
        match self.page.pop() {
            None if is_forked(self.ino) => self.before_fork().await,
            older => Ok(older),
        }
    }

    /// Continues with the history of the origin's inode, from its state at the base that the fork had then.
    async fn before_fork(&mut self) -> Result<Option<State>> {
        // A later base may have this inode's own merged states.
        let view = self.session.zone.view(At::Latest).await?;
        let view = view.as_of(before(self.before));
        let Some((source, inode)) = view.history_before_fork(self.ino).await? else {
            return Ok(None);
        };
        self.ino = source;
        self.before = inode.revision.next();
        Ok(Some(State::of(&inode)))
    }
}

impl State {
    fn of(inode: &CachedInode) -> Self {
        Self {
            record: inode.record.clone(),
            since: inode.revision,
            end: None,
        }
    }

    /// Returns the file that this file replaced at its path. A predecessor that is not older than
    /// this state is ignored, because an imported archive could contain one.
    fn follows(&self) -> Option<Replaced> {
        let follows = self.record.follows;
        follows.filter(|replaced| replaced.since < self.since.0)
    }
}

/// Returns the state in a history row, or `None` if it was collected.
fn ended(entry: Entry) -> Result<Option<State>> {
    let end = Revision(keys::last_number(&entry.key));
    let ended: Ended = records::decode(entry.value.bytes)?;
    if ended.collected().is_some() {
        return Ok(None);
    }
    let since = Revision(ended.since);
    let record = records::decode(ended.into_state(end)?)?;
    let end = Some(end);
    Ok(Some(State { record, since, end }))
}

/// Information about the states that are newer than the requested version.
pub(crate) struct NewerStates {
    /// The revision from which the newer states are readable.
    pub readable: Revision,
    /// Whether older versions may have been collected.
    pub hides_older: bool,
}

/// A row of the history of an inode.
struct EndedRow {
    end: Revision,
    version: u64,
    /// The revision from which the inode is readable, according to this row.
    readable: Revision,
    is_marker: bool,
}

impl EndedRow {
    fn read(entry: Entry) -> Result<Self> {
        let end = Revision(keys::last_number(&entry.key));
        let ended: Ended = records::decode(entry.value.bytes)?;
        if let Some(version) = ended.collected() {
            let readable = end;
            return Ok(Self {
                end,
                version,
                readable,
                is_marker: true,
            });
        }
        let readable = Revision(ended.since);
        let record: InodeRecord = records::decode(ended.into_state(end)?)?;
        Ok(Self {
            end,
            version: record.version,
            readable,
            is_marker: false,
        })
    }
}

pub(super) fn version(state: &State, current: u64) -> Result<Version> {
    let record = &state.record;
    let etag: Option<Etag> = record.content_etag()?;
    let author = if record.author.is_empty() {
        &record.owner
    } else {
        &record.author
    };
    Ok(Version {
        version: record.version,
        etag: etag.ok_or_else(|| unreadable("file content"))?,
        size: record.size,
        revision: state.since,
        created: Timestamp(record.changed),
        author: author.clone(),
        current: record.version == current,
    })
}
