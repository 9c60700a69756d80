//! Finds what a public link shows, in all zones that it reaches.

use nexus_api::{At, LinkCheck, LinkTarget};
use nexus_dispatch::Caller;
use nexus_dispatch::requests::FindLinkTarget;
use nexus_kernel::Result;
use nexus_macros::compile_once;

use super::Router;
use super::merging::is_closed;

#[compile_once]
impl Router {
    pub(super) async fn link_target(
        &self,
        caller: &Caller,
        request: FindLinkTarget,
    ) -> Result<LinkTarget> {
        let (who, check) = (&caller.context, request.check);
        if let Some((point, path)) = self.mount_on(who, &request.path, true).await? {
            let mut target = point.call(who, FindLinkTarget { path, check }).await?;
            if !point.mount.is_subzone() {
                target.borders.push(point.mount.reference.clone());
            }
            return Ok(target);
        }
        let mut target = self.in_one_zone(caller, request).await?;
        if check == LinkCheck::Exposure {
            let (_, mut points) = self.below(who, &target.path, &At::latest()).await?;
            points.retain(|point| point.mount.is_subzone());
            for point in points {
                let path = "/".to_owned();
                match point.call(who, FindLinkTarget { path, check }).await {
                    Ok(inside) => target.restricted.extend(inside.restricted),
                    Err(error) if is_closed(&error) => {}
                    Err(error) => return Err(error),
                }
            }
            target.restricted.sort();
            target.restricted.dedup();
        }
        Ok(target)
    }
}
