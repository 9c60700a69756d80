//! Checks that a directory contains no run fork before it is moved by copying. Copies omit run
//! forks, so such a move would lose them.

use nexus_kernel::{Error, Result};
use nexus_service_api::Context;

use crate::history::workspaces::WORKSPACES_LIMIT_MAX;
use crate::path;
use crate::session::Session;
use crate::types::At;

impl Session {
    /// Fails if the directory is a run fork or contains one.
    pub(crate) async fn check_holds_no_run_fork(&self, from: &str) -> Result<()> {
        if !self.zone.has_run_forks() {
            return Ok(());
        }
        let (from, _) = self.locate(from, At::Latest).await?;
        let system = Self::new(&self.zone, Context::system());
        let mut cursor = None;
        loop {
            let page = system
                .forks(None, WORKSPACES_LIMIT_MAX, cursor.as_deref())
                .await?;
            for fork in page.items {
                if path::is_within(&fork.path, &from)
                    && self.zone.run_fork_at(fork.directory.0).await?.is_some()
                {
                    return Err(Error::conflict(
                        "this directory contains the private fork of a run, which an \
                         attached store cannot hold; drop the run first, or copy the \
                         directory",
                    )
                    .with("path", from));
                }
            }
            cursor = page.next;
            if cursor.is_none() {
                return Ok(());
            }
        }
    }
}
