//! Trajectories, which record what an agent did for one task. Each is a file `ID.jsonl` with one
//! event per line, in a personal directory below `trajectories`.
//!
//! Earlier versions of Nexus wrote these files directly into `trajectories`, so that directory is
//! searched too.

use nexus_api::path::join;
use nexus_api::personal::{AGENTS, USERS};
use nexus_api::{
    AddToTrajectory, ListTrajectories, StartTrajectory, Trajectories, Trajectory, TrajectoryEvent,
    TrajectoryEventKind as Happened,
};
use nexus_fs::time::format_rfc3339;
use nexus_fs::{At, FileKind, Session};
use nexus_kernel::{Error, Kind, Result, Timestamp};
use nexus_macros::compile_once;
use parking_lot::Mutex;

use crate::files::{self, at_home, check_name, if_accessible};
use crate::personal::{check_no_link, own_directory};
use crate::search::LIMIT_MAX;
use crate::{Knowledge, bounded, check_fraction};

const DIRECTORY: &str = "trajectories";
const EXTENSION: &str = ".jsonl";
const IN_PROGRESS: &str = "in_progress";
const EVENT_BYTES_MAX: usize = 256 << 10;
/// A listing examines at most this many of the newest trajectories.
const LOOKED_AT_MAX: usize = 10_000;

fn own(files: &Session) -> Result<String> {
    at_home(files, &format!("{DIRECTORY}/{}", own_directory(files)))
}

/// Returns every trajectory directory that is visible to the caller.
async fn directories(files: &Session) -> Result<Vec<String>> {
    let root = at_home(files, DIRECTORY)?;
    let mut all = Vec::new();
    for group in [USERS, AGENTS] {
        let entries = files::entries(files, &join(&root, group)).await?;
        let entries = entries.into_iter();
        all.extend(entries.filter_map(|it| (it.kind == FileKind::Directory).then_some(it.path)));
    }
    all.push(root);
    Ok(all)
}

/// Returns the path of a trajectory. The caller's own directory is checked first, so that nobody
/// else can substitute a trajectory with the same id.
async fn path_of(files: &Session, id: &str) -> Result<String> {
    check_name("id", id)?;
    let path_in = |directory: &str| format!("{directory}/{id}{EXTENSION}");
    let own = path_in(&own(files)?);
    if if_accessible(files.stat(&own, At::Latest).await)?.is_none() {
        for directory in directories(files).await? {
            let path = path_in(&directory);
            if if_accessible(files.stat(&path, At::Latest).await)?.is_some() {
                return Ok(path);
            }
        }
    }
    Ok(own)
}

async fn read(files: &Session, id: &str, path: &str) -> Result<Trajectory> {
    parse(id, path, &files::read(files, path).await?.0)
}

fn line(files: &Session, event: TrajectoryEvent) -> Result<String> {
    check_fraction("score", event.score)?;
    let event = TrajectoryEvent {
        by: Some(files.context().principal.actor_in_tree()),
        time: Some(files.now()),
        ..event
    };
    let line = serde_json::to_string(&event).expect("an event is always serialisable") + "\n";
    match line.len() {
        ..=EVENT_BYTES_MAX => Ok(line),
        bytes => Err(
            Error::limit("an event can have at most 256 KiB; write the rest to a file")
                .with("bytes", bytes),
        ),
    }
}

fn parse(id: &str, path: &str, text: &str) -> Result<Trajectory> {
    Ok(summarize(id, path, events_in(path, text)?))
}

fn events_in(path: &str, text: &str) -> Result<Vec<TrajectoryEvent>> {
    let lines = (1..)
        .zip(text.lines())
        .filter(|(_, line)| !line.trim().is_empty());
    let event = |(number, line): (usize, &str)| {
        serde_json::from_str(line).map_err(|why| {
            Error::invalid("a line of this trajectory is not a valid event; fix or remove the line")
                .with("path", path)
                .with("line", number)
                .with("problem", why)
        })
    };
    lines.map(event).collect()
}

fn summarize(id: &str, path: &str, events: Vec<TrajectoryEvent>) -> Trajectory {
    let last = |kind| events.iter().rposition(|event| event.kind == kind);
    let start = events.first().cloned().unwrap_or_default();
    let mut judged = events
        .iter()
        .rev()
        .filter(|event| matches!(event.kind, Happened::End | Happened::Feedback));
    Trajectory {
        id: id.to_owned(),
        path: path.to_owned(),
        task: start.text.unwrap_or_default(),
        kind: start.label,
        by: start.by.unwrap_or_default(),
        status: last(Happened::End)
            .map_or(IN_PROGRESS, |end| {
                events[end].label.as_deref().unwrap_or("done")
            })
            .to_owned(),
        score: judged.find_map(|event| event.score),
        needs_relearning: last(Happened::Relearn) > last(Happened::Reflected),
        events,
    }
}

#[compile_once]
impl Knowledge {
    /// Creates a trajectory for a task. See [`StartTrajectory`].
    ///
    /// # Errors
    ///
    /// The errors of writing a file.
    pub async fn start_trajectory(
        &self,
        files: &Session,
        ask: StartTrajectory,
    ) -> Result<Trajectory> {
        const SECOND: i64 = 1_000_000_000;
        let now = files.now().0;
        let second = format_rfc3339(Timestamp(now - now % SECOND)).replace(['-', ':'], "");
        let id = format!(
            "{}-{:06}-{:04x}",
            &second[..15],
            now % SECOND / 1_000,
            self.index.dependencies.entropy.id() as u16
        );
        let start = TrajectoryEvent {
            kind: Happened::Start,
            label: ask.kind,
            text: Some(ask.task),
            ..TrajectoryEvent::default()
        };
        let directory = own(files)?;
        check_no_link(files, &directory).await?;
        let (path, text) = (format!("{directory}/{id}{EXTENSION}"), line(files, start)?);
        files
            .write(&path, text.clone().into(), files::over(None))
            .await?;
        parse(&id, &path, &text)
    }

    /// Appends an event to a trajectory. The returned trajectory lists only the new event. See
    /// [`AddToTrajectory`].
    ///
    /// # Errors
    ///
    /// `NotFound` if the trajectory does not exist, `Conflict` for a step after it has ended, and
    /// the errors of writing a file.
    pub async fn add_to_trajectory(
        &self,
        files: &Session,
        ask: AddToTrajectory,
    ) -> Result<Trajectory> {
        let (path, kind) = (path_of(files, &ask.id).await?, ask.event.kind);
        let line = line(files, ask.event)?;
        let events = Mutex::default();
        let add = |text: Option<&str>| {
            let text = text.ok_or_else(|| Error::not_found("there is no such trajectory"))?;
            let before = events_in(&path, text)?;
            let has_ended = before.iter().any(|event| event.kind == Happened::End);
            *events.lock() = before;
            match kind {
                Happened::Start => Err(Error::invalid(
                    "this trajectory has already started; start a new trajectory instead",
                )),
                Happened::Step | Happened::End if has_ended => Err(Error::conflict(
                    "this trajectory has ended; add feedback, or start a new trajectory",
                )),
                _ => Ok(format!("{}\n{line}", text.trim_end())),
            }
        };
        files::rewrite(files, &path, &add).await?;
        let mut events = events.into_inner();
        events.extend(events_in(&path, &line)?);
        let mut trajectory = summarize(&ask.id, &path, events);
        trajectory.events.drain(..trajectory.events.len() - 1);
        Ok(trajectory)
    }

    /// Returns a trajectory with all its events. See [`nexus_api::GetTrajectory`].
    ///
    /// # Errors
    ///
    /// `InvalidArgument` if a line is not a valid event, and the errors of reading a file.
    pub async fn trajectory(&self, files: &Session, id: &str) -> Result<Trajectory> {
        read(files, id, &path_of(files, id).await?).await
    }

    /// Lists trajectories, newest first and without their steps. See [`ListTrajectories`].
    ///
    /// # Errors
    ///
    /// Fails if the zone cannot be read.
    pub async fn trajectories(
        &self,
        files: &Session,
        ask: ListTrajectories,
    ) -> Result<Trajectories> {
        let (limit, mut trajectories) = (bounded("limit", ask.limit, 50, LIMIT_MAX)?, Vec::new());
        // An id starts with its creation time, so sorting by id sorts by age.
        let mut newest = Vec::new();
        for directory in directories(files).await? {
            for entry in files::entries(files, &directory).await? {
                let id = entry.name().strip_suffix(EXTENSION).map(str::to_owned);
                let id = id.filter(|id| check_name("id", id).is_ok());
                newest.extend(id.map(|id| (id, entry.path)));
            }
            newest.sort_by(|one, other| other.cmp(one));
            newest.truncate(LOOKED_AT_MAX);
        }
        for (id, path) in &newest {
            let found = match read(files, id, path).await {
                // Skip an unreadable trajectory. Requesting it by its id reports the error.
                Err(error)
                    if matches!(error.kind(), Kind::InvalidArgument | Kind::LimitExceeded) =>
                {
                    None
                }
                found => if_accessible(found)?,
            };
            let is_chosen = |one: &Trajectory| {
                ask.status
                    .as_ref()
                    .is_none_or(|status| *status == one.status)
                    && (ask.kind.is_none() || ask.kind == one.kind)
                    && ask.by.as_ref().is_none_or(|by| {
                        one.by == *by || one.by.split_once(':').is_some_and(|(_, id)| id == by)
                    })
                    && (one.needs_relearning || !ask.needs_relearning)
            };
            if let Some(mut one) = found.filter(is_chosen) {
                one.events.retain(|event| event.kind != Happened::Step);
                trajectories.push(one);
            }
            if trajectories.len() == limit {
                break;
            }
        }
        Ok(Trajectories { trajectories })
    }
}
