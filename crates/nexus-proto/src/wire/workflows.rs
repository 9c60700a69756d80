//! Protobuf conversions for workflows and their executions.

use super::{enumerations, messages, requests};

enumerations! {
    nexus_api::WorkflowState = WorkflowState { Disabled, Enabled, Edited, Halted } or Disabled;
    nexus_api::RunState = RunState { Waiting, Queued, Running, Succeeded, Failed, Cancelled, Refused } or Waiting;
    nexus_api::StepState = StepState { Done, Skipped, Failed, Planned } or Done;
}

messages! {
    Workflow = Workflow { path, name, state, problem, description, triggers, enabled_by, next = next_ns, address, signing_secret, warnings, }
    WorkflowTool = WorkflowTool { name, workflow, description, inputs = inputs_json, }
    WorkflowRun = WorkflowRun { id, workflow, state, reason, event = event_json, inputs = inputs_json, causes, created = created_ns, due = due_ns, ended = ended_ns, outputs = outputs_json, steps, failures, approval, }
    RunStep = RunStep { name, state, ended = ended_ns, output = output_json, }
    RunFailure = RunFailure { step, time = time_ns, error, }
    RunPage = RunPage { runs, next, }
    Approval = Approval { id, run, workflow, step, message, approvers, requested = requested_ns, expires = expires_ns, files, }
    ApprovalFile = ApprovalFile { path, etag, }
    ApprovalPage = ApprovalPage { approvals, next, }
    CommandDirectories = CommandDirectories { directories, }
}

requests! {
    ListWorkflows = ListWorkflowsRequest { path, }
    ListWorkflowTools = ListWorkflowToolsRequest { }
    EnableWorkflow = EnableWorkflowRequest { path, if_match, }
    DisableWorkflow = DisableWorkflowRequest { workflow, }
    AllowCommands = AllowCommandsRequest { directory, forbid, }
    RunWorkflow = RunWorkflowRequest { workflow, inputs = inputs_json, at = at_ns, priority, key, wait_ms, }
    TestWorkflow = TestWorkflowRequest { workflow, revision, inputs = inputs_json, }
    ListRuns = ListRunsRequest { workflow, state, limit, cursor, }
    GetRun = GetRunRequest { id, wait_ms, }
    CancelRun = CancelRunRequest { id, }
    DeleteRun = DeleteRunRequest { id, }
    RetryRun = RetryRunRequest { id, }
    ListApprovals = ListApprovalsRequest { limit, cursor, }
    DecideApproval = DecideApprovalRequest { id, approve, comment, }
}
