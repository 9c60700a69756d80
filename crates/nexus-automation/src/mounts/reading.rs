//! Reads the feed of one mount.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use nexus_api::{ReadLog, ask};
use nexus_dispatch::ZoneClient;
use nexus_dispatch::requests::{Feed, Watch, WatchStart};
use nexus_fs::{At, Change, ChangeKind, FeedPosition, Record, Session};
use nexus_kernel::{Error, Result, Revision};
use nexus_macros::compile_once;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::broadcast::Receiver;

use super::arrival::{self, Arrival};
use super::past::mounts_at;
use super::scope::rebase;
use super::{CLOCK_SKEW, Following, Mark, Mount, entry_of, mounts_in};
use crate::context::{ZoneContext, encode};
use crate::event::is_split;
use crate::position::{Position, gap_before};
use crate::tree::{Question, parsed};

/// A feed that is quiet for this long is closed until its zone changes.
const IDLE: Duration = Duration::from_secs(5);
/// A zone that is restored from a backup may no longer know whom to wake.
const SLEEP_MAX: Duration = Duration::from_secs(900);

/// How far a mount's feed has been read.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Place {
    after: Position,
    /// The cursor in the directory that the change at `after` brought, unless all of it has been read.
    pub cursor: Option<String>,
    /// The path at which the subscriber knows the mount, unless the mount is new or has left the scope.
    pub(super) path: Option<String>,
    pub(super) arrival: Arrival,
}

impl Place {
    pub(super) fn after(revision: u64) -> Self {
        Self {
            after: Position::after(revision),
            ..Self::default()
        }
    }

    /// Passes over the commits up to a revision.
    pub(super) fn skip_to(&mut self, revision: u64) {
        if self.after.revision().0 <= revision {
            (self.after, self.cursor) = (Position::after(revision), None);
        }
    }
}

#[derive(nexus_macros::SendSync)]
pub(crate) struct Reading {
    pub(super) of: Arc<Following>,
    /// The zones on the way to the mount, outermost first.
    pub(super) above: Vec<Mount>,
    pub(super) is_asleep: Arc<AtomicBool>,
    pub mount: Mount,
    /// The path that the mount had at the commit that is being read.
    pub top: String,
    /// The owner's `Session`, in the owner's zone.
    pub files: Session,
    pub place: Place,
}

#[compile_once]
impl Reading {
    /// `all` includes the mounts on the way to this one.
    pub(super) fn new(
        of: &Arc<Following>,
        files: &Session,
        mount: Mount,
        all: &[Mount],
        place: Place,
    ) -> Self {
        let above = all
            .iter()
            .filter(|it| it.via != mount.via && mount.via.starts_with(&it.via));
        Self {
            of: Arc::clone(of),
            above: [Mount::own_zone()]
                .into_iter()
                .chain(above.cloned())
                .collect(),
            is_asleep: Arc::default(),
            top: mount.path.clone(),
            mount,
            files: files.clone(),
            place,
        }
    }

    pub(crate) fn context(&self) -> &ZoneContext {
        &self.of.context
    }

    /// Returns a client that acts as the owner, with the paths of the mounted directory.
    pub(crate) fn zone(&self) -> Result<ZoneClient> {
        let tree = self.context().client(&self.files)?;
        Ok(tree.via(self.mount.via.clone()))
    }

    /// Asks the mounted zone, wherever its mount point is now.
    pub(crate) async fn ask(&self, question: Question) -> Result<Value> {
        let tree = self.context().client(&self.files)?;
        self.mount.ask(&tree, question).await
    }

    /// See [`MountFeeds::note_arrival`](super::MountFeeds::note_arrival).
    pub(crate) fn note_arrival(&self, directory: &str) {
        self.of.arrived.lock().insert(directory.to_owned());
    }

    /// Returns whether a change was passed on before the feed was opened.
    pub(crate) fn has_passed(&self, record: &Record, change: &Change) -> bool {
        let own = FeedPosition::within(record.revision, change.sequence);
        let reached = FeedPosition::from(self.place.after);
        own < reached || own == reached && self.place.cursor.is_none()
    }

    /// Passes on the events of a change. With a cursor, more of them will follow.
    pub(crate) async fn emit(
        &mut self,
        record: &Record,
        change: &Change,
        cursor: Option<String>,
        events: Vec<Value>,
    ) -> Result<()> {
        let after = FeedPosition::within(record.revision, change.sequence).into();
        let place = Place {
            after,
            cursor,
            ..self.place.clone()
        };
        self.advance(place, events).await
    }

    async fn skip_to(&mut self, revision: u64) -> Result<()> {
        let mut place = self.place.clone();
        (place.after, place.cursor) = (Position::after(revision), None);
        self.advance(place, Vec::new()).await
    }

    async fn advance(&mut self, place: Place, events: Vec<Value>) -> Result<()> {
        let mark = Mark {
            entry: entry_of(&self.of.id, &self.mount.id()),
            place: encode(&place),
        };
        let sent = self.of.events.send((mark, events)).await;
        self.place = place;
        sent.map_err(|_| Error::unavailable("the automation has stopped"))
    }

    async fn open(&self, after: Revision) -> Result<Box<dyn Feed>> {
        let mut watch = Watch::default();
        (watch.query.start, watch.query.durable) = (WatchStart::from(after), true);
        self.zone()?.call(watch).await
    }

    async fn resume(&mut self) -> Result<Box<dyn Feed>> {
        // A commit is read whole, because its later changes decide what the earlier ones mean.
        let after = FeedPosition::from(self.place.after).whole_until();
        let (oldest, gap) = match self.open(after).await {
            Ok(feed) => return Ok(feed),
            Err(error) => gap_before(error)?,
        };
        *self.of.gap.lock() = Some(format!("in {}, {gap}", self.mount.path));
        self.skip_to(oldest.0).await?;
        self.open(oldest).await
    }

    /// Reads until the feed fails, or the mount is moved.
    pub(super) async fn read(&mut self) -> Result<()> {
        self.pass_on_arrival().await?;
        loop {
            // Opened first, because a feed notices only the moves after that.
            let feed = self.resume().await?;
            if self.has_moved().await? {
                return Ok(());
            }
            let (zone, mut calls) = self.read_until_quiet(feed).await?;
            self.is_asleep.store(true, Relaxed);
            let woken = async { while calls.recv().await.is_ok_and(|from| from != zone) {} };
            _ = tokio::time::timeout(SLEEP_MAX, woken).await;
            self.is_asleep.store(false, Relaxed);
        }
    }

    /// Reads the changes so far of a mount that has left the scope.
    pub(super) async fn drain(&mut self) -> Result<()> {
        self.pass_on_arrival().await?;
        // With a path, the mount is drained again after a restart.
        self.place.path = Some(self.mount.path.clone());
        self.advance(self.place.clone(), Vec::new()).await?;
        let after = FeedPosition::from(self.place.after).whole_until();
        let end = parsed(self.ask(Question::Revision).await?)?;
        let mut request = ask!(ReadLog {
            since: Some(At::Revision(after).to_string().into()),
            until: Some(At::Revision(Revision(end)).to_string().into()),
            in_parts: true,
        });
        loop {
            let page = self.zone()?.call(request.clone()).await?;
            for record in page.records {
                self.pass_on(Record::try_from(record)?, true).await?;
            }
            request.cursor = page.next;
            if request.cursor.is_none() {
                self.place.path = None;
                return self.skip_to(end).await;
            }
        }
    }

    async fn has_moved(&self) -> Result<bool> {
        let tree = self.context().client(&self.files)?;
        for (depth, zone) in self.above.iter().enumerate() {
            let next = self.above.get(depth + 1).unwrap_or(&self.mount);
            let inside = mounts_in(tree.clone().via(zone.via.clone())).await?;
            let found = inside
                .iter()
                .find(|(it, _)| it.via.last() == next.via.last());
            if found.is_none_or(|(it, _)| zone.outer(&it.path) != next.path) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the name of the mounted zone once it has promised to wake this one, and the calls to wait for.
    async fn read_until_quiet(
        &mut self,
        mut feed: Box<dyn Feed>,
    ) -> Result<(String, Receiver<String>)> {
        let of = Arc::clone(&self.of);
        loop {
            let batch = feed.next_within(IDLE).await?;
            let after = feed.position().whole_until().0;
            if let Some(batch) = batch {
                for record in batch.into_records() {
                    self.pass_on(record, false).await?;
                }
            } else if let Some(waking) = of.context.means.waking.get() {
                let (calls, follower) = (waking.calls.subscribe(), of.context.name.clone());
                let answer = self.ask(Question::Wake { follower, after }).await;
                if let Ok(Some((zone, reached))) = answer.and_then(parsed::<Option<(String, u64)>>)
                {
                    if Position::after(reached) != self.place.after {
                        self.skip_to(reached).await?;
                    }
                    return Ok((zone, calls));
                }
            }
            if Position::after(after).is_far_from(self.place.after) {
                self.skip_to(after).await?;
            }
        }
    }

    /// If the mount has come to its path with a move or a restore, passes on the files that it had then.
    async fn pass_on_arrival(&mut self) -> Result<()> {
        let Some(since) = self.place.arrival.look_since else {
            return Ok(());
        };
        let (tree, mut place) = (self.context().client(&self.files)?, self.place.clone());
        let found = arrival::find(&tree, &self.above, &self.mount, since).await?;
        if let Some((record, change)) = found {
            let skew = if change.kind == ChangeKind::DirCreate {
                CLOCK_SKEW
            } else {
                0
            };
            let mut is_new = record.time.0 - skew != place.arrival.time;
            if is_new {
                place.arrival.time = record.time.0 - skew;
                place.arrival.from = change.old_path.clone().or(place.path.clone());
                place.arrival.cursor = None;
            }
            while std::mem::take(&mut is_new) || place.arrival.cursor.is_some() {
                let cursor = place.arrival.cursor.take();
                let page = self.of.subscriber.arrived(self, &record, &change, cursor);
                let (events, next) = page.await?;
                place.arrival.cursor = next;
                self.advance(place.clone(), events).await?;
            }
        }
        (place.path, place.arrival.look_since) = (Some(self.mount.path.clone()), None);
        self.advance(place, Vec::new()).await
    }

    /// Passes on a commit with the paths that it had in the owner's zone, if it had any.
    async fn pass_on(&mut self, mut record: Record, has_left: bool) -> Result<()> {
        let of = Arc::clone(&self.of);
        let mut kinds = record.changes.iter().map(|change| change.kind);
        if kinds.any(|kind| kind == ChangeKind::DirCreate || kind.is_of_a_tree()) {
            of.may_have_changed.store(true, Relaxed);
        }
        if !is_split(&record)
            && let Some(top) = self.path_at(record.time.0, has_left).await?
        {
            rebase(&mut record, &top);
            self.top = top;
            of.subscriber.read(self, &record).await?;
        }
        Ok(())
    }

    /// Returns the path that the mount had at a time, unless it was a border that the scope did not cross.
    async fn path_at(&self, time: i64, has_left: bool) -> Result<Option<String>> {
        let assumed = match time > self.place.arrival.time {
            true if !has_left => return Ok(Some(self.mount.path.clone())),
            true => Some(&self.mount.path),
            false => self.place.arrival.from.as_ref(),
        };
        let (tree, mut zone) = (self.context().client(&self.files)?, Mount::own_zone());
        while zone.via != self.mount.via {
            let mut inside = mounts_at(&tree, &zone, time).await?.into_iter();
            match inside.find(|(it, _)| self.mount.via.starts_with(&it.via)) {
                Some((next, is_subzone)) if is_subzone || self.of.scope.crosses(&next.path) => {
                    zone = next;
                }
                Some(_) => return Ok(None),
                // The clocks of the zones differ, or that state cannot be read.
                None => return Ok(assumed.cloned()),
            }
        }
        Ok(Some(zone.path))
    }
}
