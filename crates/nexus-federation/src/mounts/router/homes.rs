//! Routes the requests whose directory follows from the caller's key.

use nexus_api::{GetPlaybook, ListPlaybooks, MountFilter, Operation, UpdatePlaybook};
use nexus_dispatch::{Answering, AnyAnswer, AnyRequest, Caller};
use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::Router;
use crate::mounts::space::Point;
use crate::transport::claim::home_beyond;

/// Returns whether the zone beyond a mount point finds the caller's default directories by itself.
pub(super) fn knows_home(who: &Context, point: &Point) -> bool {
    point.mount.is_subzone() || home_beyond(&who.principal, point).is_some()
}

#[compile_once]
impl Router {
    /// Serves a request about playbooks or trajectories in its directory, and forwards any other.
    pub(super) fn forward_or_go_home<'a>(
        &'a self,
        caller: &'a Caller,
        request: AnyRequest,
    ) -> Answering<'a> {
        if request.row.group != GetPlaybook::ROW.group {
            return Box::pin(self.forward(caller, request));
        }
        let playbooks = [
            UpdatePlaybook::ROW.name,
            GetPlaybook::ROW.name,
            ListPlaybooks::ROW.name,
        ];
        let name = match playbooks.contains(&request.row.name) {
            true => "playbooks",
            false => "trajectories",
        };
        Box::pin(self.in_directory(caller, request, caller.context.principal.at_home(name)))
    }

    /// Like `mount_on`, for a path of the whole tree.
    pub(super) async fn mount_in_tree(
        &self,
        who: &Context,
        path: &str,
    ) -> Result<Option<(Point, String)>> {
        match who.principal.placement().in_zone(path) {
            Some(path) => self.mount_on(who, path, true).await,
            None => Ok(None),
        }
    }

    /// Serves a request without paths in the zone that has a directory of the tree, and names the mounts
    /// below that directory.
    pub(super) async fn in_directory(
        &self,
        caller: &Caller,
        request: AnyRequest,
        directory: String,
    ) -> Result<AnyAnswer> {
        let who = &caller.context;
        if let Some((point, _)) = self.mount_in_tree(who, &directory).await? {
            return match knows_home(who, &point) {
                true => point.dispatch(caller, request).await,
                false => Err(point.not_reached(&request)),
            };
        }
        if let Some(top) = who.principal.placement().part_of(&directory) {
            let mounts = self
                .paths_below(who, top.to_owned(), MountFilter::All)
                .await?;
            self.left_out.extend(mounts);
        }
        self.space.own().dispatch(caller, request).await
    }
}
