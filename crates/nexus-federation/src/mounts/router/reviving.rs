//! Restores paths in subzones whose mount points were [removed](crate::mounts::removal).

use nexus_api::path::{is_within, join};
use nexus_api::quoting::shell_word;
use nexus_api::{
    ChangeKind, ListDeleted, MountUndo, ReadLog, Restore, UndoRemainder, UndoReport, ask,
};
use nexus_dispatch::{AnyRequest, Caller};
use nexus_fs::At;
use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::Router;
use super::restoring::paths_at;
use crate::mounts::space::Point;

/// The longest pause between two steps of one `rm -r`, in nanoseconds.
const PAUSE_MAX: u64 = 10_000_000_000;
const NAME_TAKEN: &str = "this directory is a zone of its own, and another entry has its name; move \
    that entry away, and restore again";

#[compile_once]
impl Router {
    /// Restores the selected paths, and the removed mount points on the way to them.
    pub(super) async fn restore_with_points(
        &self,
        caller: &Caller,
        restore: Restore,
    ) -> Result<UndoReport> {
        let points = self.points_to_revive(&caller.context, &restore).await?;
        let refills = self.refills(&caller.context, &restore).await?;
        let is_dry = restore.dry_run;
        let complete = self.removed_just_after(&caller.context, &restore).await?;
        let mut report = match points.iter().find(|it| is_within(&restore.path, &it.path)) {
            Some(point) => self.restore_inside(caller, point, restore).await?,
            None => self.restore_with_moves(caller, restore).await?,
        };
        for (point, refill) in refills {
            if is_dry || report.job.is_some() || !point.is_removed().await? {
                let inside = self.call_at(&point, &caller.context, refill).await;
                include_zone(&mut report, inside.map_err(Error::outcome_unknown)?);
            }
        }
        let named = self.left_out.take().into_iter();
        self.left_out
            .extend(named.filter(|path| !complete.contains(path)));
        for point in points {
            if !is_dry && report.job.is_none() && point.is_removed().await? {
                report.remaining.push(UndoRemainder {
                    path: Some(point.path),
                    cause: "zone".to_owned(),
                    message: NAME_TAKEN.to_owned(),
                });
            }
        }
        Ok(report)
    }

    /// Returns a restore for each removed subzone that returns to a revision, and that was emptied file by
    /// file for its removal, as `rm -r` does in a mount.
    async fn refills(&self, who: &Context, restore: &Restore) -> Result<Vec<(Point, Restore)>> {
        let (files, mut refills) = (self.space.site().state.files(who), Vec::new());
        let Ok(at @ At::Revision(_)) = At::try_from(&restore.at) else {
            return Ok(refills);
        };
        for point in self.removed_below(who, &restore.path).await? {
            let chosen = paths_at(restore, &restore.path)?;
            let then = files.lstat(&point.path, at.clone()).await;
            if (chosen.is_empty() || chosen.iter().any(|it| is_within(&point.path, it)))
                && then.is_ok_and(|it| it.ino.0 == point.mount.ino)
                && let Some(before) = self.before_emptying(who, &point).await?
            {
                let mut refill = restore.clone();
                (refill.path, refill.paths) = ("/".to_owned(), Vec::new());
                (refill.at, refill.only_deleted) = (nexus_api::At::revision(before), true);
                refills.push((point, refill));
            }
        }
        Ok(refills)
    }

    /// Returns the subzone's revision before the deletions that led up to its removal, if there were any.
    async fn before_emptying(&self, who: &Context, point: &Point) -> Result<Option<Revision>> {
        let (files, path) = (self.space.site().state.files(who), point.path.clone());
        let mut list = ask!(ListDeleted {
            path,
            limit: Some(1)
        });
        let removal = loop {
            let page = files.list_deleted(list.clone()).await?;
            list.cursor = page.next;
            match page.deletions.into_iter().find(|it| it.path == point.path) {
                Some(removal) => break removal,
                None if list.cursor.is_none() => return Ok(None),
                None => {}
            }
        };
        let (mut time, mut before) = (removal.time, None);
        let mut log = ask!(ReadLog {
            path_prefix: Some("/".to_owned()),
            newest_first: true,
            in_parts: true,
        });
        loop {
            let page = point.call(who, log.clone()).await?;
            for record in page.records {
                if record.time.0.abs_diff(time.0) > PAUSE_MAX {
                    return Ok(before);
                }
                if record.actor == removal.actor && record.session == removal.session {
                    let mut kinds = record.changes.iter().map(|it| it.kind);
                    if !kinds.all(|it| matches!(it, ChangeKind::FileDelete | ChangeKind::DirDelete))
                    {
                        return Ok(before);
                    }
                    (time, before) = (record.time, Some(Revision(record.revision.0 - 1)));
                }
            }
            log.cursor = page.next;
            if log.cursor.is_none() {
                return Ok(before);
            }
        }
    }

    /// Returns the paths of the subzones that the commit after the restored revision removed. They return
    /// as they were then, although a revision includes no other zone.
    async fn removed_just_after(&self, who: &Context, restore: &Restore) -> Result<Vec<String>> {
        let (files, mut paths) = (self.space.site().state.files(who), Vec::new());
        if let Ok(At::Revision(revision)) = At::try_from(&restore.at) {
            for point in self.removed_below(who, &restore.path).await? {
                let after = files
                    .lstat(&point.path, At::Revision(revision.next()))
                    .await;
                paths.extend(
                    after
                        .is_err_and(|it| it.kind() == Kind::NotFound)
                        .then_some(point.path),
                );
            }
        }
        Ok(paths)
    }

    /// Returns the removed mount points that a restore needs. Refuses to bring back unselected files.
    async fn points_to_revive(&self, who: &Context, restore: &Restore) -> Result<Vec<Point>> {
        let (top, at, mut needed) = (&restore.path, &restore.at, Vec::new());
        let (then, is_inside) = match self.space.locate(who, top, at, true).await? {
            Some((point, _)) => (vec![point], true),
            // The restore itself reports a directory that cannot be read.
            None => (
                self.space.below(who, top, at).await.unwrap_or_default().1,
                false,
            ),
        };
        let mut selected = restore.paths.clone();
        for path in selected.iter_mut().filter(|path| !path.starts_with('/')) {
            *path = join(top, path);
        }
        if selected.is_empty() {
            selected.push(top.clone());
        }
        for point in then {
            let is_whole = selected
                .iter()
                .any(|it| is_within(&point.path, it.trim_end_matches('/')) || it == "/");
            let has_part = is_inside || selected.iter().any(|it| is_within(it, &point.path));
            if !((is_whole || has_part) && point.is_removed().await?) {
                continue;
            }
            if !(is_whole || is_inside && point.has_no_files().await?) {
                return Err(Error::conflict(format!(
                    "the path is in a removed directory that is a zone of its own, and returns only as a \
                     whole; restore {} instead, or read the file with `nexus cat --at`",
                    shell_word(&point.path)
                )));
            }
            needed.push(point);
        }
        Ok(needed)
    }

    async fn restore_inside(
        &self,
        caller: &Caller,
        point: &Point,
        restore: Restore,
    ) -> Result<UndoReport> {
        let (mut own, mut trial) = (restore.clone(), restore.clone());
        (own.path, own.paths, trial.dry_run) = (point.path.clone(), Vec::new(), true);
        trial.allow_job = false;
        match self.restore(caller, trial).await {
            Err(error) if error.fact(nexus_api::NEEDS_JOB).is_none() => return Err(error),
            _ => {}
        }
        let revived = self.space.own().dispatch(caller, AnyRequest::new(own));
        let mut whole: UndoReport = self.part(revived.await?);
        let inside = self
            .restore_with_moves(caller, restore)
            .await
            .map_err(Error::outcome_unknown)?;
        include_zone(&mut whole, inside);
        Ok(whole)
    }
}

fn include_zone(whole: &mut UndoReport, mut inside: UndoReport) {
    if !inside.revisions.is_empty() || inside.job.is_some() {
        whole.mounts.push(MountUndo {
            path: inside.zone_path.clone(),
            revisions: std::mem::take(&mut inside.revisions),
            operations: Vec::new(),
            job: inside.job.take(),
        });
    }
    whole.include(inside);
}
