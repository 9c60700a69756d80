//! Registration and management of webhooks, which post a zone's changes to a URL. [`sender`] sends
//! the events.

use std::sync::Arc;
use std::time::Duration;

use nexus_api::{
    CreateWebhook, DeliveryPage, ListDeliveries, ReplayWebhook, RotateWebhookSecret, Subscription,
};
use nexus_fs::{FeedQuery, ProgressEdits, Session};
use nexus_kernel::{Durability, Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Context, Service};
use nexus_services::register::{Register, Registered, check_label};
use nexus_services::vault::StoredSecret;
use serde::{Deserialize, Serialize};

use crate::context::{ZoneContext, administers, check_may_change, later, page_size};
use crate::mounts;
use crate::sealing::open_register;
use crate::signing::Secret;
use crate::subscription::{Status, SubscriptionSpec, Tasks, is_refusal, taken};

mod delivery_log;
mod sender;
mod shared;

use delivery_log::DeliveryLog;
pub(crate) use shared::send_approved;

const OF_ZONE_MAX: usize = 1_000;
/// The maximum number of webhooks for an owner who is not an administrator.
const OF_OWNER_MAX: usize = 100;
const DAY_SECONDS: u64 = 24 * 60 * 60;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Webhook {
    #[serde(flatten)]
    of: SubscriptionSpec,
    /// `None` if the webhook is shared, so that each site that approves it has its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    secret: Option<StoredSecret>,
    /// The previous secret, and the time until which it is also used for signing.
    old_secret: Option<(StoredSecret, i64)>,
}

impl Webhook {
    fn reseal(&mut self, context: &ZoneContext) -> bool {
        let old = self.old_secret.as_mut();
        let old = old.is_some_and(|(old, _)| old.reseal(&context.vault, &self.of.url));
        let secret = self.secret.as_mut();
        secret.is_some_and(|it| it.reseal(&context.vault, &self.of.url)) || old
    }

    /// Returns the secrets that sign requests at the time `now`.
    fn secrets(&self, context: &ZoneContext, now: i64) -> Result<Vec<Secret>> {
        let old = self.old_secret.iter().filter(|(_, until)| now < *until);
        let stored = self.secret.iter().chain(old.map(|(secret, _)| secret));
        stored
            .map(|stored| Secret::open(context, &self.of.url, stored))
            .collect()
    }
}

/// Returns a replaced secret with the time until which it still signs.
pub(crate) fn retired(
    context: &ZoneContext,
    url: &str,
    secret: Option<StoredSecret>,
    overlap_seconds: Option<u64>,
) -> Result<Option<(StoredSecret, i64)>> {
    let overlap = overlap_seconds.unwrap_or(DAY_SECONDS);
    if overlap > 30 * DAY_SECONDS {
        return Err(Error::invalid(
            "the overlap during which the old secret stays valid cannot exceed 30 days",
        ));
    }
    let until = later(context.now(), Duration::from_secs(overlap));
    // A secret whose master key is lost cannot sign, so it is dropped.
    let secret = secret.filter(|it| it.open(&context.vault, url).is_ok());
    Ok(secret.map(|it| (it, until)))
}

impl Registered for Webhook {
    const SERVICE: Service = Service {
        name: "webhooks",
        secret: true,
    };
    const NOUN: &'static str = "webhook";
}

/// The webhooks of a zone. A webhook can be viewed and changed only by its creator and by
/// administrators.
#[derive(nexus_macros::SendSync)]
pub struct Webhooks {
    context: Arc<ZoneContext>,
    all: Arc<Register<Webhook>>,
    tasks: Tasks,
    /// Held while a webhook's task is being replaced.
    changing: tokio::sync::Mutex<()>,
}

#[compile_once]
impl Webhooks {
    pub(crate) async fn open(context: &Arc<ZoneContext>) -> Result<Self> {
        Ok(Self {
            context: Arc::clone(context),
            all: Arc::new(open_register(context, Webhook::reseal).await?),
            tasks: Tasks::default(),
            changing: tokio::sync::Mutex::default(),
        })
    }

    pub(crate) fn problems(&self) -> Vec<nexus_api::HealthProblem> {
        self.context
            .vault
            .problems_of(&*self.all, |it| it.secret.as_ref())
    }

    pub(crate) fn start(&self) {
        for (name, webhook) in self.all.all().iter() {
            self.follow(name, Arc::clone(webhook));
        }
    }

    pub(crate) async fn close(&self) {
        self.tasks.stop_all().await;
    }

    fn follow(&self, name: &str, webhook: Arc<Webhook>) {
        let (context, all) = (Arc::clone(&self.context), Arc::clone(&self.all));
        self.tasks.start(name, move |control| {
            sender::deliver(
                Arc::clone(&context),
                Arc::clone(&all),
                Arc::clone(&webhook),
                control,
            )
        });
    }

    async fn find(&self, files: &Session, name: &str) -> Result<Arc<Webhook>> {
        let webhook = self.all.find(name)?;
        match self.context.is(files, &webhook.of.owner) || administers(files).await {
            true => Ok(webhook),
            false => Err(Error::denied(
                "this webhook was created with a different API key; use that key or an \
                 administrator's",
            )
            .with("name", name)),
        }
    }

    /// Creates a webhook. The result includes its signing secret.
    pub async fn create(&self, files: &Session, ask: CreateWebhook) -> Result<Subscription> {
        check_label(Webhook::NOUN, &ask.name)?;
        let mut of = SubscriptionSpec {
            id: self.context.random_id(),
            url: ask.url.trim().to_owned(),
            paths: ask.paths,
            kinds: ask.kinds,
            actor: ask.actor,
            owner: self.context.owner(files)?,
            since: ask.after.unwrap_or(files.revision().await?).0,
            borders: Vec::new(),
        };
        let is_shared = self.context.means.is_confined;
        if !is_shared {
            self.context.means.http.check(&of.url)?;
        }
        of.check(files).await?;
        self.context
            .zone
            .check_storage(sender::LOG_BYTES_MIN)
            .await?;
        let own_max = if administers(files).await {
            OF_ZONE_MAX
        } else {
            OF_OWNER_MAX
        };
        of.begin(&self.context, files, ask.after).await?;
        let (secret, id) = (Secret::new(&self.context), of.id.clone());
        let new = || {
            let all = self.all.all();
            if all.contains_key(&ask.name) {
                return Err(taken(Webhook::NOUN, &ask.name));
            }
            let own = all
                .values()
                .filter(|other| other.of.owner.actor == of.owner.actor);
            if all.len() >= OF_ZONE_MAX || own.count() >= own_max {
                return Err(Error::limit(
                    "a zone can have at most 1000 webhooks, and a user at most 100; \
                     remove one first",
                ));
            }
            if is_shared {
                return Ok(Webhook::shared(of));
            }
            Ok(Webhook {
                secret: Some(secret.stored(&self.context, &of.url)),
                of,
                old_secret: None,
            })
        };
        let _alone = self.changing.lock().await;
        let webhook = self.all.put(files.context(), &ask.name, new).await;
        if webhook.as_ref().is_err_and(is_refusal) {
            mounts::forget(&self.context, &id).await?;
        }
        let webhook = webhook?;
        self.follow(&ask.name, Arc::clone(&webhook));
        Ok(Subscription {
            secret: (!is_shared).then(|| secret.reveal()),
            ..webhook.of.to_api(&ask.name, Status::default())
        })
    }

    /// Lists the webhooks that the caller may see.
    pub async fn list(&self, files: &Session) -> Result<Vec<Subscription>> {
        let (sees_all, all) = (administers(files).await, self.all.all());
        let seen = all
            .iter()
            .filter(|(_, one)| sees_all || self.context.is(files, &one.of.owner));
        Ok(seen
            .map(|(name, one)| one.of.to_api(name, self.tasks.status(name)))
            .collect())
    }

    /// Stops and removes a webhook.
    pub async fn remove(&self, files: &Session, name: &str) -> Result<Subscription> {
        let _alone = self.changing.lock().await;
        let (webhook, status) = (self.find(files, name).await?, self.tasks.status(name));
        self.end(files.context(), name, &webhook).await?;
        Ok(webhook.of.to_api(name, status))
    }

    /// The caller holds `changing`.
    async fn end(&self, who: &Context, name: &str, webhook: &Webhook) -> Result<()> {
        self.all.remove(who, name).await?;
        self.tasks.stop(name).await;
        mounts::forget(&self.context, &webhook.of.id).await?;
        let mut edits = ProgressEdits::default();
        edits.remove_all(&DeliveryLog::prefix(&webhook.of));
        self.context
            .zone
            .journal()
            .commit(edits, Durability::Relaxed)
            .await?;
        Ok(())
    }

    /// Replaces a webhook's signing secret. The result includes the new secret.
    pub async fn rotate(&self, files: &Session, ask: RotateWebhookSecret) -> Result<Subscription> {
        check_may_change(files)?;
        let _alone = self.changing.lock().await;
        let (old, status) = (
            self.find(files, &ask.name).await?,
            self.tasks.status(&ask.name),
        );
        let (secret, url) = (Secret::new(&self.context), &old.of.url);
        if old.awaiting(&self.context).is_some() {
            return Err(Error::denied(
                "each site has its own secret for this webhook; rotate it at a site that approved it",
            ));
        }
        let new = Webhook {
            of: old.of.clone(),
            secret: Some(secret.stored(&self.context, url)),
            old_secret: retired(&self.context, url, old.secret.clone(), ask.overlap_seconds)?,
        };
        let new = self.all.put(files.context(), &ask.name, || Ok(new)).await?;
        self.tasks.stop(&ask.name).await;
        self.follow(&ask.name, Arc::clone(&new));
        Ok(Subscription {
            secret: Some(secret.reveal()),
            ..new.of.to_api(&ask.name, status)
        })
    }

    /// Re-enables a webhook and resends the requested events.
    pub async fn replay(&self, files: &Session, ask: ReplayWebhook) -> Result<Subscription> {
        check_may_change(files)?;
        let _alone = self.changing.lock().await;
        let webhook = self.find(files, &ask.name).await?;
        if let Some(after) = ask.after {
            files
                .feed(FeedQuery {
                    start: after.into(),
                    ..FeedQuery::default()
                })
                .await?;
        }
        self.tasks.stop(&ask.name).await;
        let rewound = async {
            if let Some(after) = ask.after {
                mounts::rewind(&self.context, &webhook.of.id, after).await?;
            }
            let mut delivery_log = DeliveryLog::open(&self.context, &webhook.of).await?;
            delivery_log
                .rewind(ask.after, ask.dead.then(|| self.context.now()))
                .await?;
            let mut status = Status::default();
            delivery_log.show(&mut status);
            Ok(webhook.of.to_api(&ask.name, status))
        };
        let result = rewound.await;
        self.follow(&ask.name, webhook);
        result
    }

    /// Returns one page of a webhook's deliveries.
    pub async fn deliveries(&self, files: &Session, ask: ListDeliveries) -> Result<DeliveryPage> {
        let webhook = self.find(files, &ask.name).await?;
        delivery_log::page(
            files,
            &self.context,
            &webhook.of,
            ask.state,
            ask.cursor,
            page_size(ask.limit)?,
        )
        .await
    }
}
