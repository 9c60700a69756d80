//! The workflows that several sites know. See [`crate::sites`].

use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::Result;
use nexus_service_api::Context;

use super::Workflows;
use super::catalog::{Enabled, EnabledRecord};
use super::definition::Definition;
use super::step::{Action, with_inner};
use crate::context::{ZoneContext, later};
use crate::sites::definition::{Approval, Definition as Shared};
use crate::sites::{digest_of, unapproved_workflow};

/// A workflow is stored before it is approved. For this long, its executions wait for the approval, so
/// that enabling a new version skips no change.
const APPROVED_WITHIN: Duration = Duration::from_secs(30);

impl EnabledRecord {
    /// The owner is left out. It decides only what happens in the zone, which every site can change.
    pub(crate) fn digest(&self, path: &str) -> String {
        digest_of("workflow", &(path, &self.text))
    }

    pub(super) fn needs_approval(&self, context: &ZoneContext) -> bool {
        self.shared_at.is_some() || context.means.is_confined
    }
}

impl Enabled {
    pub(super) fn digest(&self) -> String {
        self.how.digest(&self.definition.path)
    }

    /// Returns how much longer to wait for an approval that is on its way.
    fn patience(&self, context: &ZoneContext) -> Duration {
        let end = self
            .how
            .shared_at
            .map_or(0, |at| later(at, APPROVED_WITHIN));
        let left = u64::try_from(end.saturating_sub(context.now())).unwrap_or(0);
        Duration::from_nanos(left).min(APPROVED_WITHIN)
    }

    /// Fails if the workflow is not to be triggered, because it lacks an approval.
    pub(super) async fn check_approved(&self, context: &ZoneContext) -> Result<()> {
        if !self.how.needs_approval(context) || !self.patience(context).is_zero() {
            return Ok(());
        }
        match context.sites().is_still_approved(&self.digest()).await {
            Ok(false) => Err(unapproved_workflow(context, &self.definition.path)),
            // A failure must not skip the change. The execution asks again.
            _ => Ok(()),
        }
    }

    /// Returns whether an execution may perform its steps.
    pub(super) async fn await_approval(&self, context: &ZoneContext) -> Result<bool> {
        if !self.how.needs_approval(context) {
            return Ok(true);
        }
        let (sites, digest) = (context.sites(), self.digest());
        let waiting = sites.until_approved(&digest);
        drop(tokio::time::timeout(self.patience(context), waiting).await);
        sites.is_still_approved(&digest).await
    }
}

impl Workflows {
    fn definitions(&self, are_shared: bool) -> Vec<(String, Shared)> {
        let is_wanted = |it: &Enabled| it.how.needs_approval(&self.context) == are_shared;
        let found = self.catalog.those(is_wanted).into_iter().map(|it| {
            let (path, how) = (it.definition.path.clone(), EnabledRecord::clone(&it.how));
            (path.clone(), Shared::Workflow(path, how))
        });
        found.collect()
    }

    pub(crate) fn shared(&self) -> Vec<(String, Shared)> {
        self.definitions(true)
    }

    pub(crate) async fn shared_ids(&self) -> Vec<String> {
        // A commit may be in the log before it is in memory.
        let _alone = self.changing.lock().await;
        let shared = self
            .catalog
            .those(|it| it.how.needs_approval(&self.context));
        shared.iter().map(|it| it.how.id.clone()).collect()
    }

    /// Disables a workflow that another site has disabled, if this site has it.
    pub(crate) async fn end_shared(&self, id: &str) -> Result<()> {
        let _alone = self.changing.lock().await;
        let is_meant = |it: &Enabled| it.how.id == id && it.how.needs_approval(&self.context);
        let Some(ended) = self.catalog.those(is_meant).pop() else {
            return Ok(());
        };
        let path = &ended.definition.path;
        self.catalog.remove(&Context::system(), path).await?;
        self.announce(path, Some(Arc::clone(&ended.how))).await
    }

    /// Names the workflows of which a change of mode could keep only one version.
    #[doc(hidden)]
    #[must_use]
    pub fn clashes(&self) -> Vec<String> {
        let describe = |it: &Arc<Enabled>| {
            format!(
                "two sites had enabled the workflow {} with different texts or trigger URLs, and only \
                 one was kept; review the file, and run `nexus workflows enable` in the zone",
                nexus_api::path::shown(&it.definition.path)
            )
        };
        let clashed = self.catalog.those(|it| it.how.has_displaced);
        clashed.iter().map(describe).collect()
    }

    pub(crate) fn unshareable(&self) -> Option<String> {
        let runs_scripts = |it: &Enabled| {
            with_inner(&it.definition.source.steps)
                .any(|step| matches!(step.action, Action::Run(_)))
        };
        let found = self.catalog.those(runs_scripts).pop();
        found.map(|it| format!("the workflow {} with a `run` step", it.definition.path))
    }

    pub(crate) fn export(&self) -> Vec<Approval> {
        let local = self.definitions(false).into_iter();
        local.map(|it| Approval::of(&it.0, it.1)).collect()
    }

    /// The caller holds `changing`.
    async fn store_shared(&self, definition: Definition, mut how: EnabledRecord) -> Result<()> {
        how.shared_at = Some(self.context.now());
        let (path, system) = (definition.path.clone(), Context::system());
        self.catalog.put(&system, how, definition).await?;
        self.announce(&path, None).await
    }

    pub(crate) async fn share_all(&self) -> Result<()> {
        let _alone = self.changing.lock().await;
        for local in self.catalog.those(|it| it.how.shared_at.is_none()) {
            let definition = Definition::read(&local.definition.path, &local.how.text)?;
            let how = EnabledRecord::clone(&local.how);
            self.store_shared(definition, how).await?;
        }
        Ok(())
    }

    pub(crate) async fn adopt(&self, path: &str, mut how: EnabledRecord) -> Result<()> {
        let _alone = self.changing.lock().await;
        if let Some(kept) = self.catalog.rows.get(path) {
            if kept.text == how.text && (how.address.is_none() || kept.address == how.address) {
                return Ok(());
            }
            let marked = EnabledRecord {
                has_displaced: true,
                ..EnabledRecord::clone(&kept)
            };
            let definition = Definition::read(path, &kept.text)?;
            return self.store_shared(definition, marked).await;
        }
        let definition = Definition::read(path, &how.text)?;
        self.catalog.check_no_cycle(&definition)?;
        self.catalog.check_room(&definition)?;
        // Each copy counts its own revisions.
        let revision = self.context.system().revision().await?;
        how.since = (revision.0, self.context.now());
        self.store_shared(definition, how).await
    }
}
