//! Derives the versions and delete markers of a key from the history of its name and inodes.
//!
//! Deleting a version only hides a range of revisions. If that changes which version is the latest,
//! the same commit restores or removes the file, and is itself part of the hidden range.

use nexus_kernel::{KeyRange, Result, Revision, Scan, Timestamp};
use nexus_service_api::Action;

use super::bucket::Bucket;
use super::description::{object_of, stored_at, stored_for};
use crate::cache::CachedInode;
use crate::history::hidden_versions::{self, DELETE_VERSION, HiddenVersions};
use crate::records::{self, DentryRecord, Ended, InodeRecord, LogRecord};
use crate::resolve::{End, ResolvedPath};
use crate::tx::Tx;
use crate::types::objects::{Object, VersionId};
use crate::view::View;
use crate::{keys, path};

/// The end of a state that has not ended.
const NOW: u64 = u64::MAX;

/// A value, and the revisions `since..end` during which it was current.
struct Span<T> {
    since: u64,
    end: u64,
    /// The value, unless retention has removed it.
    value: Option<T>,
}

/// A version or a delete marker.
pub(super) struct Event {
    pub id: u64,
    pub ino: u64,
    /// The last state of the version. A delete marker has none.
    pub state: Option<CachedInode>,
    /// The revision at which the version was replaced.
    end: u64,
}

/// The history of one name in a directory.
#[derive(nexus_macros::SendSync)]
pub(super) struct History<'a> {
    bucket: &'a Bucket,
    view: View<'a>,
    path: &'a str,
    name: &'a str,
    parent: u64,
    /// The inodes from the root to the directory.
    chain: &'a [u64],
    hidden: HiddenVersions,
}

impl<'a> History<'a> {
    /// Returns `None` if the directory of `place` does not exist.
    pub(super) async fn of(
        bucket: &'a Bucket,
        view: View<'a>,
        place: &'a ResolvedPath<'_>,
    ) -> Result<Option<Self>> {
        let chain = match place.end {
            End::Found(_) => &place.chain[..place.chain.len() - 1],
            End::Missing(1) => &place.chain[..],
            _ => return Ok(None),
        };
        Self::open(bucket, view, &place.path, chain).await.map(Some)
    }

    pub(super) async fn open(
        bucket: &'a Bucket,
        view: View<'a>,
        path: &'a str,
        chain: &'a [u64],
    ) -> Result<Self> {
        let (_, name) = path::split(path).expect("a key has a name");
        let parent = *chain.last().expect("a chain begins with the root");
        let hidden = HiddenVersions::of(view, parent, name).await?;
        Ok(Self {
            bucket,
            view,
            path,
            name,
            parent,
            chain,
            hidden,
        })
    }

    pub(super) async fn permit(&self, action: Action, event: &Event) -> Result<()> {
        let chain = [self.chain, &[event.ino]].concat();
        self.bucket
            .files
            .caller
            .permit(action, self.path, &chain)
            .await
    }

    pub(super) async fn latest(&self) -> Result<Option<Event>> {
        let Some(event) = self.event_at(NOW - 1).await? else {
            return Ok(None);
        };
        let Some(first) = self.hidden.start_of(event.id) else {
            return Ok(Some(event));
        };
        let older = self.before(first).await?;
        let content = |it: &Event| it.state.as_ref().map(|state| state.record.etag.clone());
        let is_same = older
            .as_ref()
            .is_none_or(|it| content(it) == content(&event));
        // The file stands for the version just below the hidden range, which retention may have removed.
        // If an undo has shown a different version there, the file keeps its own id.
        Ok(match event.end {
            NOW if first > 0 && (is_same || older.as_ref().is_some_and(|it| it.id < first - 1)) => {
                Some(Event {
                    id: first - 1,
                    ..event
                })
            }
            NOW => Some(event),
            _ if is_same => older,
            _ => Some(event),
        })
    }

    /// Returns the newest event that is older than `id` and not hidden.
    pub(super) async fn before(&self, mut id: u64) -> Result<Option<Event>> {
        while id > 0
            && let Some(event) = self.event_at(id - 1).await?
        {
            match self.hidden.start_of(event.id) {
                Some(first) => id = first,
                None => return Ok(Some(event)),
            }
        }
        Ok(None)
    }

    /// Returns an event, and whether it is the latest. `null` names the version that was the latest
    /// when versioning was enabled.
    pub(super) async fn find(&self, version: Option<VersionId>) -> Result<Option<(Event, bool)>> {
        let Some(latest) = self.latest().await? else {
            return Ok(None);
        };
        let id = match version {
            None => latest.id,
            Some(VersionId::Revision(id)) => id,
            Some(VersionId::Null) => match self.event_at(self.bucket.enabled_at().await?).await? {
                Some(event) if event.state.is_some() => event.id,
                _ => return Ok(None),
            },
        };
        if id == latest.id {
            return Ok(Some((latest, true)));
        }
        let found = self.before(id.saturating_add(1)).await?;
        Ok(found.filter(|it| it.id == id).map(|it| (it, false)))
    }

    pub(super) async fn object(&self, event: &Event, is_latest: bool) -> Result<Object> {
        let object = if let Some(state) = &event.state {
            let stored = match event.end {
                NOW => stored_for(self.view, event.ino, state).await?,
                end => stored_at(self.view, event.ino, Revision(end - 1)).await?,
            };
            object_of(&state.record, stored.as_deref())?
        } else {
            let row = self.view.get(&keys::log(Revision(event.id))).await?;
            let record: LogRecord = records::decode(row.map(|it| it.bytes).unwrap_or_default())?;
            Object {
                is_delete_marker: true,
                modified: Timestamp(record.time),
                owner: record.actor,
                ..Object::default()
            }
        };
        Ok(Object {
            version: VersionId::Revision(event.id),
            is_latest,
            ..object
        })
    }

    /// Hides `event`, whose visible predecessor is `older`. The range reaches down to `older`, so
    /// that ranges merge and there is at most one between two visible events.
    pub(super) async fn hide(
        &mut self,
        tx: &mut Tx<'_>,
        event: &Event,
        older: Option<&Event>,
        is_latest: bool,
    ) -> Result<()> {
        let last = if is_latest { NOW } else { event.end - 1 };
        let last = self.hidden.hide(older.map_or(0, |it| it.id + 1), last);
        // The range may end with a restored copy of the version. Hide the copy's later states too,
        // because it takes the id of one of them when retention removes its first.
        if !is_latest
            && let Some(copy) = self.event_at(last).await?
            && copy.end != NOW
            && copy.end > last
        {
            self.hidden.hide(last, copy.end - 1);
        }
        self.hidden.save(tx);
        hidden_versions::note(tx, self.path, event.ino, self.parent);
        tx.as_operation(DELETE_VERSION, vec![event.id]);
        Ok(())
    }

    /// Keeps the name and its file unchanged until the commit.
    pub(super) async fn guard(&self, tx: &mut Tx<'_>) -> Result<()> {
        if let Some(entry) = tx.name(self.parent, self.name).await? {
            tx.inode(entry.ino).await?;
        }
        Ok(())
    }

    /// Returns the newest event at or before a revision, even if it is hidden.
    fn event_at(&self, mut at: u64) -> nexus_tree::Compiled<'_, Option<Event>> {
        Box::pin(async move {
            while at > 0
                && let Some(name) = self.name_at(at).await?
            {
                self.bucket.files.caller.check_may_continue()?;
                let mut since = name.since;
                if let Some(DentryRecord { ino, .. }) = name.value.filter(DentryRecord::is_regular)
                {
                    if name.end <= at {
                        return Ok(Some(Event {
                            id: name.end,
                            ino,
                            state: None,
                            end: name.end + 1,
                        }));
                    }
                    match self.state_at(ino, at).await? {
                        // The file was removed after its name was read.
                        None if at == NOW - 1 && self.has_ended(name.since).await? => {
                            tokio::task::yield_now().await;
                            continue;
                        }
                        None => {}
                        Some(state) if state.value.is_none() => since = since.max(state.since),
                        Some(state) => {
                            return self.version_around(&name, ino, state).await.map(Some);
                        }
                    }
                }
                at = since.min(at).saturating_sub(1);
            }
            Ok(None)
        })
    }

    async fn has_ended(&self, since: u64) -> Result<bool> {
        let uncached = View {
            fresh: true,
            ..self.view
        };
        Ok(uncached
            .dentry(self.parent, self.name)
            .await?
            .is_none_or(|now| now.1.0 != since))
    }

    /// Extends a state to all states with the same version, which differ only in their attributes.
    async fn version_around(
        &self,
        name: &Span<DentryRecord>,
        ino: u64,
        mut last: Span<InodeRecord>,
    ) -> Result<Event> {
        let version_of = |state: &Span<InodeRecord>| state.value.as_ref().map(|it| it.version);
        let mut since = last.since;
        while since > name.since
            && let Some(older) = self.state_at(ino, since - 1).await?
            && version_of(&older) == version_of(&last)
        {
            since = older.since;
        }
        while last.end < name.end
            && let Some(newer) = self.state_at(ino, last.end).await?
            && version_of(&newer) == version_of(&last)
        {
            last = newer;
        }
        let revision = Revision(last.since);
        Ok(Event {
            id: since.max(name.since),
            ino,
            end: last.end.min(name.end),
            state: last.value.map(|record| CachedInode { record, revision }),
        })
    }

    /// Returns the newest entry for the name that began at or before a revision.
    async fn name_at(&self, at: u64) -> Result<Option<Span<DentryRecord>>> {
        if let Some((entry, since)) = self.view.dentry(self.parent, self.name).await?
            && since.0 <= at
        {
            return Ok(Some(Span {
                since: since.0,
                end: NOW,
                value: Some(entry),
            }));
        }
        let later = keys::dentry_history_after(self.parent, self.name, Revision(at));
        let mut earlier = KeyRange::prefix(keys::dentry_history(self.parent, self.name));
        earlier.end = later.start.clone();
        match self.ended(Scan::forward(later, 1), at).await? {
            None => self.ended(Scan::backward(earlier, 1), at).await,
            found => Ok(found),
        }
    }

    async fn state_at(&self, ino: u64, at: u64) -> Result<Option<Span<InodeRecord>>> {
        match self.view.inode(ino).await?.filter(|it| it.revision.0 <= at) {
            Some(live) => Ok(Some(Span {
                since: live.revision.0,
                end: NOW,
                value: Some(live.record.clone()),
            })),
            None => {
                self.ended(
                    Scan::forward(keys::inode_history_after(ino, Revision(at)), 1),
                    at,
                )
                .await
            }
        }
    }

    /// Reads one history row, unless its state began after a revision.
    async fn ended<T: prost::Message + Default>(
        &self,
        scan: Scan,
        at: u64,
    ) -> Result<Option<Span<T>>> {
        let Some(row) = self.view.tree.scan(scan).await?.entries.pop() else {
            return Ok(None);
        };
        let ended: Ended = records::decode(row.value.bytes)?;
        let (since, end) = (ended.since, keys::last_number(&row.key));
        let value = ended
            .into_state(Revision(end))
            .ok()
            .map(records::decode)
            .transpose()?;
        Ok((since <= at).then_some(Span { since, end, value }))
    }
}
