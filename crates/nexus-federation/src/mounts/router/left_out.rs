//! Keeps an operation that ends at a mount from seeming to do more: it is refused below the mount, and
//! names the mount from above.

use nexus_api::{At, AtMount, ListMounts, MountFilter, ask};
use nexus_dispatch::{Answering, AnyRequest, Caller};
use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::Router;
use super::merging::is_closed;
use crate::mounts::globs;

/// Returns the paths of a request, and those at which its patterns start.
fn tops_of(request: &mut AnyRequest) -> Vec<String> {
    let parts = request.parts();
    let starts = parts.patterns.iter().map(|glob| globs::start_of(glob));
    let paths = parts.paths.iter().map(|(path, _)| String::clone(path));
    paths.chain(starts).collect()
}

#[compile_once]
impl Router {
    /// Refuses a mounted path in an operation that would apply it to the empty mount point.
    pub(super) async fn check_stays(&self, who: &Context, request: &mut AnyRequest) -> Result<()> {
        if request.policy.at_mount == AtMount::Follows {
            return Ok(());
        }
        for path in tops_of(request) {
            if let Some((point, _)) = self.mount_on(who, &path, true).await? {
                return Err(point.not_reached(request));
            }
        }
        Ok(())
    }

    /// Serves a request in this zone, and names the mounts that its declaration says it leaves out.
    pub(super) fn here<'a>(&'a self, caller: &'a Caller, mut request: AnyRequest) -> Answering<'a> {
        let only = match request.policy.at_mount {
            AtMount::StaysAndNames | AtMount::CrossesAndNames => MountFilter::All,
            AtMount::Follows | AtMount::CrossesAndFollows => MountFilter::Borders,
            _ => return self.space.own().dispatch(caller, request),
        };
        Box::pin(async move {
            let (mut tops, mut left_out) = (tops_of(&mut request), Vec::new());
            if tops.is_empty() {
                tops.push("/".to_owned());
            }
            for top in tops {
                left_out.extend(self.paths_below(&caller.context, top, only).await?);
            }
            let mut answer = self.space.own().dispatch(caller, request).await?;
            answer.left_out.extend(left_out);
            Ok(answer)
        })
    }

    /// Returns the paths of some mount points below `top`. Of all mounts, only the outermost are named.
    pub(super) async fn paths_below(
        &self,
        who: &Context,
        top: String,
        only: MountFilter,
    ) -> Result<Vec<String>> {
        let is_mounted = self.mount_on(who, &top, true).await?.is_some();
        if !is_mounted && self.below(who, &top, &At::latest()).await?.1.is_empty() {
            return Ok(Vec::new());
        }
        let (path, unchecked) = (Some(top.clone()), only == MountFilter::All);
        match self
            .call(
                who,
                ask!(ListMounts {
                    path,
                    unchecked,
                    only
                }),
            )
            .await
        {
            Ok(mounts) => Ok(mounts.into_iter().map(|mount| mount.path).collect()),
            Err(error) if is_closed(&error) => Ok(Vec::new()),
            Err(_) => Ok(vec![top]),
        }
    }
}
