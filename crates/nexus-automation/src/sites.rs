//! Automation in a zone that has several sites.
//!
//! Other sites can write the zone's rows, so a row alone never makes this site act. The zone stores a
//! *shared* definition, which has no secrets. Each site stores its approval of the definition's digest,
//! with its own secrets, in its root zone. The zone's leader keeps the progress and decides what is due.
//! It sends each program call and request as a [`Job`] to the root zone of a site that has approved it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use nexus_api::AutomationKind;
use nexus_api::quoting::shell_word;
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Context, Service};
use nexus_services::register::{Register, Registered};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::context::{ZoneContext, encode, from_ordinal, ordinal};
use crate::relay::{Relay, SentCall, SentStep, SiteRelay};
use crate::tree::parsed;

pub(crate) mod approvals;
pub(crate) mod definition;
mod leader;
pub(crate) mod requests;

/// How often a step asks whether the zone admits writes again.
const ADMIT_EVERY: Duration = Duration::from_millis(100);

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

/// Asks this site to approve a definition. The caller must be one of its own administrators.
#[derive(Serialize, Deserialize)]
pub struct ApprovalRequest {
    /// The kind of definition.
    pub kind: AutomationKind,
    /// The name, or a workflow's path.
    pub name: String,
    /// The URL, program or etag that the definition must have. A login in the URL stays at this site.
    pub target: Option<String>,
    /// Whether the caller administers the root zone, and may therefore use its credentials.
    pub is_root_administrator: bool,
    /// Whether to find out which other sites have not approved the definition.
    pub asks_others: bool,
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
    /// Deletes the approvals of the definitions that the zone no longer has.
    Prune,
    Rotate {
        webhook: String,
        overlap_seconds: Option<u64>,
    },
    /// Records the fingerprint of a key that an administrator of this site has created.
    AddKey(String),
    HasKey(String),
}

/// The messages that a root zone accepts: its own, and those that it passes on to a zone's leader.
#[derive(Serialize, Deserialize)]
enum Addressed<L> {
    Root(Box<ToRoot>),
    Leader(L),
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

/// Returns the command that approves a definition, in a form that can be pasted at any site.
#[doc(hidden)]
#[must_use]
pub fn approving_command(zone: &str, kind: AutomationKind, name: &str) -> String {
    // The pattern is `nexus NOUN VERB PLACEHOLDER`.
    let words = Vec::from_iter(kind.approving_command().split(' ').skip(1).take(2));
    format!(
        "nexus --zone {zone} {} {}",
        words.join(" "),
        shell_word(name)
    )
}

pub(crate) fn unapproved_workflow(context: &ZoneContext, path: &str) -> Error {
    Error::denied(format!(
        "no site has approved this; an administrator can run `{}`",
        approving_command(&context.name, AutomationKind::Workflow, path)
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
        let message = json!(Addressed::<()>::Root(Box::new(message)));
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
