//! Restores a directory that has only one end of a move. The file is renamed back first, because the
//! zone alone would delete one that has come, and duplicate one that has left.

use nexus_api::path::is_within;
use nexus_api::time::{format_rfc3339, nanos};
use nexus_api::{
    At, GetSnapshot, MountFilter, MountUndo, NEEDS_JOB, Replace, Restore, Stat, StatPath,
    UndoRemainder, UndoReport, WriteOptions, ZONE_MOUNT, ask,
};
use nexus_dispatch::Caller;
use nexus_dispatch::requests::{OpenFile, ReadOptions};
use nexus_fs::{At as When, normalize};
use nexus_kernel::{Error, Kind, Outcome, Result, Revision, Timestamp};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::{MOVES_MAX, report_rename};
use crate::mounts::mapping::rebase;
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
    /// The restored point, as every zone understands it.
    at: At,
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

/// Orders the renames, and drops those that the rename of a directory includes.
fn in_order(mut strays: Vec<Stray>) -> Vec<Stray> {
    strays.sort_by_key(|it| std::cmp::Reverse((!it.has_come, it.then.clone())));
    let mut ordered = Vec::new();
    let come = Vec::from_iter(
        strays
            .iter()
            .filter(|it| it.has_come)
            .map(|it| it.now.clone()),
    );
    strays.retain(|it| {
        !(it.has_come
            && come
                .iter()
                .any(|top| it.now != *top && is_within(&it.now, top)))
    });
    while let Some(stray) = strays.pop() {
        if stray.now != stray.then {
            for later in &mut strays {
                rebase(&mut later.now, &stray.now, &stray.then);
            }
            ordered.push(stray);
        }
    }
    ordered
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
        let mut strays = self.strays(who, &restore).await?;
        if strays.is_empty() {
            return self.restore(caller, restore).await;
        }
        self.check_restore(caller, &restore, &strays).await?;
        let (mut renamed, mut remaining, mut commits) = (Vec::new(), Vec::new(), Vec::new());
        strays.reverse();
        let mut seen = Vec::new();
        while let Some(stray) = strays.pop() {
            seen.push(stray.then.clone());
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
            // A directory may have taken along what was moved into it.
            if strays.is_empty() && !restore.dry_run {
                strays = self
                    .strays(who, &restore)
                    .await
                    .map_err(Error::outcome_unknown)?;
                strays.retain(|it| !seen.contains(&it.then));
                strays.reverse();
            }
        }
        for stray in renamed.iter().filter(|_| !restore.dry_run) {
            let restored = self.restore_far_end(caller, stray).await;
            commits.extend(restored.map_err(Error::outcome_unknown)?);
        }
        let mut report = self.restore_rest(caller, restore, &renamed).await?;
        for stray in renamed {
            report_rename(&mut report, &stray.now, &stray.then);
        }
        report.mounts.extend(commits);
        report.remaining.extend(remaining);
        Ok(report)
    }

    /// Restores the content of a file that was sent back, or what a file had replaced when it left.
    #[compile_once]
    async fn restore_far_end(&self, caller: &Caller, stray: &Stray) -> Result<Option<MountUndo>> {
        let (who, at) = (&caller.context, stray.at.clone());
        let path = if stray.has_come {
            &stray.then
        } else {
            &stray.now
        }
        .clone();
        let Some(then) = self.entry_then(who, &path, &at).await else {
            return Ok(None);
        };
        match self.entry_at(who, &path, true).await? {
            Some(now) if stray.has_come && !now.is_dir() && now.etag != then.etag => {
                // A move onto another file continues that one's versions, so a rollback will not do.
                let options = ReadOptions {
                    at,
                    ..ReadOptions::default()
                };
                let content = self
                    .call(
                        who,
                        OpenFile {
                            path: path.clone(),
                            options,
                        },
                    )
                    .await?;
                let changed = self
                    .write_content(caller, path, content, WriteOptions::default())
                    .await?;
                Ok(Some(stray.commit(changed.revision)))
            }
            None if !stray.has_come => {
                let report = self
                    .restore(
                        caller,
                        ask!(Restore {
                            path,
                            at,
                            only_deleted: true
                        }),
                    )
                    .await?;
                Ok(Some(MountUndo {
                    path: report.zone_path,
                    revisions: report.revisions,
                    operations: Vec::new(),
                    job: None,
                }))
            }
            _ => Ok(None),
        }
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
                    || !strays
                        .iter()
                        .any(|it| is_within(stray.directory(), &it.then))
                        && self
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
                && self
                    .entry_then(&caller.context, &stray.now, &restore.at)
                    .await
                    .is_none()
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
    async fn entry_then(&self, who: &Context, path: &str, at: &At) -> Option<Stat> {
        let (path, at) = (path.to_owned(), at.clone());
        self.call(
            who,
            ask!(StatPath {
                path,
                at,
                no_follow: true
            }),
        )
        .await
        .ok()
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
        if paths == ["/"] && !is_one_zone
            || !exists && self.entry_then(who, top, &restore.at).await.is_none()
        {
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
                // Its directory may have been renamed before it left. The zone takes that back.
                let exit =
                    (file.stay.to.is_some() && is_restored(&file)).then(|| file.stay.path.clone());
                if file.stay.created <= time
                    && let Some([now, then]) = self.both_ends(file, time).await?
                    && is_restored(&now) != is_restored(&then)
                {
                    strays.push(Stray {
                        has_come: is_restored(&now),
                        now: now.stay.path,
                        then: exit.unwrap_or(then.stay.path),
                        at: At::from(format_rfc3339(Timestamp(time))),
                    });
                }
            }
        }
        Ok(in_order(strays))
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

    /// Returns where a moved file is now, and where it was at a time.
    #[compile_once]
    async fn both_ends(&self, file: Described, time: i64) -> Result<Option<[Described; 2]>> {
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
        let [now, mut then] = if has_left { [end, file] } else { [file, end] };
        if now.stay.ended.is_some() || then.stay.ended.is_none() {
            return Ok(None);
        }
        let call = MoveCall::PathAt(then.stay.ino, time);
        let path: Option<String> = self.space.site().ask_about_moves(&then.zone, call).await?;
        if let Some(path) = path {
            then.stay.path = path;
            rebase(&mut then.stay.path, "/", &then.top);
        }
        Ok(Some([now, then]))
    }
}

fn selected(restore: &Restore) -> Result<Vec<String>> {
    let top = normalize(&restore.path)?;
    match restore.paths.is_empty() {
        true => Ok(vec![top.to_owned()]),
        false => paths_at(restore, top),
    }
}
