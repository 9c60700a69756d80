//! Requests that enable and start workflows, and that manage their executions. Type and route names
//! call an execution a run.

use nexus_kernel::{Revision, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_with::{serde_as, skip_serializing_none};

use crate::json::{Number, Rfc3339};
use crate::operation::operations;

operations! { "workflows":
    ListWorkflows => Vec<Workflow>:
        "list_workflows", Get "/api/v2/workflows", "Workflows/List" [Below(path); Follows];
    ListWorkflowTools => Vec<WorkflowTool>: "list_workflow_tools", Get "", "WorkflowTools/List" [Zone; Stays];
    EnableWorkflow => Workflow:
        "enable_workflow", Post "/api/v2/workflows/enable", "Workflows/Enable" [Path(path); Follows];
    DisableWorkflow => Workflow:
        "disable_workflow", Post "/api/v2/workflows/disable", "Workflows/Disable" [Zone; Stays];
    AllowCommands => CommandDirectories:
        "allow_commands", Post "/api/v2/workflows/commands", "Workflows/AllowCommands", for_admins [Zone; Stays];
    RunWorkflow => WorkflowRun:
        "run_workflow", Post "/api/v2/workflows/runs", "Workflows/Run" [Zone; Stays];
    TestWorkflow => WorkflowRun:
        "test_workflow", Post "/api/v2/workflows/test", "Workflows/Test", reading [Zone; Stays];
    ListRuns => RunPage:
        "list_workflow_runs", Get "/api/v2/workflows/runs", "Workflows/ListRuns" [Zone; Stays];
    GetRun => WorkflowRun:
        "get_workflow_run", Get "/api/v2/workflows/runs/{id}", "Workflows/GetRun" [Zone; Stays];
    CancelRun => WorkflowRun:
        "cancel_workflow_run", Post "/api/v2/workflows/cancel", "Workflows/Cancel" [Zone; Stays];
    RetryRun => WorkflowRun:
        "retry_workflow_run", Post "/api/v2/workflows/retry", "Workflows/Retry" [Zone; Stays];
    DeleteRun => WorkflowRun:
        "delete_workflow_run", Delete "/api/v2/workflows/runs/{id}", "Workflows/DeleteRun" [Zone; Stays];
    ListApprovals => ApprovalPage:
        "list_approvals", Get "/api/v2/workflows/approvals", "Workflows/ListApprovals" [Zone; Stays];
    DecideApproval => Approval:
        "decide_approval", Post "/api/v2/workflows/approvals/decide", "Workflows/DecideApproval" [Zone; Stays];
}

/// The maximum size of a POST to a trigger URL. GitHub sends at most 25 MB.
pub const TRIGGER_BYTES_MAX: usize = 25 << 20;

/// Whether the workflow is enabled and able to run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum WorkflowState {
    /// The workflow is not enabled.
    #[default]
    Disabled,
    /// The workflow is enabled.
    Enabled,
    /// The workflow is enabled, but its file has changed since. The version that was enabled is the
    /// one that runs.
    Edited,
    /// The workflow is enabled but cannot run. `problem` gives the reason.
    Halted,
}

/// The state of a workflow execution.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum RunState {
    /// The execution is scheduled for a later time, or is waiting for an approval.
    #[default]
    Waiting,
    /// The execution is due, and is waiting in the queue.
    Queued,
    /// The execution is running a step, or waiting to retry one.
    Running,
    /// All steps have finished.
    Succeeded,
    /// A step has failed.
    Failed,
    /// The execution was cancelled by a caller, or by a newer execution in the same concurrency
    /// group.
    Cancelled,
    /// The execution was not started. `reason` explains why.
    Refused,
}

/// The outcome of the step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum StepState {
    /// The step completed.
    #[default]
    Done,
    /// The step was skipped because its condition was false.
    Skipped,
    /// The step failed, but it allows the execution to continue.
    Failed,
    /// The step was only simulated in a test. `output` describes what it would do.
    Planned,
}

/// A workflow, which is defined by a file in `.nexus/workflows`.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Workflow {
    /// The path of the workflow file.
    pub path: String,
    /// The name of the file without its extension.
    pub name: String,
    /// Whether the workflow is enabled and able to run.
    pub state: WorkflowState,
    /// Why the workflow cannot run, if it cannot.
    pub problem: Option<String>,
    /// The description from the workflow file.
    pub description: Option<String>,
    /// The triggers of the workflow: any of `files`, `cron`, `every`, `webhook`, `manual`, `after`
    /// and `tool`.
    pub triggers: Vec<String>,
    /// The principal that enabled the workflow, and whose rights it runs with, as `kind:id`.
    pub enabled_by: Option<String>,
    /// The next scheduled start.
    #[serde_as(as = "Option<Rfc3339>")]
    pub next: Option<Timestamp>,
    /// The secret URL at which a POST request starts the workflow. It is returned only when it is
    /// generated.
    pub address: Option<String>,
    /// The secret with which those requests must be signed, if the trigger asks for signatures. It
    /// is returned only together with `address`.
    pub signing_secret: Option<String>,
    /// Warnings about names in the workflow's expressions that may be undefined in an execution.
    /// They are returned only when the workflow is enabled.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// One execution of a workflow. A caller whose only access is having started it sees just its state
/// and outputs.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct WorkflowRun {
    /// The id of the execution within the zone. Its changes are logged in the session
    /// `workflow:ID`.
    pub id: u64,
    /// The path of the workflow.
    pub workflow: String,
    /// The state of the execution.
    pub state: RunState,
    /// Why the execution failed, was cancelled or was refused.
    pub reason: Option<String>,
    /// The event that triggered the execution, as the workflow's expressions see it.
    pub event: Value,
    /// The inputs of the execution.
    pub inputs: Value,
    /// The chain of workflows that led to this execution, earliest first.
    pub causes: Vec<String>,
    /// When the execution was requested.
    #[serde_as(as = "Rfc3339")]
    pub created: Timestamp,
    /// The time until which the execution is waiting.
    #[serde_as(as = "Option<Rfc3339>")]
    pub due: Option<Timestamp>,
    /// When the execution ended.
    #[serde_as(as = "Option<Rfc3339>")]
    pub ended: Option<Timestamp>,
    /// The outputs of the execution.
    pub outputs: Value,
    /// The finished steps. Listings omit them.
    pub steps: Vec<RunStep>,
    /// The most recent failed attempts.
    pub failures: Vec<RunFailure>,
    /// The id of the approval that the execution is waiting for.
    pub approval: Option<String>,
}

/// A finished step of a workflow execution.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct RunStep {
    /// The name of the step.
    pub name: String,
    /// The outcome of the step.
    pub state: StepState,
    /// When the step ended.
    #[serde_as(as = "Rfc3339")]
    pub ended: Timestamp,
    /// The output of the step, which later steps can use.
    pub output: Value,
}

/// A failed attempt to run a step.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct RunFailure {
    /// The name of the step.
    pub step: String,
    /// When the attempt failed.
    #[serde_as(as = "Rfc3339")]
    pub time: Timestamp,
    /// The error message.
    pub error: String,
}

/// A page of workflow executions.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct RunPage {
    /// The executions, newest first.
    pub runs: Vec<WorkflowRun>,
    /// The `cursor` for the next page. Absent on the last page.
    pub next: Option<String>,
}

/// The directories in which workflows may have `run` steps.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct CommandDirectories {
    /// The directories. The permission also covers everything below them.
    pub directories: Vec<String>,
}

/// List the workflows below a directory, whether or not they are enabled.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListWorkflows {
    /// The directory to search. Defaults to the root.
    pub path: Option<String>,
}

/// List the workflows that you can call as MCP tools.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct ListWorkflowTools {}

/// A workflow that an agent can start as an MCP tool.
#[derive(Clone, Debug)]
pub struct WorkflowTool {
    /// The name of the tool, such as `workflow_publish`.
    pub name: String,
    /// The path of the workflow.
    pub workflow: String,
    /// The description of the tool.
    pub description: String,
    /// The JSON Schema of the workflow's inputs.
    pub inputs: serde_json::Map<String, Value>,
}

/// Enable the current version of a workflow file. The workflow runs with the rights of your key.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct EnableWorkflow {
    /// The path of the workflow file, such as `/project/.nexus/workflows/inbox.yaml`.
    pub path: String,
    /// Fail unless the file still has this etag, so that you enable the version that you reviewed.
    pub if_match: Option<String>,
}

/// Disable a workflow, and cancel its executions.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DisableWorkflow {
    /// The path of the workflow, or its name if that is unique.
    pub workflow: String,
}

/// Allow or forbid `run` steps in the workflows of a directory.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AllowCommands {
    /// The directory. If it is omitted, nothing changes and the current list is returned.
    pub directory: Option<String>,
    /// Revoke the permission instead of granting it.
    #[serde(default)]
    pub forbid: bool,
}

/// Start a workflow manually, now or at a later time.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RunWorkflow {
    /// The path of the workflow, or its name if that is unique.
    pub workflow: String,
    /// The inputs of the workflow, as a JSON object.
    pub inputs: Option<Value>,
    /// Do not start before this time.
    #[serde_as(as = "Option<Rfc3339>")]
    pub at: Option<Timestamp>,
    /// A priority from -100 to 100 that overrides the workflow's own. In the queue, each point
    /// counts as one minute of waiting.
    pub priority: Option<i32>,
    /// An idempotency key. If a retained execution was started with the same key, that execution is
    /// returned instead.
    pub key: Option<String>,
    /// How long to wait for the execution to end, in milliseconds. At most five minutes.
    #[serde(default)]
    pub wait_ms: u64,
}

/// Simulate the current version of a workflow file, and report what it would do. Nothing is changed
/// or sent.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct TestWorkflow {
    /// The path of the workflow, or its name if that is unique.
    pub workflow: String,
    /// The commit whose change is used as the event. Defaults to the newest commit that would
    /// trigger the workflow.
    #[serde_as(as = "Option<Number>")]
    pub revision: Option<Revision>,
    /// The inputs of the workflow, as a JSON object.
    pub inputs: Option<Value>,
}

/// List workflow executions, newest first.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListRuns {
    /// Only list executions of this workflow, given by path or name.
    pub workflow: Option<String>,
    /// Only list executions in this state.
    pub state: Option<RunState>,
    /// The maximum number of executions to return. Defaults to 50; at most 1,000.
    pub limit: Option<usize>,
    /// The `next` value of the previous page. Omit it for the first page.
    pub cursor: Option<String>,
}

/// Show a workflow execution with its steps.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetRun {
    /// The id of the execution.
    pub id: u64,
    /// How long to wait for the execution to end, in milliseconds. At most five minutes.
    #[serde(default)]
    pub wait_ms: u64,
}

/// Cancel a workflow execution. The effects of its finished steps are not reverted.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CancelRun {
    /// The id of the execution.
    pub id: u64,
}

/// Delete the record of a finished workflow execution, including the outputs of its steps. The
/// effects of the steps are not reverted.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DeleteRun {
    /// The id of the execution.
    pub id: u64,
}

/// Resume a failed or cancelled workflow execution after its last finished step.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RetryRun {
    /// The id of the execution.
    pub id: u64,
}

/// A workflow execution's request for a person's approval.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Approval {
    /// The id of the request, such as `12-9f3a07c4`.
    pub id: String,
    /// The id of the execution.
    pub run: u64,
    /// The path of the workflow.
    pub workflow: String,
    /// The name of the step.
    pub step: String,
    /// What the person is asked.
    pub message: String,
    /// The users and groups who may decide, besides administrators.
    pub approvers: Vec<String>,
    /// When the execution began to wait.
    #[serde_as(as = "Rfc3339")]
    pub requested: Timestamp,
    /// When the step fails unless somebody has decided.
    #[serde_as(as = "Rfc3339")]
    pub expires: Timestamp,
    /// The paths that the approval covers, as far as you may read them. It cannot be approved once
    /// one of them has changed.
    pub files: Vec<ApprovalFile>,
}

/// A file or directory that an approval covers.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct ApprovalFile {
    /// The path.
    pub path: String,
    /// The etag that the file had when the approval was requested. Absent unless it was a regular
    /// file.
    pub etag: Option<String>,
}

/// A page of approvals.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct ApprovalPage {
    /// The approvals, beginning with that of the newest execution.
    pub approvals: Vec<Approval>,
    /// The `cursor` for the next page. Absent on the last page.
    pub next: Option<String>,
}

/// List the approvals that workflow executions are waiting for and that are addressed to you.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListApprovals {
    /// The maximum number of approvals to return. Defaults to 50; at most 1,000.
    pub limit: Option<usize>,
    /// The `next` value of the previous page. Omit it for the first page.
    pub cursor: Option<String>,
}

/// Approve or reject a step of a workflow execution. Only a person can do this.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DecideApproval {
    /// The id of the approval.
    pub id: String,
    /// Approve the step. If false, it is rejected.
    pub approve: bool,
    /// A comment of up to 1,000 bytes for the execution's record.
    pub comment: Option<String>,
}
