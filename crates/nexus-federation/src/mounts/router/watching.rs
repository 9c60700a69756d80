//! Sends a watch to the zone that its patterns are in.

use nexus_api::{AddHook, CreateExporter, CreateWebhook, SetRetention};
use nexus_dispatch::requests::{Feed, Watch};
use nexus_dispatch::{AnyRequest, Caller};
use nexus_fs::PathPattern;
use nexus_kernel::Result;
use nexus_macros::compile_once;

use super::Router;
use crate::mounts::entrance::check_watch;
use crate::mounts::globs;
use crate::mounts::space::Point;

/// Returns the deepest path that contains everything that a pattern of a watch selects.
fn start_of(glob: &str) -> String {
    match PathPattern::new(glob, "/") {
        Ok(pattern) => pattern.literal().unwrap_or_else(|| pattern.base_dir()),
        // The zone reads a malformed glob as a path.
        Err(_) => glob.to_owned(),
    }
}

/// Returns where the patterns of a new hook, webhook, exporter or retention policy start.
pub(super) fn patterns_of(request: &AnyRequest) -> Vec<String> {
    let patterns = None
        .or_else(|| request.get::<AddHook>().map(|hook| &hook.paths))
        .or_else(|| request.get::<CreateWebhook>().map(|webhook| &webhook.paths))
        .or_else(|| {
            request
                .get::<CreateExporter>()
                .map(|exporter| &exporter.paths)
        });
    let retained = request.get::<SetRetention>().map(|policy| &policy.pattern);
    patterns
        .into_iter()
        .flatten()
        .chain(retained)
        .map(|glob| start_of(glob))
        .collect()
}

#[compile_once]
impl Router {
    /// A watch follows one zone, so that its positions are the revisions of that zone.
    pub(super) async fn watch(&self, caller: &Caller, mut watch: Watch) -> Result<Box<dyn Feed>> {
        let who = &caller.context;
        let (mut found, mut inner, mut is_spread) = (None::<Point>, Vec::new(), false);
        for glob in &watch.query.patterns {
            let start = start_of(glob);
            match self.mount_on(who, &start, true).await? {
                Some((point, rest)) => {
                    is_spread |= found.is_some_and(|other| other.mount.ino != point.mount.ino);
                    inner.push(globs::within(&rest, &globs::remainder(glob, "/", &start)));
                    found = Some(point);
                }
                None => is_spread = true,
            }
        }
        let is_own_zone = watch
            .zone
            .as_ref()
            .is_none_or(|zone| *zone == who.principal.zone);
        let Some(point) = found.filter(|_| is_own_zone) else {
            return self.in_one_zone(caller, watch).await;
        };
        if is_spread {
            return Err(point.across(
                "the patterns are in different zones, and a watch follows one zone; watch each \
                 separately, or use `nexus watch --mounts`",
            ));
        }
        (watch.query.patterns, watch.zone) = (inner, None);
        let request = AnyRequest::new(watch);
        check_watch(&request)?;
        let answer = point.dispatch(caller, request).await?;
        Ok(self.guarded(who, point, answer)?.into_inner())
    }
}
