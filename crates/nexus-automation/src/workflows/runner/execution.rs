//! The control flow of an execution: the order of its steps, repetition, approvals and failures.
//!
//! An execution has no stored position. Each time that it resumes, it starts at its first step, and
//! takes the results of finished steps from their records.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use nexus_api::StepState;
use nexus_fs::Fingerprints;
use nexus_kernel::{Error, Result};
use serde_json::{Value, json};
use tracing::Instrument;

use super::subject::{Subject, parsed_for_approval};
use super::{Entry, Mask, Outcome, RUN_BYTES_MAX, Runner};
use crate::context::encode;
use crate::workflows::catalog::Enabled;
use crate::workflows::fingerprints::{Approved, fingerprint};
use crate::workflows::run::{Finished, Question, Run, finished_steps, steps_of};
use crate::workflows::step::{Action, Approval, ForEach, Step};
use crate::workflows::template::Scope;

const MESSAGE_BYTES_MAX: usize = 4 << 10;

/// The outcome with which the execution stops, or `None` if it continues.
type Stop = Option<Outcome>;

/// The state of an approval that has neither been rejected nor timed out.
enum Answer {
    Awaited(Outcome),
    Approved(Value),
}

pub(super) struct Execution<'a> {
    runner: &'a Runner,
    id: u64,
    run: &'a Run,
    enabled: &'a Enabled,
    mask: &'a Mask,
    scope: Scope,
    /// The outputs of the finished steps, by their recorded names.
    finished: HashMap<String, Value>,
    /// The hash of the current item of a `for_each`, and that of each step from an earlier attempt.
    item: Option<String>,
    earlier_items: HashMap<String, String>,
    /// The contents that approvals cover, where the finished steps have left them.
    approved: Arc<Fingerprints>,
    /// The bytes that are left for further outputs.
    room: usize,
}

impl<'a> Execution<'a> {
    pub(super) async fn load(
        runner: &'a Runner,
        (id, run): (u64, &'a Run),
        enabled: &'a Enabled,
        mask: &'a Mask,
        scope: Scope,
    ) -> Result<Self> {
        let mut execution = Self {
            runner,
            id,
            run,
            enabled,
            mask,
            scope,
            finished: HashMap::new(),
            item: None,
            earlier_items: HashMap::new(),
            approved: Arc::default(),
            room: RUN_BYTES_MAX,
        };
        for (name, step) in finished_steps(&runner.context.zone.journal(), id).await? {
            execution
                .earlier_items
                .extend(step.item.clone().map(|item| (name.clone(), item)));
            execution.remember(name, step);
        }
        Ok(execution)
    }

    fn remember(&mut self, name: String, step: Finished) {
        self.room = self.room.saturating_sub(encode(&step.output).len());
        self.finished.insert(name, step.output);
        for (path, fingerprint) in step.approved {
            let approved = Arc::make_mut(&mut self.approved);
            match fingerprint {
                Some(fingerprint) => approved.insert(path, fingerprint),
                None => approved.remove(&path),
            };
        }
    }

    pub(super) async fn perform(mut self) -> Result<Outcome> {
        let source = &self.enabled.definition.source;
        for step in &source.steps {
            let stop = match &step.action {
                _ if self.finished.contains_key(&step.name) => None,
                Action::ForEach(each) => self.repeat(step, each).await?,
                _ => self.single(step, &step.name).await?,
            };
            if let Some(outcome) = stop {
                return Ok(outcome);
            }
            self.publish(step, &step.name);
        }
        Ok(Outcome::with_outputs(
            self.scope.fill(&json!(source.outputs)),
            self.mask,
        ))
    }

    /// Makes a finished step's output available to expressions. The `results` of a `for_each` are
    /// collected from the records of its inner steps, so that they are stored only once.
    fn publish(&mut self, step: &Step, name: &str) {
        let mut output = self.finished[name].clone();
        if let (Action::ForEach(each), Some(count)) = (&step.action, output["count"].as_u64()) {
            let of_item = |index| {
                let outputs = each.steps.iter().filter_map(|inner| {
                    let output = self.finished.get(&step.name_of_inner(index, inner))?;
                    Some((inner.name.clone(), output.clone()))
                });
                outputs.collect::<Value>()
            };
            output["results"] = (0..count as usize).map(of_item).collect();
        }
        self.scope.finish_step(&step.name, output);
    }

    async fn single(&mut self, step: &Step, name: &str) -> Result<Stop> {
        let mut entry = self.entry(name);
        let attempt = match (step.applies(&self.scope), &step.action) {
            (Ok(true), Action::Approval(approval)) => {
                match Box::pin(self.ask(step, approval, name, &entry)).await {
                    Ok(Answer::Awaited(outcome)) => return Ok(Some(outcome)),
                    Ok(Answer::Approved(output)) => Ok((StepState::Done, output)),
                    Err(error) => Err(error),
                }
            }
            (Ok(true), _) => match Box::pin(self.bind_parsed(step, &mut entry.approved)).await {
                Ok(()) => {
                    let span = tracing::info_span!("step", name);
                    let attempt =
                        self.runner
                            .attempt(self.id, self.enabled, step, &self.scope, &entry);
                    attempt.instrument(span).await
                }
                Err(error) => Err(error),
            },
            (applies, _) => applies.map(|_| (StepState::Skipped, json!({}))),
        };
        self.conclude(step, name, &entry, attempt).await
    }

    /// Binds the next approval to the content that a step parses. Otherwise the person could be shown
    /// the text, or a summary, of another content than the one that they approve.
    async fn bind_parsed(&self, step: &Step, approved: &mut Approved) -> Result<()> {
        let workflow = &self.enabled.definition;
        let path = parsed_for_approval(step, workflow, &self.scope, self.finished.values());
        // A path with a secret must not be stored. The approval refuses it.
        let path = path.filter(|it| !self.approved.contains_key(it) && self.mask.text(it) == *it);
        let Some(path) = path else {
            return Ok(());
        };
        let context = &*self.runner.context;
        let owner = context
            .files_of(&self.enabled.how.owner)?
            .distrusting_links();
        let present = fingerprint(context, &owner, &path).await?;
        Arc::make_mut(&mut approved.files).insert(path.clone(), present.clone());
        approved.changes.get_mut().insert(path, Some(present));
        Ok(())
    }

    async fn ask(
        &self,
        step: &Step,
        approval: &Approval,
        name: &str,
        entry: &Entry<'_>,
    ) -> Result<Answer> {
        let workflow = &self.enabled.definition;
        let subject = Subject::of(step, workflow, &self.scope, self.finished.values())?;
        let question = self.question(approval, name, subject.used.clone())?;
        // The workflow may have been enabled again with another question.
        if let Some(asked) = self
            .run
            .approval
            .as_ref()
            .filter(|it| it.question == question)
        {
            let output = asked.result()?;
            let files = asked.files.clone().into_iter();
            *entry.approved.changes.lock() = files.map(|(path, it)| (path, Some(it))).collect();
            return Ok(Answer::Approved(output));
        }
        let context = &*self.runner.context;
        let owner = context
            .files_of(&self.enabled.how.owner)?
            .distrusting_links();
        let files = subject
            .fingerprints((context, &owner), &question, &self.approved, self.mask)
            .await?;
        Ok(Answer::Awaited(Outcome::Asks(
            question,
            files,
            step.timeout,
        )))
    }

    fn question(
        &self,
        approval: &Approval,
        name: &str,
        paths: BTreeSet<String>,
    ) -> Result<Question> {
        let message = self.mask.text(&approval.message.text(&self.scope)?);
        if message.len() > MESSAGE_BYTES_MAX {
            return Err(Error::limit(
                "the message exceeds 4 KiB; write the details to a file and name its path",
            ));
        }
        let mut approvers = approval.approvers.clone();
        if approvers.is_empty() && self.run.owner.actor.starts_with("user:") {
            approvers.push(self.run.owner.actor.clone());
        }
        Ok(Question {
            step: name.to_owned(),
            item: self.item.clone(),
            message,
            approvers,
            paths,
        })
    }

    async fn repeat(&mut self, step: &Step, each: &ForEach) -> Result<Stop> {
        let items = step
            .applies(&self.scope)
            .and_then(|applies| applies.then(|| each.items(&self.scope)).transpose());
        let Ok(Some(items)) = items else {
            let attempt = items.map(|_| (StepState::Skipped, json!({})));
            let entry = self.entry(&step.name);
            return self.conclude(step, &step.name, &entry, attempt).await;
        };
        let done = Ok((StepState::Done, json!({ "count": items.len() })));
        for (index, item) in items.into_iter().enumerate() {
            let hash = blake3::hash(self.mask.text(&item.to_string()).as_bytes());
            self.item = Some(hash.to_hex()[..32].to_owned());
            self.scope.begin_item(index, item);
            let stop = self.item(step, index).await?;
            self.item = None;
            self.scope
                .end_item(each.steps.iter().map(|inner| &inner.name));
            if let Some(outcome) = stop {
                return self.stop_or_continue(step, &step.name, outcome).await;
            }
        }
        let entry = self.entry(&step.name);
        self.conclude(step, &step.name, &entry, done).await
    }

    async fn item(&mut self, step: &Step, index: usize) -> Result<Stop> {
        for inner in step.inner() {
            let name = step.name_of_inner(index, inner);
            if self
                .earlier_items
                .get(&name)
                .is_some_and(|item| Some(item) != self.item.as_ref())
            {
                let error = "the list has changed, and this step was performed for another item; \
                             start a new execution";
                return Ok(Some(Outcome::failed_at(&name, error.into())));
            }
            if !self.finished.contains_key(&name) {
                // Every step may store a small output, which adds up over many items.
                if self.room == 0 {
                    let error = "the results of the execution exceed 2 MiB; use a shorter list";
                    return Ok(Some(Outcome::failed_at(&name, error.into())));
                }
                if let Some(outcome) = self.single(inner, &name).await? {
                    return Ok(Some(outcome));
                }
            }
            self.publish(inner, &name);
        }
        Ok(None)
    }

    /// Records the result of an attempt, unless it is a failure that stops the execution.
    async fn conclude(
        &mut self,
        step: &Step,
        name: &str,
        entry: &Entry<'_>,
        attempt: Result<(StepState, Value)>,
    ) -> Result<Stop> {
        match self.runner.note(entry, attempt).await? {
            Ok(finished) => {
                self.remember(name.to_owned(), finished);
                Ok(None)
            }
            Err(error) => {
                let failure = self
                    .runner
                    .failure(self.run, step, name, self.mask.error(&error));
                self.stop_or_continue(step, name, failure).await
            }
        }
    }

    async fn stop_or_continue(
        &mut self,
        step: &Step,
        name: &str,
        outcome: Outcome,
    ) -> Result<Stop> {
        match outcome {
            Outcome::Failed {
                error,
                again_after: None,
                ..
            } if step.continue_on_error => {
                let failed = Ok((StepState::Failed, json!({ "error": error })));
                let finished = self.runner.note(&self.entry(name), failed).await??;
                self.remember(name.to_owned(), finished);
                Ok(None)
            }
            outcome => Ok(Some(outcome)),
        }
    }

    fn entry(&self, name: &str) -> Entry<'a> {
        let name = steps_of(self.id) + name;
        let key = format!("{} {name} {}", self.runner.context.name, self.run.created);
        Entry {
            name,
            key: blake3::hash(key.as_bytes()).to_hex()[..32].to_owned(),
            mask: self.mask,
            approved: Approved {
                files: Arc::clone(&self.approved),
                ..Approved::default()
            },
            item: self.item.clone(),
            place: self.finished.len(),
            room: self.room,
        }
    }
}
