//! Turns a zone that was split off as an independent one into a subzone.

use nexus_api::{AdoptZone, ZoneMount};
use nexus_fs::At;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_services::task::run_to_completion;

use crate::mounts::managing::Action;
use crate::mounts::mounting::Place;
use crate::records::{MountRecord, SplitKind};
use crate::site::{Feature, Site};
use crate::transport::calls::Call;

#[compile_once]
impl Site {
    /// Makes a zone that was split off follow the rules above it.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` unless the caller administers the root zone, and `InvalidArgument` if no split
    /// made the mount.
    pub async fn adopt(self, who: Context, request: AdoptZone) -> Result<ZoneMount> {
        run_to_completion(async move {
            self.check_root_administrator(&who).await?;
            self.check_has_subzones().await?;
            self.manage(&who, &request.path, Action::Adopt).await
        })
        .await
    }

    pub(crate) async fn check_has_subzones(&self) -> Result<()> {
        if !self.node.has_older_member(Feature::Subzones).await {
            return Ok(());
        }
        Err(Error::unsupported(
            "a member of the cluster runs a version without subzones; upgrade it first, or split with \
             --independent and run `nexus zones adopt` after the upgrade",
        ))
    }
}

#[compile_once]
impl Place {
    pub(crate) async fn adopt(&self) -> Result<ZoneMount> {
        let (site, state) = (&self.site, &self.site.state);
        let _busy = state.mark_busy();
        let point = state
            .files(&self.who)
            .lstat(&self.path, At::Latest)
            .await?
            .ino
            .0;
        let mount = state.mount(point).filter(|mount| mount.split.is_some());
        let Some((zone, mount)) = mount.and_then(|mount| Some((mount.label()?, mount))) else {
            let message = "only a directory that was split off can become a subzone; see `nexus zones mounts`";
            return Err(Error::invalid(message).with("path", &self.written));
        };
        if !mount.is_subzone() {
            let roles: Vec<String> = site.call(&zone, Call::RolesFromSplit).await?;
            state.zone.raise_format_for_subzones().await?;
            state
                .shares
                .take_back_roles(point, &state.name, &roles)
                .await?;
            let follow = |mount: &mut MountRecord| {
                if let Some(split) = &mut mount.split {
                    split.kind = SplitKind::Subzone;
                }
            };
            state.change_mount(&self.who, point, follow).await?;
        }
        site.hand_down(&mount)
            .await
            .map_err(Error::outcome_unknown)?;
        Ok(self.describe(&mount))
    }
}
