//! Finds the selected work in the zones that an undo does not change. A dry run in each of them
//! decides, so that a zone without such work is not mentioned.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use nexus_api::path::is_within;
use nexus_api::quoting::shell_word;
use nexus_api::time::format_rfc3339;
use nexus_api::{At, GetUndoJob, NEEDS_JOB, ReadLog, Undo, UndoRemainder, UndoReport, ask};
use nexus_dispatch::{AnyRequest, Caller};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::{
    Part, Step, actors_of, cross_bounds, has_local_bound, has_nothing_to_undo, is_ambiguous,
};
use crate::mounts::names;
use crate::mounts::router::Router;
use crate::mounts::space::{Point, at_beyond};
use crate::mounts::sub_agents::principal_named;
use crate::records::{MountRecord, Target};

const CAUSE: &str = "zone";
const READ_ONLY: &str = "some of the work is in this zone, which is mounted read-only; undo it through a \
     writable mount, or ask an administrator of that zone";
const LOCAL_BOUND: &str = "this zone also has work by that principal, but a revision or a snapshot limits an \
     undo to one zone; give --since and --until as times to include it";
const OLD_PEER: &str = "some of the work is on this peer, whose version of Nexus cannot select a sub-agent \
     or a part of a session; undo each agent there with --actor, or ask its operator to upgrade";
const SPLIT: &str = "some of the work was done before this directory became a zone of its own, and \
    cannot be undone there; revert it by hand";
const HIDDEN: &str = "some of the work may be in a zone that is not in your tree; ask an administrator to \
     repeat this undo";

/// A step that is not run.
pub(super) struct Skipped {
    point: Point,
    undo: Undo,
    why: &'static str,
}

pub(super) fn remainder(path: Option<String>, message: String) -> UndoRemainder {
    UndoRemainder {
        path,
        cause: CAUSE.to_owned(),
        message,
    }
}

pub(super) fn unchecked(zone: &str, error: &Error) -> String {
    format!(
        "{zone} could not be checked for work to undo: {}",
        error.message()
    )
}

impl Router {
    /// Separates the steps that can run from those that cannot.
    #[compile_once]
    pub(super) async fn set_aside(
        &self,
        who: &Context,
        whole: &Undo,
        all: Vec<Step>,
    ) -> (Vec<Step>, Vec<Skipped>) {
        let (mut steps, mut skipped) = (Vec::new(), Vec::new());
        let is_session_part = whole.session.is_some() && whole.actor.is_some();
        let is_new = is_session_part || !whole.sub_agents.is_empty();
        for step in all {
            let Some(point) = step.point.clone() else {
                steps.push(step);
                continue;
            };
            let is_old = is_new && is_old_peer(who, &point).await;
            let mut skip = |why: &'static str, actor: Option<&String>| {
                let mut undo = step.undo.clone();
                undo.actor = actor.filter(|_| !(is_old && is_session_part)).cloned();
                skipped.push(Skipped {
                    point: point.clone(),
                    undo,
                    why,
                });
            };
            if point.mount.read_only {
                skip(READ_ONLY, whole.actor.as_ref());
            } else if has_local_bound(whole) && !has_local_bound(&step.undo) {
                skip(LOCAL_BOUND, whole.actor.as_ref());
            } else if is_old && is_session_part {
                skip(OLD_PEER, None);
            } else {
                for agent in whole.sub_agents.iter().filter(|_| is_old) {
                    skip(OLD_PEER, Some(agent));
                }
                steps.push(step);
            }
        }
        (steps, skipped)
    }

    /// An undo that is limited to paths in a split directory goes only to the new zone, whose log
    /// may begin with the split. This finds the earlier work in the log of this zone.
    #[compile_once]
    pub(super) async fn before_splits(&self, caller: &Caller, undo: &Undo) -> Vec<UndoRemainder> {
        let mut splits = BTreeSet::new();
        for path in undo.path_prefix.iter().chain(&undo.paths) {
            if let Ok(Some((point, _))) = self.mount_on(&caller.context, path, true).await {
                splits.extend(point.mount.split.map(|_| point.path));
            }
        }
        if splits.is_empty() || has_local_bound(undo) {
            return Vec::new();
        }
        let mut undo = undo.clone();
        (undo.dry_run, undo.allow_job, undo.discard) = (true, false, Vec::new());
        undo.diff = false;
        match self
            .space
            .own()
            .dispatch(caller, AnyRequest::new(undo))
            .await
        {
            Ok(answer) => {
                let UndoReport {
                    conflicts,
                    remaining,
                    ..
                } = answer.into_inner();
                let left = remaining.iter().filter_map(|it| it.path.as_ref());
                let left = left.chain(conflicts.iter().map(|it| &it.path));
                splits.retain(|split| left.clone().any(|path| is_within(path, split)));
            }
            Err(error) => splits.retain(|_| error.fact(NEEDS_JOB).is_some()),
        }
        splits
            .into_iter()
            .map(|path| remainder(Some(path), SPLIT.to_owned()))
            .collect()
    }

    /// Looks for work in the zones of the tree in which the caller has seen none.
    #[compile_once]
    pub(super) async fn hidden_work(
        &self,
        who: &Context,
        whole: &Undo,
        skipped: &[Skipped],
        done: &[Part],
    ) -> Option<UndoRemainder> {
        let hidden = UndoRemainder {
            cause: "hidden".to_owned(),
            ..remainder(None, HIDDEN.to_owned())
        };
        if done.is_empty()
            || self.space.is_composed()
            || has_local_bound(whole)
            || done.iter().any(|part| {
                part.report
                    .remaining
                    .iter()
                    .any(|it| it.cause == hidden.cause)
            })
            || self.space.site().state.shares.administer(who).await.is_ok()
        {
            return None;
        }
        let (system, top) = (
            Caller::new(Context::system()),
            whole.path_prefix.as_deref().unwrap_or("/"),
        );
        let mut points = self
            .below(&system.context, top, &At::latest())
            .await
            .ok()?
            .1;
        points.retain(|point| {
            point.mount.is_subzone() && skipped.iter().all(|it| it.point.path != point.path)
        });
        // The caller must learn nothing about a chosen path in which it has seen no work.
        let (mut seen, effects) = (
            whole.clone(),
            Vec::from_iter(done.iter().flat_map(|it| &it.report.effects)),
        );
        seen.paths
            .retain(|path| effects.iter().any(|it| is_within(&it.path, path)));
        if seen.paths.is_empty() && !whole.paths.is_empty() {
            return None;
        }
        for step in super::steps_of(seen, points) {
            let mut trial = step.undo.clone();
            (trial.dry_run, trial.allow_job, trial.diff) = (true, false, false);
            if done.iter().all(|part| part.step.path() != step.path())
                && !self
                    .run(&system, &step, trial)
                    .await
                    .is_err_and(|error| has_nothing_to_undo(&error))
            {
                return Some(hidden);
            }
        }
        None
    }

    /// Describes the work that is left after the parts in `done`.
    #[compile_once]
    pub(super) async fn left_out(
        &self,
        who: &Context,
        mut whole: Undo,
        skipped: Vec<Skipped>,
        done: &[Part],
    ) -> Vec<UndoRemainder> {
        let mut left = Vec::new();
        let is_admin = self.space.site().state.shares.administer(who).await.is_ok();
        let actors = actors_of(done);
        if is_ambiguous(&whole) {
            whole.actor = actors.first().cloned();
        }
        let in_roots = self.points_in_roots(who, is_admin, &whole, &actors);
        if skipped.is_empty() && in_roots.is_empty() {
            return left;
        }
        let is_exact = !has_local_bound(&whole);
        self.bound_by_times(who, &mut whole).await;
        for Skipped {
            point,
            mut undo,
            why,
        } in skipped
        {
            (undo.since, undo.until) = (whole.since.clone(), whole.until.clone());
            // The step that ran on an old peer has left out the sub-agents.
            let done = if why == OLD_PEER { &done[..0] } else { done };
            let message = match find_work(who, &point, undo, done).await {
                Ok(None) => continue,
                Ok(Some(_)) => why.to_owned(),
                Err(error) => unchecked("this zone", &error),
            };
            left.push(remainder(Some(point.path), message));
        }
        whole.path_prefix = Some("/".to_owned());
        whole.discard.clear();
        let home = &self.space.site().state.name;
        for (owner, point) in in_roots {
            // Only the owner of the root has a role there.
            let as_owner = Context::new(Arc::new(principal_named(&owner, home)));
            let source = point.mount.describe(String::new()).source;
            let message = match find_work(&as_owner, &point, whole.clone(), done).await {
                Ok(None) => continue,
                _ if !is_admin => HIDDEN.to_owned(),
                Err(error) => unchecked(&source, &error),
                Ok(Some(_)) if !is_exact => format!("{source}: {LOCAL_BOUND}"),
                Ok(Some(found)) => format!(
                    "some of the work is in {source}, which {owner} has at {} in a composed root; {}",
                    point.path,
                    advice(home, &owner, &point, &whole, &found)
                ),
            };
            left.push(remainder(None, message));
        }
        left.dedup();
        left
    }

    /// Replaces a revision or a snapshot with the time of the nearest commit outside the range, or
    /// removes the bound if the caller sees no such commit.
    async fn bound_by_times(&self, who: &Context, undo: &mut Undo) {
        for (bound, is_start) in [(&mut undo.since, true), (&mut undo.until, false)] {
            let Some(at) = bound.take_if(|at| at_beyond(at).is_none()) else {
                continue;
            };
            let mut log = ask!(ReadLog {
                newest_first: is_start,
                limit: Some(1),
                in_parts: true
            });
            match is_start {
                true => log.until = Some(at),
                false => log.since = Some(at),
            }
            if let Ok(page) = self.call(who, log).await {
                *bound = page
                    .records
                    .first()
                    .map(|it| At::from(format_rfc3339(it.time)));
            }
        }
        cross_bounds(undo);
    }

    /// Returns the mounts of composed roots through which the work may have reached other zones, each
    /// with the owner of its root. There are none for an undo that is limited to some paths.
    fn points_in_roots(
        &self,
        who: &Context,
        is_admin: bool,
        undo: &Undo,
        found: &[String],
    ) -> Vec<(String, Point)> {
        let site = self.space.site();
        let state = &site.state;
        // A caller's own composed root passes an undo on to this zone with a path.
        let is_whole = undo
            .path_prefix
            .as_deref()
            .is_none_or(|top| top == "/" && state.root_of(who).is_none());
        if !is_whole || !undo.paths.is_empty() || who.principal.guest().is_some() {
            return Vec::new();
        }
        let mut mounts: Vec<Arc<MountRecord>> = Vec::new();
        if is_admin && undo.actor.is_none() {
            mounts.extend(state.mounts.all().values().cloned());
        }
        for actor in undo.actor.iter().chain(&undo.sub_agents).chain(found) {
            let context = Context::new(Arc::new(principal_named(actor, &state.name)));
            let entries = state
                .root_of(&context)
                .map(|root| root.list())
                .unwrap_or_default();
            mounts.extend(
                entries
                    .into_iter()
                    .filter_map(|it| state.mount(it.target.parse().ok()?)),
            );
        }
        // One mount stands for all of the same directory, and that of a selected actor comes last.
        let mut by_source = BTreeMap::new();
        for mount in mounts
            .into_iter()
            .filter(|it| !it.is_ended && !it.read_only)
        {
            if let (Some(label), Some(entry)) = (mount.label(), mount.root.clone()) {
                let source = (label, mount.directory.clone());
                let point = Point {
                    path: entry.path,
                    mount,
                    site: Arc::new(site.clone()),
                };
                by_source.insert(source, (entry.actor, point));
            }
        }
        by_source.into_values().collect()
    }
}

/// Returns whether a mount leads to a release from before sub-agents and parts of sessions could be
/// selected. Undo jobs came with the same release.
async fn is_old_peer(who: &Context, point: &Point) -> bool {
    if !matches!(point.mount.target, Target::Peer(_)) {
        return false;
    }
    let answer = point.call(who, GetUndoJob::default()).await;
    answer.is_err_and(|error| error.kind() == Kind::Unsupported)
}

/// Returns `None` unless selected work is in effect beyond a mount, and no part in `done` deals with
/// it. The report is empty if the dry run was refused.
async fn find_work(
    who: &Context,
    point: &Point,
    mut undo: Undo,
    done: &[Part],
) -> Result<Option<UndoReport>> {
    if done.iter().any(|part| part.step.covers(&point.mount)) {
        return Ok(None);
    }
    (undo.dry_run, undo.allow_job, undo.diff) = (true, false, false);
    let has_work = match point.call(who, undo).await {
        Ok(found) => {
            let has_work = !found.effects.is_empty()
                || !found.conflicts.is_empty()
                || found.remaining.iter().any(|it| it.path.is_some());
            return Ok(has_work.then_some(found));
        }
        Err(error) if has_nothing_to_undo(&error) => false,
        Err(error) if error.fact(NEEDS_JOB).or(error.fact("actors")).is_some() => true,
        // A caller who may enter the zone is refused only for a change that the undo would make.
        Err(error) if error.kind() == Kind::PermissionDenied => point.probe(who).await.is_ok(),
        Err(error) => return Err(error),
    };
    Ok(has_work.then(UndoReport::default))
}

/// Says how to undo the work beyond a mount of `owner`'s composed root in the zone `home`.
fn advice(home: &str, owner: &str, point: &Point, undo: &Undo, found: &UndoReport) -> String {
    let Target::Zone(zone) = &point.mount.target else {
        let (options, path) = (options(undo, undo.actor.clone()), shell_word(&point.path));
        return format!("undo it with a key of {owner}: `nexus undo{options} --path {path}`");
    };
    // That zone finds sub-agents only through the start of their chain, so others are named singly.
    let actors: Vec<Option<&String>> = match &undo.actor {
        Some(actor) if actor.contains('~') && found.actors.is_empty() => {
            undo.sub_agents.iter().chain([actor]).map(Some).collect()
        }
        Some(actor) if actor.contains('~') => found.actors.iter().map(Some).collect(),
        actor => vec![actor.as_ref()],
    };
    let commands = actors.into_iter().map(|actor| {
        let there = actor
            .map(|it| names::of_actor(it, |id| names::arriving(home, &names::towards(zone, id))));
        format!("`nexus --zone {zone} undo{}`", options(undo, there))
    });
    format!(
        "an administrator of the root zone can undo it with {}",
        Vec::from_iter(commands).join(" and ")
    )
}

/// Returns the command-line options that select an undo's work.
fn options(undo: &Undo, actor: Option<String>) -> String {
    let mut text = String::new();
    for (name, value) in [
        ("session", undo.session.clone()),
        ("actor", actor),
        ("since", undo.since.as_ref().map(At::to_string)),
        ("until", undo.until.as_ref().map(At::to_string)),
    ] {
        if let Some(value) = value.filter(|it| !it.is_empty()) {
            let separator = if value.starts_with('-') { '=' } else { ' ' };
            text += &format!(" --{name}{separator}{}", shell_word(&value));
        }
    }
    text
}
