//! `nexus jobs`: starts, lists and controls the node's background jobs.

use clap::{Args, Subcommand, ValueEnum};
use nexus_api::{
    CancelJob, GetJob, Job, JobKind, JobState, ListJobs, PauseJob, ResumeJob, StartJob, ask,
};
use nexus_client::{Client, Result};

use crate::app::App;
use crate::exit::Exit;
use crate::format::{self, printable};
use crate::style::Style;

/// How long one request waits for a job.
const WAIT_MS: u64 = 20_000;

#[derive(Args, Debug)]
#[command(after_help = "\
This command is for administrators. A job that is started here keeps running after the command
exits, and resumes from its last checkpoint after a restart or a failover. It fails if the key that
started it is revoked. `nexus zones restore`, `nexus records rebuild` and a large undo or restore
also start jobs, and commands such as `nexus gc` and `nexus verify` are listed as jobs while they
run.

Examples:
  nexus jobs start verify
  nexus jobs start gc --dry-run --wait
  nexus jobs start sync-store /data/reports
  nexus jobs list
  nexus jobs pause 3f9c2a71b0de")]
pub struct Jobs {
    #[command(subcommand)]
    action: Option<Action>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Start a job in the background
    Start {
        /// The kind of job
        kind: Kind,
        /// For sync-store: a directory in an attached store
        path: Option<String>,
        /// For gc: report what would be removed, without removing anything
        #[arg(short = 'n', long)]
        dry_run: bool,
        /// Wait until the job ends or is paused; the exit status is 1 unless the job succeeded
        #[arg(long)]
        wait: bool,
    },
    /// List unfinished jobs and the last 100 finished jobs
    #[command(alias = "ls")]
    List,
    /// Show the progress or the result of a job
    Show {
        /// The job's id
        id: String,
        /// Wait until the job ends or is paused; the exit status is 1 unless the job succeeded
        #[arg(long)]
        wait: bool,
    },
    /// Pause a job as soon as it holds no resource that other work needs
    Pause {
        /// The job's id
        id: String,
    },
    /// Resume a paused job
    Resume {
        /// The job's id
        id: String,
    },
    /// Cancel a job; the work that it has already done is not reverted
    Cancel {
        /// The job's id
        id: String,
    },
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Kind {
    Gc,
    Verify,
    #[value(alias = "rebuild_records")]
    RebuildRecords,
    #[value(alias = "sync_store")]
    SyncStore,
}

impl From<Kind> for JobKind {
    fn from(kind: Kind) -> Self {
        match kind {
            Kind::Gc => Self::Gc,
            Kind::Verify => Self::Verify,
            Kind::RebuildRecords => Self::RebuildRecords,
            Kind::SyncStore => Self::SyncStore,
        }
    }
}

impl Jobs {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let (mut job, wait) = match self.action {
            None | Some(Action::List) => {
                let jobs = client.call(ListJobs::default()).await?;
                return app.out.show_each(&jobs, line);
            }
            Some(Action::Start {
                kind,
                path,
                dry_run,
                wait,
            }) => {
                let kind = kind.into();
                (
                    client
                        .call(ask!(StartJob {
                            kind,
                            path,
                            dry_run
                        }))
                        .await?,
                    wait,
                )
            }
            Some(Action::Show { id, wait }) => (client.call(ask!(GetJob { id })).await?, wait),
            Some(Action::Pause { id }) => (client.call(ask!(PauseJob { id })).await?, false),
            Some(Action::Resume { id }) => (client.call(ask!(ResumeJob { id })).await?, false),
            Some(Action::Cancel { id }) => (client.call(ask!(CancelJob { id })).await?, false),
        };
        if wait {
            job = wait_until_stopped(&client, job).await?;
            if job.state != JobState::Succeeded {
                app.exit = Exit::Failure;
            }
        }
        app.out.show_value(&job, |style| details(&job, style))
    }
}

async fn wait_until_stopped(client: &Client, mut job: Job) -> Result<Job> {
    while matches!(job.state, JobState::Running | JobState::Pausing) {
        let (id, wait_ms) = (job.id, Some(WAIT_MS));
        job = client.call(ask!(GetJob { id, wait_ms })).await?;
    }
    Ok(job)
}

fn line(job: &Job, style: Style) -> String {
    format!("{}  {}", heading(job, style), counts(job).join(", "))
}

pub(super) fn details(job: &Job, style: Style) -> String {
    let mut lines = vec![
        heading(job, style),
        format!("started by {}", job.started_by),
    ];
    lines.extend(job.ended.map(|time| format!("ended {}", style.time(time))));
    lines.extend((job.resumed > 0).then(|| format!("interruptions {}", job.resumed)));
    lines.extend(counts(job));
    lines.extend(
        job.problems
            .iter()
            .map(|problem| format!("damaged: {problem}")),
    );
    lines.extend(job.error.clone());
    let lines: Vec<_> = lines.iter().map(|line| printable(line)).collect();
    lines.join("\n  ")
}

fn heading(job: &Job, style: Style) -> String {
    let task = Some(job.task.as_str()).filter(|task| !task.is_empty());
    let mut work = task.unwrap_or(job.kind.as_str()).replace('_', "-");
    work.extend(job.path.iter().chain(&job.zone).map(|it| format!(" {it}")));
    work.extend(job.dry_run.then_some(" --dry-run"));
    work.extend(job.automatic.then_some(" (automatic)"));
    let (id, state) = (&job.id, job.state.as_str());
    format!("{id}  {state:<9}  {}  {work}", style.time(job.started))
}

fn counts(job: &Job) -> Vec<String> {
    let counts = job.progress.iter().map(|(name, count)| {
        let count = match name.ends_with("bytes") {
            true => format::size(*count),
            false => count.to_string(),
        };
        format!("{} {count}", name.replace('_', " "))
    });
    counts.collect()
}
