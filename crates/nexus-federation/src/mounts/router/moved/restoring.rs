//! Restores a directory that has only one end of a move. The file is renamed back first, because the
//! zone alone would delete one that has come, and duplicate one that has left.

use nexus_api::path::is_within;
use nexus_api::time::nanos;
use nexus_api::{
    GetSnapshot, MountFilter, MountUndo, NEEDS_JOB, Replace, Restore, StatPath, UndoRemainder,
    UndoReport, ZONE_MOUNT, ask,
};
use nexus_dispatch::Caller;
use nexus_fs::{At as When, normalize};
use nexus_kernel::{Error, Kind, Outcome, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::{MOVES_MAX, report_rename};
use crate::mounts::moves::Described;
use crate::mounts::router::Router;
use crate::mounts::router::restoring::paths_at;
use crate::transport::messages::MoveCall;

const DUPLICATED: &str =
    "this was moved to another zone, and could not be moved back, so it is now in both";

/// A file that has moved into the restored paths, or out of them.
struct Stray {
    now: String,
    then: String,
    has_come: bool,
}

impl Stray {
    /// Returns the directory that it was in.
    fn directory(&self) -> &str {
        &self.then[..self.then.rfind('/').unwrap_or_default().max(1)]
    }

    fn commit(&self, revision: Revision) -> MountUndo {
        MountUndo {
            path: self.directory().to_owned(),
            revisions: vec![revision],
            operations: Vec::new(),
            job: None,
        }
    }
}

fn cannot_return(stray: &Stray) -> Error {
    Error::conflict(
        "this was moved here from another zone, and its old path is taken, gone or closed to you; move \
         it elsewhere, or restore only other paths",
    )
    .with("path", &stray.now)
    .with(ZONE_MOUNT, true)
}

impl Router {
    #[compile_once]
    pub(in crate::mounts::router) async fn restore_with_moves(
        &self,
        caller: &Caller,
        restore: Restore,
    ) -> Result<UndoReport> {
        let who = &caller.context;
        let strays = self.strays(who, &restore).await?;
        if strays.is_empty() {
            return self.restore(caller, restore).await;
        }
        self.check_restore(caller, &restore, &strays).await?;
        let (mut renamed, mut remaining, mut commits) = (Vec::new(), Vec::new(), Vec::new());
        for stray in strays {
            let replace = if stray.has_come {
                Replace::Refuse
            } else {
                Replace::Allow
            };
            let moved = match restore.dry_run {
                true => Ok(self.entry_at(who, &stray.now, true).await?.is_some()),
                false => self
                    .move_back(who, [&stray.now, &stray.then], replace)
                    .await
                    .inspect(|it| commits.push(stray.commit(it.revision)))
                    .map(|_| true),
            };
            match moved {
                Ok(true) => renamed.push(stray),
                Err(error)
                    if error.outcome() == Outcome::Unknown || error.kind() == Kind::Unavailable =>
                {
                    return Err(error.outcome_unknown());
                }
                _ if stray.has_come && renamed.is_empty() => return Err(cannot_return(&stray)),
                _ if stray.has_come => return Err(cannot_return(&stray).outcome_unknown()),
                _ => remaining.push(UndoRemainder {
                    path: Some(stray.then),
                    cause: "zone".to_owned(),
                    message: DUPLICATED.to_owned(),
                }),
            }
        }
        let mut report = self.restore_rest(caller, restore, &renamed).await?;
        for stray in renamed {
            report_rename(&mut report, &stray.now, &stray.then);
        }
        report.mounts.extend(commits);
        report.remaining.extend(remaining);
        Ok(report)
    }

    /// Fails before anything is renamed if the restore would fail later.
    #[compile_once]
    async fn check_restore(
        &self,
        caller: &Caller,
        restore: &Restore,
        strays: &[Stray],
    ) -> Result<()> {
        let mut trial = restore.clone();
        (trial.dry_run, trial.allow_job) = (true, false);
        if let Err(error) = self.restore(caller, trial).await
            && !(restore.allow_job && error.fact(NEEDS_JOB).is_some())
        {
            return Err(error);
        }
        for stray in strays {
            if stray.has_come
                && (self
                    .entry_at(&caller.context, &stray.then, true)
                    .await?
                    .is_some()
                    || self
                        .entry_at(&caller.context, stray.directory(), false)
                        .await?
                        .is_none())
            {
                return Err(cannot_return(stray));
            }
        }
        Ok(())
    }

    /// Runs a restore without the selected paths that the renames have left with nothing to do.
    #[compile_once]
    async fn restore_rest(
        &self,
        caller: &Caller,
        mut restore: Restore,
        renamed: &[Stray],
    ) -> Result<UndoReport> {
        let mut paths = selected(&restore)?;
        for stray in renamed {
            if paths.contains(&stray.now)
                && !self.existed(&caller.context, &stray.now, &restore).await
            {
                paths.retain(|it| *it != stray.now);
                restore.paths.clone_from(&paths);
            }
        }
        if paths.is_empty() {
            return Ok(UndoReport {
                zone_path: "/".to_owned(),
                ..UndoReport::default()
            });
        }
        self.restore(caller, restore)
            .await
            .map_err(Error::outcome_unknown)
    }

    #[compile_once]
    async fn existed(&self, who: &Context, path: &str, restore: &Restore) -> bool {
        let (path, at) = (path.to_owned(), restore.at.clone());
        self.call(
            who,
            ask!(StatPath {
                path,
                at,
                no_follow: true
            }),
        )
        .await
        .is_ok()
    }

    /// Finds the files that have come, followed by those that have left.
    #[compile_once]
    async fn strays(&self, who: &Context, restore: &Restore) -> Result<Vec<Stray>> {
        let (site, mut strays) = (self.space.site(), Vec::new());
        if restore.only_deleted || !self.follows_moves() {
            return Ok(strays);
        }
        let (top, paths, when) = (
            normalize(&restore.path)?,
            selected(restore)?,
            When::try_from(&restore.at)?,
        );
        let is_one_zone = matches!(when, When::Revision(_) | When::Operation(_));
        let exists = self.entry_at(who, top, true).await?.is_some();
        if paths == ["/"] && !is_one_zone || !exists && !self.existed(who, top, restore).await {
            return Ok(strays);
        }
        let Some(own) = self.zone_in_tree(who, top).await? else {
            return Ok(strays);
        };
        let Some(time) = self.time_of_point(who, top, &own.zone, when).await? else {
            return Ok(strays);
        };
        let mut zones = vec![own];
        if exists && !is_one_zone {
            for path in self
                .paths_below(who, top.to_owned(), MountFilter::Subzones)
                .await?
            {
                zones.extend(self.zone_in_tree(who, &path).await?);
            }
            zones.dedup_by(|one, other| one.zone == other.zone);
        }
        let is_restored = |file: &Described| {
            zones.iter().any(|it| it.zone == file.zone)
                && paths.iter().any(|it| is_within(&file.stay.path, it))
        };
        for at in &zones {
            let moved: Vec<Described> = site
                .ask_about_moves(&at.zone, MoveCall::Since(at.path.clone(), time))
                .await?;
            for file in moved {
                if is_restored(&file)
                    && file.stay.created <= time
                    && let Some(other) = self.far_end(&file, time).await?
                    && !is_restored(&other)
                {
                    let has_come = file.stay.to.is_none();
                    let [now, then] = if has_come {
                        [file, other]
                    } else {
                        [other, file]
                    }
                    .map(|it| it.stay.path);
                    strays.push(Stray {
                        now,
                        then,
                        has_come,
                    });
                }
            }
        }
        strays.sort_by_key(|it| !it.has_come);
        Ok(strays)
    }

    /// Returns `None` if nothing has happened since the point, or if the restore will refuse it.
    #[compile_once]
    async fn time_of_point(
        &self,
        who: &Context,
        path: &str,
        zone: &str,
        when: When,
    ) -> Result<Option<i64>> {
        let site = self.space.site();
        Ok(match when {
            When::Latest | When::AtLeast(_) => None,
            When::Time(time) => Some(time.0),
            When::Ago(age) => Some(site.state.clock.now().plus_nanos(-nanos(age)).0),
            When::Revision(it) | When::Operation(it) => {
                site.ask_about_moves(zone, MoveCall::EndOf(it.0)).await?
            }
            When::Snapshot(name) => {
                for path in [Some(path.to_owned()), None] {
                    let name = name.to_string();
                    if let Ok(snapshot) = self.call(who, ask!(GetSnapshot { name, path })).await {
                        return Ok(Some(snapshot.time.0));
                    }
                }
                (&*name == "yesterday").then(|| site.state.clock.now().0 - 86_400_000_000_000)
            }
        })
    }

    /// Returns where a file that has left is now, or where one that has come was at a time.
    #[compile_once]
    async fn far_end(&self, file: &Described, time: i64) -> Result<Option<Described>> {
        let (has_left, mut end) = (file.stay.to.is_some(), file.clone());
        for _ in 0..MOVES_MAX {
            let next = match has_left {
                true => end.stay.to.clone(),
                false => end.stay.from.clone().filter(|it| it.time > time),
            };
            let Some(next) = next else { break };
            match self.space.site().other_end(&next).await? {
                Some(other) => end = other,
                None => return Ok(None),
            }
        }
        Ok((end.stay.ended.is_none() == has_left).then_some(end))
    }
}

fn selected(restore: &Restore) -> Result<Vec<String>> {
    let top = normalize(&restore.path)?;
    match restore.paths.is_empty() {
        true => Ok(vec![top.to_owned()]),
        false => paths_at(restore, top),
    }
}
