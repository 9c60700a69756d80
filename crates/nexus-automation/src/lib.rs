//! Workflows, webhooks, exporters and hooks for a Nexus zone. This crate is meant for users who
//! embed Nexus.
//!
//! [`Workflows`] run steps when files change or on a schedule. [`Webhooks`] and [`Exporters`]
//! notify other systems of changes. [`Hooks`] are called before or after an operation, and can
//! reject or rewrite it.
//!
//! Each registration is stored as a service row, so changes to it appear in the operation log.
//! Progress, such as feed positions and execution records, is stored in the zone's
//! [`ProgressRecords`](nexus_fs::ProgressRecords). Automation runs only in the process that writes
//! to the zone, so in a cluster only one member runs it.
#![deny(missing_docs)]

use std::sync::Arc;

use nexus_dispatch::requests::{Finding, Inspect};
use nexus_fs::{At, Session};
use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_service_api::Settings;
use nexus_services::register::{Register, Registered};

use crate::sites::approvals::Approvals;

mod answers;
mod causes;
mod context;
mod departures;
mod event;
mod exporters;
mod hook_rule;
mod hooks;
mod mounts;
mod plugins;
mod position;
mod proposals;
mod relay;
mod sandbox_forks;
mod sealing;
mod signing;
mod sites;
mod subscription;
mod tree;
mod waking;
mod webhooks;
mod workflows;
mod yaml;

pub use context::{Counts, Dependencies, ZoneContext};
#[doc(hidden)]
pub use context::{Dependencies as Means, ZoneContext as Ground};
pub use exporters::Exporters;
pub use hooks::Hooks;
pub use nexus_api::WorkflowTool;
#[doc(hidden)]
pub use relay::{HookRelay, SiteList, SiteRelay};
#[doc(hidden)]
pub use sites::{ApprovalRequest, approving_command, requests::OwnSite, without_login};
pub use webhooks::Webhooks;
#[doc(hidden)]
pub use workflows::execution_cells;
pub use workflows::{Post, Ran, Sandbox, Workflows};

/// The automation of one zone.
#[derive(nexus_macros::SendSync)]
pub struct Automation {
    /// The zone's workflows.
    pub workflows: Workflows,
    /// The zone's webhooks.
    pub webhooks: Webhooks,
    /// The zone's exporters.
    pub exporters: Exporters,
    /// The zone's hooks and plugins.
    pub hooks: Hooks,
    /// Present in the root zone.
    approvals: Option<Approvals>,
}

#[compile_once]
impl Automation {
    /// Opens the automation of a zone. Hooks take effect immediately; workflows, webhooks and
    /// exporters wait for [`start`](Self::start).
    ///
    /// # Errors
    ///
    /// Returns any error from the underlying stores.
    pub async fn open(context: ZoneContext) -> Result<Self> {
        let context = Arc::new(context);
        let sites = Arc::new(sites::Sites::open(&context).await?);
        context.means.sites.get_or_init(|| sites);
        let plugins = plugins::Plugins::default();
        let (workflows, mut approvals) = (Workflows::open(&context, plugins.clone()).await?, None);
        if context.name == nexus_api::ROOT_ZONE {
            let steps = workflows::OutwardSteps::of(&workflows);
            approvals = Some(Approvals::open(&context, steps).await?);
        }
        Ok(Self {
            workflows,
            approvals,
            webhooks: Webhooks::open(&context).await?,
            exporters: Exporters::open(&context).await?,
            hooks: Hooks::open(&context, plugins).await?,
        })
    }

    /// Names the webhooks, exporters, hooks and enabled workflows of a zone, without starting them.
    #[doc(hidden)]
    pub async fn registrations(zone: &dyn Settings) -> Result<Vec<String>> {
        let mut all = names::<webhooks::Webhook>(zone).await?;
        all.extend(names::<exporters::Exporter>(zone).await?);
        all.extend(names::<hooks::HookRegistration>(zone).await?);
        all.extend(names::<workflows::EnabledRecord>(zone).await?);
        Ok(all)
    }

    /// Reports the webhooks, exporters and hooks whose master key the node lacks.
    #[must_use]
    pub fn problems(&self) -> Vec<nexus_api::HealthProblem> {
        let approvals = self.approvals.as_ref().map(Approvals::problems);
        [
            approvals.unwrap_or_default(),
            self.webhooks.problems(),
            self.exporters.problems(),
            self.hooks.problems(),
        ]
        .concat()
    }

    /// Lets automation cross zone mounts. `tree` returns the zone's dispatcher while the zone is open.
    /// Call this before [`start`](Self::start).
    #[doc(hidden)]
    pub fn cross_mounts_with(&self, tree: Arc<context::Tree>) {
        self.workflows.context.means.tree.get_or_init(|| tree);
    }

    /// Lets the zone close while others follow it. `wake` calls [`wake`](Self::wake) in the named zone.
    #[doc(hidden)]
    pub fn wake_followers_with(&self, wake: Box<waking::Wake>) {
        let context = &self.workflows.context;
        let start = || waking::Waking::start(context.zone.clone(), wake);
        context.means.waking.get_or_init(start);
    }

    /// Resumes reading the feed of a mounted zone. Returns `false` if no reader of any zone is asleep.
    #[doc(hidden)]
    #[must_use]
    pub fn wake(&self, zone: String) -> bool {
        let waking = self.workflows.context.means.waking.get();
        waking.is_some_and(|it| it.calls.send(zone).is_ok())
    }

    /// Answers the automation of a zone that mounts this one.
    #[doc(hidden)]
    pub async fn inspect(&self, files: &Session, ask: Inspect) -> Result<Finding> {
        let (at, question) = (At::try_from(&ask.at)?, tree::parsed(ask.question)?);
        let found = self
            .workflows
            .context
            .answer(files, &ask.path, at, question);
        found.await.map(Finding)
    }

    /// Starts workflows, webhooks and exporters, which resume from their stored progress. If
    /// `sandbox` is `None`, `run` steps fail.
    pub fn start(&self, sandbox: Option<Arc<dyn Sandbox>>) {
        self.workflows.start(sandbox);
        self.webhooks.start();
        if !self.workflows.context.means.is_confined {
            self.exporters.start();
        }
    }

    /// Stops all automation without waiting for work to finish. Interrupted work resumes at the
    /// next start.
    pub async fn close(&self) {
        self.workflows.close().await;
        self.webhooks.close().await;
        self.exporters.close().await;
        self.hooks.close().await;
        if let Some(waking) = self.workflows.context.means.waking.get() {
            waking.close().await;
        }
    }
}

async fn names<T: Registered>(zone: &dyn Settings) -> Result<Vec<String>> {
    let all = Register::<T>::open(zone).await?.all();
    Ok(all
        .keys()
        .map(|name| format!("the {} {name}", T::NOUN))
        .collect())
}
