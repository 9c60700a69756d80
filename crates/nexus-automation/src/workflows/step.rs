//! Parses and validates the steps of a workflow definition.

use std::collections::BTreeMap;
use std::time::Duration;

use nexus_kernel::Error;
use nexus_service_api::helpers::Backoff;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_with::skip_serializing_none;

use super::condition::Condition;
use super::template::{Data, Scope, Template};
use crate::yaml::{self, YamlDuration};

const TIMEOUT: Duration = Duration::from_mins(1);
const TIMEOUT_OF_SLOW: Duration = Duration::from_mins(10);
const TIMEOUT_MAX: Duration = Duration::from_hours(6);
const TIMEOUT_OF_APPROVAL: Duration = Duration::from_hours(7 * 24);
const APPROVERS_MAX: usize = 32;
const ITEMS_DEFAULT: usize = 100;
const ATTEMPTS_MAX: u32 = 100;
const NAME_BYTES_MAX: usize = 64;

#[derive(Deserialize)]
#[serde(try_from = "Written")]
pub(super) struct Step {
    pub name: String,
    pub condition: Option<Condition>,
    /// The timeout for each attempt.
    pub timeout: Duration,
    pub retry: Option<Retry>,
    pub continue_on_error: bool,
    pub action: Action,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Retry {
    /// The total number of attempts, including the first.
    attempts: u32,
    /// The delay before the first retry. Each later delay doubles, up to `delay_max`.
    delay: Option<YamlDuration>,
    delay_max: Option<YamlDuration>,
}

impl Retry {
    /// Returns the delay after `failed` failed attempts, or `None` if no attempts remain.
    pub(super) fn pause(&self, failed: u32) -> Option<Duration> {
        let first = self.delay.map_or(Duration::from_secs(1), |delay| delay.0);
        let longest = self
            .delay_max
            .map_or(Duration::from_hours(1).max(first), |delay| delay.0);
        (failed < self.attempts).then(|| Backoff::new(first, longest).after(failed))
    }
}

/// Declares every kind of step in one place, with its YAML key and the type of its parameters.
macro_rules! actions {
    ($($key:literal $field:ident: $kind:ident,)*) => {
        #[derive(Serialize)]
        pub(super) enum Action {
            $(#[serde(rename = $key)] $kind($kind),)*
        }

        impl Action {
            pub(super) fn kind(&self) -> &'static str {
                match self {
                    $(Self::$kind(_) => $key,)*
                }
            }
        }

        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct Written {
            #[serde(default)]
            name: String,
            #[serde(rename = "if")]
            condition: Option<Condition>,
            timeout: Option<YamlDuration>,
            retry: Option<Retry>,
            #[serde(default)]
            continue_on_error: bool,
            env: Option<BTreeMap<String, Template>>,
            image: Option<String>,
            $(#[serde(rename = $key)] $field: Option<$kind>,)*
        }

        impl Written {
            fn action(&mut self) -> Result<Action, String> {
                let mut given = [$(self.$field.take().map(Action::$kind)),*].into_iter().flatten();
                match (given.next(), given.next()) {
                    (Some(action), None) => Ok(action),
                    _ => Err(format!("a step must have exactly one of: {}", [$($key),*].join(", "))),
                }
            }
        }
    };
}

actions! {
    "write" write: Write,
    "move" moved: Move,
    "copy" copy: CopyTo,
    "delete" delete: Delete,
    "tag" tag: Tag,
    "parse" parse: Parse,
    "search" search: Search,
    "remember" remember: Remember,
    "http" http: Http,
    "mcp" mcp: Mcp,
    "model" model: Model,
    "run" run: Run,
    "plugin" plugin: Plugin,
    "task" task: Task,
    "approval" approval: Approval,
    "for_each" for_each: ForEach,
}

impl TryFrom<Written> for Step {
    type Error = String;

    fn try_from(mut written: Written) -> Result<Self, String> {
        let mut action = written.action()?;
        set_image(&mut action, written.image.take())?;
        match (&mut action, written.env) {
            (Action::Run(run), env) => run.complete(env.unwrap_or_default())?,
            (_, Some(_)) => return Err("`env` is allowed only in a `run` step".into()),
            (
                Action::Http(Http {
                    body: Some(_),
                    json: Some(_),
                    ..
                }),
                _,
            ) => return Err("specify either `body` or `json`, not both".into()),
            (Action::Approval(approval), _) => approval.check(written.retry.is_some())?,
            (Action::ForEach(each), _) => {
                each.check(written.retry.is_some() || written.timeout.is_some())?;
            }
            _ => {}
        }
        let (default, timeout_max) = match action {
            Action::Run(_) | Action::Model(_) | Action::Parse(_) => (TIMEOUT_OF_SLOW, TIMEOUT_MAX),
            Action::Approval(_) => (TIMEOUT_OF_APPROVAL, Duration::MAX),
            _ => (TIMEOUT, TIMEOUT_MAX),
        };
        let timeout = written.timeout.map_or(default, |length| length.0);
        if timeout > timeout_max
            || written
                .retry
                .as_ref()
                .is_some_and(|retry| !(1..=ATTEMPTS_MAX).contains(&retry.attempts))
        {
            return Err(
                "a step must have between 1 and 100 attempts, and a timeout of at most 6 hours"
                    .into(),
            );
        }
        if !written.name.is_empty() && !is_identifier(&written.name) {
            return Err(
                "invalid step name; use at most 64 letters, digits and `_`, not starting with \
                 a digit, so that it works in steps.NAME"
                    .into(),
            );
        }
        let Written {
            name,
            condition,
            retry,
            continue_on_error,
            ..
        } = written;
        Ok(Self {
            name,
            condition,
            timeout,
            retry,
            continue_on_error,
            action,
        })
    }
}

impl Step {
    pub(super) fn applies(&self, scope: &Scope) -> nexus_kernel::Result<bool> {
        self.condition
            .as_ref()
            .map_or(Ok(true), |condition| condition.holds(scope))
    }

    /// Returns the steps that this step repeats, if it is a `for_each`.
    pub(super) fn inner(&self) -> &[Self] {
        match &self.action {
            Action::ForEach(each) => &each.steps,
            _ => &[],
        }
    }

    /// Returns the name under which an inner step is recorded for one item.
    pub(super) fn name_of_inner(&self, index: usize, inner: &Self) -> String {
        format!("{}[{index}].{}", self.name, inner.name)
    }
}

/// Iterates over steps, including those inside a `for_each`.
pub(super) fn with_inner(steps: &[Step]) -> impl Iterator<Item = &Step> {
    steps
        .iter()
        .flat_map(|step| std::iter::once(step).chain(step.inner()))
}

fn is_identifier(name: &str) -> bool {
    name.len() <= NAME_BYTES_MAX
        && name.starts_with(|first: char| !first.is_ascii_digit())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Write {
    pub path: Template,
    pub content: Template,
    #[serde(default)]
    pub append: bool,
}

#[skip_serializing_none]
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Move {
    /// In this and the following steps, an omitted source path defaults to the path of the event.
    pub from: Option<Template>,
    /// The new path. If it ends in a slash, the file is moved into that directory.
    pub to: Template,
    #[serde(default)]
    pub replace: bool,
}

pub(super) type CopyTo = Move;

#[skip_serializing_none]
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Delete {
    pub path: Option<Template>,
    #[serde(default)]
    pub recursive: bool,
}

#[skip_serializing_none]
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Task {
    pub queue: Template,
    pub payload: Data,
    #[serde(default, deserialize_with = "templates")]
    pub capabilities: Vec<Template>,
    #[serde(default)]
    pub priority: i32,
    #[serde(skip_serializing)]
    pub delay: Option<YamlDuration>,
    pub max_attempts: Option<u32>,
    /// The idempotency key. Defaults to the key of the step.
    pub key: Option<Template>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Approval {
    pub message: Template,
    /// These are not templates, so that whoever triggers an execution cannot choose its approver.
    #[serde(default, deserialize_with = "yaml::texts")]
    pub approvers: Vec<String>,
}

impl Approval {
    fn check(&self, has_retry: bool) -> Result<(), &'static str> {
        let is_valid = |name: &String| {
            let id = name.strip_prefix("user:").or(name.strip_prefix("group:"));
            id.is_some_and(|id| !id.is_empty() && !id.contains('{'))
        };
        if has_retry {
            Err("an `approval` step cannot have `retry`; to ask again, retry the execution")
        } else if self.approvers.len() > APPROVERS_MAX || !self.approvers.iter().all(is_valid) {
            Err(
                "`approvers` lists at most 32 fixed names, each user:NAME or group:NAME; an \
                 agent cannot approve",
            )
        } else {
            Ok(())
        }
    }
}

#[skip_serializing_none]
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ForEach {
    items: Data,
    max: Option<usize>,
    #[serde(skip_serializing)]
    pub steps: Vec<Step>,
}

impl ForEach {
    pub(super) fn items_max(&self) -> usize {
        self.max.unwrap_or(ITEMS_DEFAULT)
    }

    pub(super) fn items(&self, scope: &Scope) -> nexus_kernel::Result<Vec<Value>> {
        match scope.fill(&self.items.0)? {
            Value::Array(items) if items.len() <= self.items_max() => Ok(items),
            Value::Array(items) => Err(Error::limit(format!(
                "the list has {} items, but `max` is {}; raise `max` or shorten the list",
                items.len(),
                self.items_max()
            ))),
            _ => Err(Error::invalid(
                "`items` is not a list; write a YAML list, or one expression such as \
                 \"{{ event.paths }}\"",
            )),
        }
    }

    fn check(&self, has_retry_or_timeout: bool) -> Result<(), &'static str> {
        let interpolates =
            |step: &Step| matches!(&step.action, Action::Run(run) if run.interpolates(&["item"]));
        if has_retry_or_timeout {
            Err("set `retry` and `timeout` on the steps inside `for_each`")
        } else if self.steps.is_empty() || self.max == Some(0) {
            Err("`for_each` needs at least one step, and a `max` of at least 1")
        } else if self.steps.iter().any(|step| !step.inner().is_empty()) {
            Err("`for_each` cannot contain another `for_each`; submit a task for each item instead")
        } else if self.steps.iter().any(interpolates) {
            Err(TEMPLATE_IN_SCRIPT)
        } else {
            Ok(())
        }
    }
}

#[skip_serializing_none]
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Tag {
    pub path: Option<Template>,
    #[serde(default, deserialize_with = "templates")]
    pub add: Vec<Template>,
    #[serde(default, deserialize_with = "templates")]
    pub remove: Vec<Template>,
}

#[skip_serializing_none]
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Parse {
    pub path: Option<Template>,
    /// The file to which the full extracted text is written.
    pub to: Option<Template>,
}

#[skip_serializing_none]
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Search {
    pub query: Template,
    pub path: Option<Template>,
    pub limit: Option<usize>,
}

#[skip_serializing_none]
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Remember {
    pub text: Template,
    pub name: Option<Template>,
    pub source: Option<Template>,
    #[serde(default)]
    pub scope: nexus_api::MemoryScope,
    #[serde(default, deserialize_with = "templates")]
    pub tags: Vec<Template>,
}

#[skip_serializing_none]
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Http {
    pub url: Template,
    /// Defaults to GET, or to POST if there is a body.
    pub method: Option<String>,
    #[serde(default)]
    pub headers: BTreeMap<String, Template>,
    pub body: Option<Template>,
    pub json: Option<Data>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Mcp {
    pub url: Template,
    pub tool: String,
    #[serde(default)]
    pub arguments: BTreeMap<String, Data>,
    #[serde(default)]
    pub headers: BTreeMap<String, Template>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Model {
    pub instructions: Template,
    pub input: Template,
}

/// A step that a plugin provides. The names are not templates, so that whoever triggers an execution
/// cannot choose the code that runs.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Plugin {
    pub name: String,
    pub step: String,
    #[serde(default)]
    pub with: BTreeMap<String, Data>,
}

/// A `run` step. The script is not a template, because an interpolated file name could inject a
/// command. Values are passed as environment variables instead.
#[derive(Serialize, Deserialize)]
#[serde(from = "String")]
pub(super) struct Run {
    pub script: String,
    pub env: BTreeMap<String, Template>,
    /// This is not a template, so that whoever triggers an execution cannot choose the image.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
}

impl From<String> for Run {
    fn from(script: String) -> Self {
        Self {
            script,
            env: BTreeMap::new(),
            image: None,
        }
    }
}

const TEMPLATE_IN_SCRIPT: &str = "template expressions are not allowed in a script because a value \
     could inject a command; pass the value in `env` and use \"$NAME\"";

impl Run {
    fn interpolates(&self, names: &[&str]) -> bool {
        let mut expressions = self.script.split("{{").skip(1).map(str::trim_start);
        expressions.any(|inner| names.iter().any(|name| inner.starts_with(name)))
    }

    fn complete(&mut self, env: BTreeMap<String, Template>) -> Result<(), String> {
        if self.interpolates(&["event.", "inputs.", "steps.", "secrets."]) {
            return Err(TEMPLATE_IN_SCRIPT.into());
        }
        if !env.keys().all(|name| is_identifier(name)) {
            return Err(
                "invalid variable name in `env`; use at most 64 letters, digits and `_`, not \
                 starting with a digit"
                    .into(),
            );
        }
        self.env = env;
        Ok(())
    }
}

fn set_image(action: &mut Action, image: Option<String>) -> Result<(), &'static str> {
    match (action, image) {
        (_, None) => Ok(()),
        (_, Some(image)) if image.is_empty() || image.contains('{') => {
            Err("`image` must be a fixed name, such as python:3.13")
        }
        (Action::Run(run), image) => {
            run.image = image;
            Ok(())
        }
        _ => Err("`image` is allowed only in a `run` step"),
    }
}

fn templates<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Vec<Template>, D::Error> {
    let each = yaml::texts(from)?.into_iter().map(Template::try_from);
    each.collect::<Result<_, _>>()
        .map_err(serde::de::Error::custom)
}
