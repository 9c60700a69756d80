//! The state that the SQL projector shares with callers: how far the tables have got, recent
//! failures, and requests to hurry or rebuild.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use nexus_api::{Component, HealthProblem, RecordsStatus};
use nexus_kernel::{Error, Kind, Result, Revision};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

/// The metrics of the SQL projector.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct RecordsFigures {
    /// The revision up to which the tables include every change.
    pub revision: Revision,
    /// How long the tables have been behind the zone.
    pub lag: Duration,
    /// The number of failed attempts to update the tables.
    pub failures: u64,
    /// The number of changes that were sent to the database.
    pub edits: u64,
}

#[derive(Default)]
pub(super) struct Progress {
    /// Each waiting caller holds one receiver.
    state: watch::Sender<State>,
    hurry: Notify,
    edits: AtomicU64,
}

#[derive(Default)]
struct State {
    phase: Phase,
    reached: Option<Revision>,
    behind_since: Option<Instant>,
    /// Whether the projector must replace the tables in one transaction.
    rebuild: bool,
    /// The number of running rebuilds in steps.
    rebuilders: i32,
    failure: Option<Failure>,
    failures: u64,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Phase {
    #[default]
    Starting,
    Projecting,
    Rebuilding,
    /// Another node holds the lease on the tables.
    StandingBy,
}

struct Failure {
    attempted: Instant,
    kind: Kind,
    text: String,
}

/// How a waiting caller reacts when the projector fails.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OnFailure {
    GiveUp,
    OutlastOutage,
}

impl Progress {
    /// Waits until the tables include `wanted`, and returns the revision that they have reached.
    pub(super) async fn reach(
        &self,
        wanted: Revision,
        within: Duration,
        on: OnFailure,
    ) -> Result<Revision> {
        let asked = Instant::now();
        let outcome = |state: &State| {
            if let Some(reached) = state.reached().filter(|reached| *reached >= wanted) {
                return Some(Ok(reached));
            }
            let failure = state.failure.as_ref()?;
            let outlasts = on == OnFailure::OutlastOutage && failure.kind == Kind::Unavailable;
            (failure.attempted >= asked && !outlasts)
                .then(|| Err(Error::new(failure.kind, failure.text.clone())))
        };
        let mut state = self.state.subscribe();
        if outcome(&state.borrow()).is_none() {
            self.hurry.notify_one();
        }
        let ended = timeout(within, state.wait_for(|state| outcome(state).is_some())).await;
        let outcome = ended
            .ok()
            .and_then(Result::ok)
            .and_then(|state| outcome(&state));
        outcome.unwrap_or_else(|| Err(self.state.borrow().not_in_time(wanted)))
    }

    pub(super) fn check_is_writer(&self) -> Result<()> {
        if self.state.borrow().phase == Phase::StandingBy {
            return Err(Error::conflict(
                "another node writes the SQL tables; send the request to that node, or \
                 stop it first",
            ));
        }
        Ok(())
    }

    pub(super) fn count_rebuilders(&self, change: i32) {
        self.state.send_modify(|state| state.rebuilders += change);
        self.hurry.notify_one();
    }

    pub(super) fn is_rebuilding(&self) -> bool {
        self.state.borrow().is_rebuilding()
    }

    pub(super) fn ask_for_rebuild(&self) -> Result<()> {
        self.check_is_writer()?;
        self.state.send_modify(|state| state.rebuild = true);
        self.hurry.notify_one();
        Ok(())
    }

    pub(super) fn status(&self, dialect: &str, newest: Revision) -> RecordsStatus {
        let state = self.state.borrow();
        RecordsStatus {
            dialect: dialect.into(),
            state: state.name().into(),
            revision: state.reached(),
            newest,
            lag_ms: u64::try_from(state.lag().as_millis()).unwrap_or(u64::MAX),
            problem: state.failure.as_ref().map(|failure| failure.text.clone()),
        }
    }

    pub(super) fn problem(&self) -> Option<HealthProblem> {
        let state = self.state.borrow();
        Some(HealthProblem::new(
            Component::Records,
            format!(
                "The SQL tables in the records database cannot be updated: {}",
                state.failure.as_ref()?.text
            ),
            "nexus records wait    # after you have repaired the database in `record_store`",
        ))
    }

    pub(super) fn figures(&self) -> RecordsFigures {
        let state = self.state.borrow();
        RecordsFigures {
            revision: state.reached.unwrap_or_default(),
            lag: state.lag(),
            failures: state.failures,
            edits: self.edits.load(Ordering::Relaxed),
        }
    }

    pub(super) fn count_edit(&self) {
        self.edits.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn is_awaited(&self) -> bool {
        self.state.receiver_count() > 0
    }

    pub(super) fn wants_rebuild(&self) -> bool {
        self.state.borrow().rebuild
    }

    /// Sleeps for `time`, or until a caller starts waiting for the tables.
    pub(super) async fn rest(&self, time: Duration) {
        _ = timeout(time, self.hurried()).await;
    }

    /// Waits until a caller starts waiting for the tables.
    pub(super) async fn hurried(&self) {
        self.hurry.notified().await;
    }

    /// Records the phase, and the revision that the tables have reached, which is `None` if they
    /// are unusable.
    pub(super) fn found(&self, phase: Phase, reached: Option<Revision>) {
        self.state
            .send_modify(|state| (state.phase, state.reached) = (phase, reached));
    }

    pub(super) fn rebuilt(&self) {
        self.state.send_modify(|state| state.rebuild = false);
    }

    pub(super) fn fell_behind(&self) {
        self.state
            .send_modify(|state| _ = state.behind_since.get_or_insert_with(Instant::now));
    }

    /// Records a successful attempt. `caught_up` is whether it applied every change that existed
    /// when it began.
    pub(super) fn succeeded(&self, caught_up: bool) {
        self.state.send_modify(|state| {
            if state.failure.take().is_some() {
                tracing::info!("the SQL tables are being updated again");
            }
            state.behind_since = state.behind_since.filter(|_| !caught_up);
        });
    }

    pub(super) fn failed(&self, attempted: Instant, error: &Error) {
        let (kind, text) = (error.kind(), error.to_string());
        self.state.send_modify(|state| {
            if state
                .failure
                .as_ref()
                .is_none_or(|before| before.kind != kind)
            {
                tracing::warn!(%error, "cannot update the SQL tables; they will fall behind, but files are not \
                     affected");
            }
            state.behind_since.get_or_insert(attempted);
            state.failure = Some(Failure {
                attempted,
                kind,
                text,
            });
            state.failures += 1;
        });
    }
}

impl State {
    fn is_rebuilding(&self) -> bool {
        self.rebuild || self.rebuilders > 0
    }

    fn reached(&self) -> Option<Revision> {
        self.reached.filter(|_| !self.is_rebuilding())
    }

    fn lag(&self) -> Duration {
        self.behind_since
            .map_or(Duration::ZERO, |since| since.elapsed())
    }

    fn name(&self) -> &'static str {
        match self.phase {
            _ if self.failure.is_some() => "failing",
            Phase::StandingBy => "standing_by",
            Phase::Starting if !self.is_rebuilding() => "starting",
            Phase::Projecting if !self.is_rebuilding() => "projecting",
            _ => "rebuilding",
        }
    }

    fn not_in_time(&self, wanted: Revision) -> Error {
        let error = Error::unavailable(
            "the SQL tables did not catch up with the zone in time; allow more time, or see \
             `nexus records status`",
        )
        .with("state", self.name())
        .with("revision", self.reached().unwrap_or_default())
        .with("wanted", wanted);
        match &self.failure {
            Some(failure) => error.with("problem", &failure.text),
            None => error,
        }
    }
}
