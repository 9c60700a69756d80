//! Recursive listings, usage and the list of mounts, which all descend into mounted zones.

use futures::{FutureExt, StreamExt, stream};
use nexus_api::path::{below, join};
use nexus_api::{
    At, EntryPage, ListDirectory, ListMounts, MeasureUsage, MountFilter, Usage, ZoneMount, ask,
};
use nexus_dispatch::crossing::promptly;
use nexus_dispatch::{AnyRequest, Caller};
use nexus_fs::ListOptions;
use nexus_fs::outages::{incomplete, keep_passed};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::Router;
use super::merging::{ZONES_AT_ONCE, is_closed};
use crate::mounts::space::{Point, at_below};

/// The start of a listing's cursor. The rest is the last entry's path below the listed directory,
/// so a cursor needs nothing more to continue inside a mount.
pub(crate) const CURSOR: &str = "n:";

/// A page of a recursive listing that is being filled.
struct Filling<'a> {
    router: &'a Router,
    who: &'a Context,
    request: &'a ListDirectory,
    limit: usize,
    page: EntryPage,
}

#[compile_once]
impl Filling<'_> {
    /// Adds entries from below a mount point. Returns whether the page must end here.
    async fn descend(&mut self, point: &Point, after: &str) -> Result<bool> {
        let room = self.limit - self.page.entries.len();
        if room == 0 {
            return Ok(true);
        }
        let mut request = self.request.clone();
        request.at = at_below(&request.at);
        request.cursor = (!after.is_empty()).then(|| [CURSOR, after].concat());
        (request.path, request.limit) = ("/".to_owned(), Some(room));
        let caller = Caller::new(self.who.clone());
        match point.dispatch(&caller, AnyRequest::new(request)).await {
            Ok(answer) => {
                let page: EntryPage = self.router.part(answer);
                let has_more = page.next.is_some() && !page.entries.is_empty();
                self.page
                    .entries
                    .extend(page.entries.into_iter().take(room));
                self.page.unreachable.extend(page.unreachable);
                return Ok(has_more);
            }
            Err(error) if is_closed(&error) => {}
            Err(error) if error.kind() == Kind::Unauthenticated => return Err(error),
            Err(_) => self.page.unreachable.push(point.path.clone()),
        }
        Ok(false)
    }

    /// Merges the zone's own page with the mounted zones. Returns whether more entries may follow.
    async fn fill(&mut self, top: &str, own: EntryPage, points: &[Point]) -> Result<bool> {
        let cursor = self
            .request
            .cursor
            .as_deref()
            .and_then(|it| it.strip_prefix(CURSOR));
        let last = cursor.map(|rest| join(top, rest)).unwrap_or_default();
        let resumed = points
            .iter()
            .find_map(|point| Some((point, below(&last, &point.path)?)));
        if let Some((point, after)) = resumed
            && self.descend(point, after).await?
        {
            return Ok(true);
        }
        for entry in own.entries {
            if self.page.entries.len() == self.limit {
                return Ok(true);
            }
            let order = |point: &Point| point.path.split('/').cmp(entry.path.split('/'));
            let point = points.binary_search_by(order).ok();
            self.page.entries.push(entry);
            if let Some(index) = point
                && self.descend(&points[index], "").await?
            {
                return Ok(true);
            }
        }
        Ok(own.next.is_some())
    }
}

#[compile_once]
impl Router {
    pub(super) async fn list(&self, caller: &Caller, request: ListDirectory) -> Result<EntryPage> {
        if !request.recursive {
            return self.in_one_zone(caller, request).await;
        }
        let who = &caller.context;
        let own: EntryPage = self.part(
            self.forward(caller, AnyRequest::new(request.clone()))
                .await?,
        );
        let (top, points) = self.below(who, &request.path, &request.at).await?;
        if points.is_empty() {
            return Ok(own);
        }
        let mut filling = Filling {
            router: self,
            who,
            request: &request,
            limit: request
                .limit
                .filter(|it| *it > 0)
                .unwrap_or(ListOptions::default().limit),
            page: EntryPage {
                entries: Vec::new(),
                next: None,
                unreachable: Vec::new(),
            },
        };
        let mut stores = own.unreachable.clone();
        let has_more = filling.fill(&top, own, &points).await?;
        let mut page = filling.page;
        let last = page.entries.last().filter(|_| has_more);
        if let Some(last) = last {
            keep_passed(&mut stores, &last.path);
        }
        page.unreachable.append(&mut stores);
        page.next = last.and_then(|last| Some([CURSOR, below(&last.path, &top)?].concat()));
        Ok(page)
    }

    pub(super) async fn usage(&self, caller: &Caller, request: MeasureUsage) -> Result<Usage> {
        let who = &caller.context;
        let mut usage = self.walk_one_zone(caller, request.clone()).await?;
        self.name_excluded(who, &request.path, &request.at).await?;
        let at = at_below(&request.at);
        for point in self.below(who, &request.path, &request.at).await?.1 {
            let (path, at) = ("/".to_owned(), at.clone());
            let more = match self
                .call_at(&point, who, ask!(MeasureUsage { path, at }))
                .await
            {
                Ok(more) => more,
                Err(error) if is_closed(&error) => continue,
                Err(error) => return Err(incomplete(&[point.path], error.message())),
            };
            // The mounted directory was already counted as the mount point.
            for (sum, part) in [
                (&mut usage.files, more.files),
                (&mut usage.directories, more.directories.saturating_sub(1)),
                (&mut usage.symlinks, more.symlinks),
                (&mut usage.bytes, more.bytes),
                (&mut usage.inodes, more.inodes.saturating_sub(1)),
                (&mut usage.versions, more.versions),
            ] {
                *sum = sum.saturating_add(part);
            }
        }
        Ok(usage)
    }

    pub(super) async fn list_mounts(
        &self,
        caller: &Caller,
        request: ListMounts,
    ) -> Result<Vec<ZoneMount>> {
        let (who, path) = (&caller.context, request.path.as_deref().unwrap_or("/"));
        if self.mount_on(who, path, true).await?.is_some() {
            return self.in_one_zone(caller, request).await;
        }
        let (_, points) = self.space.below(who, path, &At::latest()).await?;
        if request.unchecked {
            // A FUSE mount asks this, and turns a rename over a border into a copy without sending it.
            let hides_subforks = request.only == MountFilter::Borders;
            let described = points
                .into_iter()
                .filter(|point| point.mount.is_among(request.only))
                .filter(|point| !(hides_subforks && point.mount.is_subfork()))
                .map(|point| point.mount.describe(point.path));
            return Ok(described.collect());
        }
        let asked = points
            .into_iter()
            .map(|point| describe(who.clone(), point, request.only).boxed());
        let asked: Vec<_> = asked.collect();
        Ok(stream::iter(asked).buffered(ZONES_AT_ONCE).concat().await)
    }
}

/// Describes a mount, and those inside it.
async fn describe(who: Context, point: Point, only: MountFilter) -> Vec<ZoneMount> {
    let mut mount = point.mount.describe(point.path.clone());
    let mut is_listed = point.mount.is_among(only);
    if only != MountFilter::All && !point.mount.is_subzone() {
        return Vec::from_iter(is_listed.then_some(mount));
    }
    let inside = async {
        point.probe(&who).await?;
        point
            .call(
                &who,
                ask!(ListMounts {
                    path: Some("/".to_owned()),
                    only
                }),
            )
            .await
    };
    let inside = match only {
        MountFilter::All => inside.await,
        _ => promptly(inside).await,
    };
    let inside = inside.unwrap_or_else(|error: Error| {
        // A subzone that does not answer stands for the borders in it.
        is_listed |= only == MountFilter::Borders && !is_closed(&error);
        mount.problem = Some(error.message().to_owned());
        Vec::new()
    });
    is_listed
        .then_some(mount)
        .into_iter()
        .chain(inside)
        .collect()
}
