//! The shared form of a hook, webhook or workflow, and the digest to which an approval is bound.

use nexus_api::AutomationKind;
use serde::{Deserialize, Serialize};

use crate::context::encode;
use crate::hooks::HookRegistration;
use crate::subscription::SubscriptionSpec;
use crate::workflows::EnabledRecord;

/// A definition as all sites may know it.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Definition {
    Hook(HookRegistration),
    Webhook(SubscriptionSpec),
    /// The path and the record of a workflow.
    Workflow(String, EnabledRecord),
}

impl Definition {
    pub(super) fn kind(&self) -> AutomationKind {
        match self {
            Self::Hook(_) => AutomationKind::Hook,
            Self::Webhook(_) => AutomationKind::Webhook,
            Self::Workflow(..) => AutomationKind::Workflow,
        }
    }

    pub(super) fn digest(&self) -> String {
        match self {
            Self::Hook(hook) => hook.digest(),
            Self::Webhook(of) => of.digest(),
            Self::Workflow(path, how) => how.digest(path),
        }
    }

    /// Returns the URL or program that is called, or the etag of a workflow's text.
    pub(super) fn target(&self) -> String {
        match self {
            Self::Hook(hook) => hook.target().to_owned(),
            Self::Webhook(of) => of.url.clone(),
            Self::Workflow(_, how) => format!("b3-{}", blake3::hash(how.text.as_bytes())),
        }
    }
}

/// Approvals are stored under their digests, so the form of `parts` must never change.
pub(crate) fn digest_of(kind: &str, parts: &impl Serialize) -> String {
    blake3::hash(&encode(&(kind, parts))).to_string()
}

/// Removes the user name and password from a URL. The name of a program stays as it is.
#[must_use]
pub fn without_login(target: &str) -> String {
    let Some((scheme, rest)) = target.split_once("://") else {
        return target.to_owned();
    };
    let user_end = rest[..rest.find('/').unwrap_or(rest.len())].rfind('@');
    format!("{scheme}://{}", &rest[user_end.map_or(0, |at| at + 1)..])
}

/// Returns the name for a definition whose own name is taken.
pub(crate) fn name_beside(name: &str, digest: &str) -> String {
    format!("{name:.54}-{digest:.8}")
}
