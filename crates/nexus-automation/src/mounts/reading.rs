//! Reads the feed of one mount.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use nexus_dispatch::requests::{Feed, Watch, WatchStart};
use nexus_fs::{Change, ChangeKind, FeedPosition, Record, Session};
use nexus_kernel::{Error, Result, Revision};
use nexus_macros::compile_once;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Following, Mark, Mount, entry_of};
use crate::context::{ZoneContext, encode};
use crate::event::is_split;
use crate::position::{Position, gap_before};

const IDLE: Duration = Duration::from_secs(5);

/// How far a mount's feed has been read.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Place {
    after: Position,
    /// The cursor in the directory that the change at `after` brought, unless all of it has been read.
    pub cursor: Option<String>,
}

impl Place {
    pub(super) fn after(revision: u64) -> Self {
        Self {
            after: Position::after(revision),
            cursor: None,
        }
    }
}

#[derive(nexus_macros::SendSync)]
pub(crate) struct Reading {
    pub(super) of: Arc<Following>,
    pub mount: Mount,
    /// The owner's `Session`, in the owner's zone.
    pub files: Session,
    pub place: Place,
}

#[compile_once]
impl Reading {
    pub(crate) fn context(&self) -> &ZoneContext {
        &self.of.context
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
        self.advance(Place { after, cursor }, events).await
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
        let zone = self
            .context()
            .client(&self.files)?
            .via(self.mount.via.clone());
        zone.call(watch).await
    }

    /// Reads until the feed fails, as it also does when the mount is moved.
    pub(super) async fn read(&mut self) -> Result<()> {
        // A commit is read whole, because its later changes decide what the earlier ones mean.
        let after = FeedPosition::from(self.place.after).whole_until();
        let mut feed = match self.open(after).await {
            Ok(feed) => feed,
            Err(error) => {
                let (oldest, gap) = gap_before(error)?;
                *self.of.gap.lock() = Some(format!("in {}, {gap}", self.mount.path));
                self.advance(Place::after(oldest.0), Vec::new()).await?;
                self.open(oldest).await?
            }
        };
        let of = Arc::clone(&self.of);
        loop {
            let records = match feed.next_within(IDLE).await? {
                Some(batch) => batch.into_records(),
                None => Vec::new(),
            };
            for mut record in records {
                self.rewrite(&mut record);
                if !is_split(&record) {
                    of.subscriber.read(self, &record).await?;
                }
            }
            let reached = Place::after(feed.position().whole_until().0);
            if reached.after.is_far_from(self.place.after) {
                self.advance(reached, Vec::new()).await?;
            }
        }
    }

    fn rewrite(&self, record: &mut Record) {
        for change in &mut record.changes {
            if matches!(change.kind, ChangeKind::DirCreate | ChangeKind::DirRename) {
                self.of.may_have_changed.store(true, Relaxed);
            }
            let paths = change.old_path.iter_mut().chain([&mut change.path]);
            for path in paths.filter(|path| path.starts_with('/')) {
                *path = self.mount.outer(path);
            }
        }
    }
}
