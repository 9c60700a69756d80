//! The way from a zone's automation to other zones and sites, and the calls that are sent along it.

use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use nexus_kernel::{Error, Result};
use nexus_service_api::Context;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// The sites of a zone that can lead it.
#[derive(Default)]
pub struct SiteList {
    /// The id of this site, if the zone has sites.
    pub own: Option<u64>,
    /// The ids and names of the others.
    pub others: Vec<(u64, String)>,
}

/// Connects the automation of a zone to that of the root zone and of other sites.
#[async_trait]
pub trait SiteRelay: Send + Sync + 'static {
    /// Delivers a message about `zone` to [`Automation::answer`](crate::Automation::answer). The root
    /// zone's messages go to that zone's leader, and those of any other zone to this site's root zone.
    async fn ask(&self, zone: &str, message: Value) -> Result<Value>;

    /// Root zone only: delivers a message to [`Automation::answer_site`](crate::Automation::answer_site).
    async fn ask_site(&self, zone: &str, site: u64, message: Value) -> Result<Value>;

    /// Root zone only: returns the sites of a zone.
    fn sites(&self, zone: &str) -> Result<SiteList>;

    /// Returns whether this zone is in eventual mode.
    fn is_eventual(&self) -> bool;

    /// Returns a guard that delays a change of this zone's mode, or `Unavailable` during one.
    fn admit_write(&self) -> Result<Box<dyn Send>>;
}

/// Carries messages between the hooks of a zone and those of its subzones.
#[async_trait]
pub trait HookRelay: SiteRelay {
    /// Delivers a message to [`answer_subzone`](crate::Hooks::answer_subzone) in the parent zone.
    async fn ask_parent(&self, message: Value) -> Result<Value>;

    /// Delivers a message to [`answer_parent`](crate::Hooks::answer_parent) in the subzone that is
    /// mounted at an inode.
    async fn ask_subzone(&self, who: &Context, point: u64, message: Value) -> Result<Value>;
}

#[derive(Clone, Default)]
pub(crate) struct Relay(pub Arc<OnceLock<Box<dyn HookRelay>>>);

impl Relay {
    pub(crate) fn get(&self) -> Result<&dyn HookRelay> {
        let relay = self.0.get().map(|relay| &**relay);
        relay.ok_or_else(|| {
            Error::unavailable("the other zones cannot be reached; use a node that serves them")
        })
    }
}

pub(crate) fn unreadable() -> Error {
    Error::unsupported(
        "a message about hooks cannot be read; run the same version of Nexus on all members",
    )
}

pub(crate) fn parse<T: DeserializeOwned>(message: Value) -> Result<T> {
    serde_json::from_value(message).map_err(|_| unreadable())
}

pub(crate) fn from_base64(text: &str) -> Result<Bytes> {
    STANDARD
        .decode(text)
        .map(Bytes::from)
        .map_err(|_| unreadable())
}

/// A [`HookCall`](nexus_service_api::HookCall) with the paths and names of the subzone that sends it.
#[derive(Serialize, Deserialize)]
pub(crate) struct SentCall {
    pub zone: String,
    pub hook: String,
    pub before: bool,
    pub action: String,
    pub path: String,
    pub old_path: Option<String>,
    pub actor: String,
    pub size: u64,
    pub content: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct SentStep {
    /// Counts the inner steps too.
    pub number: usize,
    pub key: String,
    pub event: Value,
    pub values: Map<String, Value>,
}
