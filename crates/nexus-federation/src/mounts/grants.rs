//! Keeps the mount point of a subzone visible to exactly those who have a role on something in it.

use std::sync::Arc;

use nexus_dispatch::crossing::promptly;
use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_service_api::guest::mount_ended;

use crate::mounts::rules::Grants;
use crate::site::Site;
use crate::transport::calls::Call;

#[compile_once]
impl Site {
    async fn grants(&self) -> Result<Arc<Grants>> {
        let revision = self.state.shares.stamp()?.0;
        let (roles, chains) = self.state.shares.grants_below_root().await?;
        Ok(Arc::new(Grants {
            revision,
            roles,
            chains,
        }))
    }

    /// Returns the grants in this subzone, and notes that its parent knows them.
    pub(crate) async fn grants_for_parent(&self) -> Result<Vec<Vec<String>>> {
        let mut reported = self.state.inheritance.reported.lock().await;
        let grants = self.grants().await?;
        Ok(reported.insert(grants).roles.clone())
    }

    /// Tells the parent if the grants in this subzone have changed. After a failure, a sweep does.
    pub(crate) async fn report_grants(&self, may_revive: bool) {
        let state = &self.state;
        let Some(parent) = state
            .parent()
            .filter(|_| !state.is_read_only && !state.is_shared())
        else {
            return;
        };
        if matches!(self.are_grants_known(may_revive).await, Ok(true)) {
            return;
        }
        let fetched = self.call::<()>(&parent.zone, Call::FetchGrants(parent.reference));
        if let Err(error) = promptly(fetched).await {
            tracing::warn!(%error, zone = state.name, "cannot report the roles in a subzone; will retry");
        }
    }

    async fn are_grants_known(&self, may_revive: bool) -> Result<bool> {
        let (shares, reported) = (&self.state.shares, &self.state.inheritance.reported);
        let Some(known) = reported.lock().await.clone() else {
            return Ok(false);
        };
        if !may_revive
            && known.revision == shares.stamp()?.0
            && shares.are_in_tree(&known.chains).await?
        {
            return Ok(true);
        }
        let mut reported = reported.lock().await;
        let now = self.grants().await?;
        let are_known = reported.as_ref().is_some_and(|it| it.roles == now.roles);
        *reported = are_known.then_some(now);
        Ok(are_known)
    }

    /// In a parent, sends the rules to the subzone that has this reference, gets the grants in it, and
    /// passes them up.
    pub(crate) async fn fetch_grants(&self, reference: String) -> Result<()> {
        let mount = self
            .state
            .mount_with(&reference)
            .filter(|it| it.is_subzone());
        let mount = mount.ok_or_else(mount_ended)?;
        self.confirm_rules().await?;
        mount.handed_down.forget().await;
        self.hand_down(&mount).await?;
        self.report_grants(false).await;
        Ok(())
    }
}
