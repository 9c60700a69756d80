//! Workflows that offer themselves as tools.

use nexus_api::WorkflowTool;
use nexus_kernel::{Error, Result};
use rmcp::model::{CallToolResult, JsonObject, Tool};
use serde_json::json;

use crate::answer::Answer;
use crate::operations::{ask, text};
use crate::tools::Call;

/// Programs of agents give a tool a minute.
const WAIT_MS: u64 = 50_000;

pub(crate) fn described(tool: WorkflowTool) -> Tool {
    Tool::new(tool.name, tool.description, tool.inputs)
}

pub(crate) async fn run(
    call: &Call<'_>,
    tool: WorkflowTool,
    inputs: JsonObject,
) -> Result<CallToolResult> {
    let request = json!({ "workflow": tool.workflow, "inputs": inputs, "wait_ms": WAIT_MS });
    let run = ask(call, "run_workflow", request).await?;
    let id = &run["id"];
    let report = match (text(&run, "state"), text(&run, "reason")) {
        ("succeeded", _) => format!("run {id} succeeded\n{}", run["outputs"]),
        (state, "") => format!(
            "run {id} is {state}; call_operation get_workflow_run with its id tells its end"
        ),
        (state, reason) => return Err(Error::invalid(format!("run {id} {state}: {reason}"))),
    };
    Ok(Answer::Text(report).into())
}
