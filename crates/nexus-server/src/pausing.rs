//! Pauses the forwarded watches of a quiet zone, and announces the zone's next commit through the
//! cache store. However many watches are paused, the leader keeps one feed open for them.
//!
//! The member that forwards a watch offers to wait. The leader then ends the response of a quiet
//! watch with its position, and the [gateway](crate::gateway) of that member resumes from there.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use axum::body::Body;
use axum::response::Response;
use http::header::TRAILER;
use http::{HeaderMap, HeaderName};
use http_body_util::BodyExt;
use nexus_api::FeedPosition;
use nexus_app::ServedZone;
use nexus_dispatch::requests::{Feed, FeedBatch, Watch, WatchStart};
use nexus_kernel::{Result, Revision};
use nexus_service_api::Context;
use nexus_store_api::CacheStore;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::shared::Shared;

/// In a request, the offer to wait. In its response, the channel on which commits are announced.
pub(crate) const CHANNEL: HeaderName = HeaderName::from_static("x-nexus-channel");
/// The trailer that holds the position of a paused watch.
pub(crate) const PAUSED_AT: HeaderName = HeaderName::from_static("x-nexus-paused-at");
/// A paused watch is resumed after this time, so that its credential is checked again.
pub(crate) const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The revision is announced this often, so that a subscriber notices when messages are lost.
pub(crate) const ANNOUNCE_EVERY: Duration = Duration::from_millis(500);
/// A watch is paused when its zone has had no commit for this long.
const QUIET: Duration = Duration::from_secs(2);

/// A member's use of the cache store that all members share.
pub(crate) struct Announcer {
    pub cache: Arc<dyn CacheStore>,
    member: String,
    /// Until when watches may be paused, by channel and by the revision at which they wait.
    awaited: Mutex<HashMap<(String, Revision), Instant>>,
}

impl Announcer {
    pub(crate) fn new(cache: Arc<dyn CacheStore>, member: String) -> Self {
        Self {
            cache,
            member,
            awaited: Mutex::default(),
        }
    }

    /// Announces the zone's revision until it differs from `at`.
    fn await_commit(self: &Arc<Self>, zone: &Shared, at: Revision) {
        let key = (self.channel_of(zone), at);
        if self
            .awaited
            .lock()
            .insert(key.clone(), Instant::now() + PAUSE_MAX + QUIET)
            .is_some()
        {
            return;
        }
        let (this, zone) = (Arc::clone(self), zone.clone());
        tokio::spawn(async move {
            if let Err(error) = zone.until_closing(this.announce(&zone, &key)).await {
                tracing::debug!(%error, "stopped announcing a zone's revision; its watches will resume");
            }
            this.awaited.lock().remove(&key);
        });
    }

    fn channel_of(&self, zone: &ServedZone) -> String {
        format!("commits/{}/{}", self.member, zone.app.zone_id)
    }

    async fn announce(&self, zone: &Shared, key: &(String, Revision)) -> Result<()> {
        let ((channel, at), mut watch) = (key, Watch::default());
        watch.query.start = WatchStart::After((*at).into());
        let mut feed = zone.client(Context::system()).call(watch).await?;
        while feed.position().revision == *at && self.awaited.lock()[key] > Instant::now() {
            feed.next_within(ANNOUNCE_EVERY).await?;
            self.cache
                .publish(channel, feed.position().revision.0.to_string().into())
                .await;
        }
        Ok(())
    }
}

/// The extension of a request whose watch may be paused.
#[derive(Clone)]
pub(crate) struct Pause(Arc<State>);

struct State {
    announcer: Arc<Announcer>,
    channel: OnceLock<String>,
    at: OnceLock<FeedPosition>,
}

impl Pause {
    pub(crate) fn new(announcer: Arc<Announcer>) -> Self {
        Self(Arc::new(State {
            announcer,
            channel: OnceLock::new(),
            at: OnceLock::new(),
        }))
    }

    /// Adds the channel to the response, and the position to its end if the watch is paused.
    pub(crate) fn mark(self, mut answer: Response) -> Response {
        let Some(Ok(channel)) = self.0.channel.get().map(TryInto::try_into) else {
            return answer;
        };
        answer
            .headers_mut()
            .extend([(CHANNEL, channel), (TRAILER, PAUSED_AT.into())]);
        let trailers = async move {
            let at = self.0.at.get()?.to_string().try_into().ok()?;
            Some(Ok(HeaderMap::from_iter([(PAUSED_AT, at)])))
        };
        answer.map(|body| Body::new(body.with_trailers(trailers)))
    }
}

/// Returns the feed to stream, and the token that ends the stream when the zone closes or the watch
/// is paused.
pub(crate) fn streamed(
    feed: Box<dyn Feed>,
    zone: &Shared,
    pause: Option<Pause>,
) -> (Box<dyn Feed>, CancellationToken) {
    let Some(Pause(state)) = pause.filter(|_| feed.is_of_own_zone()) else {
        return (feed, zone.app.closing.clone());
    };
    state
        .channel
        .get_or_init(|| state.announcer.channel_of(zone));
    let (zone, ended) = (zone.clone(), zone.app.closing.child_token());
    (
        Box::new(Pausing {
            feed,
            zone,
            state,
            ended: ended.clone(),
        }),
        ended,
    )
}

struct Pausing {
    feed: Box<dyn Feed>,
    zone: Shared,
    state: Arc<State>,
    ended: CancellationToken,
}

#[async_trait]
impl Feed for Pausing {
    fn position(&self) -> FeedPosition {
        self.feed.position()
    }

    async fn next_within(&mut self, wait: Duration) -> Result<Option<FeedBatch>> {
        let before = self.position();
        let batch = self.feed.next_within(wait.min(QUIET)).await?;
        if batch.is_some()
            || self.position() != before
            || wait < QUIET
            || !self.feed.is_of_own_zone()
        {
            return Ok(batch);
        }
        self.state
            .announcer
            .await_commit(&self.zone, before.revision);
        self.state.at.get_or_init(|| before);
        self.ended.cancel();
        std::future::pending().await
    }
}
