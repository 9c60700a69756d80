//! In an undo that is too large for a dry run, each zone works alone. The log shows whether that is safe.

use std::collections::{BTreeMap, BTreeSet};

use nexus_api::ChangeKind::{SnapshotCreate, SnapshotDelete, SnapshotUpdate};
use nexus_api::path::is_within;
use nexus_api::quoting::shell_word;
use nexus_api::{
    At, GetUndoJob, JobState, ListMounts, MountFilter, MountUndo, ReadLog, Record, Undo,
    UndoReport, ask,
};
use nexus_dispatch::Caller;
use nexus_fs::normalize;
use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use crate::mounts::moves::Described;
use crate::mounts::router::Router;
use crate::mounts::router::merging::is_closed;
use crate::mounts::space::at_beyond;
use crate::mounts::sub_agents::add_sub_agents;

/// What the log of one zone says, from its first selected transaction on.
#[derive(Default)]
struct Work {
    selected: BTreeSet<Revision>,
    /// The inodes that transactions have changed at the chosen paths.
    chosen: BTreeSet<u64>,
    /// The last revision that is not selected, for each path and each inode.
    paths: BTreeMap<String, u64>,
    inos: BTreeMap<u64, u64>,
}

impl Work {
    fn is_touched(&self, file: &Described, since: u64) -> bool {
        let path = &file.stay.path;
        let below = self.paths.range(format!("{path}/")..format!("{path}0"));
        let above = ancestors(path).filter_map(|it| self.paths.get(it));
        let revisions = above.chain(below.map(|it| it.1));
        revisions
            .chain(self.inos.get(&file.stay.ino))
            .any(|it| *it > since)
    }
}

/// Returns a path and the directories above it, without the root.
fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(path), |it| Some(it.rsplit_once('/')?.0)).filter(|it| !it.is_empty())
}

fn is_chosen(undo: &Undo, path: &str) -> bool {
    let contains = |top: &String| is_within(path, normalize(top).unwrap_or(top));
    undo.path_prefix.iter().all(contains)
        && (undo.paths.is_empty() || undo.paths.iter().any(contains))
}

fn is_selected(undo: &Undo, record: &Record) -> bool {
    let mut actors = undo.actor.iter().chain(&undo.sub_agents);
    (undo.session.is_none() || undo.session == record.session)
        && (undo.actor.is_none() || actors.any(|it| *it == record.actor))
        && undo.to.is_none_or(|to| record.revision.0 <= to)
}

#[compile_once]
impl Router {
    /// Runs an undo whose `trial` has asked for a job. A job that is already running is only followed.
    pub(super) async fn undo_as_job(
        &self,
        caller: &Caller,
        undo: Undo,
        trial: &Error,
    ) -> Result<UndoReport> {
        if trial.fact("job").is_none() {
            self.check_moves_of_job(&caller.context, undo.clone())
                .await?;
        }
        self.undo(caller, undo).await
    }

    /// Waits for the jobs of an undo that has passed its dry run, but did not fit in one commit.
    pub(super) async fn await_jobs(&self, who: &Context, report: &UndoReport) -> Result<()> {
        let mut jobs = vec![(report.zone_path.clone(), report.job.clone())];
        jobs.extend(
            report
                .mounts
                .iter()
                .map(|it| (it.path.clone(), it.job.clone())),
        );
        for (path, id) in jobs {
            let Some(id) = id else { continue };
            let request = ask!(GetUndoJob {
                id,
                path,
                wait_ms: Some(10_000)
            });
            loop {
                match self.call(who, request.clone()).await?.job.state {
                    JobState::Succeeded => break,
                    JobState::Running | JobState::Pausing => {}
                    _ => {
                        return Err(Error::new(Kind::Unavailable, "the undo's job has stopped")
                            .with("job", &request.id));
                    }
                }
            }
        }
        Ok(())
    }

    /// Fails unless the undo takes both halves of each move, and nobody else has touched either place.
    async fn check_moves_of_job(&self, who: &Context, mut undo: Undo) -> Result<()> {
        add_sub_agents(&*self.space.site().state.keys, &mut undo);
        if let Some(first) = undo.operation.or(undo.save).or(undo.from) {
            undo.since = Some(At::revision(Revision(first.saturating_sub(1))));
            undo.to = undo.to.or(Some(first));
        }
        let top = ancestors(undo.paths.first().map_or("", String::as_str))
            .find(|top| undo.paths.iter().all(|it| is_within(it, top)));
        let top = normalize(top.or(undo.path_prefix.as_deref()).unwrap_or("/"))?;
        let only = MountFilter::Subzones;
        let mounts = self.call(who, ask!(ListMounts { only })).await?;
        let mut zones = Vec::from_iter(mounts.into_iter().map(|it| it.path));
        let own = zones.iter().filter(|it| is_within(top, it)).max();
        let own = own.map_or("/", String::as_str).to_owned();
        zones.retain(|it| *it != own && is_within(it, top));
        zones.push(own.clone());
        let (mut plan, mut works) = (UndoReport::default(), BTreeMap::new());
        for path in zones {
            let work = self.work_in(who, &undo, &path, path == own).await?;
            let operations = Vec::from_iter(work.selected.iter().copied());
            works.insert(path.clone(), work);
            plan.mounts.push(MountUndo {
                path,
                revisions: Vec::new(),
                operations,
                job: None,
            });
        }
        let moves = self.moves_in(who, &Undo::default(), &plan).await?;
        let mut pairs = Vec::from_iter(moves.pairs.values());
        pairs.sort_by_key(|[old, _]| old.stay.to.as_ref().map(|it| it.time));
        for [old, new] in pairs.into_iter().rev() {
            let (mut safe, mut taken) = (0, None);
            for (file, revision) in [
                (new, new.stay.begun),
                (old, old.stay.ended.unwrap_or_default()),
            ] {
                let work = works.get(&file.top);
                if let Some(work) = work.filter(|it| it.selected.contains(&Revision(revision))) {
                    let (then, now) = (
                        work.chosen.contains(&file.stay.ino),
                        is_chosen(&undo, &file.stay.path),
                    );
                    safe += u8::from(then && now && !work.is_touched(file, revision));
                    taken = (then || now).then_some((revision, &file.top)).or(taken);
                }
            }
            if let Some((revision, top)) = taken.filter(|_| safe < 2) {
                return Err(Error::conflict(format!(
                    "an undo of this size cannot take back a move between zones if only one end is \
                     selected, or if others have changed either end; undo the move first with \
                     `nexus undo {revision} --path {}`, and repeat this undo",
                    shell_word(top)
                )));
            }
        }
        Ok(())
    }

    /// Reads the log of the zone at `path`. The undo's revisions are those of its `is_own` zone.
    async fn work_in(&self, who: &Context, undo: &Undo, path: &str, is_own: bool) -> Result<Work> {
        let (mut work, mut bounds) = (Work::default(), [undo.since.clone(), undo.until.clone()]);
        for bound in &mut bounds {
            if let Some(at) = bound.take_if(|at| !is_own && at_beyond(at).is_none()) {
                if let Some((point, _)) = self.mount_on(who, path, true).await? {
                    *bound = point.before_split(who, &at).await?;
                }
                if bound.is_none() {
                    return Ok(work);
                }
            }
        }
        // Later revisions mean other commits in a subzone.
        if undo.to.is_some() && !is_own {
            let split = self
                .mount_on(who, path, true)
                .await?
                .and_then(|it| it.0.mount.split);
            bounds[1] = split.map(|it| At::revision(Revision(it.revision)));
        }
        let ([since, until], session) = (bounds, undo.session.clone());
        let log = ask!(ReadLog {
            since,
            until,
            session
        });
        self.visit_log(who, path, log, &mut |record| {
            let is_across = record.operation.as_deref() == Some("transaction");
            if is_selected(undo, &record) && (is_across || !work.selected.is_empty()) {
                work.selected.insert(record.revision);
                let chosen = record
                    .changes
                    .iter()
                    .filter(|it| is_across && is_chosen(undo, &it.path));
                work.chosen.extend(chosen.map(|it| it.ino));
            }
        })
        .await?;
        let Some(first) = work.selected.first() else {
            return Ok(work);
        };
        let log = ask!(ReadLog {
            since: Some(At::revision(*first))
        });
        // The caller may not see all that others have done.
        self.visit_log(&Context::system(), path, log, &mut |record| {
            // An earlier attempt may have undone a part of the work.
            let is_undo = record.operation.as_deref() == Some("undo");
            if is_undo && record.about.iter().any(|it| work.selected.contains(it)) {
                work.selected.insert(record.revision);
            } else if !work.selected.contains(&record.revision) {
                for change in record.changes {
                    if !matches!(
                        change.kind,
                        SnapshotCreate | SnapshotUpdate | SnapshotDelete
                    ) {
                        work.inos.insert(change.ino, record.revision.0);
                        work.paths.insert(change.path, record.revision.0);
                    }
                }
            }
        })
        .await?;
        Ok(work)
    }

    async fn visit_log(
        &self,
        who: &Context,
        path: &str,
        mut log: ReadLog,
        visit: &mut (dyn FnMut(Record) + Send),
    ) -> Result<()> {
        (log.path_prefix, log.in_parts) = (Some(path.to_owned()), true);
        loop {
            let page = match self.call(who, log.clone()).await {
                // The zone is younger than that.
                Err(error) if error.kind() == Kind::NotFound && log.since.take().is_some() => {
                    continue;
                }
                Err(error) if is_closed(&error) => return Ok(()),
                page => page?,
            };
            page.records.into_iter().for_each(&mut *visit);
            log.cursor = page.next;
            if log.cursor.is_none() {
                return Ok(());
            }
        }
    }
}
