//! The hooks that several sites know. See [`crate::sites`].

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use nexus_api::HookTime;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Context, HookCall, Verdict};
use nexus_services::register::{Registered, check_label};
use serde_json::{Value, json};

use super::endpoint::{Endpoint, program};
use super::inherited::SentVerdict;
use super::table::is_read;
use super::{HOOKS_MAX, HookRegistration, Hooks, too_many};
use crate::context::{ZoneContext, encode};
use crate::hook_rule::Rule;
use crate::relay::SentCall;
use crate::relay::parse;
use crate::sites::definition::{Approval, Definition};
use crate::sites::{Job, Performed, digest_of, name_beside, without_login};

/// The name of a program has no slash.
pub(crate) fn is_url(target: &str) -> bool {
    target.contains("://")
}

/// Fails if this node could not call a URL or program.
pub(crate) fn check_target(context: &ZoneContext, target: &str) -> Result<()> {
    match is_url(target) {
        true => context.means.http.check(target),
        false => program(context, target).map(drop),
    }
}

impl Rule {
    fn hears_reads(&self) -> bool {
        self.actions.iter().any(|action| is_read(action))
    }

    /// Each site serves reads from its own copy, where no hook would hear them.
    pub(super) fn check_enforceable(&self, context: &ZoneContext) -> Result<()> {
        match context.means.is_shared && self.hears_reads() {
            true => Err(Error::unsupported(
                "a zone with replicas at other sites cannot have read hooks, because each site reads \
                 its own copy; use roles, or eventual mode",
            )),
            false => Ok(()),
        }
    }
}

impl HookRegistration {
    pub(crate) fn target(&self) -> &str {
        match &self.endpoint {
            Endpoint::Address { url: target, .. }
            | Endpoint::Program(target)
            | Endpoint::Shared { target, .. } => target,
        }
    }

    pub(crate) fn digest(&self) -> String {
        let rule = &self.rule;
        let when = (rule.when, &rule.actions, &rule.paths, rule.order);
        let how = (rule.timeout, rule.on_failure, &self.endpoint);
        digest_of("hook", &(when, how))
    }

    fn is_shared(&self) -> bool {
        matches!(self.endpoint, Endpoint::Shared { .. })
    }

    /// Returns the form that other sites may know.
    fn shared(&self, name: &str) -> Self {
        let mut shared = self.clone();
        if !self.is_shared() {
            shared.endpoint = Endpoint::Shared {
                id: name.to_owned(),
                target: without_login(self.target()),
            };
        }
        shared
    }

    /// Returns the shared form, if the hook may run only with an approval.
    pub(super) fn awaiting(&self, context: &ZoneContext, name: &str) -> Option<Self> {
        (self.is_shared() || context.means.is_confined).then(|| self.shared(name))
    }

    /// Has the hook called by a site that approved it. Returns `None` if none has.
    pub(super) async fn call_shared(
        &self,
        context: &ZoneContext,
        call: &HookCall,
    ) -> Result<Option<Verdict>> {
        let job = Job::Hook(SentCall::of(&context.name, "", call));
        match context.sites().perform(self.digest(), job).await? {
            Performed::Done(verdict) => parse::<SentVerdict>(verdict)?.into_verdict().map(Some),
            Performed::Failed(why) => Err(Error::unavailable(why)),
            Performed::Unapproved => Ok(None),
        }
    }

    /// Calls a hook of `zone`. `context` is that of the root zone, which holds the approval.
    pub(crate) async fn call_approved(
        &self,
        context: &ZoneContext,
        zone: &str,
        approval: &Approval,
        call: SentCall,
    ) -> Result<Value> {
        let (call, rule) = (call.into_call()?, &self.rule);
        let is_wanted = call.before == (rule.when == HookTime::Before)
            && rule.actions.iter().any(|action| action == call.action);
        if !is_wanted {
            return Err(Error::denied("the hook was not approved for this action"));
        }
        let endpoint = match approval.secret.clone() {
            Some(secret) => Endpoint::Address {
                url: approval.target.clone(),
                secret,
            },
            None => Endpoint::Program(approval.target.clone()),
        };
        let calling = endpoint.call(context, zone, &call, rule.timeout);
        let verdict = tokio::time::timeout(rule.timeout, calling).await;
        let verdict = verdict.map_err(|_| Error::unavailable("the hook timed out"))??;
        Ok(json!(SentVerdict::of(verdict)))
    }
}

#[compile_once]
impl Hooks {
    /// Returns the definitions of the hooks without their secrets, for the other sites of an eventual zone.
    /// It leaves out the hooks that are local to this site.
    pub(crate) async fn shared_definitions(&self) -> BTreeMap<String, Bytes> {
        // A hook's commit may be in the log before it is in memory.
        let _alone = self.changing.lock().await;
        let all = self.added.all();
        let shared = all.iter().filter_map(|(name, hook)| {
            let mut hook = hook.awaiting(&self.context, name)?;
            hook.entrance = None;
            Some((name.clone(), encode(&hook)))
        });
        shared.collect()
    }

    /// Stores one of another site's [definitions](Self::shared_definitions). The hook runs once this site
    /// has approved it. Fails if a local hook has the name, and never changes that one.
    pub(crate) async fn receive_definition(
        &self,
        name: &str,
        definition: Option<Bytes>,
    ) -> Result<()> {
        let read = |bytes: Bytes| serde_json::from_slice::<HookRegistration>(&bytes);
        let new = definition.map(read).transpose().map_err(|_| {
            Error::unsupported("another site's hook cannot be read; run one release at all sites")
        })?;
        let _alone = self.changing.lock().await;
        let old = self.added.get(name);
        let old = old.map(|it| it.awaiting(&self.context, name).map(|it| it.digest()));
        match (old, new.map(|it| it.shared(name))) {
            (Some(None) | None, None) => Ok(()),
            (Some(None), Some(_)) => Err(Error::conflict(format!(
                "that site has a local hook named {name}; remove one of the two, and add it under \
                 another name"
            ))),
            (Some(Some(digest)), Some(new)) if digest == new.digest() => Ok(()),
            (_, Some(new)) => self.store_foreign(name, new).await,
            (_, None) => {
                self.added.remove(&Context::system(), name).await?;
                self.table.replace(name, Vec::new());
                Ok(())
            }
        }
    }

    /// Stores a shared hook that comes from another copy of the zone. The caller holds `changing`.
    async fn store_foreign(&self, name: &str, mut new: HookRegistration) -> Result<()> {
        check_label(HookRegistration::NOUN, name)?;
        new.rule.check_enforceable(&self.context)?;
        let all = self.added.all();
        // Each site of an eventual zone may have added hooks up to the limit.
        if all.len() >= 10 * HOOKS_MAX && !all.contains_key(name) {
            return Err(too_many());
        }
        new.entrance = None;
        self.store(name, new).await
    }

    async fn store(&self, name: &str, new: HookRegistration) -> Result<()> {
        let (hook, system) = (self.hook(name, &new)?, Context::system());
        self.added.put(&system, name, || Ok(new)).await?;
        self.table.replace(name, vec![hook]);
        Ok(())
    }

    pub(crate) fn shared(&self) -> Vec<(String, Definition)> {
        let all = self.added.all();
        let shared = all.iter().filter_map(|(name, hook)| {
            let hook = hook.awaiting(&self.context, name)?;
            Some((name.clone(), Definition::Hook(hook)))
        });
        shared.collect()
    }

    pub(crate) fn unshareable(&self) -> Option<String> {
        let (added, installed) = (self.added.all(), self.installed.all());
        let reads = added.iter().find(|(_, hook)| hook.rule.hears_reads());
        let reads = reads.map(|(name, _)| format!("the read hook {name}"));
        let plugin = installed.keys().find(|_| !self.context.means.is_confined);
        reads.or(plugin.map(|name| format!("the plugin {name}")))
    }

    fn local(&self) -> Vec<(String, Arc<HookRegistration>)> {
        let all = self.added.all();
        let local = all.iter().filter(|(_, hook)| !hook.is_shared());
        local.map(|it| (it.0.clone(), Arc::clone(it.1))).collect()
    }

    pub(crate) fn export(&self) -> Vec<Approval> {
        let approval = |(name, hook): (String, Arc<HookRegistration>)| Approval {
            target: hook.target().to_owned(),
            secret: hook.endpoint.secret().cloned(),
            ..Approval::of(&name, Definition::Hook(hook.shared(&name)))
        };
        self.local().into_iter().map(approval).collect()
    }

    pub(crate) async fn share_all(&self) -> Result<()> {
        let _alone = self.changing.lock().await;
        for (name, hook) in self.local() {
            self.store(&name, hook.shared(&name)).await?;
        }
        // Earlier versions of the rows still contain the secrets.
        let system = self.context.system();
        system
            .erase_service_history(HookRegistration::SERVICE, true)
            .await
    }

    pub(crate) async fn adopt(&self, name: &str, hook: &HookRegistration) -> Result<()> {
        let _alone = self.changing.lock().await;
        let (hook, all) = (hook.shared(name), self.added.all());
        let digest = hook.digest();
        if all.values().any(|other| other.digest() == digest) {
            return Ok(());
        }
        match all.contains_key(name) {
            true => self.store_foreign(&name_beside(name, &digest), hook).await,
            false => self.store_foreign(name, hook).await,
        }
    }
}
