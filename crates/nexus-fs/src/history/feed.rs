//! The change feed, which delivers each commit once, in order, as it happens.
//!
//! The feed reads the operation log forwards, so there is no second copy to keep consistent. It is
//! pull-based: a [`Feed`] holds a position and reads the commits after it on request, so a slow
//! reader delays nobody else. Readers that have caught up share the work of one task (see `tail`).

use std::sync::Arc;
use std::time::Duration;

use futures::stream::BoxStream;
use futures::{StreamExt, TryFutureExt};
use nexus_kernel::{Error, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::Action;
use nexus_service_api::reviews::REVIEWS;
use nexus_tree::types::feed::Segment;
use tokio::time::Instant;

use crate::history::log::{ChangeKind, Record};
use crate::path::shown;
use crate::session::Session;
use crate::shared::Shared;
use crate::types::Ino;

mod cursors;
mod filter;
mod reading;
mod slots;
mod subscription;
pub(crate) mod tail;
mod visibility;

pub(crate) use cursors::check_row;
pub use cursors::{
    CURSOR_NAME_BYTES_MAX, CURSORS_LIMIT_MAX, CURSORS_MAX, CursorName, CursorOwner, CursorPage,
    FeedCursor,
};
pub use filter::FEED_PATTERNS_MAX;
pub use nexus_api::FeedPosition;
pub use nexus_tree::types::feed::FeedBatch;
pub use slots::FEEDS_SHARE;
pub(crate) use subscription::run;

use filter::Filter;
use subscription::Reader;
use tail::Found;

/// How often an idle feed checks that its credential is still valid and that the store has no
/// commits that the shared reader has missed. A busy feed checks its credential on every read.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Selects the changes that a feed delivers and where it starts. An empty field filters nothing.
#[derive(Clone, Debug, Default)]
pub struct FeedQuery {
    /// Selects changes whose new or old path matches one of these globs, or is below a directory
    /// that one of them names. A directory that was deleted, moved or copied also matches if it
    /// contains a pattern's base directory. At most [`FEED_PATTERNS_MAX`] patterns are allowed.
    pub patterns: Vec<String>,
    /// Only changes of these kinds.
    pub kinds: Vec<ChangeKind>,
    /// Only changes by this actor, written as `kind:id`.
    pub actor: Option<String>,
    /// Only changes in this session.
    pub session: Option<String>,
    /// The expected zone. A feed delivers only the caller's zone, so any other name is refused.
    pub zone: Option<String>,
    /// Where the feed starts.
    pub start: FeedStart,
    /// Delivers only durable changes, so that a power loss cannot revert a delivered change. This
    /// costs a flush when the writers did not wait for durability themselves.
    pub durable: bool,
}

/// Where a feed starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum FeedStart {
    /// At the next commit.
    #[default]
    Now,
    /// After the given position.
    After(FeedPosition),
    /// At the stored position of a cursor.
    Cursor(CursorName),
}

impl From<Revision> for FeedStart {
    /// Starts after the last change of the commit with this revision.
    fn from(revision: Revision) -> Self {
        Self::After(revision.into())
    }
}

/// The changes of a zone that are visible to one caller, starting at a position.
///
/// The feed is pull-based: changes are read, and use memory, only when they are requested.
pub struct Feed {
    session: Session,
    filter: Filter,
    durable: bool,
    has_reviews: bool,
    position: FeedPosition,
    reader: Reader,
}

#[compile_once]
impl Session {
    /// Opens the change feed.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for a malformed pattern or a position in the future. `NotFound`, with the
    /// fact `oldest_readable`, if retention has removed the changes after the position.
    /// `PermissionDenied` for a zone other than the caller's. `LimitExceeded` for too many
    /// patterns, or too many open feeds in the zone or for the caller's key. Also the errors of
    /// [`cursor`](Self::cursor).
    pub async fn feed(&self, query: FeedQuery) -> Result<Feed> {
        self.caller
            .permit(Action::Stat, "/", &[Ino::ROOT.0])
            .await?;
        self.check_zone(query.zone.as_deref())?;
        let filter = Filter::new(self, &query).await?;
        let reader = Reader::new(self)?;
        let position = match query.start {
            FeedStart::Now => self.zone.revision().await?.into(),
            FeedStart::After(position) => position,
            FeedStart::Cursor(name) => self.cursor(&name).await?.position,
        };
        self.zone.check_position(position).await?;
        Ok(Feed {
            session: self.clone(),
            filter,
            durable: query.durable,
            has_reviews: false,
            position,
            reader,
        })
    }

    /// Waits for a commit after a revision, and returns the newest revision. Unlike a feed, it does not
    /// keep an idle zone open.
    ///
    /// # Errors
    ///
    /// Any error from the metastore.
    #[doc(hidden)]
    pub async fn wait_for_commit(&self, after: Revision) -> Result<Revision> {
        self.zone.metastore.changed(after).await
    }

    fn check_zone(&self, zone: Option<&str>) -> Result<()> {
        let own = &self.caller.context.principal.zone;
        match zone {
            Some(zone) if zone != own => Err(Error::denied(
                "a key can open only the change feed of its own zone; use a key of the \
                 requested zone",
            )
            .with("zone", shown(zone))),
            _ => Ok(()),
        }
    }

    /// Opens a [`feed`](Self::feed) and returns it as a stream of commits. The stream ends only
    /// with an error or when it is dropped.
    #[must_use]
    pub fn watch(&self, query: FeedQuery) -> BoxStream<'static, Result<Record>> {
        let session = self.clone();
        let opened = async move { session.feed(query).await.map(Feed::records) };
        opened.try_flatten_stream().boxed()
    }
}

/// Returns whether a commit stored the event of a proposal. Such a commit changes no file.
fn is_review(record: &Record) -> bool {
    !record.service_rows.is_empty() && record.operation.as_deref() == Some(REVIEWS.name)
}

#[compile_once]
impl Feed {
    /// Also delivers the commits that store the events of proposals, whatever the query and the caller's
    /// permissions. The reader must decide who learns of them.
    #[doc(hidden)]
    #[must_use]
    pub fn with_reviews(mut self) -> Self {
        self.has_reviews = true;
        self
    }

    /// Returns the feed's position. Every change up to it has been delivered or filtered out.
    #[must_use]
    pub fn position(&self) -> FeedPosition {
        self.position
    }

    /// Waits for at least one change and returns the next batch.
    ///
    /// # Errors
    ///
    /// `Unauthenticated` if the credential has expired or was revoked. `NotFound`, with the fact
    /// `oldest_readable`, if retention has removed changes that the feed has not read yet. Errors
    /// from the store are passed on.
    ///
    /// # Cancel safety
    ///
    /// The future can be dropped at any time. The next call returns the changes that were missed.
    pub async fn next(&mut self) -> Result<FeedBatch> {
        loop {
            if let Some(batch) = self.next_within(LOOK_EVERY).await? {
                return Ok(batch);
            }
        }
    }

    /// Returns the next batch of changes, waiting up to `wait` for one. Returns `None` if no change
    /// arrives in time, or if the time was spent reading a part of the log in which nothing
    /// matched. In that case [`position`](Self::position) has advanced.
    ///
    /// # Errors
    ///
    /// The same as [`next`](Self::next).
    ///
    /// # Cancel safety
    ///
    /// The same as [`next`](Self::next).
    pub async fn next_within(&mut self, wait: Duration) -> Result<Option<FeedBatch>> {
        let until = Instant::now() + wait;
        while let Some(segment) = self.read(until).await? {
            let batch = self.batch_of(segment).await?;
            let (end, is_empty) = (batch.position().revision, batch.records().is_empty());
            if self.durable && !is_empty {
                self.session.zone.make_durable(end).await?;
            }
            self.position = self.position.max(end.into());
            if !is_empty {
                return Ok(Some(batch));
            }
            if Instant::now() >= until + LOOK_EVERY {
                return Ok(None);
            }
        }
        Ok(None)
    }

    /// Turns the feed into a stream of commits, which ends only with an error or when it is
    /// dropped.
    #[must_use]
    pub fn records(mut self) -> BoxStream<'static, Result<Record>> {
        let stream = async_stream::try_stream! {
            loop {
                for record in self.next().await?.into_records() {
                    yield record;
                }
            }
        };
        stream.boxed()
    }

    /// Returns the commits after the position. Waits for one up to `until`, as long as the caller's
    /// credential stays valid.
    async fn read(&mut self, until: Instant) -> Result<Option<Arc<Segment>>> {
        let after = self.position.whole_until();
        loop {
            self.session
                .caller
                .permit(Action::Stat, "/", &[Ino::ROOT.0])
                .await?;
            match self.reader.find(after) {
                Found::Segment(segment) => return Ok(Some(segment)),
                Found::Behind => return self.stored(after).await.map(Some),
                Found::AtEnd => {}
            }
            let left = until.saturating_duration_since(Instant::now());
            let more = tokio::time::timeout(left.min(LOOK_EVERY), self.reader.more(after));
            if more.await.is_ok() {
                continue;
            }
            // The shared reader may not have put the newest commits into the ring yet.
            if self.session.zone.revision().await? > after {
                return self.stored(after).await.map(Some);
            }
            if left.is_zero() {
                return Ok(None);
            }
        }
    }

    async fn stored(&self, after: Revision) -> Result<Arc<Segment>> {
        let zone = &self.session.zone;
        let newest = zone.revision().await?;
        zone.own_segment(after, newest).await.map(Arc::new)
    }

    /// Returns the changes of a segment that follow the position, are visible and match the filter.
    async fn batch_of(&self, segment: Arc<Segment>) -> Result<FeedBatch> {
        let sees_all = self.session.sees_all().await?;
        let first = segment.records.first();
        let is_new = first.is_none_or(|record| self.position.is_before(record.revision, 0));
        let is_wanted = || self.has_reviews || !segment.records.iter().any(is_review);
        if sees_all && is_new && self.filter.is_open() && is_wanted() {
            return Ok(FeedBatch::new(segment, None));
        }
        let mut part = Vec::new();
        for record in &segment.records {
            part.extend(self.part_of(record, sees_all).await?);
        }
        Ok(FeedBatch::new(segment, Some(part)))
    }

    async fn part_of(&self, record: &Record, sees_all: bool) -> Result<Option<Record>> {
        if is_review(record) {
            let is_wanted = self.has_reviews && self.position.is_before(record.revision, 0);
            return Ok(is_wanted.then(|| record.clone()));
        }
        if !self.filter.accepts_author(record) {
            return Ok(None);
        }
        // Filter by path before cloning. A caller sees a change only at its new or old path, so
        // this drops nothing that would pass later, and copies little that would not.
        let changes = record.changes.iter().filter(|change| {
            self.position.is_before(record.revision, change.sequence)
                && self.filter.accepts_path(change)
        });
        let changes: Vec<_> = changes.cloned().collect();
        if changes.is_empty() {
            return Ok(None);
        }
        let record = record.with_changes(changes);
        let seen = match sees_all {
            true => Some(record),
            false => self.session.visible_part(record).await?,
        };
        let asked_for = seen.map(|mut record| {
            let filter = &self.filter;
            let passes = |change: &_| filter.accepts_path(change) && filter.accepts_kind(change);
            record.changes.retain(passes);
            record
        });
        Ok(asked_for.filter(|record| !record.changes.is_empty()))
    }
}

impl Shared {
    /// Refuses a position that is in the future or whose changes retention has removed.
    async fn check_position(&self, position: FeedPosition) -> Result<()> {
        self.check_reached(position.revision).await?;
        self.check_kept(position.whole_until())
    }
}
