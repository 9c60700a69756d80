//! Waits for the jobs of a large undo or restore, and adds their reports to the first response.

use std::time::Duration;

use nexus_api::{GetUndoJob, Job, JobState, UndoJob, UndoRemainder, ask};
use nexus_client::{Client, Error, Kind, Result, Revision, UndoReport};

use crate::app::App;
use crate::report::{aside, note};
use crate::transfer::Progress;

/// How to go on with a command that selects the same work each time.
pub(crate) const REPEAT: &str = "repeat the command";
/// How long one request waits, and so how often the progress bar moves.
const WAIT_MS: u64 = 500;

/// The result of an undo or a restore in all zones.
#[derive(Default)]
pub(crate) struct Outcome {
    pub report: UndoReport,
    /// The ids of the jobs that have changed something.
    pub committed: Vec<String>,
    /// The number of changes that jobs made, or would make.
    pub changes: u64,
    /// The error of the first job that did not succeed.
    pub failure: Option<Error>,
    pub is_interrupted: bool,
}

/// Waits for the jobs that a report names, if any. `again` says how to send the same request again.
pub(crate) async fn follow(app: &mut App, report: UndoReport, again: &str) -> Result<Outcome> {
    let mut outcome = Outcome {
        report,
        ..Outcome::default()
    };
    let report = &outcome.report;
    let mounts = report.mounts.iter().map(|it| (&it.job, &it.path));
    let jobs: Vec<(String, String)> = mounts
        .chain([(&report.job, &report.zone_path)])
        .filter_map(|(id, path)| Some((id.clone()?, path.clone())))
        .collect();
    let client = app.client().await?;
    for (id, path) in jobs {
        note(&format!(
            "this is too large for one commit, so it runs as the job {id}"
        ));
        let bar = Progress::counter(!app.out.is_json());
        let ended = tokio::select! {
            ended = wait(&client, &id, &path, &bar) => Some(ended),
            Ok(()) = tokio::signal::ctrl_c() => None,
        };
        bar.end();
        match ended {
            Some(Ok(ended)) => outcome.add(ended, again),
            Some(Err(error)) => {
                let message = format!(
                    "cannot follow the job any further: {error}; what it has done is kept, so {again} \
                     to follow or finish it"
                );
                outcome
                    .failure
                    .get_or_insert(Error::new(error.kind(), message).with("job", id));
            }
            None => {
                aside(&format!(
                    "the job {id} continues on the node; {again} to follow it"
                ));
                outcome.is_interrupted = true;
                break;
            }
        }
    }
    Ok(outcome)
}

async fn wait(client: &Client, id: &str, path: &str, bar: &Progress) -> Result<UndoJob> {
    let request = ask!(GetUndoJob {
        id: id.to_owned(),
        path: path.to_owned(),
        wait_ms: Some(WAIT_MS),
    });
    let mut was_paused = false;
    loop {
        let answer = client.call(request.clone()).await?;
        let job = &answer.job;
        if job.state.has_ended() {
            return Ok(answer);
        }
        let (verb, so_far) = match counter(job, "done") {
            0 => ("checked", counter(job, "checked")),
            done => ("made", done),
        };
        let total = counter(job, "total");
        bar.set(so_far, total);
        bar.say(&format!("{verb} {so_far} of {total} changes"));
        if job.state == JobState::Paused {
            if !was_paused {
                bar.aside(|| note("an administrator has paused the job; waiting for it to resume"));
            }
            // The node does not wait for a paused job.
            tokio::time::sleep(Duration::from_millis(WAIT_MS)).await;
        }
        was_paused = job.state == JobState::Paused;
    }
}

fn counter(job: &Job, name: &str) -> u64 {
    job.progress.get(name).copied().unwrap_or(0)
}

impl Outcome {
    fn add(&mut self, ended: UndoJob, again: &str) {
        if self.failure.is_none() {
            self.failure = failure(&ended, again);
        }
        let job = &ended.job;
        let mut part = ended.report.unwrap_or_else(|| lost_report(job, again));
        if job.dry_run {
            self.changes += counter(job, "total");
        } else if counter(job, "commits") > 0 {
            self.changes += counter(job, "done");
            self.committed.push(job.id.clone());
        } else {
            part.effects.clear();
        }
        self.revisions_of(&job.id).append(&mut part.revisions);
        self.report.include(part);
    }

    fn revisions_of(&mut self, job: &str) -> &mut Vec<Revision> {
        let mut mounts = self.report.mounts.iter_mut();
        match mounts.find(|it| it.job.as_deref() == Some(job)) {
            Some(mount) => &mut mount.revisions,
            None => &mut self.report.revisions,
        }
    }
}

/// Stands in for a report that the node no longer has.
fn lost_report(job: &Job, again: &str) -> UndoReport {
    let has_left_work = counter(job, "remaining") + counter(job, "conflicts") > 0;
    let remainder = has_left_work.then(|| UndoRemainder {
        path: None,
        cause: "more".to_owned(),
        message: format!(
            "the job left some work, and a restart has lost the list; {again} to see it"
        ),
    });
    UndoReport {
        remaining: Vec::from_iter(remainder),
        ..UndoReport::default()
    }
}

fn failure(ended: &UndoJob, again: &str) -> Option<Error> {
    let kind = ended
        .error_kind
        .as_deref()
        .and_then(Kind::from_name)
        .unwrap_or(Kind::Conflict);
    let why = ended.job.error.as_deref().unwrap_or_default();
    let message = match (ended.job.state, kind) {
        (JobState::Succeeded, _) => return None,
        (JobState::Cancelled, _) => {
            format!("an administrator cancelled the job; {again} to do the rest")
        }
        (_, Kind::LimitExceeded | Kind::Unavailable) => {
            format!(
                "the job stopped: {why}; what it has done is kept, so remove the cause and {again}"
            )
        }
        _ => why.to_owned(),
    };
    Some(Error::new(kind, message).with("job", &ended.job.id))
}
