//! `nexus workflows`: enables and starts workflows, and inspects their executions.

use clap::{Args, Subcommand};
use nexus_api::{
    AllowCommands, AutomationKind, CancelRun, DecideApproval, DeleteRun, DisableWorkflow,
    EnableWorkflow, GetRun, ListApprovals, ListRuns, ListWorkflows, RetryRun, RunState,
    RunWorkflow, TestWorkflow, WorkflowRun, ask,
};
use nexus_client::{Client, Error, Result, Revision, Timestamp};
use serde_json::Value;

use super::hooks::approve as approve_here;
use crate::app::App;
use crate::format::printable_lines;
use crate::shared_args::named;
use crate::style::Style;
use crate::{json, points, zones};

/// How often `logs -f` polls for new steps.
const LOOK_EVERY_MS: u64 = 500;
const WAIT_MS: u64 = 2_000;
/// The number of characters of a step's output that its summary line shows.
const SHOWN_CHARS_MAX: usize = 160;

#[derive(Args, Debug)]
#[command(after_help = "\
A workflow is a YAML file in the .nexus/workflows subdirectory of any directory:

  on:
    files: inbox/*.pdf
  steps:
    - tag: { add: seen }
    - move: { to: archive/ }

Examples:
  nexus cp inbox.yaml nx:/.nexus/workflows/inbox.yaml
  nexus workflows enable inbox
  nexus workflows executions
  nexus workflows run report month=2026-01 --in 2h
  nexus undo --session workflow:42        Revert all changes of execution 42")]
pub struct Workflow {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the workflows below a directory, enabled or not
    #[command(alias = "ls")]
    List {
        /// The directory [default: /]
        path: Option<String>,
    },
    /// Enable the current version of a workflow file; it runs with the rights of your key
    Enable {
        /// The workflow's name or path
        #[arg(value_name = "WORKFLOW")]
        path: String,
        /// Fail unless the file has this etag, so that you enable the version that you reviewed
        #[arg(long, value_name = "ETAG")]
        if_match: Option<String>,
    },
    /// Let this site run an enabled workflow of a zone that has several sites
    Allow {
        /// The workflow's path
        path: String,
        /// Fail unless the enabled text has this etag, so that you allow the version that you reviewed
        #[arg(long, value_name = "ETAG")]
        if_match: Option<String>,
    },
    /// Disable a workflow, and cancel its executions
    Disable {
        /// The workflow's name or path
        workflow: String,
    },
    /// Start a workflow, and wait for it to finish unless it is scheduled for later
    Run(Run),
    /// List executions, newest first
    #[command(name = "executions", aliases = ["execution", "runs"])]
    Runs {
        /// Only executions of this workflow
        workflow: Option<String>,
        /// Only executions in this state: waiting, queued, running, succeeded, failed, cancelled or
        /// refused
        #[arg(long, value_parser = named::<RunState>)]
        state: Option<RunState>,
        /// Show at most this many executions, up to 1000
        #[arg(short = 'n', long, default_value_t = 20)]
        limit: usize,
    },
    /// Show an execution with its trigger and its steps
    Show {
        /// The execution's number
        run: u64,
    },
    /// Print the full output of the steps of an execution
    Logs {
        /// The execution's number
        run: u64,
        /// Keep printing until the execution ends
        #[arg(short, long)]
        follow: bool,
    },
    /// Cancel an execution; the changes that its steps have made are not reverted
    Cancel {
        /// The execution's number
        run: u64,
    },
    /// Resume a failed or cancelled execution after its last finished step
    Retry {
        /// The execution's number
        run: u64,
    },
    /// List the approvals that are waiting for you
    Approvals,
    /// Approve a step, so that its execution continues
    Approve(Decision),
    /// Reject a step, so that it fails
    Reject(Decision),
    /// Delete the records of finished executions; the changes that they made are not reverted
    #[command(alias = "rm")]
    Delete {
        /// The numbers of the executions
        #[arg(required = true, value_name = "RUN")]
        runs: Vec<u64>,
    },
    /// Show what a workflow would do, without changing anything
    Test {
        /// The workflow's name or path
        workflow: String,
        /// The workflow's inputs
        #[arg(value_name = "NAME=VALUE", value_parser = input)]
        inputs: Vec<(String, String)>,
        /// Use the change at this revision as the event [default: the newest change that would
        /// trigger the workflow]
        #[arg(long, value_parser = points::revision)]
        revision: Option<Revision>,
    },
    /// List the directories in which `run` steps are allowed, or allow them in a directory
    Commands {
        /// Allow `run` steps in this directory and below it
        directory: Option<String>,
        /// Forbid `run` steps in the directory instead
        #[arg(long, requires = "directory")]
        forbid: bool,
    },
}

#[derive(Args, Debug)]
struct Run {
    /// The workflow's name or path
    workflow: String,
    /// The workflow's inputs
    #[arg(value_name = "NAME=VALUE", value_parser = input)]
    inputs: Vec<(String, String)>,
    /// Start later: after a duration such as 2h, or at a time such as '2026-01-31 12:00'
    #[arg(long, visible_alias = "in", value_name = "WHEN")]
    at: Option<String>,
    /// The priority in the queue, from -100 to 100; each point counts as one minute of waiting
    #[arg(long, allow_hyphen_values = true)]
    priority: Option<i32>,
    /// An idempotency key; if an execution was already started with it, show that execution instead
    #[arg(long, value_name = "TEXT")]
    once: Option<String>,
    /// Do not wait for the execution to finish
    #[arg(short, long)]
    detach: bool,
}

#[derive(Args, Debug)]
struct Decision {
    /// The approval's id, such as 12-9f3a07c4
    approval: String,
    /// A comment for the execution's record
    #[arg(short = 'm', long, value_name = "TEXT")]
    comment: Option<String>,
}

fn input(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("write an input as NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

pub(super) fn spelt(value: &impl serde::Serialize) -> String {
    json::of(value).as_str().unwrap_or_default().to_owned()
}

impl Workflow {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let workflows = match self.action {
            Action::List { path } => client.call(ask!(ListWorkflows { path })).await?,
            Action::Enable { path, if_match } => {
                let enabled = client.call(ask!(EnableWorkflow { path, if_match })).await?;
                crate::report::warn_all(&enabled.warnings);
                vec![enabled]
            }
            Action::Allow { path, if_match } => {
                return approve_here(app, &client, AutomationKind::Workflow, path, if_match).await;
            }
            Action::Disable { workflow } => {
                vec![client.call(ask!(DisableWorkflow { workflow })).await?]
            }
            Action::Run(run) => return run.run(app, &client).await,
            Action::Runs {
                workflow,
                state,
                limit,
            } => {
                let page = client
                    .call(ask!(ListRuns {
                        workflow,
                        state,
                        limit: Some(limit)
                    }))
                    .await?;
                return app.out.show_each(&page.runs, headline);
            }
            Action::Show { run } => {
                return show(app, &client.call(ask!(GetRun { id: run })).await?);
            }
            Action::Logs { run, follow } => return logs(app, &client, run, follow).await,
            Action::Cancel { run } => {
                let cancelled = client.call(ask!(CancelRun { id: run })).await?;
                return app.out.show_each(&[cancelled], headline);
            }
            Action::Retry { run } => {
                return wait_for_end(app, &client, client.call(ask!(RetryRun { id: run })).await?)
                    .await;
            }
            Action::Approvals => return approvals(app, &client).await,
            Action::Approve(decision) => return decision.send(app, &client, true).await,
            Action::Reject(decision) => return decision.send(app, &client, false).await,
            Action::Delete { runs } => return delete(app, &client, runs).await,
            Action::Test {
                workflow,
                inputs,
                revision,
            } => {
                let inputs = Some(inputs.into_iter().collect());
                let test = ask!(TestWorkflow {
                    workflow,
                    inputs,
                    revision
                });
                return show(app, &client.call(test).await?);
            }
            Action::Commands { directory, forbid } => {
                let request = ask!(AllowCommands { directory, forbid });
                let allowed = client.call(request).await?.directories;
                return app.out.show_each(&allowed, |it, _| it.clone());
            }
        };
        let node = zones::of_node(app.url()).to_owned();
        app.out
            .show_each(&workflows, |workflow, style| line(workflow, &node, style))
    }
}

impl Run {
    async fn run(self, app: &mut App, client: &Client) -> Result<()> {
        let at = app.optional_moment(self.at.as_deref()).await?;
        let inputs = Some(self.inputs.into_iter().collect());
        let run = client
            .call(ask!(RunWorkflow {
                workflow: self.workflow,
                inputs,
                at,
                priority: self.priority,
                key: self.once
            }))
            .await?;
        match self.detach || at.is_some() {
            true => app.out.show_each(&[run], headline),
            false => wait_for_end(app, client, run).await,
        }
    }
}

impl Decision {
    async fn send(self, app: &mut App, client: &Client, approve: bool) -> Result<()> {
        let request = ask!(DecideApproval {
            id: self.approval,
            approve,
            comment: self.comment
        });
        let decided = client.call(request).await?;
        let verb = if approve { "approved" } else { "rejected" };
        app.out.show_each(&[decided], |it, _| {
            format!("{verb} the step {} of execution {}", it.step, it.run)
        })
    }
}

async fn approvals(app: &mut App, client: &Client) -> Result<()> {
    let mut cursor = None;
    loop {
        let page = client.call(ask!(ListApprovals { cursor })).await?;
        for approval in &page.approvals {
            app.out.show_value(approval, |style: Style| {
                let until = deadline(approval.expires, style);
                let head = format!("{}  {}  until {until}", approval.id, approval.workflow);
                let message = approval.message.lines().map(|line| format!("  {line}"));
                let files = approval.files.iter().map(|file| match &file.etag {
                    Some(etag) => format!("  covers {}  etag {etag}", file.path),
                    None => format!("  covers {}", file.path),
                });
                printable_lines(std::iter::once(head).chain(message).chain(files))
            })?;
        }
        cursor = page.next;
        if cursor.is_none() {
            return Ok(());
        }
    }
}

async fn delete(app: &mut App, client: &Client, runs: Vec<u64>) -> Result<()> {
    for id in runs {
        let run = client.call(ask!(DeleteRun { id })).await?;
        app.out.show_each(&[run], |run, _| {
            crate::report::confirmation(format!("deleted execution {}", run.id))
        })?;
    }
    Ok(())
}

async fn wait_for_end(app: &mut App, client: &Client, mut run: WorkflowRun) -> Result<()> {
    let mut announced = None;
    while run.ended.is_none() {
        if let Some(id) = run.approval.as_ref().filter(|_| run.approval != announced) {
            crate::report::note(&format!(
                "waiting for a person to run `nexus workflows approve {id}`"
            ));
        }
        announced = run.approval.take();
        run = client
            .call(ask!(GetRun {
                id: run.id,
                wait_ms: WAIT_MS
            }))
            .await?;
    }
    show(app, &run)?;
    match run.state {
        RunState::Succeeded => Ok(()),
        state => Err(Error::invalid(format!(
            "execution {} ended in the state {}",
            run.id,
            spelt(&state)
        ))),
    }
}

fn line(workflow: &nexus_api::Workflow, node: &str, style: Style) -> String {
    let notes = [
        workflow
            .enabled_by
            .as_ref()
            .map(|owner| format!("as {owner}")),
        workflow
            .next
            .map(|time| format!("next {}", style.exact_time(time))),
        workflow
            .address
            .as_ref()
            .map(|address| format!("started by a POST to {node}{address} (shown only now)")),
        workflow
            .signing_secret
            .as_ref()
            .map(|secret| format!("signing secret {secret} (shown only now)")),
        (workflow.state == nexus_api::WorkflowState::Edited)
            .then(|| "the previous version still runs; enable it again to use the edits".into()),
        workflow.problem.clone(),
    ];
    let notes: Vec<_> = notes.into_iter().flatten().collect();
    format!(
        "{:<8}  {}  {}  {}",
        spelt(&workflow.state),
        workflow.path,
        workflow.triggers.join(","),
        notes.join("  ")
    )
}

fn deadline(time: Timestamp, style: Style) -> String {
    style.exact_time(Timestamp(time.0 - time.0 % 1_000_000_000))
}

fn headline(run: &WorkflowRun, style: Style) -> String {
    let name = run.workflow.rsplit('/').next().unwrap_or_default();
    let event = ["kind", "path"]
        .map(|field| run.event[field].as_str().unwrap_or_default())
        .join(" ");
    let waits = run.due.map(|time| match &run.approval {
        Some(id) => format!("needs approval {id} by {}", deadline(time, style)),
        None => format!("resumes {}", style.exact_time(time)),
    });
    let note = run.reason.clone().or(waits).unwrap_or_default();
    let (id, state) = (
        if run.id == 0 {
            "test".into()
        } else {
            run.id.to_string()
        },
        spelt(&run.state),
    );
    format!(
        "{id:>4}  {state:<9}  {}  {name}  {}  {note}",
        style.time(run.created),
        event.trim_end()
    )
}

fn show(app: &mut App, run: &WorkflowRun) -> Result<()> {
    let text = |style| {
        let mut lines = vec![headline(run, style).trim().to_owned()];
        lines.extend(
            run.causes
                .iter()
                .map(|cause| format!("  caused by {cause}")),
        );
        for step in &run.steps {
            let output = step.output.to_string();
            let end = output
                .char_indices()
                .nth(SHOWN_CHARS_MAX)
                .filter(|_| run.id != 0);
            let output =
                end.map_or_else(|| output.clone(), |(at, _)| format!("{}...", &output[..at]));
            lines.push(format!(
                "  {:<7}  {:<12}  {output}",
                spelt(&step.state),
                step.name
            ));
        }
        let last = run
            .failures
            .last()
            .filter(|_| run.state != RunState::Succeeded);
        if let Some(failure) = last {
            let told = format!("{:<7}  {:<12}  {}", "failed", failure.step, failure.error);
            lines.extend(told.lines().map(|line| format!("  {line}")));
        }
        lines.extend(fields(&run.outputs));
        printable_lines(&lines)
    };
    app.out.show_value(run, text)
}

/// Formats an object as `name: value` lines. A multi-line string gets one such line per line of
/// text.
fn fields(object: &Value) -> Vec<String> {
    let mut lines = Vec::new();
    for (name, value) in object.as_object().into_iter().flatten() {
        let text = value
            .as_str()
            .map_or_else(|| value.to_string(), str::to_owned);
        lines.extend(text.lines().map(|line| format!("{name}: {line}")));
    }
    lines
}

async fn logs(app: &mut App, client: &Client, id: u64, follow: bool) -> Result<()> {
    let (mut shown, mut wait_ms) = (Timestamp(i64::MIN), 0);
    loop {
        let run = client.call(ask!(GetRun { id, wait_ms })).await?;
        let steps = run.steps.iter().map(|step| {
            let lines = [spelt(&step.state)].into_iter().chain(fields(&step.output));
            (step.ended, &step.name, json::of(step), lines.collect())
        });
        let failures = run.failures.iter().map(|failure| {
            (
                failure.time,
                &failure.step,
                json::of(failure),
                format!("failed: {}", failure.error)
                    .lines()
                    .map(str::to_owned)
                    .collect::<Vec<_>>(),
            )
        });
        let mut new: Vec<_> = steps
            .chain(failures)
            .filter(|(time, ..)| *time > shown)
            .collect();
        new.sort_by_key(|(time, ..)| *time);
        for (time, step, json, lines) in new {
            let text = |style: Style| {
                let time = style.exact_time(time);
                printable_lines(lines.iter().map(|line| format!("{time}  {step}  {line}")))
            };
            app.out.show(|| json, text)?;
            shown = time;
        }
        app.out.flush()?;
        if run.ended.is_some() || !follow {
            return app.out.show_each(&[run], headline);
        }
        wait_ms = LOOK_EVERY_MS;
    }
}
