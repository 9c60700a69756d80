//! Roles at a mount. Those of a subzone's top directory are kept on its mount point, where they also
//! decide who sees it.

use nexus_api::{ExplainAccess, GetSharing, Role, Sharing, Verdict, proposal_paths};
use nexus_dispatch::{AnyRequest, Caller, Request};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::guest::{ADMINS, EVERYONE, PEER, SITE};

use super::Router;
use crate::mounts::space::Point;

/// Returns whether a subject, as a user typed it, has a meaning only beyond the mount point.
fn is_known_only_beyond(point: &Point, subject: &str) -> bool {
    let id = subject.split_once(':').map_or(subject, |(_, id)| id);
    let home = id.strip_prefix('@').and_then(|id| id.split('/').next());
    id.starts_with('+')
        || home.is_some_and(|home| {
            home.starts_with(PEER)
                || home.starts_with(SITE)
                || point.mount.label().as_deref() == Some(home)
        })
}

impl Router {
    pub(super) async fn change_roles(
        &self,
        caller: &Caller,
        request: impl Request,
    ) -> Result<Sharing> {
        let sharing = self
            .change_any_roles(caller, AnyRequest::new(request))
            .await?;
        self.share_with_origins(&sharing.path)
            .await
            .map_err(Error::outcome_unknown)?;
        Ok(sharing)
    }
}

#[compile_once]
impl Router {
    async fn subzone_on(&self, caller: &Caller, path: &str) -> Result<Option<(Point, String)>> {
        let found = self.mount_on(&caller.context, path, true).await?;
        Ok(found.filter(|(point, _)| point.mount.is_subzone()))
    }

    async fn change_any_roles(&self, caller: &Caller, mut request: AnyRequest) -> Result<Sharing> {
        let path = request.path_within("/").unwrap_or_default().to_owned();
        let Some((point, rest)) = self.subzone_on(caller, &path).await? else {
            return Ok(self.part(self.forward(caller, request).await?));
        };
        let (site, mount) = (&point.site, &point.mount);
        let subject = request.parts().subject.cloned();
        let is_for_guests = subject.is_some_and(|subject| is_known_only_beyond(&point, &subject));
        if let (Some(split), "/", false) = (mount.split, &*rest, is_for_guests) {
            let before = site
                .state
                .shares
                .role_texts(&caller.context, mount.ino)
                .await?;
            let answer = self.here(caller, request).await?;
            let closed = site
                .state
                .shares
                .narrow_former(split.former, mount.ino, &before);
            closed.await.map_err(Error::outcome_unknown)?;
            return Ok(self.part(answer));
        }
        let inside = self.part(self.forward(caller, request).await?);
        // The reply says who must now be able to see the mount point.
        mount.handed_down.forget().await;
        site.hand_down(mount)
            .await
            .map_err(Error::outcome_unknown)?;
        with_roles_above(&point, inside).await
    }

    pub(super) async fn who(&self, caller: &Caller, request: GetSharing) -> Result<Sharing> {
        let subzone = self.subzone_on(caller, &request.path).await?;
        let sharing = self.in_one_zone(caller, request).await?;
        match subzone {
            Some((point, _)) => with_roles_above(&point, sharing).await,
            None => Ok(sharing),
        }
    }

    /// Both sides of a mount must allow an access, so both are asked.
    pub(super) async fn why(&self, caller: &Caller, request: ExplainAccess) -> Result<Verdict> {
        let found = self.mount_on(&caller.context, &request.path, true).await?;
        let mut verdict = self.in_one_zone(caller, request.clone()).await?;
        let Some((point, _)) = found.filter(|(point, _)| {
            point.mount.root.is_none() && !is_known_only_beyond(point, &request.subject)
        }) else {
            return Ok(verdict);
        };
        let (state, mount) = (&point.site.state, &point.mount);
        if verdict.allowed && mount.read_only && request.role != Role::Viewer {
            verdict.allowed = false;
            verdict.reasons = vec![format!("the mount at {} is read-only", point.path)];
        }
        let at = (mount.ino, mount.is_subzone());
        state
            .shares
            .verdict_at_mount(at, &state.name, &request, verdict)
            .await
    }
}

/// Replaces a subzone's copy of the roles above it with the originals.
#[compile_once]
async fn with_roles_above(point: &Point, mut inside: Sharing) -> Result<Sharing> {
    let mut above = point.site.state.shares.sharing_at(point.mount.ino).await?;
    // A proposal from before the split has only inherited the mount point.
    if inside.path == point.path
        && proposal_paths::contains(&point.path)
        && let Some(is_restricted) = &mut inside.origin_restricted
    {
        *is_restricted = above.has_own_restriction();
    }
    let [admins, everyone] = [ADMINS, EVERYONE].map(|group| format!("group:{group}"));
    inside.grants.retain_mut(|grant| {
        let is_open = grant.subject == everyone
            && grant.role == Role::Editor
            && above.restricted_at.is_none();
        if grant.subject == everyone {
            "everyone".clone_into(&mut grant.subject);
        }
        let is_copy = above
            .grants
            .iter()
            .any(|it| it.subject == grant.subject && it.role == grant.role);
        grant.subject != admins && !(grant.path == point.path && (is_open || is_copy))
    });
    match inside
        .restricted_at
        .as_ref()
        .is_some_and(|path| *path != point.path)
    {
        true => above
            .grants
            .retain(|it| it.role == Role::Denied || it.subject.starts_with("link:")),
        false => inside.restricted_at = above.restricted_at,
    }
    inside.grants.extend(above.grants);
    Ok(inside)
}
