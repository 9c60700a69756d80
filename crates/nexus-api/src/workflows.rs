//! Workflows, and their runs.

use nexus_kernel::{Revision, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_with::{serde_as, skip_serializing_none};

use crate::json::{Number, Rfc3339};
use crate::operation::operations;

operations! { "workflows":
    ListWorkflows => Vec<Workflow>:
        "list_workflows", Get "/api/v2/workflows", "Workflows/List" [Below(path)];
    ListWorkflowTools => Vec<WorkflowTool>: "list_workflow_tools", Get "", "WorkflowTools/List" [Zone];
    EnableWorkflow => Workflow:
        "enable_workflow", Post "/api/v2/workflows/enable", "Workflows/Enable" [Path(path)];
    DisableWorkflow => Workflow:
        "disable_workflow", Post "/api/v2/workflows/disable", "Workflows/Disable" [Zone];
    AllowCommands => CommandDirectories:
        "allow_commands", Post "/api/v2/workflows/commands", "Workflows/AllowCommands", for_admins [Zone];
    RunWorkflow => WorkflowRun:
        "run_workflow", Post "/api/v2/workflows/runs", "Workflows/Run" [Zone];
    TestWorkflow => WorkflowRun:
        "test_workflow", Post "/api/v2/workflows/test", "Workflows/Test", reading [Zone];
    ListRuns => RunPage:
        "list_workflow_runs", Get "/api/v2/workflows/runs", "Workflows/ListRuns" [Zone];
    GetRun => WorkflowRun:
        "get_workflow_run", Get "/api/v2/workflows/runs/{id}", "Workflows/GetRun" [Zone];
    CancelRun => WorkflowRun:
        "cancel_workflow_run", Post "/api/v2/workflows/cancel", "Workflows/Cancel" [Zone];
    RetryRun => WorkflowRun:
        "retry_workflow_run", Post "/api/v2/workflows/retry", "Workflows/Retry" [Zone];
    DeleteRun => WorkflowRun:
        "delete_workflow_run", Delete "/api/v2/workflows/runs/{id}", "Workflows/DeleteRun" [Zone];
}

/// Whether a workflow runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum WorkflowState {
    /// Nobody has enabled it.
    #[default]
    Disabled,
    /// It does.
    Enabled,
    /// It does, as it was when it was enabled; the file has changed since.
    Edited,
    /// It is enabled and cannot run; `problem` says why.
    Halted,
}

/// How far a run has come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum RunState {
    /// Its time has not come.
    #[default]
    Waiting,
    /// It waits for its turn.
    Queued,
    /// It is at a step, or waits to try one again.
    Running,
    /// All steps are done.
    Succeeded,
    /// A step has failed.
    Failed,
    /// Somebody has ended it, or a newer run of its group.
    Cancelled,
    /// It was not begun; `reason` says why.
    Refused,
}

/// What came of a step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum StepState {
    /// It did its work.
    #[default]
    Done,
    /// Its condition did not hold.
    Skipped,
    /// It failed, and the run went on as the step allows.
    Failed,
    /// In a test: `output` says what it would do.
    Planned,
}

/// A file of `.nexus/workflows`.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Workflow {
    /// Where it is.
    pub path: String,
    /// Its name without the ending.
    pub name: String,
    /// Whether it runs.
    pub state: WorkflowState,
    /// What keeps it from running.
    pub problem: Option<String>,
    /// What it says of itself.
    pub description: Option<String>,
    /// What starts it: `files`, `cron`, `every`, `webhook`, `manual`, `after`, `tool`.
    pub triggers: Vec<String>,
    /// Whose rights it has, as `kind:id`.
    pub enabled_by: Option<String>,
    /// When its schedule starts it next.
    #[serde_as(as = "Option<Rfc3339>")]
    pub next: Option<Timestamp>,
    /// Where a POST starts it. A secret, told only when it is made.
    pub address: Option<String>,
    /// Names in its expressions that a run may lack. Returned only by enabling it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// One run of a workflow. Who only started it is told its state and outputs.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct WorkflowRun {
    /// Its number in the zone. Its changes have the session `workflow:ID`.
    pub id: u64,
    /// The path of the workflow.
    pub workflow: String,
    /// How far it has come.
    pub state: RunState,
    /// Why it failed, was cancelled or refused.
    pub reason: Option<String>,
    /// What started it, as its expressions see it.
    pub event: Value,
    /// What it was given.
    pub inputs: Value,
    /// The workflows that led to it, from the first on.
    pub causes: Vec<String>,
    /// When it was asked for.
    #[serde_as(as = "Rfc3339")]
    pub created: Timestamp,
    /// What it waits for.
    #[serde_as(as = "Option<Rfc3339>")]
    pub due: Option<Timestamp>,
    /// When it ended.
    #[serde_as(as = "Option<Rfc3339>")]
    pub ended: Option<Timestamp>,
    /// What it answers.
    pub outputs: Value,
    /// Those that are finished. Left out of lists.
    pub steps: Vec<RunStep>,
    /// The last attempts that failed.
    pub failures: Vec<RunFailure>,
}

/// A finished step.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct RunStep {
    /// As the workflow calls it.
    pub name: String,
    /// What came of it.
    pub state: StepState,
    /// When.
    #[serde_as(as = "Rfc3339")]
    pub ended: Timestamp,
    /// What later steps see of it.
    pub output: Value,
}

/// An attempt at a step that failed.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct RunFailure {
    /// Which.
    pub step: String,
    /// When.
    #[serde_as(as = "Rfc3339")]
    pub time: Timestamp,
    /// Why.
    pub error: String,
}

/// Runs, from the newest on.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct RunPage {
    /// These.
    pub runs: Vec<WorkflowRun>,
    /// The cursor of the next page; none after the last.
    pub next: Option<String>,
}

/// Where workflows may have `run` steps.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct CommandDirectories {
    /// Each with all below it.
    pub directories: Vec<String>,
}

/// The workflows below a directory, enabled or not.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListWorkflows {
    /// The directory; the root if none.
    pub path: Option<String>,
}

/// The workflows that MCP offers you as tools.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct ListWorkflowTools {}

/// A workflow that an agent may start as a tool of MCP.
#[derive(Clone, Debug)]
pub struct WorkflowTool {
    /// What the tool is called, like `workflow_publish`.
    pub name: String,
    /// The path of the workflow.
    pub workflow: String,
    /// What it is for.
    pub description: String,
    /// The JSON Schema of its inputs.
    pub inputs: serde_json::Map<String, Value>,
}

/// Let a workflow run, as its file is now, with the rights of your key.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct EnableWorkflow {
    /// A file like `/project/.nexus/workflows/inbox.yaml`.
    pub path: String,
    /// The etag of the text that you have read.
    pub if_match: Option<String>,
}

/// Start a workflow no more, and cancel its runs.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DisableWorkflow {
    /// Its path, or its name where no other has that.
    pub workflow: String,
}

/// Allow `run` steps in a directory, or forbid them again.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AllowCommands {
    /// Which; with none, nothing changes.
    pub directory: Option<String>,
    /// Whether to take the permission back.
    #[serde(default)]
    pub forbid: bool,
}

/// Start a workflow by hand, now or later.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RunWorkflow {
    /// Its path, or its name where no other has that.
    pub workflow: String,
    /// An object with its inputs.
    pub inputs: Option<Value>,
    /// Not before this time.
    #[serde_as(as = "Option<Rfc3339>")]
    pub at: Option<Timestamp>,
    /// From -100 to 100, in place of the workflow's. Each point counts as a minute of waiting.
    pub priority: Option<i32>,
    /// If a run that is kept was started with the same, that is the answer.
    pub key: Option<String>,
    /// How long to wait for its end; up to five minutes.
    #[serde(default)]
    pub wait_ms: u64,
}

/// Tell what a workflow, as its file is now, would do. Nothing is changed or sent.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct TestWorkflow {
    /// Its path, or its name where no other has that.
    pub workflow: String,
    /// The commit whose change is the event; else the newest that would start it.
    #[serde_as(as = "Option<Number>")]
    pub revision: Option<Revision>,
    /// An object with its inputs.
    pub inputs: Option<Value>,
}

/// The runs of workflows, from the newest on.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListRuns {
    /// Only of this one, by path or name.
    pub workflow: Option<String>,
    /// Only such.
    pub state: Option<RunState>,
    /// Most in the page; 50 if none, up to 1000.
    pub limit: Option<usize>,
    /// `next` of the page before.
    pub cursor: Option<String>,
}

/// A run of a workflow, with its steps.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetRun {
    /// Which.
    pub id: u64,
    /// How long to wait for its end; up to five minutes.
    #[serde(default)]
    pub wait_ms: u64,
}

/// End a run of a workflow. What its steps have done stays.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CancelRun {
    /// Which.
    pub id: u64,
}

/// Delete the record of a run that has ended, with the outputs of its steps. What the steps did stays.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DeleteRun {
    /// The number of the run.
    pub id: u64,
}

/// Go on with a run that failed or was cancelled, after its last finished step.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RetryRun {
    /// Which.
    pub id: u64,
}
