//! Snapshots in a tree of zones. Each is stored in the zone of its directory, and is found by its name.

use futures::{FutureExt, StreamExt, stream};
use nexus_api::{
    At, CreateSnapshot, DeleteSnapshot, GetSnapshot, ListSnapshots, MountFilter, NewSnapshot,
    Snapshot, SnapshotPage, StatPath, UpdateSnapshot, WriteOptions, ZONE_MOUNT, ask, convert,
};
use nexus_dispatch::crossing::promptly;
use nexus_dispatch::{AnyRequest, Caller};
use nexus_fs::across_zones::MAY_RESTART;
use nexus_kernel::{Error, Kind, Outcome, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Context, guest};
use nexus_services::task::run_to_completion;

use super::merging::{ZONES_AT_ONCE, is_closed};
use super::{Route, Router};
use crate::mounts::space::{Point, at_beyond, snapshot_name};
use crate::records::Target;
use crate::transport::messages::PartChange;

/// The start of a cursor. The rest is the last name, so the cursor is valid in every zone.
const CURSOR: &str = "g:";
const PAGE_DEFAULT: usize = 1_000;
/// How often a snapshot is tried while the zones below its directory change or are slow.
const ATTEMPTS_MAX: u32 = 4;

fn is_absent(error: &Error) -> bool {
    matches!(error.kind(), Kind::NotFound | Kind::PermissionDenied)
}

/// Returns whether a snapshot belongs to the users beyond a border. A name alone never reaches it.
fn is_foreign(who: &Context, point: &Point, snapshot: &Snapshot) -> bool {
    let creator = snapshot
        .actor
        .split_once(':')
        .and_then(|(_, id)| guest::split(id));
    let own_home = guest::split(&who.principal.id).map(|(home, _)| home);
    !point.mount.is_subzone()
        && point.mount.root.is_none()
        && creator.is_some_and(|(home, _)| Some(home) != own_home)
}

/// Returns whether two mounts have led to the same snapshot.
fn is_same(one: &Snapshot, other: &Snapshot) -> bool {
    (&one.name, one.time, one.revision) == (&other.name, other.time, other.revision)
}

/// Merges the pages of several zones, up to the name that all of them have reached.
fn merge_pages(pages: Vec<SnapshotPage>, limit: usize) -> SnapshotPage {
    let (mut snapshots, mut ends) = (Vec::new(), Vec::new());
    for page in pages {
        snapshots.extend(page.snapshots);
        ends.extend(page.next);
    }
    snapshots
        .sort_by(|one: &Snapshot, other| (&one.name, one.time).cmp(&(&other.name, other.time)));
    snapshots.dedup_by(|one, other| is_same(one, other));
    ends.extend(
        snapshots
            .get(limit - 1)
            .map(|last| [CURSOR, &last.name].concat()),
    );
    let next: Option<String> = ends.into_iter().min();
    if let Some(last) = next.as_deref().and_then(|it| it.strip_prefix(CURSOR)) {
        snapshots.retain(|it| it.name.as_str() <= last);
    }
    SnapshotPage { snapshots, next }
}

/// Asks some mounted zones for a snapshot. Returns those that have it, and the paths of those that are down.
async fn ask_mounts(
    who: &Context,
    points: Vec<Point>,
    name: &str,
) -> (Vec<(Point, Snapshot)>, Vec<String>) {
    let mut calls = Vec::new();
    for point in &points {
        let get = ask!(GetSnapshot {
            name: name.to_owned()
        });
        calls.push(promptly(point.call(who, get)).boxed());
    }
    let answers: Vec<_> = stream::iter(calls).buffered(ZONES_AT_ONCE).collect().await;
    let (mut found, mut down) = (Vec::<(Point, Snapshot)>::new(), Vec::new());
    for (point, answer) in points.into_iter().zip(answers) {
        match answer {
            Ok(it)
                if is_foreign(who, &point, &it)
                    || found.iter().any(|other| is_same(&other.1, &it)) => {}
            Ok(it) => found.push((point, it)),
            Err(error) if is_absent(&error) => {}
            Err(_) => down.push(point.path),
        }
    }
    (found, down)
}

#[compile_once]
impl Router {
    pub(super) async fn create_snapshot(
        &self,
        caller: &Caller,
        create: CreateSnapshot,
    ) -> Result<Snapshot> {
        let (who, site) = (&caller.context, self.space.site());
        let mut request = AnyRequest::new(create.clone());
        let route = self.locate(who, &mut request).await?;
        if let (Some(name), None) = (&create.name, who.principal.guest()) {
            self.check_name_is_free(caller, name, &create.path, &route)
                .await?;
        }
        if let Route::Through(point) = route {
            return Ok(self.part(point.dispatch(caller, request).await?));
        }
        if !self.space.is_composed() {
            let new = convert!(NewSnapshot { ..create.{name, description, tags, pinned, expires} });
            site.state
                .files(who)
                .check_snapshot(&create.path, new.clone())
                .await?;
            for attempt in 1.. {
                let mut coverage = site
                    .coverage(Some(who.clone()), &create.path, create.cross_mounts)
                    .await?;
                self.left_out.extend(std::mem::take(&mut coverage.left_out));
                if coverage.zones.len() == 1 {
                    break;
                }
                let (site, who, path, new) =
                    (site.clone(), who.clone(), create.path.clone(), new.clone());
                let creating = async move { site.snapshot_zones(&who, &path, new, coverage).await };
                match run_to_completion(creating).await {
                    Err(error)
                        if error.fact(MAY_RESTART).is_some()
                            && error.outcome() == Outcome::NotApplied
                            && attempt < ATTEMPTS_MAX => {}
                    created => return created,
                }
            }
        }
        Ok(self.part(self.space.own().dispatch(caller, request).await?))
    }

    /// Keeps a new snapshot from hiding another, or from being hidden.
    async fn check_name_is_free(
        &self,
        caller: &Caller,
        name: &str,
        path: &str,
        route: &Route,
    ) -> Result<()> {
        let (who, site) = (&caller.context, self.space.site());
        // As in one zone, a snapshot that is hidden from the caller counts too.
        let counts_hidden = match route {
            _ if self.space.is_composed() => false,
            Route::Through(point) => {
                let path = path.to_owned();
                match self.call(who, ask!(StatPath { path })).await {
                    Ok(stat) if stat.is_dir() => point.mount.is_subzone(),
                    Err(error) if !is_absent(&error) => return Err(error),
                    // The mounted zone refuses the path.
                    _ => return Ok(()),
                }
            }
            _ => {
                let files = site.state.files(who);
                files.check_snapshot(path, NewSnapshot::default()).await?;
                true
            }
        };
        let mut points = self.all_points(who).await?;
        points.retain(|point| !matches!(point.mount.target, Target::Peer(_)));
        if self.own_snapshot(caller, name).await?.is_none()
            && ask_mounts(who, points, name).await.0.is_empty()
            && !(counts_hidden && site.is_snapshot_name_taken(name).await?)
        {
            return Ok(());
        }
        // Only a caller who may write there learns that the name is taken.
        if matches!(route, Route::Through(_))
            && let Err(refusal) = self
                .check_write(who, path.to_owned(), WriteOptions::default())
                .await
            && refusal.kind() == Kind::PermissionDenied
        {
            return Err(Error::denied(refusal.message().to_owned()).with("path", path));
        }
        Err(
            Error::already_exists("a snapshot with this name already exists; choose another name")
                .with("snapshot", name),
        )
    }

    /// Returns the mount points that a caller can see, even if it may not see the root directory.
    async fn all_points(&self, who: &Context) -> Result<Vec<Point>> {
        let mut points = Vec::new();
        for point in self
            .space
            .below(&Context::system(), "/", &At::latest())
            .await?
            .1
        {
            match self.space.point(who, point.mount.ino).await {
                Err(error) if is_absent(&error) => {}
                visible => points.push(visible?),
            }
        }
        Ok(points)
    }

    async fn own_snapshot(&self, caller: &Caller, name: &str) -> Result<Option<Snapshot>> {
        let get = AnyRequest::new(ask!(GetSnapshot {
            name: name.to_owned()
        }));
        match self.space.own().dispatch(caller, get).await {
            Err(error) if is_absent(&error) => Ok(None),
            answer => Ok(Some(answer?.into_inner())),
        }
    }

    /// Returns the one mount beyond which a snapshot is. Subzones come before borders.
    async fn mount_with_snapshot(&self, who: &Context, name: &str) -> Result<Point> {
        let points = self.all_points(who).await?.into_iter();
        let (subzones, borders): (Vec<_>, Vec<_>) = points.partition(|it| it.mount.is_subzone());
        for points in [subzones, borders] {
            let (mut found, down) = ask_mounts(who, points, name).await;
            if let [(_, one), (_, other), ..] = found.as_slice() {
                let message = "several mounted zones have a snapshot with this name; choose one with `path` (--in)";
                return Err(Error::conflict(message)
                    .with("path", &one.path)
                    .with("also", &other.path));
            }
            if let Some((point, _)) = found.pop() {
                return Ok(point);
            }
            if let Some(path) = down.first() {
                let message = "the snapshot may be in a mounted zone that could not be searched; try again, \
                     or give the snapshot's directory as `path` (--in)";
                return Err(Error::unavailable(message).with(ZONE_MOUNT, path));
            }
        }
        Err(
            Error::not_found("there is no snapshot with this name; `nexus snapshots` lists them")
                .with("snapshot", nexus_api::path::shown(name)),
        )
    }

    pub(super) async fn get_snapshot(&self, caller: &Caller, get: GetSnapshot) -> Result<Snapshot> {
        self.by_name(caller, get.name.clone(), AnyRequest::new(get), None)
            .await
    }

    pub(super) async fn update_snapshot(
        &self,
        caller: &Caller,
        update: UpdateSnapshot,
    ) -> Result<Snapshot> {
        let change =
            (update.pinned.is_some() || update.expires.is_some()).then_some(PartChange::Update);
        self.by_name(caller, update.name.clone(), AnyRequest::new(update), change)
            .await
    }

    pub(super) async fn delete_snapshot(
        &self,
        caller: &Caller,
        delete: DeleteSnapshot,
    ) -> Result<Snapshot> {
        self.by_name(
            caller,
            delete.name.clone(),
            AnyRequest::new(delete),
            Some(PartChange::Delete),
        )
        .await
    }

    /// Serves a request in the zone that has the snapshot.
    async fn by_name(
        &self,
        caller: &Caller,
        name: String,
        mut request: AnyRequest,
        change: Option<PartChange>,
    ) -> Result<Snapshot> {
        let (who, own) = (&caller.context, self.own_snapshot(caller, &name).await?);
        let path = request.parts().paths.pop().map(|it| it.0.clone());
        let path = path.as_deref().map(nexus_fs::normalize).transpose()?;
        // A snapshot from before a split has stayed in this zone.
        if own.as_ref().is_none_or(|it| Some(it.path.as_str()) != path)
            && let Route::Through(point) = self.locate(who, &mut request).await?
        {
            return Ok(self.part(point.dispatch(caller, request).await?));
        }
        match (own, change) {
            (Some(own), Some(change)) => {
                let (router, caller) = (self.clone(), caller.clone());
                run_to_completion(async move {
                    router
                        .change_with_parts(&caller, &own, request, change)
                        .await
                })
                .await
            }
            (None, _) if path.is_none() => {
                let point = self.mount_with_snapshot(who, &name).await?;
                Ok(self.part(point.dispatch(caller, request).await?))
            }
            _ => Ok(self.part(self.space.own().dispatch(caller, request).await?)),
        }
    }

    async fn change_with_parts(
        &self,
        caller: &Caller,
        before: &Snapshot,
        request: AnyRequest,
        change: PartChange,
    ) -> Result<Snapshot> {
        let site = self.space.site();
        let zones = site.zones_with_parts(&before.name).await?;
        if let Err(error) = site.change_parts(&zones, before, PartChange::Probe).await {
            let message = "the snapshot is unchanged, because a zone that it includes does not answer; \
                 see `nexus zones mounts`, and try again";
            return Err(Error::unavailable(message).because(error));
        }
        let changed: Snapshot = self.part(self.space.own().dispatch(caller, request).await?);
        if let Err(error) = site.change_parts(&zones, &changed, change).await {
            let message = match change {
                PartChange::Delete => {
                    "the snapshot is deleted, but a zone below it still has its part; an \
                     administrator can delete that under the same name with --zone"
                }
                _ => {
                    "the snapshot is changed, but a zone below it still has the earlier expiry; repeat the request"
                }
            };
            return Err(Error::unavailable(message).because(error).outcome_unknown());
        }
        Ok(changed)
    }

    pub(super) async fn list_snapshots(
        &self,
        caller: &Caller,
        list: ListSnapshots,
    ) -> Result<SnapshotPage> {
        let (who, mut pages) = (&caller.context, Vec::<SnapshotPage>::new());
        if !self.space.is_composed() {
            let own = self
                .space
                .own()
                .dispatch(caller, AnyRequest::new(list.clone()));
            pages.push(own.await?.into_inner());
        }
        let mut points = Vec::new();
        match &list.path {
            Some(path) if self.mount_on(who, path, true).await?.is_some() => {
                pages.push(self.in_one_zone(caller, list.clone()).await?);
            }
            Some(_) => {}
            None => points = self.all_points(who).await?,
        }
        let mut calls = Vec::new();
        for point in &points {
            calls.push(promptly(point.dispatch(caller, AnyRequest::new(list.clone()))).boxed());
        }
        let answers: Vec<_> = stream::iter(calls).buffered(ZONES_AT_ONCE).collect().await;
        for (point, answer) in points.iter().zip(answers) {
            match answer {
                Ok(answer) => {
                    let mut page: SnapshotPage = self.part(answer);
                    if page.snapshots.iter().any(|it| is_foreign(who, point, it)) {
                        page.snapshots.retain(|it| !is_foreign(who, point, it));
                        self.left_out.extend([point.path.clone()]);
                    }
                    pages.push(page);
                }
                Err(error) if is_closed(&error) => {}
                Err(_) => self.left_out.extend([point.path.clone()]),
            }
        }
        Ok(merge_pages(
            pages,
            list.limit.filter(|it| *it > 0).unwrap_or(PAGE_DEFAULT),
        ))
    }

    /// If `at` is a snapshot, names the borders at any depth that it does not include. A streamed
    /// response needs this, because it begins before the subzones have answered.
    pub(super) async fn name_excluded(&self, who: &Context, top: &str, at: &At) -> Result<()> {
        if snapshot_name(at).is_none() {
            return Ok(());
        }
        for path in self
            .paths_below(who, top.to_owned(), MountFilter::Borders)
            .await?
        {
            let stat = ask!(StatPath {
                path: path.clone(),
                at: at.clone()
            });
            if self.call(who, stat).await.is_err() {
                self.left_out.extend([path]);
            }
        }
        Ok(())
    }

    /// If `at` is a snapshot, keeps the mount points below `top` that it includes, and names the others.
    /// A revision includes none.
    pub(super) async fn keep_included(
        &self,
        who: &Context,
        top: &str,
        at: &At,
        points: &mut Vec<Point>,
    ) -> Result<()> {
        if at.is_latest() || self.space.is_composed() {
            return Ok(());
        }
        let files = self.space.site().state.files(who);
        let Some(name) = snapshot_name(at) else {
            if at_beyond(at).is_none()
                && let Ok((_, all)) = files.mounts_below(top, nexus_fs::At::try_from(at)?).await
            {
                self.left_out
                    .extend(all.into_iter().map(|point| point.path));
            }
            return Ok(());
        };
        let Some(included) = files.snapshot_mounts(name).await? else {
            return Ok(());
        };
        let is_omitted =
            |point: &mut Point| included.iter().all(|(ino, _)| *ino != point.mount.ino);
        self.left_out
            .extend(points.extract_if(.., is_omitted).map(|point| point.path));
        Ok(())
    }
}
