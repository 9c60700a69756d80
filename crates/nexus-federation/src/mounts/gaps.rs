//! Names the subzones in which a change of rules has not taken effect.

use nexus_api::path::is_within;
use nexus_api::{
    AddHook, At, RemoveRetention, Rename, Restrict, SetQuota, SetReadAudit, SetRetention, Share,
    Unshare,
};
use nexus_dispatch::{AnyRequest, Caller};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use crate::mounts::globs::start_of;
use crate::mounts::rules::Gap;
use crate::mounts::space::Space;
use crate::site::Site;

/// The directories whose rules a request changes.
#[derive(Default)]
pub(crate) struct RuleChange {
    tops: Vec<String>,
    is_of_roles: bool,
}

impl RuleChange {
    pub(crate) fn of(caller: &Caller, request: &AnyRequest) -> Self {
        // Such a request has the paths of another zone.
        if !caller.via.is_empty() {
            return Self::default();
        }
        let roles = request
            .get::<Share>()
            .map(|it| &it.path)
            .or_else(|| request.get::<Unshare>().map(|it| &it.path))
            .or_else(|| request.get::<Restrict>().map(|it| &it.path))
            .or_else(|| request.get::<Rename>().map(|it| &it.to));
        let limit = request
            .get::<SetQuota>()
            .map(|it| &it.path)
            .or_else(|| request.get::<SetReadAudit>().map(|it| &it.path));
        let policy = request
            .get::<SetRetention>()
            .map(|it| &it.pattern)
            .or_else(|| request.get::<RemoveRetention>().map(|it| &it.pattern));
        let mut tops = Vec::from_iter(roles.or(limit).cloned());
        tops.extend(policy.map(|glob| start_of(glob)));
        if let Some(hook) = request.get::<AddHook>() {
            tops.extend(hook.paths.iter().map(|glob| start_of(glob)));
            tops.extend(hook.paths.is_empty().then(|| "/".to_owned()));
        }
        Self {
            tops,
            is_of_roles: roles.is_some(),
        }
    }
}

#[compile_once]
impl Site {
    /// Hands the rules down after a change, and returns the paths of the subzones that it has not reached.
    pub(crate) async fn hand_down_change(&self, who: &Context, change: RuleChange) -> Vec<String> {
        let (gaps, mut named): (Vec<Gap>, Vec<String>) =
            (self.hand_down_to_all().await, Vec::new());
        if gaps.is_empty() {
            return named;
        }
        for written in change.tops {
            let resolved = self.below(who, &written, &At::latest()).await;
            let top = resolved.map_or(written, |it| it.0);
            for gap in &gaps {
                let Ok(point) = self.point(who, gap.point).await else {
                    continue;
                };
                if !change.is_of_roles {
                    let overlaps = is_within(&gap.path, &top) || is_within(&top, &gap.path);
                    named.extend(overlaps.then(|| gap.path.clone()));
                } else if !gap.has_roles && is_within(&point.path, &top) {
                    // The caller may not be able to see what is beyond the mount point.
                    named.push(point.path);
                }
            }
        }
        named
    }
}
