//! Routes forks and merges, and lists the forks and workspaces of all mounted zones.

use nexus_api::{
    At, Changed, ForkPage, ForkUpdate, ListForks, ListWorkspaces, MakeFork, Merge, MergeReport,
    MergeReview, ReviewMerge, UpdateFork, WorkspacePage, ZONE_MOUNT,
};
use nexus_dispatch::{AnyRequest, Caller, Request};
use nexus_kernel::{Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_services::task::run_to_completion;

use super::Router;
use super::in_turn::{cursor_in, parse_cursor};
use super::merging::is_closed;
use crate::mounts::space::Point;

#[compile_once]
impl Router {
    pub(super) async fn fork(&self, caller: &Caller, request: MakeFork) -> Result<Changed> {
        let refusal = match self.in_one_zone(caller, request.clone()).await {
            Err(error) if error.fact(ZONE_MOUNT).is_some() => error,
            made => return made,
        };
        let (site, who) = (self.space.site().clone(), caller.context.clone());
        // Each zone has its own revisions, so an earlier state is forked only within one.
        if !request.at.is_latest()
            || !self.is_forked_here(&who, &request.from).await?
            || self.mount_on(&who, &request.to, false).await?.is_some()
        {
            return Err(refusal);
        }
        run_to_completion(async move { site.fork_with_subzones(&who, request).await }).await
    }

    /// Updates a fork, and then each of its subforks. After a failure, the request can be repeated.
    pub(super) async fn update_fork(
        &self,
        caller: &Caller,
        request: UpdateFork,
    ) -> Result<ForkUpdate> {
        let who = &caller.context;
        let files = self.space.site().state.files(who);
        let points = match self.is_forked_here(who, &request.fork).await? {
            true => files.mounts_to_fork(&request.fork).await?,
            false => Vec::new(),
        };
        if points.is_empty() {
            return self.in_one_zone(caller, request).await;
        }
        let mut there = request.clone();
        "/".clone_into(&mut there.fork);
        let mut report = files.update_fork(request).await?;
        for point in points {
            if let Some((point, _)) = self.mount_on(who, &point.path, true).await?
                && point.mount.is_subfork()
            {
                let part = self.call_at(&point, who, there.clone()).await;
                let hint = "the fork's other zones may have been updated";
                let part = part.map_err(|error| error.with("hint", hint))?;
                report.conflicts.extend(part.conflicts);
                report.left_out.extend(part.left_out);
            }
        }
        Ok(report)
    }

    pub(super) async fn merge(&self, caller: &Caller, request: Merge) -> Result<MergeReport> {
        let (site, who) = (self.space.site().clone(), caller.context.clone());
        let is_here = self.is_forked_here(&who, &request.fork).await?;
        if is_here {
            site.check_last_merge(&who, &request).await?;
        }
        if !is_here
            || site
                .state
                .files(&who)
                .mounts_to_fork(&request.fork)
                .await?
                .is_empty()
        {
            return self.in_one_zone(caller, request).await;
        }
        run_to_completion(async move { site.merge_with_subzones(&who, request, false).await }).await
    }

    pub(super) async fn review_merge(
        &self,
        caller: &Caller,
        request: ReviewMerge,
    ) -> Result<MergeReview> {
        let (site, who) = (self.space.site(), &caller.context);
        if !self.is_forked_here(who, &request.fork).await?
            || site
                .state
                .files(who)
                .mounts_to_fork(&request.fork)
                .await?
                .is_empty()
        {
            return self.in_one_zone(caller, request).await;
        }
        Box::pin(site.review_with_subzones(who, request, false)).await
    }

    /// Returns whether a path is in this zone's own tree, or is the mount point of a subzone or subfork.
    async fn is_forked_here(&self, who: &Context, path: &str) -> Result<bool> {
        Ok(match self.mount_on(who, path, true).await? {
            Some((point, rest)) => rest == "/" && point.mount.can_be_forked(),
            None => !self.space.is_composed(),
        })
    }

    pub(super) async fn list_forks(&self, caller: &Caller, request: ListForks) -> Result<ForkPage> {
        let (who, mut there) = (&caller.context, request.clone());
        let points = match &request.of {
            None => self.below(who, "/", &At::latest()).await?.1,
            Some(of) => match self.mount_on(who, of, true).await? {
                // The forks of a subzone's root are on both sides of its mount point.
                Some((point, rest)) if rest == "/" && point.mount.can_be_forked() => {
                    there.of = Some(rest);
                    vec![point]
                }
                _ => return self.in_one_zone(caller, request).await,
            },
        };
        self.list_zones(caller, request, there, points).await
    }

    pub(super) async fn list_workspaces(
        &self,
        caller: &Caller,
        request: ListWorkspaces,
    ) -> Result<WorkspacePage> {
        let (_, points) = self.below(&caller.context, "/", &At::latest()).await?;
        self.list_zones(caller, request.clone(), request, points)
            .await
    }
}

/// A request for a page of what a whole zone has.
trait Listing: Request + Clone + Sync {
    fn cursor(&mut self) -> &mut Option<String>;
    fn nothing() -> Self::Answer;
    /// Returns whether a page is empty, and its cursor.
    fn progress(page: &mut Self::Answer) -> (bool, &mut Option<String>);
    /// Drops from a mounted zone's page what is not listed above it.
    fn filter(_page: &mut Self::Answer, _point: &Point) {}
}

impl Listing for ListForks {
    fn cursor(&mut self) -> &mut Option<String> {
        &mut self.cursor
    }

    fn nothing() -> ForkPage {
        ForkPage {
            forks: Vec::new(),
            next: None,
        }
    }

    fn progress(page: &mut ForkPage) -> (bool, &mut Option<String>) {
        (page.forks.is_empty(), &mut page.next)
    }

    fn filter(page: &mut ForkPage, point: &Point) {
        page.forks
            .retain(|it| !(point.mount.is_subfork() && it.path == point.path));
    }
}

impl Listing for ListWorkspaces {
    fn cursor(&mut self) -> &mut Option<String> {
        &mut self.cursor
    }

    fn nothing() -> WorkspacePage {
        WorkspacePage {
            workspaces: Vec::new(),
            next: None,
        }
    }

    fn progress(page: &mut WorkspacePage) -> (bool, &mut Option<String>) {
        (page.workspaces.is_empty(), &mut page.next)
    }
}

impl Router {
    /// Pages through this zone with `here`, and then through each mounted zone with `there`.
    async fn list_zones<R: Listing>(
        &self,
        caller: &Caller,
        mut here: R,
        mut there: R,
        mut points: Vec<Point>,
    ) -> Result<R::Answer> {
        points.sort_by_key(|point| point.mount.ino);
        let cursor = here.cursor().clone();
        let resumed = cursor.as_deref().and_then(parse_cursor);
        let mut page: R::Answer = match resumed.is_some() || self.space.is_composed() {
            true => R::nothing(),
            false => self.part(self.here(caller, AnyRequest::new(here)).await?),
        };
        let (first, inner) = resumed.unwrap_or_default();
        points.retain(|point| point.mount.ino >= first);
        for point in points {
            let (ino, (is_empty, next)) = (point.mount.ino, R::progress(&mut page));
            if next.is_some() || !is_empty {
                next.get_or_insert_with(|| cursor_in(ino, ""));
                break;
            }
            *there.cursor() = (ino == first && !inner.is_empty()).then(|| inner.to_owned());
            match point.dispatch(caller, AnyRequest::new(there.clone())).await {
                Ok(found) => page = self.part(found),
                Err(error) if is_closed(&error) => {}
                Err(error)
                    if matches!(error.kind(), Kind::Unauthenticated | Kind::InvalidArgument) =>
                {
                    return Err(error);
                }
                Err(_) => self.left_out.extend(vec![point.path.clone()]),
            }
            R::filter(&mut page, &point);
            if let (_, Some(next)) = R::progress(&mut page) {
                *next = cursor_in(ino, next);
            }
        }
        Ok(page)
    }
}
