//! Joins the sessions, the deletions and the differences of a zone with those of its subzones.

use std::collections::BTreeSet;

use nexus_api::path::is_within;
use nexus_api::time::format_rfc3339;
use nexus_api::{
    ActivityPage, At, DeletionPage, DiffTrees, ListActivity, ListDeleted, ReviewSession,
    SessionReview, SessionSummary, TreeDiffPage, ask,
};
use nexus_dispatch::{AnyAnswer, AnyRequest, Caller};
use nexus_fs::At as When;
use nexus_kernel::{Kind, Result, Revision, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::merging::is_closed;
use super::{Route, Router};
use crate::mounts::space::{Point, at_beyond, snapshot_name};

mod pages;

use pages::{Compared, Cursor};

/// The id of the caller's own zone in a cursor. No mount point has this inode.
const OWN: u64 = 0;
/// The default sizes of pages, as the requests document them.
const SESSIONS: usize = 30;
const DELETIONS: usize = 100;
const CHANGES: usize = 1_000;
/// The number of paths in a summary.
const PATHS_SHOWN: usize = 4;

/// A subzone, and the path to ask it for.
type Subzone = (Point, String);

fn or_default(limit: Option<usize>, default: usize) -> usize {
    limit.filter(|limit| *limit > 0).unwrap_or(default)
}

#[compile_once]
impl Router {
    /// Returns the subzone that a path is in, or else those below it, and names the borders below it.
    async fn subzones_to_review(&self, caller: &Caller, path: &str) -> Result<Vec<Subzone>> {
        if let Some(inside) = self.mount_on(&caller.context, path, true).await? {
            return Ok(Vec::from_iter(
                inside.0.mount.is_subzone().then_some(inside),
            ));
        }
        let mut subzones = Vec::new();
        for point in self.below(&caller.context, path, &At::latest()).await?.1 {
            match point.mount.is_subzone() || point.mount.is_subfork() {
                true => subzones.push((point, "/".to_owned())),
                false => self.left_out.extend([point.path]),
            }
        }
        Ok(subzones)
    }

    /// Like [`subzones_to_review`](Self::subzones_to_review), with those that have been removed.
    async fn subzones_with_history(&self, caller: &Caller, path: &str) -> Result<Vec<Subzone>> {
        let mut subzones = self.subzones_to_review(caller, path).await?;
        for point in self.removed_below(&caller.context, path).await? {
            subzones.push((point, "/".to_owned()));
        }
        Ok(subzones)
    }

    /// Serves a request in the zone that its paths lead to, and names the mounts below them.
    async fn review_one_zone(&self, caller: &Caller, mut request: AnyRequest) -> Result<AnyAnswer> {
        let tops = Vec::from_iter(
            request
                .parts()
                .paths
                .into_iter()
                .map(|(path, _)| path.clone()),
        );
        for top in tops {
            let points = self.below(&caller.context, &top, &At::latest()).await?.1;
            self.left_out
                .extend(points.into_iter().map(|point| point.path));
        }
        self.forward(caller, request).await
    }

    /// Returns a subzone's answer if it has one for the caller. A subzone that is down is named as left out.
    async fn review_in(
        &self,
        caller: &Caller,
        point: &Point,
        request: AnyRequest,
    ) -> Result<Option<AnyAnswer>> {
        match point.dispatch(caller, request).await {
            Ok(answer) => return Ok(Some(answer)),
            Err(error)
                if matches!(error.kind(), Kind::Unavailable | Kind::Corrupt)
                    || error.fact("oldest_readable").is_some() =>
            {
                self.left_out.extend([point.path.clone()]);
            }
            Err(error) if is_closed(&error) => {}
            Err(error) => return Err(error),
        }
        Ok(None)
    }

    pub(super) async fn review_session(
        &self,
        caller: &Caller,
        request: ReviewSession,
    ) -> Result<SessionReview> {
        let subzones = self
            .subzones_with_history(caller, request.path_prefix.as_deref().unwrap_or("/"))
            .await?;
        let own = AnyRequest::new(request.clone());
        if subzones.is_empty() || request.session.is_none() {
            return Ok(self.part(self.review_one_zone(caller, own).await?));
        }
        // This zone also has the moves across each later border.
        let mut whole: Result<SessionReview> = match self.space.own().dispatch(caller, own).await {
            Err(error) if error.kind() != Kind::NotFound => return Err(error),
            answer => answer.map(AnyAnswer::into_inner),
        };
        for (point, path) in subzones {
            let mut there = request.clone();
            there.path_prefix = Some(path);
            if let Some(answer) = self
                .review_in(caller, &point, AnyRequest::new(there))
                .await?
            {
                let part: SessionReview = self.part(answer);
                if let Ok(whole) = &mut whole {
                    add_up(&mut whole.summary, part.summary);
                    whole.files.extend(part.files);
                } else {
                    whole = Ok(part);
                }
            }
        }
        let mut whole = whole.map_err(|error| match self.left_out.take() {
            paths if paths.is_empty() => error,
            paths => error
                .with("also", paths.join(", "))
                .with("hint", "those mounted zones were not included"),
        })?;
        whole.files.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(whole)
    }

    pub(super) async fn list_activity(
        &self,
        caller: &Caller,
        mut request: ListActivity,
    ) -> Result<ActivityPage> {
        let top = request.path_prefix.clone();
        let subzones = self
            .subzones_with_history(caller, top.as_deref().unwrap_or("/"))
            .await?;
        if subzones.is_empty()
            || request.since.is_some()
            || request
                .cursor
                .as_deref()
                .is_some_and(Cursor::is_of_one_zone)
        {
            return Ok(self.part(
                self.review_one_zone(caller, AnyRequest::new(request))
                    .await?,
            ));
        }
        let cursor = Cursor::parse(request.cursor.as_deref())?;
        let has_every_part = request.cursor.is_none() && request.actor.is_none();
        let has_more = cursor.resume(OWN, &mut request.cursor);
        let own = self
            .space
            .own()
            .dispatch(caller, AnyRequest::new(request.clone()));
        let own: ActivityPage = own.await?.into_inner();
        let mut revision = own.revision;
        let mut pages = Vec::from_iter(has_more.then_some((OWN, own.sessions, own.next)));
        for (point, path) in subzones {
            request.path_prefix = Some(path);
            if cursor.resume(point.mount.ino, &mut request.cursor)
                && let Some(answer) = self
                    .review_in(caller, &point, AnyRequest::new(request.clone()))
                    .await?
            {
                let mut page: ActivityPage = self.part(answer);
                let copied = point.mount.split.map_or(0, |it| it.copied_until);
                page.sessions
                    .retain(|it| it.last_revision.0 > copied || !it.actor.starts_with("system:"));
                if top.as_ref().is_some_and(|top| is_within(top, &point.path)) {
                    revision = page.revision;
                }
                pages.push((point.mount.ino, page.sessions, page.next));
            }
        }
        let limit = or_default(request.limit, SESSIONS);
        let (parts, next) = cursor.merge(pages, limit, |it| (-it.ended.0, Vec::new()));
        let mut sessions = by_session(parts);
        for summary in &mut sessions {
            if summary.session.is_some() && (next.is_some() || !has_every_part) {
                let review = ask!(ReviewSession {
                    session: summary.session.clone(),
                    path_prefix: top.clone()
                });
                *summary = self.review_session(caller, review).await?.summary;
            }
        }
        Ok(ActivityPage {
            sessions,
            revision,
            next,
        })
    }

    pub(super) async fn list_deleted(
        &self,
        caller: &Caller,
        mut request: ListDeleted,
    ) -> Result<DeletionPage> {
        let subzones = self.subzones_with_history(caller, &request.path).await?;
        if subzones.is_empty()
            || request
                .cursor
                .as_deref()
                .is_some_and(Cursor::is_of_one_zone)
        {
            return Ok(self.part(
                self.review_one_zone(caller, AnyRequest::new(request))
                    .await?,
            ));
        }
        let (cursor, mut pages) = (Cursor::parse(request.cursor.as_deref())?, Vec::new());
        if cursor.resume(OWN, &mut request.cursor) {
            let own = self
                .space
                .own()
                .dispatch(caller, AnyRequest::new(request.clone()));
            let own: DeletionPage = own.await?.into_inner();
            pages.push((OWN, own.deletions, own.next));
        }
        for (point, path) in subzones {
            request.path = path;
            if cursor.resume(point.mount.ino, &mut request.cursor)
                && let Some(answer) = self
                    .review_in(caller, &point, AnyRequest::new(request.clone()))
                    .await?
            {
                let page: DeletionPage = self.part(answer);
                pages.push((point.mount.ino, page.deletions, page.next));
            }
        }
        let limit = or_default(request.limit.map(|limit| limit as usize), DELETIONS);
        let (deletions, next) = cursor.merge(pages, limit, |it| (-it.time.0, Vec::new()));
        Ok(DeletionPage { deletions, next })
    }

    pub(super) async fn diff_trees(
        &self,
        caller: &Caller,
        request: DiffTrees,
    ) -> Result<TreeDiffPage> {
        let (who, now) = (&caller.context, self.space.site().state.clock.now());
        let is_one_path = request
            .to_path
            .as_ref()
            .is_none_or(|it| *it == request.path);
        if is_one_path && let Some((point, rest)) = self.mount_on(who, &request.path, true).await? {
            let mut there = request.clone();
            if across_split(who, &point, &mut there).await?.contains(&true) {
                (there.path, there.to_path) = (rest, None);
                return Ok(self.part(point.dispatch(caller, AnyRequest::new(there)).await?));
            }
        }
        // A revision is valid in the subzones that were split off after it.
        let from = time_of(&request.from, now).unwrap_or_default();
        let times = time_of(&request.to, now).map(|to| (from, to));
        let is_joined = times.is_some()
            && is_one_path
            && !request
                .cursor
                .as_deref()
                .is_some_and(Cursor::is_of_one_zone)
            && matches!(
                self.locate(who, &mut AnyRequest::new(request.clone()))
                    .await?,
                Route::Here
            );
        let subzones = match is_joined {
            true => self.subzones_to_review(caller, &request.path).await?,
            false => Vec::new(),
        };
        let Some(times) = times.filter(|_| !subzones.is_empty()) else {
            return Ok(self.part(
                self.review_one_zone(caller, AnyRequest::new(request))
                    .await?,
            ));
        };
        self.diff_with(caller, request, subzones, times.into())
            .await
    }

    async fn diff_with(
        &self,
        caller: &Caller,
        mut request: DiffTrees,
        subzones: Vec<Subzone>,
        times: [i64; 2],
    ) -> Result<TreeDiffPage> {
        let (who, mut cursor) = (&caller.context, Cursor::parse(request.cursor.as_deref())?);
        let (mut own, top) = (request.clone(), std::mem::take(&mut request.path));
        if let Some(fixed) = cursor.compared {
            [own.from, own.to] = fixed.revisions.map(|it| At::revision(Revision(it)));
            fix_time(&mut request.from, fixed.times[0]);
            fix_time(&mut request.to, fixed.times[1]);
        }
        let has_more = cursor.resume(OWN, &mut own.cursor);
        let own = self.space.own().dispatch(caller, AnyRequest::new(own));
        let own: TreeDiffPage = own.await?.into_inner();
        let (from, to, mut total) = (own.from, own.to, own.total);
        let mut pages = Vec::from_iter(has_more.then_some((OWN, own.changes, own.next)));
        let old = self.below(who, &top, &request.from).await?.1;
        let new = self.below(who, &top, &request.to).await?.1;
        for (point, path) in subzones {
            (request.path, request.to_path) = (path, None);
            let is_same = |it: &Point| it.mount.ino == point.mount.ino && it.path == point.path;
            let mut there = request.clone();
            let [was_old, was_new] = across_split(who, &point, &mut there).await?;
            if was_old && was_new
                || !((was_old || old.iter().any(is_same)) && (was_new || new.iter().any(is_same)))
            {
                // Unless both times precede its split, the subzone was made or moved since one of them.
                let is_later = point
                    .mount
                    .split
                    .is_some_and(|it| it.revision >= from.0.max(to.0));
                self.left_out.extend((!is_later).then_some(point.path));
            } else if cursor.resume(point.mount.ino, &mut there.cursor)
                && let Some(answer) = self
                    .review_in(caller, &point, AnyRequest::new(there))
                    .await?
            {
                let page: TreeDiffPage = self.part(answer);
                total += page.total;
                pages.push((point.mount.ino, page.changes, page.next));
            }
        }
        let first = Compared {
            revisions: [from.0, to.0],
            times,
            total,
        };
        let total = cursor.compared.get_or_insert(first).total;
        let limit = or_default(request.limit, CHANGES);
        let (changes, next) = cursor.merge(pages, limit, |it| {
            (0, it.path.split('/').map(str::to_owned).collect())
        });
        Ok(TreeDiffPage {
            from,
            to,
            changes,
            total,
            next,
        })
    }
}

/// Rewrites those points of a comparison that precede a subzone's split, and returns which they are.
#[compile_once]
async fn across_split(who: &Context, point: &Point, request: &mut DiffTrees) -> Result<[bool; 2]> {
    let mut precedes = [false; 2];
    for (side, at) in [(0, &mut request.from), (1, &mut request.to)] {
        if let Some(revision) = point.in_place_at(who, at).await? {
            (*at, precedes[side]) = (revision, true);
        }
    }
    Ok(precedes)
}

/// Returns the time that a point names, in nanoseconds, unless it is a revision. A snapshot needs none,
/// because its name crosses into the zones that it includes.
fn time_of(at: &At, now: Timestamp) -> Option<i64> {
    let Some(at) = at_beyond(at) else {
        return snapshot_name(at).map(|_| 0);
    };
    match When::try_from(&at).ok()? {
        When::Time(time) => Some(time.0),
        When::Ago(age) => now.0.checked_sub(i64::try_from(age.as_nanos()).ok()?),
        _ => Some(now.0),
    }
}

/// Keeps an age, or the present, from moving between pages.
fn fix_time(at: &mut At, time: i64) {
    if at_beyond(at).is_some() {
        *at = format_rfc3339(Timestamp(time)).into();
    }
}

/// Joins the summaries that several zones have of one named session.
fn by_session(parts: Vec<SessionSummary>) -> Vec<SessionSummary> {
    let mut sessions = Vec::<SessionSummary>::new();
    for part in parts {
        match sessions
            .iter_mut()
            .find(|it| it.session.is_some() && it.session == part.session)
        {
            Some(whole) => add_up(whole, part),
            None => sessions.push(part),
        }
    }
    sessions
}

/// Adds a session's work in another zone to its summary.
fn add_up(whole: &mut SessionSummary, mut part: SessionSummary) {
    if part.started < whole.started {
        std::mem::swap(whole, &mut part);
    }
    if part.ended > whole.ended {
        (whole.ended, whole.last_revision) = (part.ended, part.last_revision);
    }
    let mut actors = BTreeSet::from([part.actor]);
    actors.extend(whole.other_actors.drain(..).chain(part.other_actors));
    actors.remove(&whole.actor);
    whole.other_actors.extend(actors);
    whole.program = whole.program.take().or(part.program);
    if whole.operation != part.operation {
        whole.operation = None;
    }
    whole.operations += part.operations;
    whole.undone += part.undone;
    whole.added += part.added;
    whole.modified += part.modified;
    whole.removed += part.removed;
    whole.renamed += part.renamed;
    whole.bytes += part.bytes;
    whole.truncated |= part.truncated;
    while whole.directory.len() > 1 && !is_within(&part.directory, &whole.directory) {
        let parent = whole.directory.rfind('/').unwrap_or(0);
        whole.directory.truncate(parent.max(1));
    }
    whole.paths.extend(part.paths);
    whole.paths.sort();
    whole.paths.truncate(PATHS_SHOWN);
}
