//! Code shared by webhooks and exporters. Each subscription reads the change feed in its own task,
//! with its owner's permissions. The operation log therefore serves as the queue of unsent events,
//! and a slow subscriber delays no other.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use nexus_fs::{Feed, FeedPosition, FeedQuery, FeedStart, Session};
use nexus_kernel::{Error, Result, Revision};
use nexus_service_api::helpers::Backoff;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::context::{Owner, ZoneContext};
use crate::position::{Position, open_feed};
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
}

impl SubscriptionSpec {
    /// Validates the subscription by opening a feed with its filters.
    pub(crate) async fn check(&self, files: &Session) -> Result<()> {
        files
            .feed(self.query(Revision(self.since).into())?)
            .await
            .map(drop)
    }

    fn query(&self, after: FeedPosition) -> Result<FeedQuery> {
        Ok(FeedQuery {
            patterns: self.paths.clone(),
            kinds: event::kinds(&self.kinds)?,
            actor: self.actor.clone(),
            start: FeedStart::After(after),
            durable: true,
            ..FeedQuery::default()
        })
    }

    /// Returns the URL without its user name and password.
    pub(crate) fn public_url(&self) -> String {
        let (scheme, rest) = self.url.split_once("://").unwrap_or_default();
        let user_end = rest[..rest.find('/').unwrap_or(rest.len())].rfind('@');
        format!("{scheme}://{}", &rest[user_end.map_or(0, |at| at + 1)..])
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
            problem: status.problem.or(status.gap),
            secret: None,
        }
    }
}

/// Reads the changes that a subscription selects and converts them to CloudEvents.
#[derive(nexus_macros::SendSync)]
pub(crate) struct Events {
    context: Arc<ZoneContext>,
    /// A `Session` with the permissions of the subscription's owner.
    files: Session,
    feed: Feed,
    /// The events that have been read but not sent, each with the feed position that follows it.
    pub unsent: VecDeque<(Position, Value)>,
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
        Ok(Self {
            context: Arc::clone(context),
            files,
            feed,
            unsent: VecDeque::new(),
        })
    }

    /// Refills `unsent` if it is empty, waiting up to `wait` for changes. If none arrive, returns
    /// the position up to which there is nothing to send.
    pub(crate) async fn fill(&mut self, wait: Duration) -> Result<Option<Position>> {
        if !self.unsent.is_empty() {
            return Ok(None);
        }
        let Some(batch) = self.feed.next_within(wait).await? else {
            return Ok(Some(self.feed.position().into()));
        };
        for record in batch.records() {
            let causes = causes_of(&self.context.zone.journal(), record).await?;
            let causes = causes::seen_by(&self.files, causes).await;
            for change in &record.changes {
                let after = FeedPosition::within(record.revision, change.sequence);
                self.unsent.push_back((
                    after.into(),
                    event::cloud_event(&self.context.name, record, change, &causes),
                ));
            }
        }
        Ok(None)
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

pub(crate) fn taken(noun: &'static str, name: &str) -> Error {
    Error::already_exists(format!(
        "the {noun} already exists; remove it or choose another name"
    ))
    .with("name", name)
}

#[cfg(test)]
mod tests;
