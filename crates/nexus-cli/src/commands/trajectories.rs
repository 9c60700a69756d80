//! `nexus trajectories`: records and reviews the steps that an agent took in a task.

use clap::{Args, Subcommand};
use nexus_api::{
    AddToTrajectory, GetTrajectory, ListTrajectories, Reflect, StartTrajectory, Trajectory,
    TrajectoryEvent, TrajectoryEventKind as Happened, ask,
};
use nexus_client::Result;

use crate::app::App;
use crate::format::printable_lines;
use crate::style::Style;

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  id=$(nexus trajectories start 'Fix the flaky login test')
  nexus trajectories step $id 'Ran it 50 times; it fails at midnight'
  nexus trajectories end $id --label success --score 0.9
  nexus trajectories reflect $id")]
pub struct Trajectories {
    #[command(subcommand)]
    action: Action,
}

#[derive(Args, Debug)]
struct Event {
    /// The trajectory's id
    id: String,
    /// A description of the event
    text: Option<String>,
    /// One word: the kind of a step, the outcome of the task, or the source of the feedback
    #[arg(long)]
    label: Option<String>,
    /// A score from 0 to 1
    #[arg(long)]
    score: Option<f64>,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Start a trajectory, and print its id
    Start {
        /// A description of the task
        task: String,
        /// The kind of task
        #[arg(long)]
        kind: Option<String>,
    },
    /// Record an action, a decision or an observation
    Step(Event),
    /// End a trajectory
    End(Event),
    /// Add feedback to a trajectory, before or after it has ended
    Feedback(Event),
    /// Mark a trajectory so that lessons are extracted from it again
    Relearn(Event),
    /// Extract lessons with the node's language model, and store them as pending memories
    Reflect {
        /// The trajectory's id
        id: String,
    },
    /// Show a trajectory with its events
    Show {
        /// The trajectory's id
        id: String,
    },
    /// List the newest trajectories
    #[command(alias = "ls")]
    List {
        /// Only trajectories with this status, such as in_progress
        #[arg(long)]
        status: Option<String>,
        /// Only trajectories that are marked for relearning
        #[arg(long)]
        relearn: bool,
        /// Show at most this many trajectories [default: 50]
        #[arg(long, short = 'n', value_name = "COUNT")]
        limit: Option<usize>,
    },
}

impl Trajectories {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let (kind, given) = match self.action {
            Action::Step(event) => (Happened::Step, event),
            Action::End(event) => (Happened::End, event),
            Action::Feedback(event) => (Happened::Feedback, event),
            Action::Relearn(event) => (Happened::Relearn, event),
            Action::Start { task, kind } => {
                let new = client.call(ask!(StartTrajectory { task, kind })).await?;
                return app.out.show_each(&[new], |new, _| new.id.clone());
            }
            Action::Reflect { id } => {
                let lessons = client.call(ask!(Reflect { id })).await?.memories;
                return app.out.show_each(&lessons, |lesson, _| lesson.cited());
            }
            Action::List {
                status,
                relearn,
                limit,
            } => {
                let found = client
                    .call(ask!(ListTrajectories {
                        status,
                        limit,
                        needs_relearning: relearn
                    }))
                    .await?;
                return app.out.show_each(&found.trajectories, line);
            }
            Action::Show { id } => {
                let one = client.call(ask!(GetTrajectory { id })).await?;
                return app.out.show_value(&one, |style| {
                    printable_lines(one.events.iter().map(|event| happened(event, style)))
                });
            }
        };
        let event = ask!(TrajectoryEvent {
            kind,
            ..given.{label, text, score}
        });
        let id = given.id;
        let added = client.call(ask!(AddToTrajectory { id, event })).await?;
        app.out.show_each(&[added], line)
    }
}

fn line(one: &Trajectory, _: Style) -> String {
    let score = one
        .score
        .map(|score| format!(" {score}"))
        .unwrap_or_default();
    format!(
        "{}  {}{score}  {}  {}",
        one.id, one.status, one.by, one.task
    )
}

fn happened(event: &TrajectoryEvent, style: Style) -> String {
    let kind = Some(format!("{:?}", event.kind).to_lowercase());
    let parts = [
        event.time.map(|time| style.time(time)),
        event.by.clone(),
        kind,
        event.label.clone(),
        event.score.map(|score| score.to_string()),
        event.text.clone(),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join("  ")
}
