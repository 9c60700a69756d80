//! Performs the steps of a workflow execution, starting at the first step that the execution record
//! does not list as finished.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use nexus_api::StepState;
use nexus_fs::{Fingerprints, ProgressEdits};
use nexus_kernel::{Durability, Error, Kind, Result};
use nexus_resources::memory;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tracing::Instrument;

use super::actions::Attempt;
use super::bodies;
use super::catalog::{Catalog, Enabled};
use super::command::Sandbox;
use super::fingerprints::Approved;
use super::run::{Finished, Question, Run, SESSION};
use super::step::{Action, Step};
use super::template::{Scope, percent_encoded};
use crate::context::{ZoneContext, administers, check_depth, decode, encode, truncated_to};
use crate::plugins::Plugins;
use crate::sites::{check_not_confined, unapproved_workflow};

mod execution;
mod outward;
mod subject;

use execution::Execution;
pub(crate) use outward::OutwardSteps;

/// The maximum size of a stored step, which is below the metastore's limit for a value.
const STORED_BYTES_MAX: usize = 900 << 10;
const RUN_BYTES_MAX: usize = 2 << 20;
/// The space that a step always has, so that its error can be stored however much earlier steps
/// used.
const STORED_BYTES_MIN: usize = 8 * ERROR_BYTES_MAX;
/// A step of this size is stored even if the storage quota is used up, so that a workflow can still
/// make room or report the problem.
const SMALL_STEP_BYTES: usize = 4 << 10;
const OUTPUTS_BYTES_MAX: usize = 32 << 10;
const ERROR_BYTES_MAX: usize = 7_000;
/// A shorter line of a multi-line secret is too common to be masked on its own.
const MASKED_LINE_BYTES_MIN: usize = 8;
/// The number of one owner's executions with a large body that run at once.
const LARGE_BODIES_MAX: usize = 2;

/// Performs the steps of executions, and holds the services that steps need.
#[derive(nexus_macros::SendSync)]
pub(super) struct Runner {
    pub context: Arc<ZoneContext>,
    pub catalog: Arc<Catalog>,
    pub sandbox: Option<Arc<dyn Sandbox>>,
    pub plugins: Plugins,
    pub large_bodies: Mutex<HashMap<String, Arc<Semaphore>>>,
}

pub(super) enum Outcome {
    Succeeded(Value),
    Failed {
        step: String,
        tries: u32,
        error: String,
        again_after: Option<Duration>,
    },
    /// The execution waits for a person, for at most this long.
    Asks(Question, Fingerprints, Duration),
    /// Reading or writing the execution record failed. This does not count as a failure of the
    /// execution.
    Broken(Error),
}

impl Outcome {
    pub(super) fn of_a_panic() -> Self {
        Self::failed_at(
            "?",
            "the execution panicked; this is a bug, please report it".into(),
        )
    }

    fn with_outputs(outputs: Result<Value>, mask: &Mask) -> Self {
        let too_long = "the outputs exceed 32 KiB; write the data to a file and output its path";
        match outputs.and_then(|outputs| mask.stored(outputs)) {
            Ok(outputs) if outputs.to_string().len() <= OUTPUTS_BYTES_MAX => {
                Self::Succeeded(outputs)
            }
            Ok(_) => Self::failed_at("outputs", too_long.into()),
            Err(why) => Self::failed_at("outputs", mask.error(&why)),
        }
    }

    fn failed_at(step: &str, error: String) -> Self {
        Self::Failed {
            step: step.to_owned(),
            tries: 1,
            error,
            again_after: None,
        }
    }
}

/// The encodings of secrets that are masked before anything is stored, longest first.
#[derive(Default)]
pub(super) struct Mask(Vec<String>);

impl Mask {
    fn of(secrets: &Value) -> Self {
        let mut spellings = Vec::new();
        for secret in secrets
            .as_object()
            .into_iter()
            .flatten()
            .filter_map(|(_, secret)| secret.as_str())
        {
            let quoted = |text: &str| {
                let quoted = json!(text).to_string();
                quoted[1..quoted.len() - 1].to_owned()
            };
            // A server may echo the JSON that it received inside its own JSON, which escapes the
            // secret twice.
            spellings.extend([
                secret.to_owned(),
                percent_encoded(secret),
                quoted(secret),
                quoted(&quoted(secret)),
            ]);
            spellings.extend(
                secret
                    .lines()
                    .filter(|line| line.len() >= MASKED_LINE_BYTES_MIN)
                    .map(str::to_owned),
            );
        }
        spellings.sort_by_key(|spelling| std::cmp::Reverse(spelling.len()));
        Self(spellings)
    }

    pub(super) fn text(&self, text: &str) -> String {
        self.0
            .iter()
            .fold(text.to_owned(), |text, secret| text.replace(secret, "***"))
    }

    /// Masks the secrets in a value that will be stored. Rejects a value that is nested too deeply
    /// to be read back.
    fn stored(&self, value: Value) -> Result<Value> {
        check_depth(&value)?;
        Ok(if self.0.is_empty() {
            value
        } else {
            self.value(value)
        })
    }

    fn value(&self, value: Value) -> Value {
        match value {
            Value::String(text) => self.text(&text).into(),
            Value::Array(items) => items.into_iter().map(|item| self.value(item)).collect(),
            Value::Object(fields) => fields
                .into_iter()
                .map(|(name, field)| (self.text(&name), self.value(field)))
                .collect(),
            plain => plain,
        }
    }

    fn error(&self, error: &Error) -> String {
        truncated_to(&self.text(&error.to_string()), ERROR_BYTES_MAX).to_owned()
    }
}

/// The entry in the execution record that marks a step as finished.
pub(super) struct Entry<'a> {
    pub name: String,
    /// The step's idempotency key. It is the same for every attempt, and unique to this step of
    /// this execution.
    pub key: String,
    pub mask: &'a Mask,
    pub approved: Approved,
    place: usize,
    item: Option<String>,
    /// The number of bytes that earlier steps have left of the execution's output limit.
    room: usize,
}

impl Entry<'_> {
    pub(super) fn value(&self, state: StepState, output: Value, now: i64) -> Result<Bytes> {
        let value = encode(&Finished {
            place: self.place,
            item: self.item.clone(),
            approved: self.approved.changes.lock().clone(),
            state,
            ended: now,
            output: self.mask.stored(output)?,
        });
        match value.len() > self.room.clamp(STORED_BYTES_MIN, STORED_BYTES_MAX) {
            true => Err(Error::limit(
                "the step's output is too large; the limit is 900 KiB of JSON per step \
                 and 2 MiB per execution",
            )),
            false => Ok(value),
        }
    }
}

impl Runner {
    pub(super) async fn resume(&self, id: u64, run: Run, enabled: &Enabled) -> Outcome {
        let span = tracing::info_span!("workflow", run = id, path = run.workflow);
        let tenant = self
            .context
            .zone
            .tenant(&nexus_service_api::Principal::system());
        tenant
            .scope(self.load_and_perform(id, run, enabled))
            .instrument(span)
            .await
            .unwrap_or_else(Outcome::Broken)
    }

    fn large_bodies_of(&self, run: &Run) -> Arc<Semaphore> {
        let mut all = self.large_bodies.lock();
        let own = all.entry(run.owner.actor.clone());
        Arc::clone(own.or_insert_with(|| Arc::new(Semaphore::new(LARGE_BODIES_MAX))))
    }

    async fn load_and_perform(&self, id: u64, mut run: Run, enabled: &Enabled) -> Result<Outcome> {
        let _turn = match run.body_bytes > Some(bodies::ORDINARY_BYTES_MAX) {
            true => self.large_bodies_of(&run).acquire_owned().await.ok(),
            false => None,
        };
        let journal = self.context.zone.journal();
        // Each attempt waits 30 s for memory. A body that can never fit fails with another error.
        while let Err(error) = bodies::load(&journal, id, &mut run).await {
            if error.kind() == Kind::Unavailable {
                return Err(error);
            } else if !memory::is_exhausted(&error) {
                return Ok(Outcome::failed_at("body", error.to_string()));
            }
        }
        self.steps(id, &run, enabled).await
    }

    async fn steps(&self, id: u64, run: &Run, enabled: &Enabled) -> Result<Outcome> {
        if !enabled.await_approval(&self.context).await? {
            let why = unapproved_workflow(&self.context, &enabled.definition.path).to_string();
            return Ok(Outcome::failed_at("approval", why));
        }
        let mut scope = run.scope(id, &enabled.definition);
        let secrets = match self.secrets(enabled).await {
            Ok(secrets) => secrets,
            Err(why) => return Ok(Outcome::failed_at("secrets", why.to_string())),
        };
        let mask = Mask::of(&secrets);
        scope.set_secrets(secrets);
        let execution = Execution::load(self, (id, run), enabled, &mask, scope).await?;
        Box::pin(execution.perform()).await
    }

    fn failure(&self, run: &Run, step: &Step, name: &str, error: String) -> Outcome {
        let before = run.tries.as_ref().filter(|(failed, _)| failed == name);
        let tries = 1 + before.map_or(0, |(_, tries)| *tries);
        let pause = step.retry.as_ref().and_then(|retry| retry.pause(tries));
        Outcome::Failed {
            step: name.to_owned(),
            tries,
            error,
            again_after: pause.map(|pause| self.context.jittered(pause)),
        }
    }

    async fn secrets(&self, enabled: &Enabled) -> Result<Value> {
        let names = &enabled.definition.source.secrets;
        if !names.is_empty() && !administers(&self.context.files_of(&enabled.how.owner)?).await {
            return Err(Error::denied(
                "the user who enabled the workflow is no longer an administrator, so it \
                 cannot use secrets",
            ));
        }
        if enabled.how.needs_approval(&self.context) {
            // They stay at the sites that perform the outward steps.
            return Ok(json!({}));
        }
        names
            .iter()
            .map(|name| Ok((name.clone(), Value::from(self.context.vault.reveal(name)?))))
            .collect()
    }

    async fn attempt(
        &self,
        id: u64,
        enabled: &Enabled,
        step: &Step,
        scope: &Scope,
        entry: &Entry<'_>,
    ) -> Result<(StepState, Value)> {
        let workflow = &enabled.definition;
        let files = self.context.files_of(&enabled.how.owner)?;
        // These steps may have another program act on any of the approved files.
        if matches!(
            step.action,
            Action::Http(_) | Action::Mcp(_) | Action::Task(_)
        ) {
            let attempt = Attempt {
                recorded: Some((self, entry)),
                ..Attempt::unrecorded(&self.context, workflow, &files, scope)
            };
            Box::pin(attempt.check_approved("/")).await?;
        }
        if step.is_outward() && enabled.how.needs_approval(&self.context) {
            let output = Box::pin(self.delegate(enabled, step, scope, entry)).await?;
            return Ok((StepState::Done, output));
        }
        if matches!(step.action, Action::Run(_)) {
            check_not_confined(&self.context, "`run` steps")?;
        }
        // Steps do not pass the dispatcher, which stops writes for a change of mode.
        let _admitted = match step.is_outward() {
            true => None,
            false => Some(self.context.sites().admit_write().await?),
        };
        // The operation log shows the program name to everyone who can see the change, and some of
        // them may not be allowed to see the workflow's file.
        let is_restricted = match self.context.is_mounted(&files, &workflow.path).await? {
            true => {
                self.context
                    .is_restricted_within(&files, &workflow.path, "/")
                    .await
            }
            false => files.is_restricted(&workflow.path).await,
        };
        let program = match is_restricted {
            Ok(false) => workflow.name(),
            _ => "workflow",
        };
        let files = files.acting_for(Some(format!("{SESSION}{id}").into()), Some(program.into()));
        let attempt = Attempt {
            recorded: Some((self, entry)),
            ..Attempt::unrecorded(&self.context, workflow, &files, scope)
        };
        Ok((StepState::Done, attempt.perform(step).await?))
    }

    /// Encodes the result of a step. Fails if it does not fit in the zone's storage quota.
    async fn storable(
        &self,
        entry: &Entry<'_>,
        attempt: Result<(StepState, Value)>,
    ) -> Result<Bytes> {
        let (state, output) = attempt?;
        let value = entry.value(state, output, self.context.now())?;
        if state == StepState::Done && value.len() > SMALL_STEP_BYTES {
            self.context.zone.check_storage(value.len() as u64).await?;
        }
        Ok(value)
    }

    /// Returns a step's entry in the execution record, storing it first unless the step's own
    /// commit already did. Such a commit counts as success even if the attempt failed afterwards.
    async fn note(
        &self,
        entry: &Entry<'_>,
        attempt: Result<(StepState, Value)>,
    ) -> Result<Result<Finished>> {
        let journal = self.context.zone.journal();
        let value = match journal.get(&entry.name).await? {
            Some(value) => value,
            None => match self.storable(entry, attempt).await {
                Ok(value) => {
                    let mut edits = ProgressEdits::default();
                    edits.put(&entry.name, value.clone());
                    journal.commit(edits, Durability::Sync).await?;
                    value
                }
                Err(failed) => return Ok(Err(failed)),
            },
        };
        decode(&value).map(Ok)
    }
}
