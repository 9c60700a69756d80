//! What the doors open onto.

use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, Weak};
use std::time::Duration;

use nexus_api::Refusal;
use nexus_automation::Automation;
use nexus_fs::{At, Session, Zone};
use nexus_kernel::{Error, Result};
use nexus_knowledge::{Asker, Knowledge};
use nexus_service_api::{Clock, Context, Entropy, KeyService, Principal, PrincipalKind};
use nexus_services::audit::Audit;
use nexus_services::identity::People;
use nexus_services::links::Links;
use nexus_services::records::Records;
use nexus_services::sharing::Shares;
use nexus_services::vault::Vault;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use crate::audit::Reason;
use crate::handles::Handles;
use crate::jobs::Jobs;
use crate::metrics::{Gauges, Metrics};
use crate::sandboxes::{ForWorkflows, Sandboxes};
use crate::system_files::{self, SystemFiles};
use crate::tls::Tls;
use crate::watching::Watching;
use crate::zones::Zones;

/// What the doors open onto, supplied by the node.
#[derive(Clone)]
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
#[derive(Clone, Default)]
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

    pub(crate) fn people(&self) -> Result<&People> {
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

fn offered<T>(service: Option<T>, otherwise: &'static str) -> Result<T> {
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

/// The [`App`] and what the doors keep for themselves; shared by all handlers.
#[derive(Clone)]
pub(crate) struct Shared(Arc<Inner>);

pub(crate) struct Inner {
    pub(crate) app: App,
    pub(crate) services: Services,
    pub(crate) metrics: Arc<Metrics>,
    /// One permit for each byte of a body that may be held.
    pub(crate) buffers: Arc<Semaphore>,
    /// What clients have open.
    pub(crate) handles: Arc<Handles>,
    /// Of a zone beside the root zone, which holds this one.
    root: Option<Weak<Inner>>,
}

impl Shared {
    pub(crate) fn new(app: App, services: Services) -> Self {
        let handles = Handles::new(Arc::clone(&app.entropy));
        let handles = Arc::new(handles);
        let gauges = Arc::clone(&app.gauges);
        let metrics = Metrics::new(app.zone.clone(), gauges, Arc::clone(&handles));
        let buffers = Arc::new(Semaphore::new(app.limits.buffered_bytes_max));
        Self(Arc::new(Inner {
            app,
            services,
            metrics: Arc::new(metrics),
            buffers,
            handles,
            root: None,
        }))
    }

    /// That of another zone. It counts with this one, has its room for bodies, and closes with it.
    pub(crate) fn beside(&self, app: App, services: Services) -> Self {
        Self(Arc::new(Inner {
            handles: Arc::new(Handles::new(Arc::clone(&app.entropy))),
            app: App {
                closing: self.app.closing.child_token(),
                ..app
            },
            services,
            metrics: Arc::clone(&self.metrics),
            buffers: Arc::clone(&self.buffers),
            root: Some(Arc::downgrade(&self.0)),
        }))
    }

    /// Lets what happens by itself go on.
    pub(crate) fn start_automation(&self) {
        if let Some(automation) = &self.services.automation {
            let zone = Arc::downgrade(&self.0);
            automation.start(Some(Arc::new(ForWorkflows(move || {
                zone.upgrade().map(Self)
            }))));
        }
    }

    /// That of the root zone, if this is another.
    pub(crate) fn root(&self) -> Option<Self> {
        self.root.as_ref()?.upgrade().map(Self)
    }

    /// That of the root zone, and the other zones.
    pub(crate) fn zones(&self) -> Result<(Self, Arc<Zones>)> {
        let root = self.root().unwrap_or_else(|| self.clone());
        let zones = offered(
            root.services.zones.clone(),
            "this server has one zone; run a node for more",
        )?;
        Ok((root, zones))
    }

    /// Counts a request against the rate of the zone.
    pub(crate) fn admit(&self) -> Result<()> {
        let zones = self.root().and_then(|root| root.services.zones.clone());
        zones.map_or(Ok(()), |zones| zones.admit(&self.app.zone_id))
    }

    /// Writes to the log, and to the trail.
    pub(crate) fn record_refusal(
        &self,
        who: Option<&Principal>,
        request_id: Option<&str>,
        operation: &str,
        reason: Reason,
    ) {
        let refusal = Refusal {
            time: self.app.clock.now(),
            actor: who.map(Principal::actor).or(reason.bearer),
            key_id: who.and_then(|who| who.key_id.clone()),
            request_id: request_id.map(str::to_owned),
            operation: operation.to_owned(),
            reason: reason.text,
        };
        let Refusal {
            actor,
            key_id,
            reason,
            ..
        } = &refusal;
        tracing::info!(
            zone = self.app.zone_id,
            actor,
            key_id,
            request_id,
            operation,
            reason,
            "refused"
        );
        if let Some(audit) = &self.services.audit {
            audit.note(&refusal);
        }
    }

    /// The files as `context`'s principal sees them.
    pub(crate) fn files(&self, context: Context) -> Session {
        let who = &context.principal;
        // The command of a workflow's `run` step. Its key is delegated to the agent `workflow`, and the key's id follows.
        let is_command = who.kind == PrincipalKind::Agent && who.id.starts_with("workflow~");
        let files = self.app.zone.session(context);
        if is_command {
            files.distrusting_links()
        } else {
            files
        }
    }

    /// Where `path` is read: in `files`, or among those that are made up.
    pub(crate) async fn files_at(&self, files: Session, path: &str, at: &At) -> Result<Session> {
        system_files::to_read(self.services.system_files.as_deref(), files, path, at).await
    }

    /// Refuses a change of what is made up.
    pub(crate) async fn check_changeable(&self, files: &Session, path: &str) -> Result<()> {
        system_files::check_changeable(self.services.system_files.as_deref(), files, path).await
    }

    /// The files, with the user who is behind the caller.
    pub(crate) fn asker(&self, files: &Session) -> Asker {
        let people = self.services.people.as_ref();
        Asker {
            files: files.clone(),
            user: people.and_then(|people| people.user_behind(&files.context().principal)),
        }
    }

    /// Waits for something that may take long, until the node stops.
    pub(crate) async fn until_closing<T>(
        &self,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        let stopped = || Error::unavailable("the node is stopping; ask again when it is back");
        let done = self.app.closing.run_until_cancelled(work).await;
        done.unwrap_or_else(|| Err(stopped()))
    }
}

impl Deref for Shared {
    type Target = Inner;

    fn deref(&self) -> &Inner {
        &self.0
    }
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared")
            .field("zone_id", &self.app.zone_id)
            .finish_non_exhaustive()
    }
}
