//! Code shared by webhooks and exporters. Each subscription reads the change feed in its own task,
//! with its owner's permissions. The operation log therefore serves as the queue of unsent events,
//! and a slow subscriber delays no other.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nexus_fs::{ChangeKind, Feed, FeedPosition, FeedQuery, FeedStart, Record, Session};
use nexus_kernel::{Error, Outcome, Result, Revision};
use nexus_service_api::helpers::Backoff;
use nexus_service_api::reviews::ProposedPath;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::context::{Owner, ZoneContext};
use crate::event::Kinds;
use crate::mounts::{self, Mark, Marked, MountFeeds, Reading, Scope, Subscriber};
use crate::position::{Position, open_feed};
use crate::proposals::Interest;
use crate::sites::{digest_of, without_login};
use crate::tree::Author;
use crate::workflows::causes_of;
use crate::{causes, event};

/// How long a stopping task is given to save its progress.
const STOPS_WITHIN: Duration = Duration::from_secs(2);
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(30);
const RECOVERED_AFTER: Duration = Duration::from_secs(1);

/// The definition of a subscription: its owner, its destination and the changes that it selects.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct SubscriptionSpec {
    /// Distinguishes this subscription from an earlier one with the same name.
    pub id: String,
    pub url: String,
    pub paths: Vec<String>,
    pub kinds: Vec<String>,
    pub actor: Option<String>,
    pub owner: Owner,
    /// The revision after which the subscription started.
    pub since: u64,
    /// The borders that its paths named when it was created. It crosses no others.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub borders: Vec<String>,
}

impl SubscriptionSpec {
    /// Validates the subscription by opening a feed with its filters.
    pub(crate) async fn check(&self, files: &Session) -> Result<()> {
        files
            .feed(self.query(Revision(self.since).into())?)
            .await
            .map(drop)
    }

    /// Stores where the subscription starts in the mounted zones.
    pub(crate) async fn begin(
        &mut self,
        context: &ZoneContext,
        files: &Session,
        after: Option<Revision>,
    ) -> Result<()> {
        let scope = Scope::of(&self.paths)?;
        self.borders = scope.named(context, files).await?;
        mounts::begin(context, files, &self.id, scope, None).await?;
        match after {
            Some(after) => mounts::rewind(context, &self.id, after).await,
            None => Ok(()),
        }
    }

    fn query(&self, after: FeedPosition) -> Result<FeedQuery> {
        Ok(FeedQuery {
            patterns: self.paths.clone(),
            kinds: Kinds::of(&self.kinds)?.changes,
            actor: self.actor.clone(),
            start: FeedStart::After(after),
            durable: true,
            ..FeedQuery::default()
        })
    }

    /// Returns the URL without its user name and password.
    pub(crate) fn public_url(&self) -> String {
        without_login(&self.url)
    }

    /// Returns what a site approves in a webhook.
    pub(crate) fn digest(&self) -> String {
        let selection = (&self.paths, &self.kinds, &self.actor);
        digest_of("webhook", &(&self.id, &self.url, selection))
    }

    pub(crate) fn to_api(&self, name: &str, status: Status) -> nexus_api::Subscription {
        nexus_api::Subscription {
            name: name.to_owned(),
            url: self.public_url(),
            paths: self.paths.clone(),
            kinds: self.kinds.clone(),
            actor: self.actor.clone(),
            owner: self.owner.actor.clone(),
            revision: status.revision.unwrap_or(Revision(self.since)),
            retrying: status.retrying as u64,
            problem: status.problem.or(status.of_mounts).or(status.gap),
            secret: None,
        }
    }
}

/// The filters of a subscription, for the events that its feed does not filter.
struct Selection {
    scope: Scope,
    kinds: Kinds,
    actor: Option<String>,
}

#[async_trait]
impl Subscriber for Selection {
    async fn read(&self, reading: &mut Reading, record: &Record) -> Result<()> {
        if self.actor.as_ref().is_some_and(|it| *it != record.actor) {
            return Ok(());
        }
        let causes = causes::of_mounted(reading, record).await?;
        let causes = causes::seen_by(reading.context(), &reading.files, causes).await;
        for change in &record.changes {
            let is_wanted = self.kinds.includes(change.kind, ChangeKind::ALL);
            if !is_wanted || !self.scope.selects(change) || reading.has_passed(record, change) {
                continue;
            }
            let mut event = event::cloud_event(&reading.context().name, record, change, &causes);
            // Each zone counts its own revisions.
            let id = event["id"].as_str().unwrap_or_default();
            event["id"] = format!("{id}-{}", reading.mount.id()).into();
            event["data"]["mount"] = reading.top.as_str().into();
            reading.emit(record, change, None, vec![event]).await?;
        }
        Ok(())
    }
}

/// A position in the feed of the subscription's own zone, or of a mounted one.
pub(crate) enum After {
    Own(Position),
    Mounted(Mark),
}

/// Reads the changes that a subscription selects and converts them to CloudEvents.
#[derive(nexus_macros::SendSync)]
pub(crate) struct Events {
    context: Arc<ZoneContext>,
    /// A `Session` with the permissions of the subscription's owner.
    files: Session,
    feed: Feed,
    selection: Arc<Selection>,
    pub mounted: MountFeeds,
    /// The events that have been read but not sent, each with the feed position that follows it. A
    /// position without an event only has to be stored.
    pub unsent: VecDeque<(After, Option<Value>)>,
}

impl Events {
    pub(crate) async fn open(
        context: &Arc<ZoneContext>,
        of: &SubscriptionSpec,
        after: Position,
        status: &Mutex<Status>,
    ) -> Result<Self> {
        let files = context.files_of(&of.owner)?;
        let (feed, gap) = open_feed(&files, of.query(after.into())?).await?;
        if gap.is_some() {
            status.lock().gap = gap;
        }
        let scope = Scope::of(&of.paths)?.crossing_only(of.borders.clone());
        let selection = Arc::new(Selection {
            scope: scope.clone(),
            kinds: Kinds::of(&of.kinds)?,
            actor: of.actor.clone(),
        });
        Ok(Self {
            mounted: MountFeeds::open(context, (&of.id, &of.owner), scope, selection.clone()),
            context: Arc::clone(context),
            files,
            feed: match selection.kinds.proposals.is_empty() {
                true => feed,
                false => feed.with_reviews(),
            },
            selection,
            unsent: VecDeque::new(),
        })
    }

    fn queue_mounted(&mut self, first: Marked) {
        let queued = &mut self.mounted.events;
        let others = (0..queued.len()).map_while(|_| queued.try_recv().ok());
        for (mark, mut events) in std::iter::once(first).chain(others) {
            self.unsent.push_back((After::Mounted(mark), events.pop()));
        }
    }

    /// Refills `unsent` if it is empty, waiting up to `wait` for changes. If none arrive, returns
    /// the position up to which there is nothing to send.
    pub(crate) async fn fill(&mut self, wait: Duration) -> Result<Option<Position>> {
        if !self.unsent.is_empty() {
            return Ok(None);
        }
        let batch = tokio::select! {
            batch = self.feed.next_within(wait) => batch?,
            Some(first) = self.mounted.events.recv() => {
                self.queue_mounted(first);
                // A busy mount would otherwise interrupt every read of this zone's log.
                self.feed.next_within(Duration::ZERO).await?
            }
        };
        let Some(batch) = batch else {
            return Ok(self.unsent.is_empty().then(|| self.feed.position().into()));
        };
        for record in batch.records() {
            if event::is_split(record) {
                continue;
            }
            if !record.service_rows.is_empty() {
                self.queue_review(record).await?;
                continue;
            }
            let causes = causes_of(&self.context.zone.journal(), &Author::of(record)).await?;
            let causes = causes::seen_by(&self.context, &self.files, causes).await;
            for change in &record.changes {
                if !self.selection.kinds.includes(change.kind, ChangeKind::ALL) {
                    continue;
                }
                let after = FeedPosition::within(record.revision, change.sequence);
                self.unsent.push_back((
                    After::Own(after.into()),
                    Some(event::cloud_event(
                        &self.context.name,
                        record,
                        change,
                        &causes,
                    )),
                ));
            }
        }
        Ok(self.unsent.is_empty().then(|| self.feed.position().into()))
    }

    async fn queue_review(&mut self, record: &Record) -> Result<()> {
        let scope = &self.selection.scope;
        let selects = |it: &ProposedPath| scope.selects_proposed(it);
        let interest = Interest {
            kinds: &self.selection.kinds,
            actor: self.selection.actor.as_deref(),
            selects: &selects,
        };
        if let Some(data) = interest.event(&self.context, &self.files, record).await? {
            let event = event::envelope(&self.context.name, record, 0, &data);
            let after = After::Own(Position::after(record.revision.0));
            self.unsent.push_back((after, Some(event)));
        }
        Ok(())
    }
}

/// The current status of a subscription.
#[derive(Clone, Default)]
pub(crate) struct Status {
    pub revision: Option<Revision>,
    pub retrying: usize,
    pub problem: Option<String>,
    /// A description of the history that the subscription missed, if any.
    gap: Option<String>,
    pub of_mounts: Option<String>,
}

/// The background tasks of subscriptions, by name.
#[derive(Default)]
pub(crate) struct Tasks(Mutex<HashMap<String, Task>>);

struct Task {
    handle: AbortOnDropHandle<()>,
    control: Arc<TaskControl>,
}

/// The state that a task shares with the code that started it.
#[derive(Default)]
pub(crate) struct TaskControl {
    pub status: Mutex<Status>,
    pub stop: CancellationToken,
}

impl Tasks {
    /// Runs `work` in a task until it succeeds. After an error, `work` is called again with
    /// backoff, and resumes from the stored progress.
    pub(crate) fn start<F>(&self, name: &str, work: impl Fn(Arc<TaskControl>) -> F + Send + 'static)
    where
        F: Future<Output = Result<()>> + Send,
    {
        let control = Arc::<TaskControl>::default();
        let (own, subscription) = (Arc::clone(&control), name.to_owned());
        let handle = AbortOnDropHandle::new(tokio::spawn(async move {
            let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX);
            while !own.stop.is_cancelled() {
                let begun = Instant::now();
                let Err(error) = work(Arc::clone(&own)).await else {
                    return;
                };
                let before = own.status.lock().problem.replace(error.to_string());
                // A task that starts and then fails immediately, for example on a full disk, has
                // not recovered.
                let had_recovered = before.is_none() && begun.elapsed() >= RECOVERED_AFTER;
                if had_recovered || backoff.failures() == 0 {
                    tracing::warn!(%error, subscription, "cannot send events; retrying");
                    backoff.reset();
                }
                own.stop
                    .run_until_cancelled(tokio::time::sleep(backoff.failed()))
                    .await;
            }
        }));
        self.0
            .lock()
            .insert(name.to_owned(), Task { handle, control });
    }

    pub(crate) fn status(&self, name: &str) -> Status {
        self.0
            .lock()
            .get(name)
            .map(|task| task.control.status.lock().clone())
            .unwrap_or_default()
    }

    pub(crate) async fn stop(&self, name: &str) {
        let task = self.0.lock().remove(name);
        if let Some(task) = task {
            task.stop().await;
        }
    }

    pub(crate) async fn stop_all(&self) {
        let all = std::mem::take(&mut *self.0.lock());
        futures::future::join_all(all.into_values().map(Task::stop)).await;
    }
}

impl Task {
    async fn stop(mut self) {
        self.control.stop.cancel();
        if tokio::time::timeout(STOPS_WITHIN, &mut self.handle)
            .await
            .is_err()
        {
            self.handle.abort();
            drop(self.handle.await);
        }
    }
}

pub(crate) fn is_refusal(error: &Error) -> bool {
    error.outcome() == Outcome::NotApplied
}

pub(crate) fn taken(noun: &'static str, name: &str) -> Error {
    Error::already_exists(format!(
        "the {noun} already exists; remove it or choose another name"
    ))
    .with("name", name)
}

#[cfg(test)]
mod tests;
