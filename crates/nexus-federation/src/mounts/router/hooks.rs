//! Manages hooks across mounts. A hook stays in the caller's zone, from where subzones inherit it,
//! unless its paths are beyond a border.

use futures::{FutureExt, StreamExt, stream};
use nexus_api::path::is_within;
use nexus_api::{AddHook, At, Hook, ListHooks, ListMounts, MountFilter, RemoveHook, StatPath, ask};
use nexus_dispatch::crossing::promptly;
use nexus_dispatch::{AnyAnswer, AnyRequest, Caller};
use nexus_fs::Intent;
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::Router;
use super::merging::{ZONES_AT_ONCE, is_closed};
use crate::mounts::globs;
use crate::mounts::space::Point;
use crate::records::Target;

async fn list_beyond(who: Context, point: Point) -> (Point, Result<AnyAnswer>) {
    let request = AnyRequest::new(ListHooks::default());
    let listed = promptly(point.dispatch(&Caller::new(who), request)).await;
    (point, listed)
}

#[compile_once]
impl Router {
    pub(super) async fn add_hook(&self, caller: &Caller, mut hook: AddHook) -> Result<Hook> {
        let who = &caller.context;
        self.space.site().state.shares.administer(who).await?;
        let (path, only) = (Some(self.top_of_caller(who).await?), MountFilter::Borders);
        let borders = self.call(who, ask!(ListMounts { path, only })).await?;
        let starts: Vec<_> = hook.paths.iter().map(|it| globs::start_of(it)).collect();
        let count_in = |top: &str| starts.iter().filter(|it| is_within(it, top)).count();
        let Some(border) = borders.iter().find(|it| count_in(&it.path) > 0) else {
            let paths = borders.iter().map(|it| it.path.clone());
            self.left_out
                .extend(paths.filter(|path| globs::may_reach(&hook.paths, path)));
            return self.in_one_zone(caller, hook).await;
        };
        if let Some(problem) = &border.problem {
            return Err(Error::unavailable(problem.clone()).with("path", &border.path));
        }
        let point = self.space.point(who, border.via[0]).await?;
        if count_in(&border.path) < starts.len() {
            return Err(point.across(
                "only some of the hook's paths are in this mounted zone; add one hook for each zone",
            ));
        }
        if !matches!(point.mount.target, Target::Zone(_)) {
            return Err(point.across(
                "the path is in a mounted zone of another cluster; ask its owner to add the hook",
            ));
        }
        let apart = Self::new(self.space.clone());
        let others = apart.list_hooks(caller, ListHooks::default()).await?;
        if others.iter().any(|other| other.name == hook.name) {
            let message = "a hook with this name exists already; remove it, or choose another name";
            return Err(Error::already_exists(message).with("hook", &hook.name));
        }
        for glob in &mut hook.paths {
            *glob = globs::within("/", &globs::remainder(glob, "/", &point.path));
        }
        Ok(self.part(point.dispatch(caller, AnyRequest::new(hook)).await?))
    }

    pub(super) async fn list_hooks(
        &self,
        caller: &Caller,
        request: ListHooks,
    ) -> Result<Vec<Hook>> {
        let mut hooks = self.in_one_zone(caller, request).await?;
        let beyond = self.hooks_beyond(&caller.context).await?;
        hooks.extend(beyond.into_iter().map(|(_, hook)| hook));
        Ok(hooks)
    }

    pub(super) async fn remove_hook(&self, caller: &Caller, request: RemoveHook) -> Result<Hook> {
        let missing = match self.in_one_zone(caller, request.clone()).await {
            Err(error) if error.kind() == Kind::NotFound => error,
            removed => return removed,
        };
        let beyond = self.hooks_beyond(&caller.context).await?;
        let found = beyond
            .into_iter()
            .find(|(_, hook)| hook.name == request.name);
        match (found, self.left_out.take().pop()) {
            (Some((point, _)), _) => self.call_at(&point, &caller.context, request).await,
            (None, None) => Err(missing),
            (None, Some(path)) => Err(Error::unavailable(
                "the hook may be in a mounted zone that does not answer; see `nexus zones mounts`",
            )
            .with("path", path)),
        }
    }

    /// Lets hooks refuse a `rename` or a `copy` into or out of a subzone, as they could before the split.
    pub(crate) async fn before_transfer(
        &self,
        who: &Context,
        action: &'static str,
        paths: [&str; 2],
    ) -> Result<Option<Intent>> {
        let (files, no_follow) = (self.space.site().state.files(who), action == "rename");
        if self.space.is_composed() || !files.has_change_hooks() {
            return Ok(None);
        }
        for path in paths {
            let located = self.mount_on(who, path, !no_follow).await?;
            if located.is_some_and(|(point, _)| !point.mount.is_subzone()) {
                return Ok(None);
            }
        }
        let path = paths[0].to_owned();
        let source = match self.call(who, ask!(StatPath { path, no_follow })).await {
            // An earlier attempt of the same request may have moved it.
            Err(error) if error.kind() == Kind::NotFound => return Ok(None),
            source => source?,
        };
        let intent = files.before_transfer(action, paths, source.size, source.is_dir());
        intent.await.map(Some)
    }

    pub(crate) fn after_transfers(&self, who: &Context, intents: Vec<Intent>) {
        for intent in intents {
            self.space.site().state.files(who).after_transfer(intent);
        }
    }

    /// Returns the hooks that were added through the mounts of this cluster.
    async fn hooks_beyond(&self, who: &Context) -> Result<Vec<(Point, Hook)>> {
        let top = self.top_of_caller(who).await?;
        let (_, mut points) = self.below(who, &top, &At::latest()).await?;
        points.retain(|point| matches!(point.mount.target, Target::Zone(_)));
        let asked = Vec::from_iter(
            points
                .into_iter()
                .map(|it| list_beyond(who.clone(), it).boxed()),
        );
        let (mut answers, mut found) = (
            stream::iter(asked).buffered(ZONES_AT_ONCE).boxed(),
            Vec::new(),
        );
        while let Some((point, listed)) = answers.next().await {
            match listed {
                Ok(listed) => {
                    let hooks: Vec<Hook> = self.part(listed);
                    found.extend(hooks.into_iter().map(|hook| (point.clone(), hook)));
                }
                Err(error) if is_closed(&error) => {}
                Err(_) => self.left_out.extend([point.path]),
            }
        }
        Ok(found)
    }
}
