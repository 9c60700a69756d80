//! Adds this site's part to the operations on automation, in a zone that has several sites.
//!
//! The zone's leader serves such a request as in any zone. The site at which the request arrived then
//! approves what was added, withdraws what was removed, or marks what it has not approved. A request
//! that another site has forwarded does none of this.

use std::any::TypeId;
use std::sync::Arc;

use futures::future::BoxFuture;
use nexus_api::{
    AddHook, ApproveAutomation, AutomationKind, Consistency, CreateKey, CreateWebhook,
    DisableWorkflow, EnableWorkflow, Hook, ListHooks, ListWebhooks, ListWorkflows, NewKey,
    Operation, PrincipalKind, RemoveHook, RemoveWebhook, Rights, RotateWebhookSecret, SiteApproval,
    Subscription, Workflow,
};
use nexus_automation::{ApprovalRequest, OwnSite, Post, approving_command};
use nexus_dispatch::requests::{CheckTrigger, TriggerWorkflow};
use nexus_dispatch::{AnyAnswer, AnyRequest};
use nexus_kernel::{Error, Kind, Result};
use nexus_services::identity::People;
use nexus_services::task::run_to_completion;

use crate::hooks::ZoneHooks;
use crate::operations::{Call, Handler, Table};
use crate::{ServedZone, is_root_administrator};

type Answering = BoxFuture<'static, Result<AnyAnswer>>;

/// A request in a zone other than the root zone.
struct Arrival {
    zone: ServedZone,
    call: Call,
    /// The operation's ordinary handler.
    handler: Arc<Handler>,
}

/// Call this after all handlers have been added. A follower serves only the operations that
/// `Federation::concerns_approvals` lists.
pub(in crate::operations) fn serve_at_sites(table: &mut Table) {
    table.serve(approve);
    wrap::<AddHook>(table, |it, request| Box::pin(it.add(request)));
    wrap::<CreateWebhook>(table, |it, request| Box::pin(it.add(request)));
    wrap::<EnableWorkflow>(table, |it, request| Box::pin(it.add(request)));
    wrap::<ListHooks>(table, |it, request| Box::pin(it.list(request)));
    wrap::<ListWebhooks>(table, |it, request| Box::pin(it.list(request)));
    wrap::<ListWorkflows>(table, |it, request| Box::pin(it.list(request)));
    wrap::<RemoveHook>(table, |it, request| Box::pin(it.remove(request)));
    wrap::<RemoveWebhook>(table, |it, request| Box::pin(it.remove(request)));
    wrap::<DisableWorkflow>(table, |it, request| Box::pin(it.remove(request)));
    wrap::<RotateWebhookSecret>(table, |it, request| Box::pin(it.rotate(request)));
    wrap::<CheckTrigger>(table, |it, request| Box::pin(it.trigger(request)));
    wrap::<TriggerWorkflow>(table, |it, request| Box::pin(it.trigger(request)));
    wrap::<CreateKey>(table, |it, request| Box::pin(it.create_key(request)));
}

fn wrap<O: Operation>(table: &mut Table, around: fn(Arrival, AnyRequest) -> Answering) {
    let handler = table.handlers.remove(&TypeId::of::<O>());
    let handler: Arc<Handler> = handler.expect("the operation has a handler").into();
    let wrapped = move |call: Call, request: AnyRequest| {
        let Some(zone) = call.zone().ok().filter(|it| !it.is_root()).cloned() else {
            return handler(call, request);
        };
        let handler = Arc::clone(&handler);
        around(
            Arrival {
                zone,
                call,
                handler,
            },
            request,
        )
    };
    table.handlers.insert(TypeId::of::<O>(), Box::new(wrapped));
}

fn own_site(zone: &ServedZone) -> OwnSite {
    OwnSite {
        zone: zone.app.zone_id.clone(),
        relay: Box::new(ZoneHooks(zone.downgrade())),
    }
}

/// Returns whether other sites can write the zone's rows, or could in the past.
fn is_confined(zone: &ServedZone) -> bool {
    let state = zone.services.federation.as_ref();
    state.is_some_and(|it| it.check_not_confined().is_err())
}

/// Returns whether the caller is an administrator of this site. Other sites can make admin keys of a
/// confined zone, so such a key counts only if this site has recorded it.
async fn is_own_administrator(call: &Call) -> Result<bool> {
    let (zone, who) = (call.zone()?, &call.context().principal);
    if who.is_from_other_site() {
        return Ok(false);
    }
    match call.files.check_administers().await {
        Err(why) if why.kind() == Kind::PermissionDenied => return Ok(false),
        checked => checked?,
    }
    if !is_confined(zone) || is_root_administrator(who) {
        return Ok(true);
    }
    match zone.services.people()?.fingerprint(who) {
        Some(key) => own_site(zone).has_key(key).await,
        None => Ok(false),
    }
}

async fn check_own_administrator(call: &Call) -> Result<()> {
    match is_own_administrator(call).await? {
        true => Ok(()),
        false => Err(Error::denied(
            "only this site's own administrators may do this; use an admin key of its root zone \
             with --zone, or an admin key of the zone that one of them created at this site",
        )),
    }
}

/// A definition may come from any site, so an agent cannot be shown not to be its author.
fn may_approve(call: &Call) -> bool {
    call.context().principal.kind != PrincipalKind::Agent
}

async fn approve(call: Call, request: ApproveAutomation) -> Result<SiteApproval> {
    check_own_administrator(&call).await?;
    if !may_approve(&call) {
        return Err(Error::denied(
            "an agent cannot approve a hook, webhook or workflow, which may be its own work; ask a \
             person who administers this site",
        ));
    }
    if call.zone()?.is_root() {
        return Err(Error::not_found(
            "nothing in the root zone needs approval; name the shared zone with --zone",
        ));
    }
    let request = ApprovalRequest {
        kind: request.kind,
        name: request.name,
        target: request.if_match,
        is_root_administrator: is_root_administrator(&call.context().principal),
        asks_others: false,
    };
    run_to_completion(async move {
        let (approval, _) = own_site(call.zone()?).approve(request).await?;
        Ok(approval)
    })
    .await
}

/// Returns the kind of definition that a request concerns, and the target that it gives a new one.
fn subject_of(request: &AnyRequest) -> (AutomationKind, Option<String>) {
    if let Some(hook) = request.get::<AddHook>() {
        let target = hook.url.as_ref().or(hook.program.as_ref());
        (AutomationKind::Hook, target.cloned())
    } else if let Some(webhook) = request.get::<CreateWebhook>() {
        (AutomationKind::Webhook, Some(webhook.url.clone()))
    } else if request.get::<ListHooks>().is_some() || request.get::<RemoveHook>().is_some() {
        (AutomationKind::Hook, None)
    } else if request.get::<ListWebhooks>().is_some() || request.get::<RemoveWebhook>().is_some() {
        (AutomationKind::Webhook, None)
    } else {
        let etag = request
            .get::<EnableWorkflow>()
            .map(|it| it.if_match.clone());
        (AutomationKind::Workflow, etag.flatten())
    }
}

/// Returns the name in a request about one hook or webhook.
fn name_in(request: &AnyRequest) -> Option<String> {
    let name = (request.get::<AddHook>().map(|it| &it.name))
        .or(request.get::<CreateWebhook>().map(|it| &it.name))
        .or(request.get::<RemoveHook>().map(|it| &it.name))
        .or(request.get::<RemoveWebhook>().map(|it| &it.name));
    name.cloned()
}

/// Removes the user name and password from a request's URL, so that they stay at this site. Returns
/// whether it had any.
fn withhold_login(request: &mut AnyRequest) -> bool {
    let remove = |url: &mut String| {
        let public = nexus_automation::without_login(url);
        std::mem::replace(url, public) != *url
    };
    if let Some(hook) = request.get_mut::<AddHook>() {
        return hook.url.as_mut().is_some_and(remove);
    }
    let webhook = request.get_mut::<CreateWebhook>();
    webhook.is_some_and(|it| remove(&mut it.url))
}

fn path_in(answer: &mut AnyAnswer) -> Option<String> {
    answer.get_mut::<Workflow>().map(|it| it.path.clone())
}

fn not_approved(zone: &str, kind: AutomationKind, name: &str) -> String {
    let command = approving_command(zone, kind, name);
    format!("not approved at this site; its administrator can run '{command}'")
}

impl Arrival {
    fn follows(&self) -> bool {
        let state = self.zone.services.federation.as_ref();
        state.is_some_and(|it| it.follows())
    }

    fn is_forwarded(&self) -> bool {
        self.call.context().principal.is_from_other_site()
    }

    fn needs_approval(&self, kind: AutomationKind, name: Option<&str>) -> bool {
        let automation = self.zone.services.automation.as_ref();
        is_confined(&self.zone) || automation.is_some_and(|it| it.needs_approval(kind, name))
    }

    /// Has the zone's leader serve the request.
    fn serve(self, request: AnyRequest) -> Answering {
        if !self.follows() {
            return (self.handler)(self.call, request);
        }
        let (site, who) = (self.zone.site(), self.call.context().clone());
        Box::pin(async move { site?.pass_to_leader(who, request).await })
    }

    async fn add(self, mut request: AnyRequest) -> Result<AnyAnswer> {
        let (kind, _) = subject_of(&request);
        let travels = kind == AutomationKind::Hook && self.zone.mode() == Consistency::Eventual;
        // The site of a forwarded caller does its own part, unless the caller came through a mount.
        let is_guest = self.call.context().principal.guest().is_some();
        if !(travels || is_confined(&self.zone)) || (self.is_forwarded() && !is_guest) {
            return self.serve(request).await;
        }
        if is_own_administrator(&self.call).await? {
            if may_approve(&self.call) {
                return run_to_completion(self.add_approved(request)).await;
            }
            if withhold_login(&mut request) {
                return Err(Error::denied(
                    "a login in a URL is stored with the approval, which an agent cannot give; \
                     omit the login, or ask a person who administers this site",
                ));
            }
        }
        let (zone, name) = (self.zone.app.zone_id.clone(), name_in(&request));
        let mut answer = self.serve(request).await?;
        let name = name.or_else(|| path_in(&mut answer)).unwrap_or_default();
        answer.warnings.push(format!(
            "this does not run yet, because it is {}",
            not_approved(&zone, kind, &name)
        ));
        Ok(answer)
    }

    async fn add_approved(self, mut request: AnyRequest) -> Result<AnyAnswer> {
        // The relay works only while this clone of the zone exists.
        let (zone, (kind, target)) = (self.zone.clone(), subject_of(&request));
        let (own, name) = (own_site(&zone), name_in(&request));
        if let Some(target) = target.as_ref().filter(|_| name.is_some()) {
            own.check(target.trim().to_owned()).await?;
        }
        let is_root_administrator = is_root_administrator(&self.call.context().principal);
        withhold_login(&mut request);
        let mut answer = self.serve(request).await?;
        let request = ApprovalRequest {
            kind,
            name: name.or_else(|| path_in(&mut answer)).unwrap_or_default(),
            target,
            is_root_administrator,
            asks_others: zone.check_not_shared().is_err(),
        };
        let advice = not_approved(&zone.app.zone_id, kind, &request.name);
        let (approval, warnings) = own
            .approve(request)
            .await
            .map_err(|why| why.with("added", advice).outcome_unknown())?;
        if let Some(hook) = answer.get_mut::<Hook>() {
            hook.secret = approval.secret;
        } else if let Some(webhook) = answer.get_mut::<Subscription>() {
            webhook.secret = approval.secret;
        }
        answer.warnings.extend(warnings);
        Ok(answer)
    }

    async fn list(self, request: AnyRequest) -> Result<AnyAnswer> {
        let (zone, (kind, _)) = (self.zone.clone(), subject_of(&request));
        if self.is_forwarded() || !self.needs_approval(kind, None) {
            return self.serve(request).await;
        }
        let mut answer = self.serve(request).await?;
        let waiting = own_site(&zone).unapproved(kind).await?;
        let mark = |name: &String, problem: &mut Option<String>| {
            if waiting.contains(name) {
                let other = problem.take().map(|it| format!("{it}; "));
                *problem =
                    Some(other.unwrap_or_default() + &not_approved(&zone.app.zone_id, kind, name));
            }
        };
        for hook in answer.get_mut::<Vec<Hook>>().into_iter().flatten() {
            mark(&hook.name, &mut hook.problem);
        }
        for webhook in answer.get_mut::<Vec<Subscription>>().into_iter().flatten() {
            mark(&webhook.name, &mut webhook.problem);
        }
        for workflow in answer.get_mut::<Vec<Workflow>>().into_iter().flatten() {
            mark(&workflow.path, &mut workflow.problem);
        }
        Ok(answer)
    }

    async fn remove(self, request: AnyRequest) -> Result<AnyAnswer> {
        let ((kind, _), name) = (subject_of(&request), name_in(&request));
        if self.is_forwarded() || !self.needs_approval(kind, name.as_deref()) {
            return self.serve(request).await;
        }
        let (zone, is_own) = (self.zone.clone(), is_own_administrator(&self.call).await?);
        run_to_completion(async move {
            let mut answer = self.serve(request).await;
            let name = match &mut answer {
                Ok(answer) => name.or_else(|| path_in(answer)),
                // Another site may have removed the definition, which this site still approves.
                Err(why) => name.filter(|_| is_own && why.kind() == Kind::NotFound),
            };
            if let Some(name) = name {
                let withdrawn = own_site(&zone).withdraw(kind, name).await;
                withdrawn.map_err(Error::outcome_unknown)?;
            }
            answer
        })
        .await
    }

    async fn rotate(self, request: AnyRequest) -> Result<AnyAnswer> {
        let name = request
            .get::<RotateWebhookSecret>()
            .map(|it| it.name.clone());
        if !self.needs_approval(AutomationKind::Webhook, name.as_deref()) {
            return self.serve(request).await;
        }
        check_own_administrator(&self.call).await?;
        run_to_completion(async move {
            let rotated = own_site(&self.zone).rotate(request.into_inner()).await?;
            Ok(AnyAnswer::new(rotated))
        })
        .await
    }

    /// These requests have no gRPC method by which a follower could forward them.
    async fn trigger(self, request: AnyRequest) -> Result<AnyAnswer> {
        if !self.follows() {
            return self.serve(request).await;
        }
        let own = own_site(&self.zone);
        if request.get::<CheckTrigger>().is_some() {
            let CheckTrigger(secret) = request.into_inner();
            return own.check_trigger(secret).await.map(AnyAnswer::new);
        }
        let (secret, post) = Post::of(request.into_inner());
        own.receive(secret, post).await.map(AnyAnswer::new)
    }

    /// An admin key that an administrator of this site creates here belongs to this site too.
    async fn create_key(self, request: AnyRequest) -> Result<AnyAnswer> {
        let zone = self.zone.clone();
        let is_own = is_confined(&zone) && is_own_administrator(&self.call).await?;
        let mut answer = self.serve(request).await?;
        let key = answer.get_mut::<NewKey>();
        let key = key.filter(|it| is_own && it.key.rights == Rights::Admin);
        if let Some(key) = key.and_then(|it| People::fingerprint_of(&it.secret))
            && let Err(error) = own_site(&zone).add_key(key).await
        {
            tracing::warn!(%error, "cannot record a key as one of this site");
            let warning =
                "the key cannot approve automation, because this site could not record it";
            answer.warnings.push(warning.to_owned());
        }
        Ok(answer)
    }
}
