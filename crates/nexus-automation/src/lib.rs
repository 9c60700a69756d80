//! What happens in a zone by itself. This crate is meant for users who embed Nexus.
//!
//! [`Workflows`] do steps when files change or a time comes; [`Webhooks`] and [`Exporters`] tell others of changes;
//! [`Hooks`] have a say in them. What somebody has set up is a row of a service, and so in the log. How far it has come is in
//! the zone's [journal](nexus_fs::Journal). Only the process that changes a zone runs any of it, so in a cluster it happens once.
#![deny(missing_docs)]

use std::sync::Arc;

use nexus_kernel::Result;
use nexus_macros::compile_once;

mod causes;
mod drafts;
mod event;
mod exporters;
mod ground;
mod hooks;
mod sealing;
mod signing;
mod subscription;
mod webhooks;
mod workflows;
mod yaml;

pub use exporters::Exporters;
pub use ground::{Counts, Ground, Means};
pub use hooks::Hooks;
pub use nexus_api::WorkflowTool;
pub use webhooks::Webhooks;
pub use workflows::{Ran, Sandbox, Workflows};

/// The automation of one zone.
#[derive(nexus_macros::SendSync)]
pub struct Automation {
    /// Its workflows.
    pub workflows: Workflows,
    /// Its webhooks.
    pub webhooks: Webhooks,
    /// Its exporters.
    pub exporters: Exporters,
    /// Its hooks and plugins.
    pub hooks: Hooks,
}

#[compile_once]
impl Automation {
    /// Hooks hold from here on; the rest waits for [`start`](Self::start).
    ///
    /// # Errors
    ///
    /// Whatever the stores answer.
    pub async fn open(ground: Ground) -> Result<Self> {
        let ground = Arc::new(ground);
        Ok(Self {
            workflows: Workflows::open(&ground).await?,
            webhooks: Webhooks::open(&ground).await?,
            exporters: Exporters::open(&ground).await?,
            hooks: Hooks::open(&ground).await?,
        })
    }

    /// Goes on where all of it was. Without a sandbox, `run` steps fail.
    pub fn start(&self, sandbox: Option<Arc<dyn Sandbox>>) {
        self.workflows.start(sandbox);
        self.webhooks.start();
        self.exporters.start();
    }

    /// Stops at once; what was under way goes on at the next start.
    pub async fn close(&self) {
        self.workflows.close().await;
        self.webhooks.close().await;
        self.exporters.close().await;
        self.hooks.close().await;
    }
}
