//! The hooks that a subzone follows. It stores only when each is called, and passes the call up to the
//! zone in which the hook was added. Secrets, code and counters stay there.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Context, HookCall, Service, Verdict, guest};
use nexus_services::register::Registered;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Hooks;
use super::table::{ACTIONS, Hook, Target};
use crate::hook_rule::Rule;
use crate::relay::{HookRelay, Relay, SentCall, from_base64, parse, unreadable};
use crate::sites::check_not_confined;

const ROW: &str = "parent";

/// The zone in which a hook was added.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Origin {
    pub zone: String,
    /// The path that the subzone's root has there.
    pub top: String,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Inherited {
    pub name: String,
    pub origin: Origin,
    pub rule: Rule,
}

#[derive(PartialEq, Serialize, Deserialize)]
pub(super) struct InheritedHooks(Vec<Inherited>);

impl InheritedHooks {
    pub(super) fn rules(&self) -> impl Iterator<Item = &Rule> {
        self.0.iter().map(|hook| &hook.rule)
    }
}

impl Registered for InheritedHooks {
    const SERVICE: Service = Service {
        name: "inherited-hooks",
        secret: false,
    };
    const NOUN: &'static str = "inherited hooks";
    const BYTES_MAX: usize = 512 << 10;
}

#[derive(Serialize, Deserialize)]
pub(super) enum SentVerdict {
    Allow,
    Refuse(String),
    Rewrite(String),
}

impl SentCall {
    pub(super) fn of(zone: &str, hook: &str, call: &HookCall) -> Self {
        Self {
            zone: zone.to_owned(),
            hook: hook.to_owned(),
            before: call.before,
            action: call.action.to_owned(),
            path: call.path.clone(),
            old_path: call.old_path.clone(),
            actor: call.actor.clone(),
            size: call.size,
            content: call.content.as_ref().map(|bytes| STANDARD.encode(bytes)),
        }
    }

    pub(super) fn into_call(self) -> Result<HookCall> {
        let action = ACTIONS.into_iter().find(|action| *action == self.action);
        Ok(HookCall {
            before: self.before,
            action: action.ok_or_else(unreadable)?,
            path: self.path,
            old_path: self.old_path,
            actor: self.actor,
            size: self.size,
            content: self.content.as_deref().map(from_base64).transpose()?,
        })
    }
}

impl SentVerdict {
    pub(super) fn of(verdict: Verdict) -> Self {
        match verdict {
            Verdict::Allow => Self::Allow,
            Verdict::Refuse(reason) => Self::Refuse(reason),
            Verdict::Rewrite(content) => Self::Rewrite(STANDARD.encode(content)),
        }
    }

    pub(super) fn into_verdict(self) -> Result<Verdict> {
        Ok(match self {
            Self::Allow => Verdict::Allow,
            Self::Refuse(reason) => Verdict::Refuse(reason),
            Self::Rewrite(content) => Verdict::Rewrite(from_base64(&content)?),
        })
    }
}

/// Returns what a path of a zone is called where that zone is mounted at `top`.
pub(super) fn within(top: &str, path: &str) -> String {
    match path {
        "/" => top.to_owned(),
        _ => [top.trim_end_matches('/'), path].concat(),
    }
}

/// Returns the name that an actor of `subzone` has in `parent`.
fn actor_above(parent: &str, subzone: &str, actor: &str) -> String {
    let Some((kind @ ("user" | "agent"), id)) = actor.split_once(':') else {
        return actor.to_owned();
    };
    match guest::split(id) {
        Some((home, id)) if home == parent => format!("{kind}:{id}"),
        Some((home, _)) if !home.starts_with(guest::PEER) => actor.to_owned(),
        _ => format!("{kind}:{}", guest::qualify(subzone, id)),
    }
}

impl Relay {
    pub(super) async fn call(
        &self,
        origin: &Origin,
        hook: &str,
        call: &HookCall,
    ) -> Result<Verdict> {
        let sent = json!(SentCall::of(&origin.zone, hook, call));
        parse::<SentVerdict>(self.get()?.ask_parent(sent).await?)?.into_verdict()
    }
}

#[compile_once]
impl Hooks {
    /// Sets the way to the other zones. Until then, every inherited hook fails.
    #[doc(hidden)]
    pub fn connect(&self, relay: Box<dyn HookRelay>) {
        self.relay.0.get_or_init(|| relay);
    }

    /// Returns the hooks that may apply in the subzone at `point`, or null if there are none.
    #[doc(hidden)]
    pub fn hand_down(&self, point: &str) -> Result<Value> {
        let (all, zone) = (self.table.in_force()?, &self.context.name);
        let hooks: Vec<_> = all
            .iter()
            .filter_map(|it| it.handed_down(zone, point))
            .collect();
        Ok(json!((!hooks.is_empty()).then_some(hooks)))
    }

    /// Replaces the inherited hooks with what [`hand_down`](Self::hand_down) returned in the parent.
    #[doc(hidden)]
    pub async fn inherit(&self, hooks: Value) -> Result<()> {
        let hooks = parse::<Option<InheritedHooks>>(hooks)?.map(Arc::new);
        if hooks.is_some() {
            check_not_confined(&self.context, "the hooks of another zone")?;
        }
        let _alone = self.changing.lock().await;
        if self.inherited.get(ROW) != hooks {
            let change = || Ok(vec![(ROW.to_owned(), hooks)]);
            self.inherited
                .change_all(&Context::system(), change)
                .await?;
        }
        self.load_inherited()
    }

    pub(super) fn load_inherited(&self) -> Result<()> {
        let (stored, mut hooks) = (self.inherited.get(ROW), Vec::new());
        for hook in stored.iter().flat_map(|all| &all.0).cloned() {
            let target = Target::Parent(self.relay.clone(), hook.origin);
            hooks.push(Hook::new(hook.name, hook.rule, target)?);
        }
        self.table.in_force()?;
        self.table
            .replace_where(&|hook| hook.origin().is_some(), hooks);
        Ok(())
    }

    /// Calls a hook for the subzone that is mounted at `point`.
    #[doc(hidden)]
    pub async fn answer_subzone(
        &self,
        subzone: &str,
        point: &str,
        message: Value,
    ) -> Result<Value> {
        let (sent, own) = (parse::<SentCall>(message)?, &self.context.name);
        let hooks = self.table.in_force()?;
        let found = hooks.iter().find(|hook| {
            hook.name == sent.hook && *hook.origin().map_or(own, |it| &it.zone) == sent.zone
        });
        let Some(hook) = found else {
            // The hook was removed, and the subzone has not been told yet.
            return Ok(json!(SentVerdict::Allow));
        };
        let mut call = sent.into_call()?;
        call.path = within(point, &call.path);
        call.old_path = call.old_path.map(|path| within(point, &path));
        call.actor = actor_above(own, subzone, &call.actor);
        let verdict = match hook.call(&call).await {
            Ok(verdict) => SentVerdict::of(verdict),
            Err(error) => {
                // The cause may quote the hook's URL, so it stays in this zone.
                hook.note_failure(&error);
                let message = "the hook failed in the zone above; see `nexus hooks list` there";
                return Err(Error::unavailable(message));
            }
        };
        Ok(json!(verdict))
    }
}
