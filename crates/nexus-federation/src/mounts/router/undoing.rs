//! Undo and sync, which concern every zone that a caller has changed through mounts.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use nexus_api::path::{below, is_within};
use nexus_api::quoting::shell_word;
use nexus_api::{
    At, CurrentRevision, MOUNT_SESSION, MountUndo, NEEDS_JOB, OnConflict, ReadLog, Sync, Undo,
    UndoConflict, UndoReport, ask,
};
use nexus_dispatch::Caller;
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::Router;
use super::merging::is_closed;
use crate::mounts::mapping::rebase;
use crate::mounts::space::{Point, at_beyond};
use crate::mounts::sub_agents::add_sub_agents;
use crate::records::MountRecord;

mod left_out;
mod other_parts;

/// The part of an undo that one zone performs.
struct Step {
    /// `None` for the caller's own zone.
    point: Option<Point>,
    undo: Undo,
}

impl Step {
    /// Returns the step for a mounted zone, and takes that zone's paths out of `whole`. Returns
    /// `None` if the undo is limited to the `chosen` paths, and none of them reaches the zone.
    fn below(point: Point, whole: &mut Undo, chosen: &[String]) -> Option<Self> {
        let mut undo = whole.clone();
        let covers_zone =
            chosen.is_empty() || chosen.iter().any(|path| below(&point.path, path).is_some());
        undo.paths
            .retain_mut(|path| !covers_zone && rebase(path, &point.path, "/"));
        whole.paths.retain(|path| !is_within(path, &point.path));
        undo.path_prefix = Some("/".to_owned());
        undo.discard
            .retain_mut(|path| rebase(path, &point.path, "/"));
        whole.discard.retain(|path| !is_within(path, &point.path));
        cross_bounds(&mut undo);
        let point = Some(point);
        (covers_zone || !undo.paths.is_empty()).then_some(Self { point, undo })
    }

    /// Passes on the revisions and snapshots in `since` and `until`, if all precede the subzone's split.
    async fn keep_shared_bounds(&mut self, who: &Context, whole: &Undo) -> Result<()> {
        let Some(point) = &self.point else {
            return Ok(());
        };
        let mut bounds = [whole.since.clone(), whole.until.clone()];
        for bound in &mut bounds {
            if let Some(at) = bound.take() {
                *bound = match at_beyond(&at) {
                    None => point.before_split(who, &at).await?,
                    time => time,
                };
                if bound.is_none() {
                    return Ok(());
                }
            }
        }
        [self.undo.since, self.undo.until] = bounds;
        Ok(())
    }

    /// Returns whether the caller may not enter a mounted zone at all, so that it is not part of the
    /// caller's tree.
    async fn is_closed_to(&self, who: &Context) -> bool {
        match &self.point {
            Some(point) => point.probe(who).await.is_err_and(|error| is_closed(&error)),
            None => false,
        }
    }

    fn path(&self) -> &str {
        self.point.as_ref().map_or("/", |point| &point.path)
    }

    fn mount(&self) -> Option<&MountRecord> {
        self.point.as_ref().map(|point| &*point.mount)
    }

    fn shares_zone_with(&self, other: &MountRecord) -> bool {
        self.mount().is_some_and(|own| own.target == other.target)
    }

    /// Returns whether this step reaches all the files of another mount.
    fn covers(&self, other: &MountRecord) -> bool {
        self.undo.paths.is_empty()
            && self.shares_zone_with(other)
            && self
                .mount()
                .is_some_and(|own| is_within(&other.directory, &own.directory))
    }
}

/// A step with the report of its dry run, and later with its result.
struct Part {
    step: Step,
    report: UndoReport,
    /// Whether the step is too large for a dry run. Its job looks for conflicts itself.
    needs_job: bool,
    /// Whether the step ran and had nothing to undo.
    is_idle: bool,
}

impl Part {
    fn new(step: Step, report: UndoReport, needs_job: bool) -> Self {
        Self {
            step,
            report,
            needs_job,
            is_idle: false,
        }
    }

    fn idle(self) -> Self {
        let report = UndoReport {
            zone_path: self.report.zone_path,
            ..UndoReport::default()
        };
        Self {
            step: self.step,
            report,
            needs_job: false,
            is_idle: true,
        }
    }
}

/// Rewrites `since` and `until` for another zone.
fn cross_bounds(undo: &mut Undo) {
    for bound in [&mut undo.since, &mut undo.until] {
        *bound = bound.as_ref().and_then(at_beyond);
    }
}

/// Returns whether `since` or `until` is a revision or a snapshot, which belongs to one zone.
fn has_local_bound(undo: &Undo) -> bool {
    undo.since
        .iter()
        .chain(&undo.until)
        .any(|at| at_beyond(at).is_none())
}

/// Returns whether the undo names only a session that unrelated mounts may share.
fn is_ambiguous(undo: &Undo) -> bool {
    undo.actor.is_none()
        && undo
            .session
            .as_ref()
            .is_some_and(|it| it.starts_with(MOUNT_SESSION))
}

fn actors_of(parts: &[Part]) -> Vec<String> {
    let actors: BTreeSet<&String> = parts.iter().flat_map(|it| &it.report.actors).collect();
    actors.into_iter().cloned().collect()
}

/// Divides an undo between the caller's own zone and the mounted zones.
fn steps_of(mut undo: Undo, points: Vec<Point>) -> Vec<Step> {
    let chosen = undo.paths.clone();
    let mut steps: Vec<Step> = points
        .into_iter()
        .filter_map(|point| Step::below(point, &mut undo, &chosen))
        .collect();
    if chosen.is_empty() || !undo.paths.is_empty() {
        steps.insert(0, Step { point: None, undo });
    }
    steps
}

/// Returns the error for an undo that stops at a conflict.
pub(super) fn stopped_by(conflict: &UndoConflict) -> Error {
    let usual = "others have changed the same files since; see the conflicts with --dry-run, then skip or \
                 force them";
    Error::conflict(conflict.message.as_deref().unwrap_or(usual).to_owned())
        .with("path", &conflict.path)
}

fn still_removed(path: &str) -> UndoReport {
    let message = format!(
        "some of the selected work is in this removed zone; rename whatever has its name, run \
         `nexus restore {} --deleted`, and repeat the undo",
        shell_word(path)
    );
    UndoReport {
        remaining: vec![left_out::remainder(Some(path.to_owned()), message)],
        ..UndoReport::default()
    }
}

/// Returns whether an undo failed only because it has nothing to do in that zone.
fn has_nothing_to_undo(error: &Error) -> bool {
    match error.kind() {
        Kind::NotFound => error.fact("oldest_readable").is_none(),
        Kind::AlreadyExists => true,
        _ => false,
    }
}

#[compile_once]
impl Router {
    /// Undoes a session or an actor's work zone by zone, and names the work that it cannot reach.
    pub(super) async fn undo(&self, caller: &Caller, mut undo: Undo) -> Result<UndoReport> {
        if undo.session.is_none() && undo.actor.is_none() {
            return self.undo_revisions(caller, undo).await;
        }
        add_sub_agents(&*self.space.site().state.keys, &mut undo);
        nexus_fs::check_undo_paths(&undo.paths)?;
        let (who, top) = (&caller.context, undo.path_prefix.as_deref().unwrap_or("/"));
        let points = self.below(who, top, &At::latest()).await?.1;
        let mut steps = steps_of(undo.clone(), points);
        for point in self.removed_below(who, top).await? {
            // This zone keeps the paths, because it has the removal.
            let mut whole = undo.clone();
            whole.discard.clear();
            steps.extend(Step::below(point, &mut whole, &undo.paths));
        }
        for step in &mut steps {
            step.keep_shared_bounds(who, &undo).await?;
        }
        // The chosen paths lead to a mounted zone, so the revision or snapshot is one of that zone.
        if has_local_bound(&undo)
            && steps
                .iter()
                .all(|step| step.point.is_some() && !has_local_bound(&step.undo))
        {
            return self.in_one_zone(caller, undo).await;
        }
        let (steps, skipped) = self.set_aside(who, &undo, steps).await;
        let (parts, nothing) = match self.run_all(caller, &undo, steps).await {
            Err(error) if has_nothing_to_undo(&error) && error.fact("undone").is_none() => {
                (Vec::new(), Some(error))
            }
            parts => (parts?, None),
        };
        let mut left = self.before_splits(caller, &undo).await;
        left.extend(self.hidden_work(who, &undo, &skipped, &parts).await);
        left.extend(self.left_out(who, undo, skipped, &parts).await);
        if let (true, Some(error)) = (left.is_empty(), nothing) {
            return Err(error);
        }
        let mut report = combined(parts);
        report.remaining.extend(left);
        Ok(report)
    }

    /// Runs the steps, after a dry run of all of them if a mounted zone takes part.
    async fn run_all(
        &self,
        caller: &Caller,
        whole: &Undo,
        mut steps: Vec<Step>,
    ) -> Result<Vec<Part>> {
        if steps.len() == 1 && steps[0].point.is_none() {
            let step = steps.remove(0);
            let report = self.run(caller, &step, step.undo.clone()).await?;
            let needs_job = report.job.is_some();
            return Ok(vec![Part::new(step, report, needs_job)]);
        }
        let (mut planned, mut nothing) = (Vec::new(), None);
        for step in steps {
            let plan = self.plan(caller, &step).await;
            let (report, needs_job) = match plan {
                Ok(report) => (report, false),
                Err(error) if whole.allow_job && error.fact(NEEDS_JOB).is_some() => {
                    (self.outline(caller, &step).await?, true)
                }
                Err(error) => {
                    let is_left =
                        has_nothing_to_undo(&error) || step.is_closed_to(&caller.context).await;
                    if !is_left {
                        return Err(error.with("zone_at", step.path()).with("undone", "nothing"));
                    }
                    let says_more =
                        error.kind() == Kind::AlreadyExists || error.fact("actors").is_some();
                    if nothing.is_none() || says_more {
                        nothing = Some(error);
                    }
                    continue;
                }
            };
            add_part(&mut planned, Part::new(step, report, needs_job));
        }
        if let (true, Some(error)) = (planned.is_empty(), nothing) {
            return Err(error);
        }
        let actors = actors_of(&planned);
        if is_ambiguous(whole) && actors.len() > 1 {
            let message = "the mounts of several principals have used this session name; choose one \
                 with `actor` (--actor)";
            return Err(Error::invalid(message).with("actors", actors.join(", ")));
        }
        self.apply(caller, planned).await
    }

    /// Stands in for the dry run of a step that needs a job. It only says whose session that is.
    async fn outline(&self, caller: &Caller, step: &Step) -> Result<UndoReport> {
        let mut report = UndoReport::default();
        if is_ambiguous(&step.undo) {
            let log = ask!(ReadLog {
                path_prefix: step.undo.path_prefix.clone(),
                session: step.undo.session.clone(),
                newest_first: true,
                limit: Some(1),
                in_parts: true,
            });
            let page = match &step.point {
                Some(point) => point.call(&caller.context, log).await?,
                None => self.in_one_zone(caller, log).await?,
            };
            report
                .actors
                .extend(page.records.into_iter().map(|it| it.actor));
        }
        Ok(report)
    }

    async fn plan(&self, caller: &Caller, step: &Step) -> Result<UndoReport> {
        let mut undo = step.undo.clone();
        (undo.dry_run, undo.allow_job) = (true, false);
        undo.diff &= step.undo.dry_run;
        let report = self.run(caller, step, undo).await?;
        let aborts = !step.undo.dry_run && step.undo.on_conflict == OnConflict::Abort;
        let standing = report.conflicts.iter().find(|it| {
            let mut path = it.path.clone();
            rebase(&mut path, step.path(), "/");
            !(it.can_force && step.undo.discard.contains(&path))
        });
        match standing.filter(|_| aborts) {
            None => Ok(report),
            Some(conflict) => Err(stopped_by(conflict)),
        }
    }

    async fn apply(&self, caller: &Caller, planned: Vec<Part>) -> Result<Vec<Part>> {
        let mut done: Vec<Part> = Vec::new();
        let all_idle = |parts: &[Part]| parts.iter().all(|it| it.is_idle);
        let mut nothing = None;
        for mut part in planned {
            if part.step.undo.dry_run && !part.needs_job {
                done.push(part);
                continue;
            }
            // This zone's step may have moved the mount point, or brought it back. A job does that later.
            if let Some(point) = &mut part.step.point
                && point.mount.is_subzone()
                && !part.step.undo.dry_run
                && !done
                    .first()
                    .is_some_and(|it| it.needs_job && it.step.point.is_none())
            {
                if let Ok(now) = self.space.point(&caller.context, point.mount.ino).await {
                    *point = now;
                } else if point.is_removed().await.map_err(Error::outcome_unknown)? {
                    part.report = still_removed(&point.path);
                    done.push(part);
                    continue;
                }
            }
            let step = &part.step;
            let outcome = self.run(caller, step, step.undo.clone()).await;
            match outcome {
                Ok(report) => done.push(Part { report, ..part }),
                // The work in one zone can cancel itself out, and two mounts can lead to the same files.
                Err(error) if has_nothing_to_undo(&error) => {
                    nothing = Some(error);
                    done.push(part.idle());
                }
                Err(error) if all_idle(&done) || step.undo.dry_run => return Err(error),
                Err(error) => {
                    let undone: Vec<&str> = done.iter().map(|it| it.step.path()).collect();
                    let message = format!(
                        "the undo succeeded in some zones and then failed; repeat it to undo the rest: {}",
                        error.message()
                    );
                    let error = Error::new(error.kind(), message).with("zone_at", step.path());
                    return Err(error.with("undone", undone.join(", ")).outcome_unknown());
                }
            }
        }
        match nothing {
            Some(error) if all_idle(&done) => Err(error),
            _ => Ok(done),
        }
    }

    async fn run(&self, caller: &Caller, step: &Step, undo: Undo) -> Result<UndoReport> {
        match &step.point {
            Some(point) => self.call_at(point, &caller.context, undo).await,
            None => self.in_one_zone(caller, undo).await,
        }
    }

    /// Syncs this zone, and each mounted zone that has had relaxed changes since its last sync.
    pub(super) async fn sync(&self, caller: &Caller, sync: Sync) -> Result<CurrentRevision> {
        let (who, revision) = (&caller.context, self.in_one_zone(caller, sync).await?);
        // Every change that leaves a shared zone is durable.
        if self.space.site().state.is_shared() {
            return Ok(revision);
        }
        for point in self.below(who, "/", &At::latest()).await?.1 {
            let writes = &point.mount.relaxed_writes;
            let made = writes.made.load(Ordering::Acquire);
            // A zone on another node keeps its unsynced changes while this zone moves or restarts.
            let is_unknown = writes.is_incomplete.load(Ordering::Acquire) && point.may_leave_node();
            if made == writes.synced.load(Ordering::Acquire) && !is_unknown {
                continue;
            }
            match self.call_at(&point, who, sync).await {
                Ok(_) => {
                    writes.synced.fetch_max(made, Ordering::AcqRel);
                    writes.is_incomplete.store(false, Ordering::Release);
                }
                Err(error) if is_closed(&error) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(revision)
    }
}

/// Adds a part to a plan, so that nothing else works on the files of a job through a second mount.
fn add_part(planned: &mut Vec<Part>, new: Part) {
    let includes = |job: &Part, other: &Part| {
        job.needs_job
            && other.step.undo.discard.is_empty()
            && other.step.mount().is_some_and(|it| job.step.covers(it))
    };
    if !planned.iter().any(|part| includes(part, &new)) {
        planned.retain(|part| !includes(&new, part));
        planned.push(new);
    }
}

fn combined(parts: Vec<Part>) -> UndoReport {
    let mut whole = UndoReport {
        zone_path: "/".to_owned(),
        ..UndoReport::default()
    };
    let mut parts = parts.into_iter();
    while let Some(Part {
        step, mut report, ..
    }) = parts.next()
    {
        // The caller's own zone comes first.
        let Some(point) = step.point else {
            whole = report;
            continue;
        };
        // Only the last step in a zone knows what is left outside the mounted directories.
        if parts
            .as_slice()
            .iter()
            .any(|it| it.step.shares_zone_with(&point.mount))
        {
            report.remaining.retain(|it| {
                it.path.is_some() || !matches!(it.cause.as_str(), "hidden" | "outside_path")
            });
        }
        if !report.operations.is_empty() || !report.revisions.is_empty() || report.job.is_some() {
            whole.mounts.push(MountUndo {
                path: point.path,
                revisions: std::mem::take(&mut report.revisions),
                operations: std::mem::take(&mut report.operations),
                job: report.job.take(),
            });
        }
        whole.include(report);
    }
    whole
}
