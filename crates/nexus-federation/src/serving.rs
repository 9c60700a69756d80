//! The first decision about every request: which tree its caller sees.

use std::sync::Arc;

use futures::future::OptionFuture;
use nexus_api::{
    CreateSnapshot, DeleteSnapshot, ErasePath, EraseReport, Forget, Restore, Restrict, Right,
    Rights, Share, TRASH_DIRECTORY, Undo, Unshare, UpdateSnapshot,
};
use nexus_dispatch::requests::Watch;
use nexus_dispatch::{Answering, AnyRequest, Caller, Dispatcher};
use nexus_kernel::Error;

use crate::mounts::ended::{not_restored, past_trees};
use crate::mounts::gaps::RuleChange;
use crate::mounts::itinerary::Itinerary;
use crate::mounts::root_space::RootSpace;
use crate::mounts::router::Router;
use crate::mounts::splitting::Narrowing;
use crate::site::Site;
use crate::transactions;

fn changes_snapshot(request: &AnyRequest) -> bool {
    request.get::<CreateSnapshot>().is_some()
        || request.get::<UpdateSnapshot>().is_some()
        || request.get::<DeleteSnapshot>().is_some()
}

impl Dispatcher for Site {
    fn dispatch<'a>(&'a self, caller: &'a Caller, request: AnyRequest) -> Answering<'a> {
        if self.state.concerns_approvals(caller, &request) {
            return self.own.dispatch(caller, request);
        }
        // No role binds an administrator, who must be able to rescue a subzone whose parent is lost.
        if caller.context.principal.rights != Rights::Admin
            && self.state.unconfirmed_parent().is_some()
        {
            return Box::pin(async move {
                self.confirm_rules().await?;
                self.dispatch(caller, request).await
            });
        }
        if self.state.is_for_leader(&request) {
            return Box::pin(self.serve_as_follower(caller, request));
        }
        self.serve_here(caller, request)
    }
}

impl Site {
    /// Serves a request at this site.
    pub(crate) fn serve_here<'a>(
        &'a self,
        caller: &'a Caller,
        request: AnyRequest,
    ) -> Answering<'a> {
        if self.state.is_relaying()
            && (!self.state.has_mounts() || request.path_within(TRASH_DIRECTORY).is_some())
        {
            return Box::pin(async { Err(Itinerary::decline()) });
        }
        if let Some(guest) = caller.context.principal.guest() {
            return Box::pin(self.serve_guest(caller, guest, request));
        }
        if let Some(table) = self.state.root_of(&caller.context) {
            let router = Router::new(Arc::new(RootSpace::new(self.clone(), table)));
            return Box::pin(async move { router.route(caller, request).await });
        }
        if request.path_within(TRASH_DIRECTORY).is_some() {
            return Box::pin(self.serve_trash(caller, request));
        }
        let who = &caller.context.principal;
        if let Some(id) = who.proposal().filter(|_| who.entered_proposal().is_none()) {
            return Box::pin(self.serve_proposer(caller, id, request));
        }
        self.serve_tree(caller, request)
    }

    /// Serves a request with the paths of this zone.
    pub(crate) fn serve_tree<'a>(
        &'a self,
        caller: &'a Caller,
        request: AnyRequest,
    ) -> Answering<'a> {
        let trees = past_trees(&request);
        if trees.is_empty() || !caller.via.is_empty() {
            return self.serve_with_mounts(caller, request);
        }
        Box::pin(async move {
            let ended = self.ended_mounts_in(&caller.context, trees).await?;
            let restores = request.get::<Restore>().is_some();
            let mut answer = self.serve_with_mounts(caller, request).await?;
            if restores {
                answer
                    .warnings
                    .extend(ended.iter().map(|it| not_restored(it)));
            }
            answer.left_out.extend(ended);
            Ok(answer)
        })
    }

    /// Follows the mounts that are in use. A zone without any allocates nothing here.
    fn serve_with_mounts<'a>(
        &'a self,
        caller: &'a Caller,
        mut request: AnyRequest,
    ) -> Answering<'a> {
        let narrowing = Narrowing::of(&request);
        let erased = request.get::<ErasePath>().map(|it| it.path.clone());
        let forgets = request.get::<Forget>().is_some();
        let changes_roles = request.get::<Restrict>().is_some()
            || request.get::<Share>().is_some()
            || request.get::<Unshare>().is_some();
        let changes_top_roles =
            changes_roles && caller.via.is_empty() && request.path_within("/") == Some("/");
        if !self.state.has_mounts()
            && !changes_roles
            && caller.via.is_empty()
            && narrowing.is_none()
            && request.get::<Watch>().is_none()
            && erased.is_none()
            && !forgets
            && (request.get::<Undo>().is_none() || self.state.roots.all().is_empty())
            && !transactions::is_from_coordinator(&request)
        {
            return self.own.dispatch(caller, request);
        }
        Box::pin(async move {
            if changes_top_roles {
                let subject = request.parts().subject.cloned();
                self.check_not_inherited(subject).await?;
            }
            if !transactions::is_from_coordinator(&request)
                && self
                    .repeats_across_split(caller, request.policy.retry)
                    .await?
            {
                return self.own.dispatch(caller, request).await;
            }
            let router = Router::new(Arc::new(self.clone()));
            let (right, stamp) = (request.row.right, self.state.stamp().ok());
            let no_split = changes_snapshot(&request).then(|| self.state.snapshot_changes.read());
            let _no_split = OptionFuture::from(no_split).await;
            let change = RuleChange::of(caller, &request);
            let answer = router.route(caller, request).await;
            if right == Right::Admin {
                self.state.inheritance.note_change();
            }
            let mut answer = answer?;
            if right != Right::Read && stamp != self.state.stamp().ok() {
                let missed = self.hand_down_change(&caller.context, change).await;
                answer.left_out.extend(missed);
            }
            if let Some(report) = answer.get_mut::<EraseReport>() {
                if let Some(path) = &erased {
                    Box::pin(self.erase_reviews(path, report)).await;
                }
                for (parent, _) in self.split_from().await.map_err(Error::outcome_unknown)? {
                    report.out_of_reach.push(format!(
                        "The history from before this zone was split off is in the zone {parent}; erase the path that the files had there."
                    ));
                }
            }
            if forgets {
                self.send_erase_notices()
                    .await
                    .map_err(Error::outcome_unknown)?;
            }
            if let Some(narrowing) = narrowing {
                self.narrow_history(&caller.context, narrowing).await?;
            }
            if self.state.zone.mount_points().take_removal() {
                self.release_removed_mounts().await;
            }
            Ok(answer)
        })
    }
}
