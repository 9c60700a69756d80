//! Exposes workflows as MCP tools, and runs them when they are called.

use nexus_api::WorkflowTool;
use nexus_kernel::{Error, Result};
use rmcp::model::{CallToolResult, JsonObject, Tool};
use serde_json::json;

use crate::answer::Answer;
use crate::operations::{ask, text};
use crate::tools::Call;

/// How long a call waits for the workflow to finish. MCP clients time out a tool call after one
/// minute.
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
        ("succeeded", _) => format!("execution {id} succeeded\n{}", run["outputs"]),
        ("waiting", "") if run["approval"].is_string() => format!(
            "execution {id} is waiting for a person to decide approval {}; to get its result \
             later, use call_operation get_workflow_run with this id",
            text(&run, "approval")
        ),
        (state, "") => format!(
            "execution {id} is {state}; to get its result, use call_operation \
             get_workflow_run with this id"
        ),
        (state, reason) => return Err(Error::invalid(format!("execution {id} {state}: {reason}"))),
    };
    Ok(Answer::Text(report).into())
}
