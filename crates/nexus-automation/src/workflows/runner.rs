//! The steps of a run, from the first that the journal does not have.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use nexus_api::StepState;
use nexus_fs::JournalEdits;
use nexus_kernel::{Durability, Error, Result};
use serde_json::{Value, json};
use tracing::Instrument;

use super::actions::{Attempt, Sandbox};
use super::catalog::{Catalog, Enabled};
use super::run::{Finished, Run, SESSION, finished_steps, steps_of};
use super::step::Step;
use super::template::{Scope, map_texts, percent_encoded};
use crate::ground::{Ground, administers, beginning, decode, encode};

/// Of a step as it is stored, below the metastore's limit for a value.
const STORED_BYTES_MAX: usize = 900 << 10;
const OUTPUTS_BYTES_MAX: usize = 32 << 10;
const ERROR_BYTES_MAX: usize = 2_000;
/// A line of a secret that is shorter is too common to be masked by itself.
const MASKED_LINE_BYTES_MIN: usize = 8;

/// What runs are done with.
pub(super) struct Workshop {
    pub ground: Arc<Ground>,
    pub catalog: Arc<Catalog>,
    pub sandbox: Option<Arc<dyn Sandbox>>,
}

pub(super) enum Outcome {
    Succeeded(Value),
    Failed {
        step: String,
        tries: u32,
        error: String,
        again_after: Option<Duration>,
    },
    /// The journal fails, which is no fault of the run.
    Broken(Error),
}

impl Outcome {
    pub(super) fn of_a_panic() -> Self {
        Self::failed_at(
            "?",
            "the node failed at this, which is a bug; please report it".into(),
        )
    }

    fn with_outputs(outputs: Result<Value>, mask: &Mask) -> Self {
        let too_long = "they have more than 32 KiB; write them to a file, and answer its path";
        match outputs.and_then(|outputs| mask.value(outputs)) {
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

/// The spellings of secrets that nothing stored may have, the longest first.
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
            let quoted = json!(secret).to_string();
            spellings.extend([
                secret.to_owned(),
                percent_encoded(secret),
                quoted[1..quoted.len() - 1].to_owned(),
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

    fn value(&self, value: Value) -> Result<Value> {
        match self.0.is_empty() {
            true => Ok(value),
            false => map_texts(&value, &|text| Ok(self.text(text).into())),
        }
    }

    fn error(&self, error: &Error) -> String {
        beginning(&self.text(&error.to_string()), ERROR_BYTES_MAX).to_owned()
    }
}

/// Where a step is noted as finished.
pub(super) struct Entry<'a> {
    pub name: String,
    /// The same at each attempt, and at no other step anywhere.
    pub key: String,
    pub mask: &'a Mask,
    place: usize,
}

impl Entry<'_> {
    pub(super) fn value(&self, state: StepState, output: Value, now: i64) -> Result<Bytes> {
        let value = encode(&Finished {
            place: self.place,
            state,
            ended: now,
            output: self.mask.value(output)?,
        });
        match value.len() > STORED_BYTES_MAX {
            true => Err(Error::limit(
                "its output has more than 900 KiB as JSON; ask for less",
            )),
            false => Ok(value),
        }
    }
}

impl Workshop {
    pub(super) async fn go_on(&self, id: u64, run: &Run, enabled: &Enabled) -> Outcome {
        let span = tracing::info_span!("workflow", run = id, path = run.workflow);
        self.steps(id, run, enabled)
            .instrument(span)
            .await
            .unwrap_or_else(Outcome::Broken)
    }

    async fn steps(&self, id: u64, run: &Run, enabled: &Enabled) -> Result<Outcome> {
        let source = &enabled.definition.source;
        let mut scope = run.scope(id, &enabled.definition);
        scope.0["secrets"] = match self.secrets(enabled).await {
            Ok(secrets) => secrets,
            Err(why) => return Ok(Outcome::failed_at("secrets", why.to_string())),
        };
        let mask = Mask::of(&scope.0["secrets"]);
        for (name, finished) in finished_steps(&self.ground.zone.journal(), id).await? {
            scope.0["steps"][name] = finished.output;
        }
        for (place, step) in source.steps.iter().enumerate() {
            if scope.0["steps"].get(&step.name).is_some() {
                continue;
            }
            let name = steps_of(id) + &step.name;
            let key =
                blake3::hash(format!("{} {name} {}", self.ground.name, run.created).as_bytes())
                    .to_hex()[..32]
                    .to_owned();
            let entry = Entry {
                name,
                key,
                mask: &mask,
                place,
            };
            let attempt = self.attempt(id, enabled, step, &scope, &entry);
            let attempt = attempt
                .instrument(tracing::info_span!("step", name = step.name))
                .await;
            let error = match self.note(&entry, attempt).await? {
                Ok(output) => {
                    scope.0["steps"][&step.name] = output;
                    continue;
                }
                Err(error) => mask.error(&error),
            };
            let tries = 1 + run
                .tries
                .as_ref()
                .filter(|(failed, _)| *failed == step.name)
                .map_or(0, |(_, tries)| *tries);
            let again_after = step
                .retry
                .as_ref()
                .and_then(|retry| retry.pause(tries))
                .map(|pause| self.ground.jittered(pause));
            if again_after.is_some() || !step.continue_on_error {
                return Ok(Outcome::Failed {
                    step: step.name.clone(),
                    tries,
                    error,
                    again_after,
                });
            }
            scope.0["steps"][&step.name] = self
                .note(&entry, Ok((StepState::Failed, json!({ "error": error }))))
                .await??;
        }
        Ok(Outcome::with_outputs(
            scope.fill(&json!(source.outputs)),
            &mask,
        ))
    }

    async fn secrets(&self, enabled: &Enabled) -> Result<Value> {
        let names = &enabled.definition.source.secrets;
        if !names.is_empty() && !administers(&self.ground.files_of(&enabled.how.owner)?).await {
            return Err(Error::denied(
                "whoever enabled the workflow is an administrator no more",
            ));
        }
        names
            .iter()
            .map(|name| Ok((name.clone(), Value::from(self.ground.vault.reveal(name)?))))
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
        if !step
            .condition
            .as_ref()
            .map_or(Ok(true), |condition| condition.holds(scope))?
        {
            return Ok((StepState::Skipped, json!({})));
        }
        let workflow = &enabled.definition;
        let files = self.ground.files_of(&enabled.how.owner)?;
        let files = files.acting_for(
            Some(format!("{SESSION}{id}").into()),
            Some(workflow.name().into()),
        );
        let attempt = Attempt {
            recorded: Some((self, entry)),
            ..Attempt::unrecorded(&self.ground, workflow, &files, scope)
        };
        Ok((StepState::Done, attempt.perform(step).await?))
    }

    /// The output of a step as the journal has it, where it is put unless the step's own commit did that. Such a commit counts
    /// even if the attempt has failed after it.
    async fn note(
        &self,
        entry: &Entry<'_>,
        attempt: Result<(StepState, Value)>,
    ) -> Result<Result<Value>> {
        let journal = self.ground.zone.journal();
        let value = match journal.get(&entry.name).await? {
            Some(value) => value,
            None => match attempt
                .and_then(|(state, output)| entry.value(state, output, self.ground.now()))
            {
                Ok(value) => {
                    let mut edits = JournalEdits::default();
                    edits.put(&entry.name, value.clone());
                    journal.commit(edits, Durability::Sync).await?;
                    value
                }
                Err(failed) => return Ok(Err(failed)),
            },
        };
        Ok(Ok(decode::<Finished>(&value)?.output))
    }
}
