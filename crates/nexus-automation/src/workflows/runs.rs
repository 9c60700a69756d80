//! The API operations that start, inspect, cancel and retry workflow executions.
//!
//! An execution has its owner's permissions, so its steps may contain anything that the owner can
//! read. Only the owner's API key and administrators therefore see the full record. A caller who
//! only started the execution sees its outcome. [`sources`] hides data from files that the caller
//! may no longer read.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use nexus_api::{ListRuns, RunPage, RunState, RunWorkflow, WorkflowRun, WorkflowTool};
use nexus_fs::Session;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use serde_json::{Value, json};

use super::Workflows;
use super::catalog::Enabled;
use super::definition::{PRIORITIES, is_named};
use super::engine::EngineCommand;
use super::run::{Finished, RUNS, Run, finished_steps, key_entry};
use super::{bodies, sources};
use crate::causes;
use crate::context::{ListReader, administers, check_may_change, page_size};
use crate::tree::Question;

const WAIT_MAX: Duration = Duration::from_mins(5);
/// The longest tool name that agent clients accept.
const TOOL_NAME_BYTES_MAX: usize = 64;

pub(super) fn hash_of_secret(secret: &str) -> String {
    blake3::hash(secret.as_bytes()).to_string()
}

#[compile_once]
impl Workflows {
    /// Starts an execution. The caller must be allowed to read the workflow, which must have a
    /// `manual` or `tool` trigger.
    pub async fn run(&self, files: &Session, ask: RunWorkflow) -> Result<WorkflowRun> {
        check_may_change(files)?;
        let path = self.find(files, &ask.workflow).await?;
        self.context.ask(files, &path, Question::MayRead).await?;
        let enabled = self.catalog.get(&path).ok_or_else(|| {
            Error::invalid("the workflow is not enabled; enable it with `nexus workflows enable`")
                .with("path", &path)
        })?;
        let (source, who) = (&enabled.definition.source, &files.context().principal);
        if !source.on.manual && !source.on.tool {
            return Err(Error::invalid(
                "the workflow cannot be started manually; add `manual: true` under `on`",
            )
            .with("path", path));
        }
        let priority = ask.priority.unwrap_or(source.priority);
        if !PRIORITIES.contains(&priority) {
            return Err(Error::invalid("`priority` must be between -100 and 100"));
        }
        let event = json!({ "kind": "manual", "actor": who.actor() });
        let run = Run {
            starter: who.key_id.clone(),
            key: ask
                .key
                .map(|key| key_entry(&path, who.key_id.as_deref().unwrap_or_default(), &key)),
            due: ask.at.map(|time| time.0),
            priority,
            ..self.requested(&enabled, event, ask.inputs).await?
        };
        let token = Arc::new(());
        let id = self
            .engine
            .execute(EngineCommand::Start(Box::new(run), Arc::downgrade(&token)))
            .await?;
        self.get(files, id, ask.wait_ms).await
    }

    pub(super) async fn requested(
        &self,
        enabled: &Enabled,
        event: Value,
        inputs: Option<Value>,
    ) -> Result<Run> {
        enabled.files(&self.context).await?;
        enabled.run(event, inputs, self.context.now())
    }

    /// Returns an execution, after waiting up to `wait_ms` milliseconds for it to finish.
    pub async fn get(&self, files: &Session, id: u64, wait_ms: u64) -> Result<WorkflowRun> {
        let (journal, mut commits) = (self.context.zone.journal(), self.engine.commits());
        let _kept = self.engine.keep(id);
        let until = tokio::time::Instant::now() + Duration::from_millis(wait_ms).min(WAIT_MAX);
        loop {
            let (mut run, sees_all) = self.seen(files, id).await?;
            let goes_on = run.ended.is_none() && wait_ms > 0 && tokio::time::Instant::now() < until;
            if goes_on
                && !matches!(
                    tokio::time::timeout_at(until, commits.changed()).await,
                    Ok(Err(_))
                )
            {
                continue;
            }
            if run.body_bytes <= Some(bodies::ORDINARY_BYTES_MAX) {
                bodies::load(&journal, id, &mut run).await?;
            }
            let steps = match sees_all {
                true => finished_steps(&journal, id).await?,
                false => Vec::new(),
            };
            return self.shown(files, id, (run, sees_all), steps).await;
        }
    }

    /// Converts the result of [`seen`](Self::seen) to the response, omitting what the caller may
    /// not see.
    pub(super) async fn shown(
        &self,
        files: &Session,
        id: u64,
        (run, sees_all): (Run, bool),
        steps: Vec<(String, Finished)>,
    ) -> Result<WorkflowRun> {
        let is_readable = self.is_readable(files, id, &run, sees_all).await?;
        let mut result = if sees_all { run } else { redacted(run) }.into_api(id, steps);
        if !is_readable {
            sources::hide(&mut result);
        }
        Ok(result)
    }

    /// Returns whether the caller may see an execution's data. A caller who only started it needs
    /// just the permission to read the workflow.
    async fn is_readable(
        &self,
        files: &Session,
        id: u64,
        run: &Run,
        sees_all: bool,
    ) -> Result<bool> {
        if administers(files).await {
            return Ok(true);
        }
        match sees_all {
            true => sources::may_read_all(files, &self.context, id, run).await,
            false => sources::may_read_workflow(files, &self.context, run).await,
        }
    }

    /// Returns an execution that is visible to the caller, and whether the caller may see the full
    /// record.
    pub(super) async fn seen(&self, files: &Session, id: u64) -> Result<(Run, bool)> {
        let mut run = Run::get(&self.context.zone.journal(), id)
            .await?
            .ok_or_else(|| Run::missing(id))?;
        let sees_all = self
            .visibility(files, administers(files).await, &run)
            .ok_or_else(|| Run::missing(id))?;
        run.causes = causes::seen_by(&self.context, files, run.causes).await;
        Ok((run, sees_all))
    }

    fn visibility(&self, files: &Session, administers: bool, run: &Run) -> Option<bool> {
        let sees_all = administers || self.context.is(files, &run.owner);
        (sees_all || (run.starter.is_some() && run.starter == files.context().principal.key_id))
            .then_some(sees_all)
    }

    /// Lists the executions that are visible to the caller, newest first.
    pub async fn runs(&self, files: &Session, ask: ListRuns) -> Result<RunPage> {
        let (journal, size, administers) = (
            self.context.zone.journal(),
            page_size(ask.limit)?,
            administers(files).await,
        );
        let is_meant = |run: &Run| {
            let is_of = |given: &str| given == run.workflow || is_named(&run.workflow, given);
            ask.workflow.as_deref().is_none_or(is_of)
                && ask.state.is_none_or(|state| state == run.shown_state())
        };
        let mut list = ListReader::new(&journal, RUNS, ask.cursor.clone())?;
        let mut runs = Vec::new();
        while let Some((id, mut run)) = list.next::<Run>(runs.len() == size).await? {
            let sight = self.visibility(files, administers, &run);
            if let Some(sees_all) = sight.filter(|_| is_meant(&run)) {
                run.causes = causes::seen_by(&self.context, files, run.causes).await;
                runs.push(self.shown(files, id, (run, sees_all), Vec::new()).await?);
            }
        }
        let next = list.cursor;
        Ok(RunPage { runs, next })
    }

    /// Cancels an execution.
    pub async fn cancel(&self, files: &Session, id: u64) -> Result<WorkflowRun> {
        check_may_change(files)?;
        let _kept = self.engine.keep(id);
        self.seen(files, id).await?;
        self.engine
            .execute(EngineCommand::Cancel(id, files.context().principal.actor()))
            .await?;
        self.get(files, id, 0).await
    }

    /// Resumes a failed or cancelled execution, using the currently enabled definition of its
    /// workflow.
    pub async fn retry(&self, files: &Session, id: u64) -> Result<WorkflowRun> {
        check_may_change(files)?;
        let (mut run, sees_all) = self.seen(files, id).await?;
        if !sees_all {
            return Err(Error::denied(
                "only the user who enabled the workflow, or an administrator, can retry \
                 an execution; start a new one instead",
            ));
        }
        // The remaining steps could disclose data that the finished steps read.
        if !self.is_readable(files, id, &run, sees_all).await? {
            return Err(Error::denied(
                "cannot retry the execution because you may no longer read a file that it \
                 used; start a new one",
            ));
        }
        if let Some(enabled) = self.catalog.get(&run.workflow) {
            enabled.files(&self.context).await?;
        }
        let _kept = self.engine.keep(id);
        bodies::load(&self.context.zone.journal(), id, &mut run).await?;
        self.engine
            .execute(EngineCommand::Retry(id, run.body))
            .await?;
        self.get(files, id, 0).await
    }

    /// Lists the workflows that have a `tool` trigger and that the caller may start.
    pub async fn tools(&self, files: &Session) -> Vec<WorkflowTool> {
        let (mut tools, mut names) = (Vec::new(), HashSet::new());
        for enabled in self.catalog.those(|one| one.definition.source.on.tool) {
            let may = check_may_change(files).and(
                self.context
                    .ask(files, &enabled.definition.path, Question::MayRead)
                    .await,
            );
            if may.is_ok() {
                tools.push(tool(&enabled, &mut names));
            }
        }
        tools
    }
}

fn redacted(run: Run) -> Run {
    let reason = run.reason.map(|reason| match (run.state, &run.tries) {
        (RunState::Failed, Some((step, _))) => {
            format!(
                "the step `{step}` failed; the user who enabled the workflow can see the reason"
            )
        }
        _ => reason,
    });
    Run {
        reason,
        failures: Vec::new(),
        ..run
    }
}

/// Describes a workflow as a tool. If the name is already in `names`, a hash of the workflow's path
/// is appended.
fn tool(enabled: &Arc<Enabled>, names: &mut HashSet<String>) -> WorkflowTool {
    let workflow = &enabled.definition;
    let mut name = format!(
        "workflow_{}",
        workflow
            .name()
            .replace(|letter: char| !letter.is_ascii_alphanumeric(), "_")
    );
    name.truncate(TOOL_NAME_BYTES_MAX - 7);
    if !names.insert(name.clone()) {
        name = format!("{name}_{}", &hash_of_secret(&workflow.path)[..6]);
    }
    let declared = &workflow.source.inputs;
    let described = declared.iter().map(|(name, input)| {
        (name.clone(), json!({ "type": input.kind, "description": input.description.as_deref().unwrap_or(name) }))
    });
    let required = declared
        .iter()
        .filter(|(_, input)| input.default.is_none())
        .map(|(name, _)| name.as_str());
    let inputs = [
        ("type", json!("object")),
        ("properties", described.collect()),
        ("required", required.collect()),
    ];
    WorkflowTool {
        name,
        workflow: workflow.path.clone(),
        description: workflow
            .source
            .description
            .clone()
            .unwrap_or_else(|| format!("Runs the workflow {}", workflow.path)),
        inputs: inputs
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value))
            .collect(),
    }
}
