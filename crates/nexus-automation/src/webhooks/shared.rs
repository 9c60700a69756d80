//! The webhooks that several sites know. See [`crate::sites`].

use std::sync::Arc;

use nexus_kernel::{Error, Result};
use nexus_service_api::{Context, HttpAnswer};
use nexus_services::register::{Registered, check_label};
use serde_json::{Value, json};

use super::{Webhook, Webhooks, sender};
use crate::context::ZoneContext;
use crate::sites::definition::{Approval, Definition};
use crate::sites::{Job, Performed, name_beside};
use crate::subscription::SubscriptionSpec;
use crate::tree::parsed;

const RETRY_AFTER: &str = "retry-after";

impl Webhook {
    pub(super) fn shared(mut of: SubscriptionSpec) -> Self {
        of.url = of.public_url();
        Self {
            of,
            secret: None,
            old_secret: None,
        }
    }

    /// Returns the shared form, if the webhook may be sent only with an approval.
    pub(super) fn awaiting(&self, context: &ZoneContext) -> Option<SubscriptionSpec> {
        (self.secret.is_none() || context.means.is_confined)
            .then(|| Self::shared(self.of.clone()).of)
    }
}

/// Has an event sent by a site that approved the webhook. The outer error means that none did, and
/// does not count as an attempt.
pub(super) async fn send_shared(
    context: &ZoneContext,
    digest: String,
    event: Value,
) -> Result<Result<HttpAnswer>> {
    let answer = match context.sites().perform(digest, Job::Event(event)).await? {
        Performed::Done(answer) => answer,
        Performed::Failed(why) => return Ok(Err(Error::unavailable(why))),
        Performed::Unapproved => return Err(Error::denied("no site has approved this webhook")),
    };
    let (status, retry_after, body): (u16, Option<String>, String) = parsed(answer)?;
    Ok(Ok(HttpAnswer {
        status,
        headers: Vec::from_iter(retry_after.map(|it| (RETRY_AFTER.to_owned(), it))),
        body: body.into(),
        truncated: false,
    }))
}

/// Sends an event. `context` is that of the root zone, which holds the approval.
pub(crate) async fn send_approved(
    context: &ZoneContext,
    of: &SubscriptionSpec,
    approval: &Approval,
    event: &Value,
) -> Result<Value> {
    let webhook = Webhook {
        of: SubscriptionSpec {
            url: approval.target.clone(),
            ..of.clone()
        },
        secret: approval.secret.clone(),
        old_secret: approval.old_secret.clone(),
    };
    let answer = sender::send(context, &webhook, event).await?;
    let body = String::from_utf8_lossy(&answer.body);
    Ok(json!((answer.status, answer.header(RETRY_AFTER), body)))
}

impl Webhooks {
    pub(crate) fn shared(&self) -> Vec<(String, Definition)> {
        let all = self.all.all();
        let shared = all.iter().filter_map(|(name, webhook)| {
            let of = webhook.awaiting(&self.context)?;
            Some((name.clone(), Definition::Webhook(of)))
        });
        shared.collect()
    }

    /// Returns the names of the shared webhooks, with the webhooks.
    fn awaiting(&self) -> Vec<(String, Arc<Webhook>)> {
        let all = self.all.all();
        let shared = all
            .iter()
            .filter(|it| it.1.awaiting(&self.context).is_some());
        shared.map(|it| (it.0.clone(), Arc::clone(it.1))).collect()
    }

    pub(crate) async fn shared_ids(&self) -> Vec<String> {
        // A commit may be in the log before it is in memory.
        let _alone = self.changing.lock().await;
        let shared = self.awaiting();
        shared.iter().map(|it| it.1.of.id.clone()).collect()
    }

    /// Removes a webhook that another site has removed, if this site has it.
    pub(crate) async fn end_shared(&self, id: &str) -> Result<()> {
        let _alone = self.changing.lock().await;
        let found = self.awaiting().into_iter().find(|it| it.1.of.id == id);
        if let Some((name, webhook)) = found {
            self.end(&Context::system(), &name, &webhook).await?;
        }
        Ok(())
    }

    fn local(&self) -> Vec<(String, Arc<Webhook>)> {
        let all = self.all.all();
        let local = all.iter().filter(|(_, it)| it.secret.is_some());
        local.map(|it| (it.0.clone(), Arc::clone(it.1))).collect()
    }

    pub(crate) fn export(&self) -> Vec<Approval> {
        let approval = |(name, webhook): (String, Arc<Webhook>)| {
            let shared = Definition::Webhook(Webhook::shared(webhook.of.clone()).of);
            Approval {
                target: webhook.of.url.clone(),
                secret: webhook.secret.clone(),
                old_secret: webhook.old_secret.clone(),
                ..Approval::of(&name, shared)
            }
        };
        self.local().into_iter().map(approval).collect()
    }

    /// The caller holds `changing`.
    async fn store_shared(&self, name: &str, of: SubscriptionSpec) -> Result<()> {
        let (new, system) = (Webhook::shared(of), Context::system());
        let new = self.all.put(&system, name, || Ok(new)).await?;
        self.tasks.stop(name).await;
        self.follow(name, new);
        Ok(())
    }

    pub(crate) async fn share_all(&self) -> Result<()> {
        let _alone = self.changing.lock().await;
        for (name, webhook) in self.local() {
            self.store_shared(&name, webhook.of.clone()).await?;
        }
        // Earlier versions of the rows still contain the secrets.
        let system = self.context.system();
        system.erase_service_history(Webhook::SERVICE, true).await
    }

    pub(crate) async fn adopt(&self, name: &str, mut of: SubscriptionSpec) -> Result<()> {
        check_label(Webhook::NOUN, name)?;
        let _alone = self.changing.lock().await;
        let all = self.all.all();
        if all.values().any(|other| other.of.id == of.id) {
            return Ok(());
        }
        // Each copy counts its own revisions.
        of.since = self.context.system().revision().await?.0;
        let name = match all.contains_key(name) {
            true => name_beside(name, &of.digest()),
            false => name.to_owned(),
        };
        self.store_shared(&name, of).await
    }
}
