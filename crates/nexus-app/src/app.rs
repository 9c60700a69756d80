//! What the node supplies for a zone: its files, its services and its limits.

use std::sync::Arc;
use std::time::Duration;

use nexus_automation::Automation;
use nexus_fs::Zone;
use nexus_kernel::{Error, Result};
use nexus_knowledge::Knowledge;
use nexus_service_api::{Clock, Entropy, KeyService};
use nexus_services::audit::Audit;
use nexus_services::identity::People;
use nexus_services::links::Links;
use nexus_services::records::Records;
use nexus_services::sharing::Shares;
use nexus_services::vault::Vault;
use tokio_util::sync::CancellationToken;

use crate::{Gauges, Jobs, Sandboxes, SystemFiles, Tls, Watching, Zones};

/// What the doors open onto, supplied by the node.
#[derive(Clone, nexus_macros::SendSync)]
pub struct App {
    /// The files.
    pub zone: Zone,
    /// The zone's name; a key of another zone is refused.
    pub zone_id: String,
    /// Who may come in.
    pub keys: Arc<dyn KeyService>,
    /// Tells the time that deadlines are counted from.
    pub clock: Arc<dyn Clock>,
    /// Makes request ids.
    pub entropy: Arc<dyn Entropy>,
    /// Figures of the stores, for `/metrics`.
    pub gauges: Arc<dyn Gauges>,
    /// What a request may ask for.
    pub limits: Limits,
    /// Cancelled when the node stops: streams without an end of their own end then.
    pub closing: CancellationToken,
}

/// Services beside the [`App`]. The operations of one that is not there answer `Unsupported`.
#[derive(Clone, Default, nexus_macros::SendSync)]
#[non_exhaustive]
pub struct Services {
    /// Questions in SQL.
    pub records: Option<Arc<Records>>,
    /// The long work of the node itself.
    pub jobs: Option<Arc<Jobs>>,
    /// Search, memories and contexts.
    pub knowledge: Option<Arc<Knowledge>>,
    /// Workflows, webhooks, exporters and hooks. It is started with the doors, and closed by whoever opened it.
    pub automation: Option<Arc<Automation>>,
    /// Roles, groups and relations.
    pub shares: Option<Arc<Shares>>,
    /// Users, agents and sessions.
    pub people: Option<People>,
    /// Reading without a key.
    pub links: Option<Arc<Links>>,
    /// Credentials of outside stores.
    pub vault: Option<Arc<Vault>>,
    /// The trail of refusals. Without it they are in the log only.
    pub audit: Option<Arc<Audit>>,
    /// What is told of requests beside their counts.
    pub watching: Watching,
    /// Of a root zone, what its administrators see under `/__sys__`.
    pub system_files: Option<Arc<SystemFiles>>,
    /// Of a root zone, the other zones on the same port.
    pub zones: Option<Arc<Zones>>,
    /// Of a root zone, the backups of all zones.
    pub backups: Option<Arc<dyn crate::Backups>>,
    /// The origins of pages that may call the node, like `https://app.example`.
    pub origins: Vec<String>,
    /// The URL by which browsers reach the node, without a slash at its end.
    pub public_url: Option<String>,
    /// Of a root zone, the certificate of the port. With it nothing is served in the clear.
    pub tls: Option<Tls>,
    /// Of a root zone, the sandboxes of all zones.
    pub sandboxes: Option<Arc<Sandboxes>>,
    /// Of a root zone, what each request has to pass first.
    pub gate: Option<Arc<dyn crate::Gate>>,
    /// Answers all operations in place of this zone, which is then on another node.
    #[doc(hidden)]
    pub remote: Option<Arc<nexus_dispatch::Remote>>,
}

impl Services {
    pub(crate) fn shares(&self) -> Result<&Shares> {
        offered(
            self.shares.as_deref(),
            "this server goes by keys alone; nothing can be shared",
        )
    }

    pub(crate) fn knowledge(&self) -> Result<&Knowledge> {
        offered(
            self.knowledge.as_deref(),
            "this server has no index for search and memories; give it room by its setting `search.memory`",
        )
    }

    pub(crate) fn automation(&self) -> Result<&Automation> {
        offered(
            self.automation.as_deref(),
            "this server has no workflows, webhooks and hooks; run a node for them",
        )
    }

    #[doc(hidden)]
    pub fn people(&self) -> Result<&People> {
        offered(
            self.people.as_ref(),
            "this server has no users or agents; use keys",
        )
    }

    pub(crate) fn links(&self) -> Result<&Links> {
        offered(self.links.as_deref(), "this server has no links; use keys")
    }

    pub(crate) fn vault(&self) -> Result<&Vault> {
        offered(
            self.vault.as_deref(),
            "this server keeps no credentials; give them by its environment",
        )
    }

    pub(crate) fn audit(&self) -> Result<&Audit> {
        offered(
            self.audit.as_deref(),
            "this server has no data folder; its refusals are in its log only",
        )
    }
}

pub(crate) fn offered<T>(service: Option<T>, otherwise: &'static str) -> Result<T> {
    service.ok_or_else(|| Error::unsupported(otherwise))
}

/// What a request may ask for. File content is streamed and has only the filesystem's limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Largest JSON body, and largest gRPC message.
    pub message_bytes_max: usize,
    /// Most bytes of bodies held whole, of all requests together; streamed content has no part
    /// in it.
    pub buffered_bytes_max: usize,
    /// Most entries in an answer that cannot be paged: a JSON-RPC listing, glob or grep.
    pub unpaged_entries_max: usize,
    /// Most bytes of content in one JSON-RPC answer.
    pub unpaged_bytes_max: usize,
    /// Most connections at a time; more wait to be accepted.
    pub connections_max: usize,
    /// How long a client may be silent while its protocol, the head of its request, or the
    /// next piece of a body is waited for.
    pub silence_max: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            message_bytes_max: 64 << 20,
            buffered_bytes_max: 512 << 20,
            unpaged_entries_max: 100_000,
            unpaged_bytes_max: 64 << 20,
            connections_max: 10_000,
            silence_max: Duration::from_secs(60),
        }
    }
}
