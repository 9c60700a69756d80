//! The part of a request that is carried out at the site where it arrived, whichever site leads.

use std::collections::BTreeSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use nexus_api::{AutomationKind, RotateWebhookSecret, SiteApproval, Subscription};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::definition::Definition;
use super::{Addressed, ApprovalRequest, ToRoot};
use crate::Post;
use crate::relay::SiteRelay;
use crate::relay::from_base64;
use crate::subscription::{Status, SubscriptionSpec};
use crate::tree::parsed;

/// In Base64, a body of this size fits into a message between sites.
const POST_BYTES_MAX: usize = 10 << 20;

#[derive(Serialize, Deserialize)]
pub(super) struct Approved {
    pub target: String,
    pub secret: Option<String>,
    pub warnings: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct SentPost {
    secret: String,
    body: String,
    is_form: bool,
    key: Option<String>,
    event: Option<String>,
    signature: Option<String>,
}

impl SentPost {
    pub(super) fn into_parts(self) -> Result<(String, Post)> {
        let post = Post {
            body: from_base64(&self.body)?,
            is_form: self.is_form,
            key: self.key,
            event: self.event,
            signature: self.signature,
        };
        Ok((self.secret, post))
    }
}

/// This site's approvals for one zone. It works at a follower too, and checks no permissions.
pub struct OwnSite {
    /// The name of the zone.
    pub zone: String,
    /// The zone's relay.
    pub relay: Box<dyn SiteRelay>,
}

/// A message to a zone's leader. While the zone is shared, any site can send one.
#[derive(Serialize, Deserialize)]
pub(super) enum ToLeader {
    /// Returns the kind, name and digest of each shared definition.
    Index,
    Find(AutomationKind, String),
    /// Reports all the digests that a site has approved.
    Announce(Option<u64>, BTreeSet<String>),
    /// Adds a definition from a copy of the zone that was replaced, unless the zone has it.
    Offer(String, Box<Definition>),
    /// Returns approvals for the definitions that are not shared yet, and the fingerprints of the
    /// zone's admin keys.
    Export,
    /// Makes all definitions shared.
    Share,
    CheckTrigger(String),
    Trigger(SentPost),
}

#[compile_once]
impl OwnSite {
    async fn send<T: DeserializeOwned>(&self, message: Addressed<ToLeader>) -> Result<T> {
        let message = json!(message);
        parsed(self.relay.ask(&self.zone, message).await?)
    }

    async fn ask<T: DeserializeOwned>(&self, message: ToRoot) -> Result<T> {
        self.send(Addressed::Root(Box::new(message))).await
    }

    /// Fails if this site could not call a URL or program.
    pub async fn check(&self, target: String) -> Result<()> {
        self.ask(ToRoot::Check(target)).await
    }

    /// Approves a definition. Also returns warnings about the other sites.
    pub async fn approve(&self, request: ApprovalRequest) -> Result<(SiteApproval, Vec<String>)> {
        let name = request.name.clone();
        let approved: Approved = self.ask(ToRoot::Approve(request)).await?;
        let approval = SiteApproval {
            name,
            target: approved.target,
            secret: approved.secret,
        };
        Ok((approval, approved.warnings))
    }

    /// Returns the names of the definitions that wait for this site's approval.
    pub async fn unapproved(&self, kind: AutomationKind) -> Result<Vec<String>> {
        self.ask(ToRoot::Unapproved(kind)).await
    }

    /// Deletes the approval of a definition that was removed.
    pub async fn withdraw(&self, kind: AutomationKind, name: String) -> Result<()> {
        self.ask(ToRoot::Withdraw(kind, name)).await
    }

    /// Replaces this site's signing secret for a webhook.
    pub async fn rotate(&self, request: RotateWebhookSecret) -> Result<Subscription> {
        let message = ToRoot::Rotate {
            webhook: request.name.clone(),
            overlap_seconds: request.overlap_seconds,
        };
        let (of, secret): (SubscriptionSpec, String) = self.ask(message).await?;
        Ok(Subscription {
            secret: Some(secret),
            ..of.to_api(&request.name, Status::default())
        })
    }

    /// Records that an administrator of this site has created the key with this fingerprint.
    pub async fn add_key(&self, fingerprint: String) -> Result<()> {
        self.ask(ToRoot::AddKey(fingerprint)).await
    }

    /// Returns whether the key with this fingerprint belongs to this site.
    pub async fn has_key(&self, fingerprint: String) -> Result<bool> {
        self.ask(ToRoot::HasKey(fingerprint)).await
    }

    /// Works like [`Workflows::check_trigger`](crate::Workflows::check_trigger), at a follower.
    pub async fn check_trigger(&self, secret: String) -> Result<()> {
        let message = ToLeader::CheckTrigger(secret);
        self.send(Addressed::Leader(message)).await
    }

    /// Works like [`Workflows::receive`](crate::Workflows::receive), at a follower.
    pub async fn receive(&self, secret: String, post: Post) -> Result<Option<u64>> {
        if post.body.len() > POST_BYTES_MAX {
            return Err(Error::limit(
                "a site that does not lead the zone accepts a body of at most 10 MiB; write large \
                 data to a file instead",
            ));
        }
        let sent = SentPost {
            secret,
            body: STANDARD.encode(&post.body),
            is_form: post.is_form,
            key: post.key,
            event: post.event,
            signature: post.signature,
        };
        self.send(Addressed::Leader(ToLeader::Trigger(sent))).await
    }
}
