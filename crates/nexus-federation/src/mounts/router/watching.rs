//! Sends a watch to the zone that its patterns are in, and keeps it going when that zone is split.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nexus_api::{At, FeedPosition};
use nexus_dispatch::requests::{Feed, FeedBatch, Watch, WatchQuery, WatchStart};
use nexus_dispatch::{AnyRequest, Caller};
use nexus_kernel::{Error, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_types::Record;
use nexus_types::feed::Segment;
use tokio::time::Instant;

use super::Router;
use crate::mounts::entrance::check_watch;
use crate::mounts::globs;
use crate::mounts::space::Point;

/// How soon a watch in a zone with mounts notices a split that its filters hide.
const LOOK_EVERY: Duration = Duration::from_secs(1);

#[compile_once]
impl Router {
    /// A watch follows one zone, so that its positions are the revisions of that zone.
    pub(super) async fn watch(&self, caller: &Caller, watch: Watch) -> Result<Box<dyn Feed>> {
        let (who, query) = (&caller.context, watch.query.clone());
        let is_own_zone = watch
            .zone
            .as_ref()
            .is_none_or(|zone| *zone == who.principal.zone);
        let mut reached = Vec::new();
        if is_own_zone && self.has_mounts_for(who) {
            // Listed first, so that a split in between is not mistaken for a mount below the patterns.
            reached = self.reached_by(who, &query.patterns).await?;
            if let Some((point, inner)) = self.mount_of(who, &query.patterns).await? {
                return self.watch_beyond(caller, query, point, inner).await;
            }
        }
        let inner = self.watch_here(caller, watch).await?;
        self.left_out
            .extend(reached.iter().map(|it| it.path.clone()));
        Ok(Box::new(OwnFeed {
            position: inner.position(),
            inner,
            opened: Some(Opened {
                router: Self::new(Arc::clone(&self.space)),
                caller: caller.clone(),
                query,
                named: reached.iter().map(|it| it.mount.ino).collect(),
                checked: None,
            }),
            unchecked: None,
        }))
    }

    fn has_mounts_for(&self, who: &Context) -> bool {
        let state = &self.space.site().state;
        state.has_mounts() || state.root_of(who).is_some()
    }

    async fn watch_here(&self, caller: &Caller, watch: Watch) -> Result<Box<dyn Feed>> {
        let answer = self.space.own().dispatch(caller, AnyRequest::new(watch));
        Ok(answer.await?.into_inner())
    }

    /// Returns the mount that all patterns are in, and the patterns below it.
    async fn mount_of(
        &self,
        who: &Context,
        patterns: &[String],
    ) -> Result<Option<(Point, Vec<String>)>> {
        let (mut found, mut inner, mut is_spread) = (None::<Point>, Vec::new(), false);
        for glob in patterns {
            let start = globs::start_of(glob);
            match self.mount_on(who, &start, true).await? {
                Some((point, rest)) => {
                    is_spread |= found.is_some_and(|other| other.mount.ino != point.mount.ino);
                    inner.push(globs::within(&rest, &globs::remainder(glob, "/", &start)));
                    found = Some(point);
                }
                None => is_spread = true,
            }
        }
        match found {
            Some(point) if is_spread => Err(point.across(
                "the patterns are in different zones, and a watch follows one zone; watch each \
                 separately, or use `nexus watch --mounts`",
            )),
            found => Ok(found.map(|point| (point, inner))),
        }
    }

    /// Returns the root, or for a guest the mounted directory.
    pub(super) async fn top_of_caller(&self, who: &Context) -> Result<String> {
        match who.principal.guest() {
            Some(guest) => {
                self.space
                    .site()
                    .state
                    .mounted_directory(guest.directory)
                    .await
            }
            None => Ok("/".to_owned()),
        }
    }

    /// Returns the mount points in which the patterns may select something.
    async fn reached_by(&self, who: &Context, patterns: &[String]) -> Result<Vec<Point>> {
        let top = self.top_of_caller(who).await?;
        let (_, mut points) = self.below(who, &top, &At::latest()).await?;
        points.retain(|point| globs::may_reach(patterns, &point.path));
        Ok(points)
    }

    /// The revisions of a subzone continue those of its parent, so one position is valid for both.
    async fn watch_beyond(
        &self,
        caller: &Caller,
        query: WatchQuery,
        point: Point,
        patterns: Vec<String>,
    ) -> Result<Box<dyn Feed>> {
        let (mut beyond, mut earlier) = (
            WatchQuery {
                patterns,
                ..query.clone()
            },
            None,
        );
        if let Some(split) = point.mount.split.filter(|_| point.mount.is_subzone())
            && let WatchStart::After(start) = query.start
        {
            let until = Revision(split.revision);
            let copied = until.max(Revision(split.copied_until));
            beyond.start = WatchStart::After(start.max(copied.into()));
            if start.whole_until() < until {
                earlier = Some((
                    self.watch_here(caller, Watch { query, zone: None }).await?,
                    until,
                ));
            }
        }
        let request = AnyRequest::new(Watch {
            query: beyond,
            zone: None,
        });
        check_watch(&request)?;
        let answer = point.dispatch(caller, request).await?;
        let later = self.part(self.guarded(&caller.context, point, answer)?);
        Ok(Box::new(Continued { earlier, later }))
    }
}

/// Returns the commits of a batch up to a revision, if there are any.
fn cut(batch: FeedBatch, after: FeedPosition, until: Revision) -> Option<FeedBatch> {
    let (until, mut records) = (until.min(batch.position().revision), batch.into_records());
    records.retain(|record| record.revision <= until);
    let segment = Arc::new(Segment::new(after.whole_until(), until, records));
    (!segment.records.is_empty()).then(|| FeedBatch::new(segment, None))
}

/// The feed of a mounted directory, after what is left of its changes from before its split.
struct Continued {
    earlier: Option<(Box<dyn Feed>, Revision)>,
    later: Box<dyn Feed>,
}

#[async_trait]
impl Feed for Continued {
    fn position(&self) -> FeedPosition {
        match &self.earlier {
            Some((feed, until)) => feed.position().min((*until).into()),
            None => self.later.position(),
        }
    }

    async fn next_within(&mut self, wait: Duration) -> Result<Option<FeedBatch>> {
        while let Some((feed, until)) = &mut self.earlier {
            let after = feed.position();
            if after.whole_until() >= *until {
                self.earlier = None;
            } else if let Some(batch) = feed.next_within(Duration::ZERO).await?
                && let Some(batch) = cut(batch, after, *until)
            {
                return Ok(Some(batch));
            }
        }
        self.later.next_within(wait).await
    }
}

/// A feed of the router's own zone. It follows its patterns into a new subzone that has all of them,
/// and ends before it would pass over any other new subzone.
struct OwnFeed {
    inner: Box<dyn Feed>,
    position: FeedPosition,
    /// `None` once the feed has moved to a subzone.
    opened: Option<Opened>,
    /// A batch that was read by a call that was cancelled during the check.
    unchecked: Option<FeedBatch>,
}

struct Opened {
    router: Router,
    caller: Caller,
    query: WatchQuery,
    /// The mount points that the response has named as left out.
    named: Vec<u64>,
    /// The state of the roles and directories at which there was no new subzone.
    checked: Option<(Revision, Option<u64>)>,
}

#[compile_once]
impl Opened {
    /// Returns the feed with which to continue from `position`, if a subzone now has the patterns.
    async fn successor(&mut self, position: FeedPosition) -> Result<Option<Box<dyn Feed>>> {
        let (router, who) = (&self.router, &self.caller.context);
        let state = &router.space.site().state;
        let stamp = (!state.is_splitting())
            .then(|| state.shares.stamp().ok())
            .flatten();
        if stamp.is_some() && stamp == self.checked {
            return Ok(None);
        }
        let mut reached = router.reached_by(who, &self.query.patterns).await?;
        reached.retain(|it| it.mount.is_subzone() && !self.named.contains(&it.mount.ino));
        let Some(new) = reached.pop() else {
            self.checked = stamp;
            return Ok(None);
        };
        // A stored cursor must not be advanced to a revision of another zone.
        if !matches!(self.query.start, WatchStart::Cursor(_))
            && let Ok(Some((point, inner))) = router.mount_of(who, &self.query.patterns).await
        {
            let start = match point.mount.split {
                Some(split) if position.revision.0 <= split.revision => WatchStart::After(position),
                _ => WatchStart::Now,
            };
            let query = WatchQuery {
                start,
                ..self.query.clone()
            };
            let feed = router
                .watch_beyond(&self.caller, query, point, inner)
                .await?;
            if router.left_out.take().is_empty() {
                return Ok(Some(feed));
            }
        }
        Err(Error::unavailable(
            "a watched directory became a subzone; resume with `nexus watch` or /api/v2/mounts/watch, \
             which follow it, or resume here without it",
        )
        .with(Record::SPLIT, true)
        .with("path", new.path)
        .with("after", position))
    }
}

#[async_trait]
impl Feed for OwnFeed {
    fn position(&self) -> FeedPosition {
        self.position
    }

    fn is_of_own_zone(&self) -> bool {
        self.inner.is_of_own_zone()
    }

    async fn next_within(&mut self, wait: Duration) -> Result<Option<FeedBatch>> {
        let begun = Instant::now();
        let left = || wait.saturating_sub(begun.elapsed());
        while let Some(opened) = &mut self.opened {
            if self.unchecked.is_none() {
                let points = opened.router.space.site().state.zone.mount_points();
                self.unchecked = if points.is_empty() {
                    tokio::select! {
                        biased;
                        batch = self.inner.next_within(left()) => batch?,
                        () = points.until_any() => continue,
                    }
                } else {
                    self.inner.next_within(left().min(LOOK_EVERY)).await?
                };
            }
            let is_splitting = opened.router.space.is_splitting();
            if opened.router.space.site().state.has_mounts()
                && let Some(feed) = opened.successor(self.position).await?
            {
                (self.inner, self.opened, self.unchecked) = (feed, None, None);
                break;
            }
            let (mut batch, after) = (self.unchecked.take(), self.position);
            if !is_splitting {
                self.position = self.inner.position();
            } else if let Some(last) = batch.as_ref().and_then(|it| it.records().last()) {
                // The revisions after the last change may come to belong to the subzone.
                let until = last.revision;
                (batch, self.position) = (batch.and_then(|it| cut(it, after, until)), until.into());
            }
            if batch.is_some() || left().is_zero() {
                return Ok(batch);
            }
        }
        let batch = self.inner.next_within(left()).await?;
        self.position = self.inner.position();
        Ok(batch)
    }
}
