//! The record of a workflow execution, and the layout of all workflow state in the zone's
//! `ProgressRecords`:
//!
//! ```text
//! workflows/progress       the feed position and the next ids
//! workflows/runs/ID        an execution
//! workflows/steps/ID/NAME  a finished step of that execution
//! workflows/bodies/ID/N    a part of the large body that was posted to start that execution
//! workflows/open/ID        marks that execution as unfinished
//! workflows/approvals/ID   marks that execution as having asked for an approval
//! workflows/ended/N        finished executions, in the order in which they finished
//! workflows/purged/N       the causes of executions whose records were deleted
//! workflows/backlogs       the feed positions of workflows that had no room for more executions
//! workflows/keys/HASH      the execution that an idempotency key started
//! workflows/ticks/HASH     the last processed time of a schedule
//! workflows/walks/HASH     how far a workflow has read a directory that arrived
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use nexus_api::{RunFailure, RunState, RunStep, StepState, WorkflowRun};
use nexus_fs::{Fingerprint, Fingerprints, ProgressRecords};
use nexus_kernel::{Error, Result, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::definition::Definition;
use super::purged::{self, Origin};
use super::template::{Event, Scope};
use crate::context::{NAME_BYTES, Owner, ZoneContext, decode, ordinal, read_entry, truncated_to};
use crate::tree::Author;

pub(super) const PROGRESS: &str = "workflows/progress";
pub(super) const RUNS: &str = "workflows/runs/";
pub(super) const BODIES: &str = "workflows/bodies/";
pub(super) const APPROVALS: &str = "workflows/approvals/";
/// These two lists are written for members of an earlier release, which read them during an upgrade.
pub(super) const OPEN: &str = "workflows/open/";
pub(super) const ENDED: &str = "workflows/ended/";
/// The prefix of the session name under which an execution's changes are logged.
pub(super) const SESSION: &str = "workflow:";

pub(super) fn entry(kind: &str, number: u64) -> String {
    format!("{kind}{}", ordinal(number))
}

pub(super) fn steps_of(id: u64) -> String {
    format!("workflows/steps/{}/", ordinal(id))
}

pub(super) fn body_of(id: u64) -> String {
    format!("{BODIES}{}/", ordinal(id))
}

pub(super) fn key_entry(workflow: &str, asker: &str, key: &str) -> String {
    format!(
        "workflows/keys/{}",
        blake3::hash(format!("{workflow}\0{asker}\0{key}").as_bytes())
    )
}

pub(super) fn tick_entry(workflow: &str) -> String {
    format!("workflows/ticks/{}", blake3::hash(workflow.as_bytes()))
}

pub(super) fn walk_entry(workflow: &str) -> String {
    format!("workflows/walks/{}", blake3::hash(workflow.as_bytes()))
}

#[serde_with::skip_serializing_none]
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Run {
    pub workflow: String,
    pub owner: Owner,
    /// The id of the `EnabledRecord` under which the execution runs.
    pub enabling: String,
    /// The id of the API key that requested the execution.
    pub starter: Option<String>,
    /// The name of the entry for the execution's idempotency key.
    pub key: Option<String>,
    pub event: Value,
    pub inputs: Value,
    pub causes: Vec<String>,
    pub priority: i32,
    pub created: i64,
    /// The key of the burst of changes that the execution is collecting, if any.
    pub burst: Option<String>,
    pub group: Option<String>,
    pub state: RunState,
    pub due: Option<i64>,
    /// The time at which the execution was queued.
    pub queued: i64,
    /// The step that failed most recently, and its number of consecutive failures.
    pub tries: Option<(String, u32)>,
    pub failures: Vec<Failure>,
    pub reason: Option<String>,
    pub outputs: Value,
    /// The time at which the execution finished, and its sequence number among finished executions.
    pub ended: Option<(i64, u64)>,
    /// The size of the finished steps when the execution last stopped. Earlier versions did not
    /// record it.
    pub step_bytes: Option<u64>,
    /// For an execution that follows another of the same owner, the first workflow of that chain.
    pub charged_to: Option<String>,
    /// The size of `event.body`, if it is stored beside this record.
    pub body_bytes: Option<u64>,
    #[serde(skip)]
    pub body: Option<LoadedBody>,
    /// The approval that the execution waits for, or whose result it has yet to record.
    pub approval: Option<Box<ApprovalRequest>>,
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Question {
    pub step: String,
    pub item: Option<String>,
    pub message: String,
    pub approvers: Vec<String>,
    /// The paths that the steps after the approval use.
    #[serde(default)]
    pub paths: BTreeSet<String>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct ApprovalRequest {
    /// The execution's id and a random part, so that a decision cannot answer a later question,
    /// even after a backup was restored.
    pub id: String,
    pub question: Question,
    /// The contents that the question is about.
    #[serde(default)]
    pub files: Fingerprints,
    pub requested: i64,
    pub expires: i64,
    pub decision: Option<Decision>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Decision {
    pub approves: bool,
    pub actor: String,
    pub comment: String,
}

impl ApprovalRequest {
    /// Returns the result of the step, once the wait is over.
    pub(super) fn result(&self) -> Result<Value> {
        let Some(Decision {
            approves,
            actor,
            comment,
        }) = &self.decision
        else {
            return Err(Error::limit(
                "the approval timed out; retry the execution to ask again",
            ));
        };
        match approves {
            true => Ok(json!({ "approver": actor, "comment": comment })),
            false if comment.is_empty() => Err(Error::denied(format!("rejected by {actor}"))),
            false => Err(Error::denied(format!("rejected by {actor}: {comment}"))),
        }
    }

    pub(super) fn missing(id: &str) -> Error {
        Error::not_found(
            "no such approval is waiting for you; it may have been decided or have timed out; \
             `nexus workflows approvals` lists those that you may decide",
        )
        .with("approval", truncated_to(id, 40).escape_debug())
    }
}

/// A body that is stored beside its record, and the event that includes it.
#[derive(Clone)]
pub(super) struct LoadedBody {
    /// The text also holds the memory reservation of the event.
    pub text: Bytes,
    pub event: Arc<Event>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Failure {
    pub step: String,
    pub time: i64,
    pub error: String,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Finished {
    /// The number of steps that had finished before this one.
    pub place: usize,
    pub state: StepState,
    pub ended: i64,
    pub output: Value,
    /// Inside a `for_each`, the hash of the item for which the step was performed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub item: Option<String>,
    /// How the step changed the set of approved paths.
    #[serde(default, skip_serializing_if = "Changes::is_empty")]
    pub approved: Changes,
}

/// The new fingerprint of each path, or `None` if the approval no longer covers the path.
pub(super) type Changes = BTreeMap<String, Option<Fingerprint>>;

impl Run {
    pub(super) fn new(
        workflow: &str,
        owner: &Owner,
        event: Value,
        inputs: Value,
        now: i64,
    ) -> Self {
        Self {
            workflow: workflow.to_owned(),
            owner: owner.clone(),
            enabling: String::new(),
            starter: None,
            key: None,
            event,
            inputs,
            causes: Vec::new(),
            priority: 0,
            created: now,
            burst: None,
            group: None,
            state: RunState::Waiting,
            due: None,
            queued: now,
            tries: None,
            failures: Vec::new(),
            reason: None,
            outputs: Value::Null,
            ended: None,
            step_bytes: Some(0),
            charged_to: None,
            body_bytes: None,
            body: None,
            approval: None,
        }
    }

    pub(super) async fn get(journal: &ProgressRecords, id: u64) -> Result<Option<Self>> {
        read_entry(journal, &entry(RUNS, id)).await
    }

    /// Returns the size of all of the execution's entries, given its encoded record.
    pub(super) fn bytes(&self, record: &[u8]) -> u64 {
        let names = if self.key.is_some() { 5 } else { 2 };
        record.len() as u64
            + names * NAME_BYTES
            + self.step_bytes.unwrap_or(0)
            + self.body_bytes.unwrap_or(0)
    }

    /// Returns the approval that the execution is waiting for.
    pub(super) fn pending_approval(&self) -> Option<&ApprovalRequest> {
        self.approval
            .as_deref()
            .filter(|it| it.decision.is_none() && self.due.is_some())
    }

    /// Returns the state that users see. An execution that waits for an approval is stored as
    /// running, because it stays first in its concurrency group.
    pub(super) fn shown_state(&self) -> RunState {
        self.pending_approval()
            .map_or(self.state, |_| RunState::Waiting)
    }

    pub(super) fn missing(id: u64) -> Error {
        Error::not_found(format!(
            "execution {id} does not exist or is not visible to you; `nexus workflows \
             executions` lists the stored executions"
        ))
    }

    /// Returns the causes of this execution's changes: its own causes followed by its workflow.
    pub(super) fn chain(&self) -> Vec<String> {
        self.causes
            .iter()
            .chain([&self.workflow])
            .cloned()
            .collect()
    }

    pub(super) fn scope(&self, id: u64, of: &Definition) -> Scope {
        let mut event = self.event.clone();
        let directory = format!("{}/", of.directory.trim_end_matches('/'));
        if let Some(below) = self.event["path"]
            .as_str()
            .and_then(|path| path.strip_prefix(&directory))
        {
            event["relative_path"] = below.into();
        }
        let event = match &self.body {
            Some(body) => Arc::clone(&body.event),
            None => Arc::new(Event::new(event)),
        };
        Scope::new(
            event,
            json!({
                "inputs": self.inputs,
                "steps": {},
                "run": { "id": id, "causes": self.causes },
                "workflow": { "name": of.name(), "path": of.path, "directory": of.directory },
            }),
        )
    }

    /// Replaces a body that is not part of this record with its size.
    pub(super) fn omit_body(&mut self) {
        self.body = None;
        if let Some(bytes) = self.body_bytes.take() {
            self.event["omitted_body_bytes"] = bytes.into();
        }
    }

    pub(super) fn into_api(mut self, id: u64, steps: Vec<(String, Finished)>) -> WorkflowRun {
        match self.body.take() {
            Some(body) => self.event = body.event.json.clone(),
            None => self.omit_body(),
        }
        let step = |(name, step): (String, Finished)| RunStep {
            name,
            state: step.state,
            ended: Timestamp(step.ended),
            output: step.output,
        };
        let failure = |Failure { step, time, error }| RunFailure {
            step,
            time: Timestamp(time),
            error,
        };
        WorkflowRun {
            id,
            state: self.shown_state(),
            approval: self.pending_approval().map(|it| it.id.clone()),
            workflow: self.workflow,
            reason: self.reason,
            event: self.event,
            inputs: self.inputs,
            causes: self.causes,
            created: Timestamp(self.created),
            due: self.due.map(Timestamp),
            ended: self.ended.map(|(time, _)| Timestamp(time)),
            outputs: self.outputs,
            steps: steps.into_iter().map(step).collect(),
            failures: self.failures.into_iter().map(failure).collect(),
        }
    }
}

/// Returns an execution's finished steps, in the order in which they finished.
pub(super) async fn finished_steps(
    journal: &ProgressRecords,
    id: u64,
) -> Result<Vec<(String, Finished)>> {
    let entries = journal.all(&steps_of(id)).await?.into_iter();
    let mut steps = entries
        .map(|(name, entry)| Ok((name, decode::<Finished>(&entry)?)))
        .collect::<Result<Vec<_>>>()?;
    steps.sort_by_key(|(_, step)| step.place);
    Ok(steps)
}

/// Returns the stored size of an execution's finished steps.
pub(super) async fn measure_steps(journal: &ProgressRecords, id: u64) -> Result<u64> {
    let steps = journal.all(&steps_of(id)).await?;
    Ok(steps
        .iter()
        .map(|(_, step)| NAME_BYTES + step.len() as u64)
        .sum())
}

/// Returns the chain of workflows that caused a commit, earliest first. Any caller can choose a
/// session name, so the commit's actor must also be the execution's owner.
pub(crate) async fn causes_of(journal: &ProgressRecords, author: &Author) -> Result<Vec<String>> {
    let Some(id) = run_of(author) else {
        return Ok(Vec::new());
    };
    let origin = match Run::get(journal, id).await? {
        Some(run) => Some(Origin::of(&run)),
        None => purged::origin(journal, id).await?,
    };
    let origin = origin.filter(|origin| origin.actor == author.actor);
    Ok(origin.map(|origin| origin.chain).unwrap_or_default())
}

/// Returns the execution that an author claims to be.
pub(crate) fn run_of(author: &Author) -> Option<u64> {
    author
        .session
        .as_deref()?
        .strip_prefix(SESSION)?
        .parse()
        .ok()
}

/// Follows a change back through this zone's executions. Returns the author of the change that triggered
/// the first of them, and their number.
pub(crate) async fn trace(context: &ZoneContext, author: Author) -> Result<(Author, usize)> {
    let (journal, mut author) = (context.zone.journal(), author.at_home(&context.name));
    let length = causes_of(&journal, &author).await?.len();
    let mut next = run_of(&author);
    for _ in 0..length {
        let Some(id) = next else { break };
        let Some(Run { event, .. }) = Run::get(&journal, id).await? else {
            break;
        };
        author = Author::deserialize(&event).unwrap_or_default();
        next = event["run"]
            .as_u64()
            .or_else(|| run_of(&author).filter(|_| !author.actor.contains(":@")));
    }
    Ok((author, length))
}
