//! Restores a directory that spans zones: a dry run in all of them, and then one zone after another.

use nexus_api::path::{below, is_within, join};
use nexus_api::time::{format_rfc3339, nanos};
use nexus_api::{At, MountUndo, NEEDS_JOB, Restore, UndoRemainder, UndoReport, ZONE_MOUNT};
use nexus_dispatch::{AnyRequest, Caller};
use nexus_fs::{At as When, normalize};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::{Router, check_fences};
use crate::mounts::mapping::rebase;
use crate::mounts::space::{Point, at_beyond};

const BEFORE_SPLIT: &str = "this directory became a zone after that point, so its files cannot be \
    restored in place; copy them back with `nexus export --at` and `nexus import`";
const REPLACED: &str = "nothing was restored, because the subzone that had this path has been moved or removed, and \
    another entry has the path now; restore the directory above it";
const ALL_LEFT_OUT: &str = "nothing was restored, because the selected paths are in mounted zones \
    that this restore does not include; restore each by its own path";

/// The part of a restore that one zone performs.
#[derive(Clone)]
struct Step {
    /// `None` for the zone of the directory.
    point: Option<Point>,
    restore: Restore,
}

impl Step {
    fn below(point: Point, whole: &Restore, paths: Vec<String>, at: At) -> Self {
        let (point, mut restore) = (Some(point), whole.clone());
        (restore.path, restore.paths, restore.at) = ("/".to_owned(), paths, at);
        restore.kept_mounts.clear();
        Self { point, restore }
    }

    fn path(&self) -> &str {
        self.point
            .as_ref()
            .map_or(&self.restore.path, |point| &point.path)
    }
}

/// Returns the selected paths as they are if the restored directory is at `top`.
pub(super) fn paths_at(restore: &Restore, top: &str) -> Result<Vec<String>> {
    let directory = normalize(&restore.path)?;
    let moved = |named: &String| {
        let whole = if named.starts_with('/') {
            named.clone()
        } else {
            join(directory, named)
        };
        let mut path = normalize(&whole)?.to_owned();
        if rebase(&mut path, directory, top) {
            return Ok(path);
        }
        Err(
            Error::invalid("each path to restore must be inside the given directory")
                .with("path", path),
        )
    };
    restore.paths.iter().map(moved).collect()
}

/// Returns the selected paths beyond a mount point, or `None` if nothing is selected there. An empty
/// list selects everything.
fn selected_in(point: &Point, chosen: &[String]) -> Option<Vec<String>> {
    if chosen.is_empty() || chosen.iter().any(|path| is_within(&point.path, path)) {
        return Some(Vec::new());
    }
    let inside = chosen.iter().filter_map(|path| below(path, &point.path));
    Some(inside.map(str::to_owned).collect::<Vec<_>>()).filter(|paths| !paths.is_empty())
}

#[compile_once]
impl Router {
    pub(super) async fn restore(
        &self,
        caller: &Caller,
        mut restore: Restore,
    ) -> Result<UndoReport> {
        let (who, when) = (&caller.context, When::try_from(&restore.at)?);
        let mut inside = self
            .space
            .locate(who, &restore.path, &restore.at, true)
            .await?;
        if inside.is_none()
            && let Some((point, rest)) = self.mount_on(who, &restore.path, true).await?
        {
            if let Some(at) = point.in_place_at(who, &restore.at).await? {
                (restore.at, inside) = (at, Some((point, rest)));
            } else if self.was_directory(who, &point, &when).await {
                return Err(Error::conflict(BEFORE_SPLIT).with(ZONE_MOUNT, point.path));
            }
        }
        if let Some((point, rest)) = inside {
            self.check_not_replaced(who, &point).await?;
            restore.paths = paths_at(&restore, &rest)?;
            restore.path = rest;
            return self
                .restore_zone(
                    caller,
                    Step {
                        point: Some(point),
                        restore,
                    },
                )
                .await;
        }
        check_fences(who)?;
        let top = restore.path.clone();
        let (mut steps, remaining) = self.plan_restore(who, restore, &when).await?;
        if steps.is_empty() && remaining.is_empty() {
            // No zone would report that the point does not exist.
            self.space.site().state.files(who).lstat(&top, when).await?;
            return Err(Error::unsupported(ALL_LEFT_OUT).with("path", top));
        }
        if let (When::Ago(age), true) = (when, steps.len() > 1) {
            // An age would mean a later moment in each zone.
            let time = self.space.site().state.clock.now().plus_nanos(-nanos(age));
            for step in steps
                .iter_mut()
                .filter(|it| at_beyond(&it.restore.at).is_some())
            {
                step.restore.at = format_rfc3339(time).into();
            }
        }
        let mut report = self.restore_zones(caller, steps).await?;
        report.remaining.extend(remaining);
        Ok(report)
    }

    /// Fails if another entry has taken the path of a subzone, because a restore of the subzone would leave that entry.
    async fn check_not_replaced(&self, who: &Context, point: &Point) -> Result<()> {
        if !point.mount.is_subzone() || point.mount.is_subfork() || self.space.is_composed() {
            return Ok(());
        }
        let files = point.site.state.files(who);
        match files.lstat(&point.path, When::Latest).await {
            Ok(now) if now.ino.0 != point.mount.ino => {
                Err(Error::conflict(REPLACED).with(ZONE_MOUNT, &point.path))
            }
            _ => Ok(()),
        }
    }

    /// Returns whether a mount point has been split off since `when`.
    async fn was_directory(&self, who: &Context, point: &Point, when: &When) -> bool {
        let files = point.site.state.files(who);
        point.mount.split.is_some()
            && files
                .lstat(&point.path, when.clone())
                .await
                .is_ok_and(|it| !it.mount)
    }

    /// Divides a restore between the zones. Also returns the directories that it cannot restore.
    async fn plan_restore(
        &self,
        who: &Context,
        mut own: Restore,
        when: &When,
    ) -> Result<(Vec<Step>, Vec<UndoRemainder>)> {
        let (mut steps, mut remaining) = (Vec::new(), Vec::new());
        let (top, then) = self.below(who, &own.path, &own.at).await?;
        let (top_now, now) = self.below(who, &own.path, &At::latest()).await?;
        let is_revision = matches!(when, When::Revision(_) | When::Operation(_));
        let top = if is_revision { top_now } else { top };
        // A restore of a symbolic link does not concern the zones below its target.
        let files = self.space.site().state.files(who);
        if then.is_empty() && now.is_empty()
            || self.space.is_composed()
            || files
                .lstat(&own.path, when.clone())
                .await
                .is_ok_and(|it| it.target.is_some())
        {
            let (point, restore) = (None, own);
            return Ok((vec![Step { point, restore }], remaining));
        }
        let chosen = paths_at(&own, &top)?;
        (own.path, own.paths) = (top, chosen.clone());
        for point in now {
            let is_new = then.iter().all(|it| it.mount.ino != point.mount.ino);
            let Some(paths) = selected_in(&point, &chosen).filter(|_| is_new) else {
                continue;
            };
            own.paths.retain(|path| !is_within(path, &point.path));
            if let Some(at) = point.in_place_at(who, &own.at).await? {
                own.kept_mounts.push(point.mount.ino);
                steps.push(Step::below(point, &own, paths, at));
            } else if self.was_directory(who, &point, when).await {
                own.kept_mounts.push(point.mount.ino);
                remaining.push(UndoRemainder {
                    path: Some(point.path),
                    cause: "zone".to_owned(),
                    message: BEFORE_SPLIT.to_owned(),
                });
            } else if !point.mount.is_subfork()
                || files.lstat(&point.path, when.clone()).await.is_ok()
            {
                self.left_out.extend([point.path]);
            }
        }
        for point in then {
            let Some(paths) = selected_in(&point, &chosen) else {
                continue;
            };
            own.paths
                .retain(|path| below(path, &point.path).is_none_or(str::is_empty));
            if point.mount.is_subzone() || own.cross_mounts && !point.mount.read_only {
                steps.push(Step::below(point, &own, paths, own.at.clone()));
            } else {
                self.left_out.extend([point.path]);
            }
        }
        if chosen.is_empty() || !own.paths.is_empty() {
            let (point, restore) = (None, own);
            steps.insert(0, Step { point, restore });
        }
        Ok((steps, remaining))
    }

    async fn restore_zones(&self, caller: &Caller, steps: Vec<Step>) -> Result<UndoReport> {
        if steps.len() > 1 && !steps[0].restore.dry_run {
            for step in &steps {
                let mut trial = step.clone();
                (trial.restore.dry_run, trial.restore.allow_job) = (true, false);
                if let Err(error) = self.restore_zone(caller, trial).await
                    && !(step.restore.allow_job && error.fact(NEEDS_JOB).is_some())
                {
                    return Err(match &step.point {
                        Some(point) => error
                            .with(ZONE_MOUNT, &point.path)
                            .with("restored", "nothing"),
                        None => error,
                    });
                }
            }
        }
        let mut whole = UndoReport {
            zone_path: "/".to_owned(),
            ..UndoReport::default()
        };
        for (number, step) in steps.into_iter().enumerate() {
            let (path, is_own, is_dry) = (
                step.path().to_owned(),
                step.point.is_none(),
                step.restore.dry_run,
            );
            match self.restore_zone(caller, step).await {
                Ok(report) if is_own => whole = report,
                Ok(mut report) => {
                    if !report.revisions.is_empty() || report.job.is_some() {
                        whole.mounts.push(MountUndo {
                            path,
                            revisions: std::mem::take(&mut report.revisions),
                            operations: Vec::new(),
                            job: report.job.take(),
                        });
                    }
                    whole.include(report);
                }
                Err(error) if number == 0 || is_dry => return Err(error),
                Err(error) => {
                    let message = format!(
                        "the restore succeeded in some zones and then failed; repeat it to restore the rest: {}",
                        error.message()
                    );
                    return Err(Error::new(error.kind(), message)
                        .with("path", path)
                        .outcome_unknown());
                }
            }
        }
        Ok(whole)
    }

    async fn restore_zone(&self, caller: &Caller, step: Step) -> Result<UndoReport> {
        let request = AnyRequest::new(step.restore);
        Ok(self.part(match step.point {
            Some(point) => point.dispatch(caller, request).await?,
            None => self.space.own().dispatch(caller, request).await?,
        }))
    }
}
