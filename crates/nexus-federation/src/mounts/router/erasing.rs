//! Erasing at or above a mount point. An erasure works in one zone, and must not seem to do more.

use nexus_api::{At, ErasePath, EraseReport};
use nexus_dispatch::{AnyRequest, Caller};
use nexus_kernel::Result;
use nexus_macros::compile_once;

use super::Router;

#[compile_once]
impl Router {
    pub(super) async fn erase(&self, caller: &Caller, erase: ErasePath) -> Result<EraseReport> {
        let (who, now) = (&caller.context, At::latest());
        let mut points = self.below(who, &erase.path, &now).await?.1;
        let inside = self.mount_on(who, &erase.path, true).await?;
        let request = AnyRequest::new(erase);
        match inside {
            // What a split left in this zone's history is erased here, under its former path.
            Some((point, _)) if point.mount.split.is_some() => points.push(point),
            Some((point, _)) => return Err(point.not_reached(&request)),
            None => {}
        }
        let answer = self.space.own().dispatch(caller, request).await?;
        let mut report: EraseReport = answer.into_inner();
        report.unfinished.extend(points.into_iter().map(|point| {
            let source = point.mount.describe(String::new()).source;
            format!(
                "the files in {} are in {source}, and are not erased; erase them there with --zone",
                point.path
            )
        }));
        Ok(report)
    }
}
