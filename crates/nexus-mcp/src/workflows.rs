//! Workflows that offer themselves as tools.

use nexus_kernel::{Error, Result};
use rmcp::model::{JsonObject, Tool};
use serde_json::json;

use crate::answer::Answer;
use crate::operations::{ask, text};
use crate::tools::Call;

/// Programs of agents give a tool a minute.
const WAIT_MS: u64 = 50_000;

/// A workflow that an agent may start.
#[derive(Clone, Debug)]
pub struct WorkflowTool {
    /// What the tool is called.
    pub name: String,
    /// The path of the workflow.
    pub workflow: String,
    /// What it is for.
    pub description: String,
    /// The JSON Schema of its inputs.
    pub inputs: JsonObject,
}

impl WorkflowTool {
    pub(crate) fn described(self) -> Tool {
        Tool::new(self.name, self.description, self.inputs)
    }

    pub(crate) async fn run(&self, call: &Call<'_>, inputs: JsonObject) -> Result<Answer> {
        let run = ask(
            call,
            "run_workflow",
            json!({ "workflow": self.workflow, "inputs": inputs, "wait_ms": WAIT_MS }),
        )
        .await?;
        let id = &run["id"];
        match (text(&run, "state"), text(&run, "reason")) {
            ("succeeded", _) => Ok(Answer::Text(format!(
                "run {id} succeeded\n{}",
                run["outputs"]
            ))),
            (state, "") => Ok(Answer::Text(format!(
                "run {id} is {state}; call_operation get_workflow_run with its id tells its end"
            ))),
            (state, reason) => Err(Error::invalid(format!("run {id} {state}: {reason}"))),
        }
    }
}
