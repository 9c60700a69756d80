//! Follows the symbolic links that lead out of a subzone. The subzone refuses the request, and the top
//! zone of the tree repeats it with the path of the link's target.

use nexus_api::{At, StatPath, ask, proposal_paths};
use nexus_dispatch::requests::{BeginUpload, Body, ContinueUpload, WriteFile};
use nexus_dispatch::{AnyAnswer, AnyRequest, Caller};
use nexus_fs::{LEADS_TO, LINKS_MAX, follow_link, leaves_root, link_loop};
use nexus_kernel::{Error, Outcome, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::{Router, keep_small_body};
use crate::mounts::itinerary::Itinerary;

/// A streamed content of up to this size is kept, which is cheaper than to check its path first.
const KEPT_BYTES_MAX: usize = 64 << 10;

/// Returns the path at which a request continues, if a link has stopped it.
fn continuation(who: &Context, error: &Error) -> Option<String> {
    let target = error.fact(LEADS_TO).filter(|it| !it.is_empty())?;
    let (directory, _) = error.fact("path")?.rsplit_once('/')?;
    let leaves_tree = who.principal.guest().is_some() && leaves_root(directory, target);
    let may_follow = !leaves_tree && error.outcome() == Outcome::NotApplied;
    follow_link(directory, target, "")
        .ok()
        .filter(|_| may_follow)
}

/// Refuses to follow a link of the shared tree for a proposing key that reads a revision. That tree was
/// chosen by the revisions of the link's zone, although the proposal may have the target at that revision.
fn check_not_ambiguous(who: &Context, error: &Error, at: &At) -> Result<()> {
    use nexus_fs::At::{Operation, Revision};
    let link = error.fact("path").unwrap_or_default();
    let is_revision = matches!(nexus_fs::At::try_from(at), Ok(Revision(_) | Operation(_)));
    if !is_revision || who.principal.proposal().is_none() || proposal_paths::contains(link) {
        return Ok(());
    }
    Err(Error::unsupported(
        "a revision belongs to one zone, and this symbolic link may lead to another; use the path of \
         its target, or a time",
    )
    .with("path", link))
}

#[compile_once]
impl Router {
    pub(super) async fn deliver_along_links(
        &self,
        caller: &Caller,
        mut request: AnyRequest,
    ) -> Result<AnyAnswer> {
        let who = &caller.context;
        if !caller.via.is_empty() || who.principal.placement().is_subzone() {
            return self.deliver(caller, request).await;
        }
        let streamed = request
            .get::<WriteFile>()
            .filter(|it| matches!(it.body, Body::Streamed(_)));
        if let Some(path) = streamed.map(|it| it.path.clone())
            && let Some((point, _)) = self.mount_on(who, &path, true).await?
            && point.mount.is_subzone()
        {
            keep_small_body(&mut request, KEPT_BYTES_MAX).await?;
        }
        let again = request.duplicate();
        // A streamed content cannot be sent twice.
        if again.is_none() && request.get::<WriteFile>().is_some() {
            self.follow_links(who, &mut request).await?;
        } else if let Some(begin) = request.get_mut::<BeginUpload>() {
            self.follow(who, &mut begin.path, &At::latest(), true)
                .await?;
        } else if let Some(more) = request.get_mut::<ContinueUpload>() {
            self.follow(who, &mut more.path, &At::latest(), true)
                .await?;
        }
        match (self.deliver(caller, request).await, again) {
            (Err(error), Some(mut again)) if continuation(who, &error).is_some() => {
                check_not_ambiguous(who, &error, &again.parts().at)?;
                self.follow_links(who, &mut again).await?;
                self.deliver(caller, again).await
            }
            (answer, _) => answer,
        }
    }

    async fn follow_links(&self, who: &Context, request: &mut AnyRequest) -> Result<()> {
        let parts = request.parts();
        for (path, enters) in parts.paths {
            self.follow(who, path, &parts.at, enters).await?;
        }
        Ok(())
    }

    /// Rewrites a path until no link on it leads out of a subzone.
    async fn follow(&self, who: &Context, path: &mut String, at: &At, enters: bool) -> Result<()> {
        for _ in 0..=LINKS_MAX {
            let found = self.space.locate(who, path, at, enters).await?;
            let Some((point, rest)) =
                found.filter(|it| it.0.mount.is_subzone() || it.0.mount.is_subfork())
            else {
                return Ok(());
            };
            let stat = ask!(StatPath {
                path: rest,
                at: at.clone(),
                no_follow: !enters
            });
            let refusal = point.call(who, stat).await.err();
            match refusal.and_then(|error| continuation(who, &error)) {
                Some(_) if point.site.state.is_relaying() => {
                    return Err(Itinerary::decline_unapplied());
                }
                Some(next) => *path = next,
                None => return Ok(()),
            }
        }
        Err(link_loop(path))
    }
}
