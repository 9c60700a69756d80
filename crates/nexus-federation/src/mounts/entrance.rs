//! The second half of a crossing: a request arrives with paths that are relative to the mounted
//! directory, and is served in the zone that has it.

use std::sync::Arc;

use futures::FutureExt;
use nexus_api::crossing::Rewriter;
use nexus_api::{
    Batch, GetSharing, Merge, Operation, Remove, Rename, Restore, Right, Undo, UpdateFork,
};
use nexus_dispatch::requests::{Feed, RemoveDirectory, Watch, WatchStart};
use nexus_dispatch::{AnyAnswer, AnyRequest, Caller};
use nexus_fs::Ino;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::Guest;

use crate::mounts::feeds;
use crate::mounts::idempotency;
use crate::mounts::mapping::{Mapping, Side};
use crate::mounts::names;
use crate::site::Site;

#[compile_once]
impl Site {
    pub(crate) async fn serve_guest(
        &self,
        caller: &Caller,
        guest: &Guest,
        request: AnyRequest,
    ) -> Result<AnyAnswer> {
        if request.row.group == GetSharing::ROW.group && names::is_peer(&guest.from) {
            return Err(Error::denied(
                "the roles in a directory that another cluster shares are managed there; ask its owner",
            ));
        }
        let (directory, top) = (
            guest.directory,
            self.state.mounted_directory(guest.directory).await?,
        );
        let (home, mut caller) = (Some(guest.from.clone()), caller.clone());
        if !names::is_peer(&guest.from) {
            idempotency::unpack(&mut caller);
        }
        let is_update = request.get::<UpdateFork>().is_some();
        let stale = self
            .follow_subfork(&caller.context, (&top, Ino(directory)), is_update)
            .await;
        let may_revive = may_revive(&request);
        let is_change = request.row.right == Right::Change;
        let mut answer = self.enter(top.clone(), home, caller, request).await?;
        answer.warnings.extend(stale);
        if is_change && directory == Ino::ROOT.0 && may_revive != Some(true) {
            self.check_not_removed()
                .await
                .map_err(Error::outcome_unknown)?;
        }
        if let Some(may_revive) = may_revive {
            self.report_grants(may_revive).await;
        }
        if let Some(feed) = answer.get_mut::<Box<dyn Feed>>() {
            let state = Arc::clone(&self.state);
            feeds::guard(feed, move || {
                let (state, top) = (Arc::clone(&state), top.clone());
                async move { Ok(state.mounted_directory(directory).await? == top) }.boxed()
            });
        }
        Ok(answer)
    }

    /// Serves a request as if the directory `top` were the root. The caller's principal must already
    /// be confined to it. `home` is the zone or peer that a guest came from.
    pub(crate) async fn enter(
        &self,
        top: String,
        home: Option<String>,
        mut caller: Caller,
        mut request: AnyRequest,
    ) -> Result<AnyAnswer> {
        if !request.policy.at_mount.crosses() {
            return Err(
                Error::denied("a mount gives access to files only; use a key of the zone")
                    .with("operation", request.row.name),
            );
        }
        check_watch(&request)?;
        let mapping = Arc::new(Mapping {
            outer: "/".to_owned(),
            // A request that passes on to a further mount has the paths of that mount.
            inner: if caller.via.is_empty() {
                top
            } else {
                "/".to_owned()
            },
            side: Side::Entrance { home },
            _keeps: Some(Box::new(Arc::clone(&self.node))),
        });
        let rewrite = request.rewrite;
        mapping.inward_request(&mut caller.context, &mut request)?;
        let answer = self.serve_tree(&caller, request).await;
        let mut answer = answer.map_err(|error| mapping.error(error))?;
        rewrite(&mut answer, &(mapping as Arc<dyn Rewriter>))?;
        Ok(answer)
    }
}

/// Returns whether a request may bring removed files back, or `None` if it cannot remove any either.
fn may_revive(request: &AnyRequest) -> Option<bool> {
    let revives = request.get::<Undo>().is_some() || request.get::<Restore>().is_some();
    let removes = request.get::<Remove>().is_some()
        || request.get::<RemoveDirectory>().is_some()
        || request.get::<Rename>().is_some()
        || request.get::<Batch>().is_some()
        || request.get::<Merge>().is_some();
    (revives || removes).then_some(revives)
}

/// Refuses a stored cursor, whose position is a revision of the zone that stores it.
pub(crate) fn check_watch(request: &AnyRequest) -> Result<()> {
    match request.get::<Watch>().map(|watch| &watch.query.start) {
        Some(WatchStart::Cursor(_)) => Err(Error::unsupported(
            "a stored cursor belongs to one zone, and cannot be used in a mounted one; resume \
             after a revision, or use `nexus watch --mounts`",
        )),
        _ => Ok(()),
    }
}
