//! `jobs`.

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
For administrators. A job that is started here goes on without this command, and begins anew after a
restart of the node. `nexus gc`, `nexus verify` and the like are listed too, while they run.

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
    /// Start one in the background
    Start {
        /// What it is to do
        kind: Kind,
        /// For sync-store: a directory of a mounted store
        path: Option<String>,
        /// For gc: change nothing, just count
        #[arg(short = 'n', long)]
        dry_run: bool,
        /// Until it has ended or is paused; ends with status 1 unless it has succeeded
        #[arg(long)]
        wait: bool,
    },
    /// List those that have not ended, and the last 100 that have
    #[command(alias = "ls")]
    List,
    /// Show the progress or result of one
    Show {
        /// The job
        id: String,
        /// Until it has ended or is paused; ends with status 1 unless it has succeeded
        #[arg(long)]
        wait: bool,
    },
    /// Pause one, as soon as it holds nothing that others need
    Pause {
        /// The job
        id: String,
    },
    /// Let a paused one go on
    Resume {
        /// The job
        id: String,
    },
    /// Stop one for good; what it has done stays done
    Cancel {
        /// The job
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
            job = at_rest(&client, job).await?;
            if job.state != JobState::Succeeded {
                app.exit = Exit::Failure;
            }
        }
        app.out.show_value(&job, |style| details(&job, style))
    }
}

async fn at_rest(client: &Client, mut job: Job) -> Result<Job> {
    while matches!(job.state, JobState::Running | JobState::Pausing) {
        let (id, wait_ms) = (job.id, Some(WAIT_MS));
        job = client.call(ask!(GetJob { id, wait_ms })).await?;
    }
    Ok(job)
}

fn line(job: &Job, style: Style) -> String {
    format!("{}  {}", heading(job, style), counts(job).join(", "))
}

fn details(job: &Job, style: Style) -> String {
    let mut lines = vec![
        heading(job, style),
        format!("started by {}", job.started_by),
    ];
    lines.extend(job.ended.map(|time| format!("ended {}", style.time(time))));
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
    let mut work = job.kind.as_str().replace('_', "-");
    work.extend(job.path.as_ref().map(|path| format!(" {path}")));
    work.extend(job.dry_run.then_some(" --dry-run"));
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
