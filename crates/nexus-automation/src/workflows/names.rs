//! Finds unknown names in a workflow's templates and conditions before it runs.
//!
//! A workflow that is already enabled is not checked again, so that it keeps running.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use nexus_kernel::{Error, Result};
use serde_json::{Value, json};

use super::condition::Condition;
use super::definition::Definition;
use super::references::{Reference, References};
use super::step::{Action, Step, with_inner};
use super::template::{self, map_texts};
use crate::yaml::unknown;

const OF_A_CHANGE: [&str; 16] = [
    "path",
    "old_path",
    "relative_path",
    "directory",
    "restricted",
    "name",
    "stem",
    "extension",
    "size",
    "version",
    "etag",
    "revision",
    "time",
    "actor",
    "on_behalf_of",
    "session",
];
const OF_A_BURST: [&str; 3] = ["count", "first_revision", "paths"];
const OF_A_REVIEW: [&str; 2] = ["proposal", "paths"];

/// Rejects names that can never be defined, and returns warnings for names that may be undefined.
/// The fields of `event` depend on the trigger, so they only cause warnings.
pub(super) fn check(workflow: &Definition) -> Result<Vec<String>> {
    let (source, warnings) = (&workflow.source, RefCell::default());
    let mut place = ExpressionSite {
        workflow,
        label: "`if` or `concurrency`".into(),
        earlier: None,
        in_loop: None,
        is_conditional: false,
        warnings: &warnings,
    };
    place.check_condition(source.condition.as_ref())?;
    place.check_templates(&json!(source.concurrency.as_ref().map(|it| &it.group)))?;
    for (at, step) in source.steps.iter().enumerate() {
        place.earlier = Some(&source.steps[..at]);
        place.check_step(step, source.condition.is_some())?;
        let is_conditional = place.is_conditional;
        for (at, inner) in step.inner().iter().enumerate() {
            place.in_loop = Some(&step.inner()[..at]);
            place.check_step(inner, is_conditional)?;
        }
        place.in_loop = None;
    }
    (place.label, place.earlier) = ("`outputs`".into(), Some(&source.steps[..]));
    place.is_conditional = source.condition.is_some();
    place.check_templates(&json!(source.outputs))?;
    Ok(warnings.take().into_iter().collect())
}

/// Returns whether a step's templates use a field of `event`, or the event as a whole.
pub(super) fn steps_use(workflow: &Definition, field: &str) -> bool {
    let is_use = |Reference { path, .. }: &Reference| {
        path[0] == "event" && path.get(1).is_none_or(|it| it == field)
    };
    let is_used = Cell::new(false);
    let note = |text: &str| {
        is_used.set(is_used.get() || References::of_template(text).names.iter().any(is_use));
        Ok(Value::Null)
    };
    let templates: Value = with_inner(&workflow.source.steps)
        .map(templates_of)
        .collect();
    map_texts(&templates, &note).is_err() || is_used.get()
}

/// Returns a value whose strings are the templates of a step.
fn templates_of(step: &Step) -> Value {
    match &step.action {
        Action::Run(run) => json!(run.env),
        action => json!(action),
    }
}

/// A part of a workflow that contains expressions.
struct ExpressionSite<'w> {
    workflow: &'w Definition,
    label: String,
    /// The steps that have finished when this part is evaluated, or `None` if it is evaluated
    /// before the execution starts.
    earlier: Option<&'w [Step]>,
    /// Inside a `for_each`, the steps that have finished for the current item.
    in_loop: Option<&'w [Step]>,
    /// Whether a condition may prevent some triggers from reaching this part.
    is_conditional: bool,
    warnings: &'w RefCell<BTreeSet<String>>,
}

impl ExpressionSite<'_> {
    fn check_step(&mut self, step: &Step, is_conditional: bool) -> Result<()> {
        self.label = format!("the step `{}`", step.name);
        self.is_conditional = is_conditional || step.condition.is_some();
        self.check_condition(step.condition.as_ref())?;
        self.check_templates(&templates_of(step))
    }

    fn check_condition(&self, condition: Option<&Condition>) -> Result<()> {
        condition.map_or(Ok(()), |it| self.check(&it.references(), true))
    }

    fn check_templates(&self, texts: &Value) -> Result<()> {
        let check = |text: &str| {
            self.check(&References::of_template(text), self.is_conditional)?;
            Ok(Value::Null)
        };
        map_texts(texts, &check).map(drop)
    }

    fn check(&self, used: &References, is_conditional: bool) -> Result<()> {
        let label = &self.label;
        if let Some((kind, name)) = template::first_unknown(used) {
            return Err(Error::invalid(format!(
                "{label} uses the unknown {kind} `{name}`; check its spelling"
            )));
        }
        for Reference { path, .. } in &used.names {
            let is_optional = |length: usize| {
                let mut all = used.names.iter();
                all.any(|other| other.is_optional && other.path == path[..length])
            };
            if let Some((at, known)) = self.first_unknown(path) {
                let within = match at {
                    0 => String::new(),
                    _ => format!("`{}` has ", path[..at].join(".")),
                };
                let problem = format!("{label}: {within}no name {}", unknown(&path[at], known));
                if !is_optional(at + 1) && path[0] != "event" {
                    return Err(Error::invalid(problem));
                }
                self.warnings.borrow_mut().insert(problem);
            } else if let [root, field, ..] = &path[..]
                && root == "event"
                && !is_conditional
                && !is_optional(2)
            {
                self.check_every_trigger_has(field);
            }
        }
        Ok(())
    }

    fn check_every_trigger_has(&self, field: &str) {
        let mut triggers = self.workflow.triggers().into_iter();
        if let Some(trigger) = triggers.find(|it| !self.fields_of_event(it).contains(&field)) {
            self.warnings.borrow_mut().insert(format!(
                "{} fails in an execution triggered by `{trigger}`, which has no \
                 `event.{field}`; add a `default` filter",
                self.label
            ));
        }
    }

    /// Returns the index of the first unknown component of `path`, and the names that are valid
    /// there.
    fn first_unknown(&self, path: &[String]) -> Option<(usize, Vec<&str>)> {
        let path: Vec<_> = path.iter().map(String::as_str).collect();
        (0..path.len()).find_map(|at| {
            let known = self.names_in(&path[..at])?;
            (!known.contains(&path[at])).then_some((at, known))
        })
    }

    /// Returns the field names under `path`, or `None` if they are known only at execution time.
    fn names_in(&self, path: &[&str]) -> Option<Vec<&str>> {
        let source = &self.workflow.source;
        let mut steps = self.earlier.into_iter().chain(self.in_loop).flatten();
        Some(match path {
            [] => ["event", "inputs", "steps", "run", "workflow"]
                .into_iter()
                .chain(self.earlier.map(|_| "secrets"))
                .chain(self.in_loop.into_iter().flat_map(|_| ["item", "index"]))
                .collect(),
            ["event"] => {
                let triggers = self.workflow.triggers().into_iter();
                let all = triggers.flat_map(|trigger| self.fields_of_event(trigger));
                all.collect::<BTreeSet<_>>().into_iter().collect()
            }
            ["inputs"] => source.inputs.keys().map(String::as_str).collect(),
            ["secrets"] => source.secrets.iter().map(String::as_str).collect(),
            ["run"] => vec!["id", "causes"],
            ["workflow"] => vec!["name", "path", "directory"],
            ["steps"] => steps.map(|step| step.name.as_str()).collect(),
            ["steps", name] => {
                let step = steps.find(|step| step.name == *name)?;
                [fields_of_output(&step.action)?, &["error"]].concat()
            }
            _ => return None,
        })
    }

    fn fields_of_event(&self, trigger: &str) -> Vec<&'static str> {
        let files = &self.workflow.source.on.files;
        let fields: &[&str] = match trigger {
            "files" => &OF_A_CHANGE,
            "cron" | "every" => &["time"],
            "webhook" => &["body", "type", "delivery"],
            "after" => &["workflow", "run", "state", "outputs", "reason"],
            _ => &["actor"],
        };
        let is_burst = trigger == "files" && files.debounce.or(files.settle).is_some();
        let of_burst: &[&str] = if is_burst { &OF_A_BURST } else { &[] };
        let is_review = trigger == "files" && self.workflow.awaits_proposals();
        let of_review: &[&str] = if is_review { &OF_A_REVIEW } else { &[] };
        [fields, of_burst, of_review, &["kind"]].concat()
    }
}

/// Returns the fields of a step's output, or `None` for a search, whose output is the whole search
/// response.
fn fields_of_output(action: &Action) -> Option<&'static [&'static str]> {
    Some(match action {
        Action::Write(_) | Action::Move(_) | Action::Tag(_) | Action::Remember(_) => &["path"],
        Action::CopyTo(_) => &["path", "source"],
        Action::Delete(_) => &["deleted"],
        Action::Task(_) => &["queue", "id"],
        Action::Approval(_) => &["approver", "comment"],
        Action::ForEach(_) => &["count", "results"],
        Action::Parse(_) => &["text", "format", "truncated", "path"],
        Action::Http(_) => &["status", "body", "json", "truncated"],
        Action::Mcp(_) => &["text", "json", "truncated"],
        Action::Model(_) => &["text", "truncated"],
        Action::Run(_) => &["stdout", "stderr", "truncated"],
        Action::Plugin(_) => &["result", "read", "changed"],
        Action::Search(_) => return None,
    })
}
