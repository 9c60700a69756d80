//! Automation in a zone that has several sites.
//!
//! Other sites can write the zone's rows, so a row alone never makes this site act. The zone stores a
//! *shared* definition, which has no secrets. Each site stores its approval of the definition's digest,
//! with its own secrets, in its root zone. The zone's leader keeps the progress and decides what is due.
//! It sends each program call and request as a [`Job`] to the root zone of a site that has approved it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use nexus_api::AutomationKind;
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Context, Service};
use nexus_services::register::{Register, Registered};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::context::{ZoneContext, from_ordinal, ordinal};
use crate::hooks::{Relay, SentCall};
use crate::tree::parsed;
use crate::workflows::SentStep;

mod approvals;
mod definition;
mod leader;
mod requests;

pub(crate) use approvals::{Approval, Approvals};
pub use definition::without_login;
pub(crate) use definition::{Definition, digest_of, name_beside};
pub use requests::{OwnSite, Request as ApprovalRequest};

/// How often a step asks whether the zone admits writes again.
const ADMIT_EVERY: Duration = Duration::from_millis(100);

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

/// What a shared definition does outside the zone.
#[derive(Serialize, Deserialize)]
pub(crate) enum Job {
    Hook(SentCall),
    /// An event for a webhook.
    Event(Value),
    Step(SentStep),
    /// Only asks whether the definition is approved.
    Nothing,
}

/// The result of a job at a site that could be reached.
#[derive(Serialize, Deserialize)]
pub(crate) enum Performed {
    Done(Value),
    /// The text has none of that site's secrets.
    Failed(String),
    Unapproved,
}

/// A message to a root zone. Only the zones of its own site can send one.
#[derive(Serialize, Deserialize)]
enum ToRoot {
    /// Returns the digests that this site has approved.
    Digests,
    /// Returns the ids of the zone's other sites.
    OtherSites,
    /// Performs a job at this site if it has approved the digest, and otherwise at one of `others`.
    Perform {
        digest: String,
        others: Vec<u64>,
        job: Job,
    },
    /// Fails if this site could not call a URL or program.
    Check(String),
    Approve(ApprovalRequest),
    /// Returns the names of the shared definitions that this site has not approved.
    Unapproved(AutomationKind),
    Withdraw(AutomationKind, String),
    Rotate {
        webhook: String,
        overlap_seconds: Option<u64>,
    },
    /// Records the fingerprint of a key that an administrator of this site has created.
    AddKey(String),
    HasKey(String),
}

/// A message to a zone's leader. While the zone is shared, any site can send one.
#[derive(Serialize, Deserialize)]
enum ToLeader {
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
    Trigger(requests::SentPost),
}

/// The digests that a site says it has approved. They only tell the leader which sites to ask.
#[derive(PartialEq, Serialize, Deserialize)]
struct Announced(BTreeSet<String>);

impl Registered for Announced {
    const SERVICE: Service = Service {
        name: "approvers",
        secret: false,
    };
    const NOUN: &'static str = "site";
    const BYTES_MAX: usize = 256 << 10;
}

/// What the leader of a zone knows about the approvals of its sites.
#[derive(nexus_macros::SendSync)]
pub(crate) struct Sites {
    zone: String,
    is_shared: bool,
    pub relay: Relay,
    announced: Register<Announced>,
    /// The digests that this site has approved, once they have been read from the root zone.
    own: watch::Sender<Option<Arc<BTreeSet<String>>>>,
    loading: tokio::sync::Mutex<()>,
}

pub(crate) fn unapproved(kind: AutomationKind) -> Error {
    Error::denied(format!(
        "no site has approved this; an administrator can run `{}`",
        kind.approving_command()
    ))
}

/// Refuses a feature that cannot be approved.
pub(crate) fn check_not_confined(context: &ZoneContext, feature: &str) -> Result<()> {
    match context.means.is_confined {
        true => Err(Error::unsupported(format!(
            "a zone that has or had replicas at other sites cannot use {feature}; use another zone, \
             or run `nexus zones leave` first"
        ))),
        false => Ok(()),
    }
}

impl Sites {
    pub(crate) async fn open(context: &ZoneContext) -> Result<Self> {
        Ok(Self {
            zone: context.name.clone(),
            is_shared: context.means.is_shared,
            relay: Relay::default(),
            announced: Register::open(&*context.zone.settings()).await?,
            own: watch::Sender::default(),
            loading: tokio::sync::Mutex::default(),
        })
    }

    async fn ask_root<T: DeserializeOwned>(&self, message: ToRoot) -> Result<T> {
        let message = json!(requests::Addressed::Root(message));
        parsed(self.relay.get()?.ask(&self.zone, message).await?)
    }

    async fn reload(&self) -> Result<Arc<BTreeSet<String>>> {
        let _alone = self.loading.lock().await;
        let own = Arc::new(self.ask_root::<BTreeSet<String>>(ToRoot::Digests).await?);
        self.own.send_replace(Some(Arc::clone(&own)));
        Ok(own)
    }

    #[compile_once]
    async fn approved_here(&self) -> Result<Arc<BTreeSet<String>>> {
        let known = self.own.borrow().clone();
        match known {
            Some(own) => Ok(own),
            None => self.reload().await,
        }
    }

    async fn note(&self, site: Option<u64>, digests: BTreeSet<String>) -> Result<()> {
        if let Some(name) = site.filter(|_| self.is_shared).map(ordinal) {
            let row = (!digests.is_empty()).then(|| Arc::new(Announced(digests)));
            if self.announced.get(&name) != row {
                let change = || Ok(vec![(name, row)]);
                let system = Context::system();
                self.announced.change_all(&system, change).await?;
            }
        }
        self.reload().await.map(drop)
    }

    /// Forgets what the sites announced when they last held the zone together.
    async fn forget_announced(&self) -> Result<()> {
        let rows = Vec::from_iter(self.announced.all().keys().map(|it| (it.clone(), None)));
        if rows.is_empty() {
            return Ok(());
        }
        let system = Context::system();
        self.announced.change_all(&system, || Ok(rows)).await
    }

    /// Sites that have their own copies run only what they have approved themselves.
    fn approvers(&self, digest: &str) -> Vec<u64> {
        let all = self.announced.all();
        let rows = all
            .iter()
            .filter(|(_, row)| self.is_shared && row.0.contains(digest));
        rows.filter_map(|(site, _)| from_ordinal(site).ok())
            .collect()
    }

    async fn is_approved(&self, digest: &str) -> Result<bool> {
        Ok(!self.approvers(digest).is_empty() || self.approved_here().await?.contains(digest))
    }

    /// Disregards the announcements of sites that have left or were removed.
    #[compile_once]
    pub(crate) async fn is_still_approved(&self, digest: &str) -> Result<bool> {
        if self.approved_here().await?.contains(digest) {
            return Ok(true);
        }
        let approvers = self.approvers(digest);
        if approvers.is_empty() {
            return Ok(false);
        }
        let others: Vec<u64> = self.ask_root(ToRoot::OtherSites).await?;
        Ok(others.iter().any(|site| approvers.contains(site)))
    }

    pub(crate) async fn until_approved(&self, digest: &str) -> Result<()> {
        let mut changes = self.own.subscribe();
        while !self.is_approved(digest).await? {
            drop(changes.changed().await);
        }
        Ok(())
    }

    /// Has a job performed by a site that approved its definition. Fails if none can be reached.
    #[compile_once]
    pub(crate) async fn perform(&self, digest: String, job: Job) -> Result<Performed> {
        if !self.is_approved(&digest).await? {
            return Ok(Performed::Unapproved);
        }
        let others = self.approvers(&digest);
        self.ask_root(ToRoot::Perform {
            digest,
            others,
            job,
        })
        .await
    }

    pub(crate) fn is_eventual(&self) -> bool {
        self.relay.get().is_ok_and(SiteRelay::is_eventual)
    }

    /// Waits until the zone's mode is not being changed, and returns a guard that delays the next change.
    pub(crate) async fn admit_write(&self) -> Result<Box<dyn Send>> {
        let Ok(relay) = self.relay.get() else {
            return Ok(Box::new(()));
        };
        loop {
            match relay.admit_write() {
                Err(why) if why.kind() == Kind::Unavailable => {}
                admitted => return admitted,
            }
            tokio::time::sleep(ADMIT_EVERY).await;
        }
    }
}
