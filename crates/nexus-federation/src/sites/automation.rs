//! Carries the messages about approved hooks, webhooks and workflows: between a zone and its own site's
//! root zone, and between the root zones of its sites.

use bytes::Bytes;
use nexus_api::{
    AddHook, ApproveAutomation, CreateKey, CreateWebhook, DisableWorkflow, EnableWorkflow,
    ListHooks, ListWebhooks, ListWorkflows, ROOT_ZONE, RemoveHook, RemoveWebhook,
    RotateWebhookSecret,
};
use nexus_dispatch::requests::{CheckTrigger, TriggerWorkflow};
use nexus_dispatch::{AnyAnswer, AnyRequest, Caller};
use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_service_api::Context;
use serde_json::Value;

use super::messages::{RAFT, from_json, to_json};
use crate::site::{Located, Site};
use crate::sites::mechanisms::{SiteId, SiteInfo};
use crate::state::Federation;
use crate::transport::calls::Call;

impl Federation {
    /// Returns whether this follower has a part of its own in a request, and forwards the rest itself.
    pub(crate) fn concerns_approvals(&self, caller: &Caller, request: &AnyRequest) -> bool {
        self.follows()
            && caller.context.principal.guest().is_none()
            && (request.get::<ApproveAutomation>().is_some()
                || request.get::<AddHook>().is_some()
                || request.get::<ListHooks>().is_some()
                || request.get::<RemoveHook>().is_some()
                || request.get::<CreateWebhook>().is_some()
                || request.get::<ListWebhooks>().is_some()
                || request.get::<RemoveWebhook>().is_some()
                || request.get::<RotateWebhookSecret>().is_some()
                || request.get::<EnableWorkflow>().is_some()
                || request.get::<ListWorkflows>().is_some()
                || request.get::<DisableWorkflow>().is_some()
                || request.get::<CheckTrigger>().is_some()
                || request.get::<TriggerWorkflow>().is_some()
                || request.get::<CreateKey>().is_some())
    }
}

#[compile_once]
impl Site {
    /// The first byte of a message from [`ask_automation_at`](Self::ask_automation_at), which
    /// [`Consensus::answer`](crate::mechanisms::Consensus::answer) receives.
    pub const AUTOMATION_MESSAGE: u8 = b'a';

    /// Sends a request from a follower to the zone's leader.
    ///
    /// # Errors
    ///
    /// `Unavailable` if there is no leader, and the errors of the request.
    pub async fn pass_to_leader(&self, who: Context, request: AnyRequest) -> Result<AnyAnswer> {
        self.forward_to_leader(&Caller::new(who), request).await
    }

    /// Delivers a message about `zone` to [`Node::answer_automation`](crate::Node::answer_automation):
    /// from the root zone at that zone's leader, and from any other zone in this site's root zone.
    ///
    /// # Errors
    ///
    /// `Unavailable` if the recipient cannot be reached, and its errors.
    pub async fn ask_automation(&self, zone: &str, body: Value) -> Result<Value> {
        if self.state.name == ROOT_ZONE {
            return self
                .call(zone, Call::Automation(zone.to_owned(), body))
                .await;
        }
        // A confined zone may make this call too, because it can only name itself.
        let own = self.state.name.clone();
        if let Located::Here(root) = self.node.locate(ROOT_ZONE).await? {
            return root.answer_automation(own, body).await;
        }
        let message = to_json(&Call::Automation(own, body));
        from_json(&self.node.call(ROOT_ZONE, message).await?)
    }

    pub(crate) async fn answer_automation(&self, zone: String, body: Value) -> Result<Value> {
        self.allow_moves();
        self.node.answer_automation(&zone, body).await
    }

    /// Root zone only: sends a message to the root zone of another site of `zone`.
    ///
    /// # Errors
    ///
    /// `Unavailable` if that site cannot be reached, and `Unsupported` if it runs an earlier release.
    pub async fn ask_automation_at(&self, zone: &str, site: SiteId, body: Value) -> Result<Value> {
        let message = [&[Self::AUTOMATION_MESSAGE], &to_json(&body)[..]].concat();
        let roster = self.roster(zone);
        from_json(&roster.send(site, RAFT, Bytes::from(message)).await?)
    }

    /// Root zone only: returns the sites of a zone.
    #[must_use]
    pub fn sites_of(&self, zone: &str) -> Vec<SiteInfo> {
        self.roster(zone).sites()
    }
}
