//! Parses and validates a workflow definition from its YAML file.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use jiff::tz::TimeZone;
use nexus_fs::{Change, ChangeKind, FEED_PATTERNS_MAX, PathPattern, Record, Session};
use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::reviews::ProposedPath;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::condition::Condition;
use super::schedule::{Missed, NamedTimeZone, Pattern, Schedule, Times};
use super::step::{Action, Step, with_inner};
use super::template::{Data, Template};
use crate::context::ZoneContext;
use crate::event::Kinds;
use crate::mounts::Scope;
use crate::proposals::Interest;
use crate::yaml::{self, YamlDuration, unknown};

pub(super) const FOLDER: &str = "/.nexus/workflows/";
const ENDINGS: [&str; 2] = [".yaml", ".yml"];
const STEPS_MAX: usize = 100;
const REPEATED_STEPS_MAX: usize = 10_000;
const DEFAULTS_BYTES_MAX: usize = 4 << 10;
/// The longest that a burst of changes can delay an execution, even if the changes never stop.
pub(super) const BURST_MAX: Duration = Duration::from_hours(1);
const INPUTS_BYTES_MAX: usize = 32 << 10;
pub(super) const PRIORITIES: std::ops::RangeInclusive<i32> = -100..=100;
/// The kinds of change that put a file at a path.
pub(super) const ARRIVALS: [ChangeKind; 3] = [
    ChangeKind::FileWrite,
    ChangeKind::FileCopy,
    ChangeKind::FileRename,
];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Source {
    pub description: Option<String>,
    pub on: On,
    #[serde(rename = "if")]
    pub condition: Option<Condition>,
    #[serde(default)]
    pub inputs: BTreeMap<String, Input>,
    #[serde(default, deserialize_with = "yaml::texts")]
    pub secrets: Vec<String>,
    #[serde(default)]
    pub priority: i32,
    pub concurrency: Option<Concurrency>,
    pub steps: Vec<Step>,
    #[serde(default)]
    pub outputs: BTreeMap<String, Data>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct On {
    #[serde(default, deserialize_with = "yaml::short")]
    pub files: Files,
    cron: Option<Pattern>,
    timezone: Option<NamedTimeZone>,
    every: Option<YamlDuration>,
    missed: Option<Missed>,
    #[serde(default, deserialize_with = "webhook")]
    pub webhook: Option<Webhook>,
    #[serde(default, deserialize_with = "yaml::named")]
    pub manual: bool,
    #[serde(default, deserialize_with = "yaml::named")]
    pub tool: bool,
    /// The workflows whose success triggers this one. The file gives names, which are resolved to
    /// paths during parsing.
    #[serde(default, deserialize_with = "yaml::texts")]
    pub after: Vec<String>,
    #[serde(default, deserialize_with = "yaml::texts")]
    pub after_failure: Vec<String>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Webhook {
    pub signed: bool,
}

fn webhook<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<Webhook>, D::Error> {
    match Value::deserialize(from)? {
        Value::Bool(false) => Ok(None),
        Value::Bool(true) | Value::Null => Ok(Some(Webhook { signed: false })),
        // Earlier versions accepted a quoted flag.
        Value::String(text) if text.eq_ignore_ascii_case("true") => {
            Ok(Some(Webhook { signed: false }))
        }
        Value::String(text) if text.eq_ignore_ascii_case("false") => Ok(None),
        fields => serde_json::from_value(fields).map_err(|_| {
            serde::de::Error::custom(
                "write `webhook: true` or `webhook: {signed: true}`; the signing secret is \
                 generated when the workflow is enabled",
            )
        }),
    }
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Files {
    #[serde(deserialize_with = "yaml::texts")]
    paths: Vec<String>,
    #[serde(default, deserialize_with = "yaml::texts")]
    ignore: Vec<String>,
    #[serde(default, deserialize_with = "yaml::kinds")]
    kinds: Kinds,
    actor: Option<String>,
    /// Starts one execution for all changes, after no change has occurred for this long.
    pub debounce: Option<YamlDuration>,
    /// Like `debounce`, but applied to each file separately.
    pub settle: Option<YamlDuration>,
    #[serde(default)]
    pub own_changes: bool,
}

impl From<Vec<String>> for Files {
    fn from(paths: Vec<String>) -> Self {
        Self {
            paths,
            ..Self::default()
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Input {
    pub description: Option<String>,
    #[serde(default, rename = "type")]
    pub kind: InputKind,
    /// The default value. An input without a default is required.
    pub default: Option<Value>,
}

#[derive(Clone, Copy, Default, PartialEq, Deserialize, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum InputKind {
    #[default]
    String,
    Number,
    Boolean,
    Array,
    Object,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Concurrency {
    /// The name of the concurrency group, which is shared by workflows with the same directory and
    /// owner. By default, the workflow has a group of its own.
    pub group: Option<Template>,
    #[serde(default)]
    pub policy: Policy,
}

/// What happens when an execution starts while others in its concurrency group are unfinished.
#[derive(Clone, Copy, Default, PartialEq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Policy {
    #[default]
    Queue,
    Cancel,
    Refuse,
}

pub(super) struct Definition {
    pub path: String,
    /// The directory that contains `.nexus`. Relative paths in the file are resolved against it.
    pub directory: String,
    pub source: Source,
    pub schedule: Option<Schedule>,
    watched: Vec<PathPattern>,
    ignored: Vec<PathPattern>,
}

/// Splits the path of a workflow's file into the workflow's directory and name.
pub(super) fn parts_of(path: &str) -> Option<(&str, &str)> {
    let (directory, file) = path.rsplit_once(FOLDER)?;
    let name = ENDINGS
        .iter()
        .find_map(|ending| file.strip_suffix(ending))?;
    (!name.is_empty() && !name.contains('/'))
        .then_some((if directory.is_empty() { "/" } else { directory }, name))
}

/// Returns whether the workflow at `path` has the name `given`, which may include a file extension.
pub(super) fn is_named(path: &str, given: &str) -> bool {
    parts_of(path).is_some_and(|(_, name)| name == stem(given))
}

/// Returns the path of a workflow without its file extension.
pub(super) fn stem(path: &str) -> &str {
    ENDINGS
        .iter()
        .find_map(|ending| path.strip_suffix(ending))
        .unwrap_or(path)
}

impl Definition {
    pub(super) fn read(path: &str, text: &str) -> Result<Self> {
        let (directory, _) = parts_of(path).ok_or_else(|| {
            Error::invalid(
                "a workflow's file must have a path like \
                 /project/.nexus/workflows/NAME.yaml; move it there",
            )
            .with("path", path)
        })?;
        let source = yaml::parse(path, text)?;
        Self::of(path, directory, source).map_err(|why| why.with("path", path))
    }

    fn of(path: &str, directory: &str, mut source: Source) -> Result<Self> {
        let on = &mut source.on;
        for other in on.after.iter_mut().chain(&mut on.after_failure) {
            *other = match other.starts_with('/') {
                true => stem(other).to_owned(),
                false => format!("{}{FOLDER}{}", directory.trim_end_matches('/'), stem(other)),
            };
        }
        let patterns = |globs: &[String]| -> Result<Vec<_>> {
            let pattern = |glob: &String| {
                Ok(PathPattern::new(glob.trim_start_matches("./"), directory)?.with_trees())
            };
            globs.iter().map(pattern).collect()
        };
        let (watched, ignored) = (patterns(&on.files.paths)?, patterns(&on.files.ignore)?);
        let schedule = on.schedule()?;
        name_steps(&mut source.steps)?;
        let read = Self {
            path: path.to_owned(),
            directory: directory.to_owned(),
            source,
            schedule,
            watched,
            ignored,
        };
        read.check()?;
        Ok(read)
    }

    fn check(&self) -> Result<()> {
        let (source, files) = (&self.source, &self.source.on.files);
        files
            .actor
            .as_deref()
            .map_or(Ok(()), nexus_service_api::check_actor)?;
        let starts_unasked = self
            .triggers()
            .iter()
            .any(|trigger| !["manual", "tool"].contains(trigger));
        let defaults = source
            .inputs
            .iter()
            .map(|(name, input)| (name, &input.default));
        let repeated = source.steps.iter().map(|step| match &step.action {
            Action::ForEach(each) => each.items_max().saturating_mul(each.steps.len()),
            _ => 0,
        });
        let problem = if self.triggers().is_empty() {
            "the workflow has no trigger; under `on`, add one of files, cron, every, \
             webhook, manual, tool, after or after_failure"
        } else if !(1..=STEPS_MAX).contains(&with_inner(&source.steps).count()) {
            "a workflow must have between 1 and 100 steps"
        } else if repeated.fold(0, usize::saturating_add) > REPEATED_STEPS_MAX {
            "the `for_each` steps of a workflow can perform at most 10000 steps together; lower \
             their `max`"
        } else if !PRIORITIES.contains(&source.priority) {
            "`priority` must be between -100 and 100"
        } else if self.watched.len() + self.ignored.len() > FEED_PATTERNS_MAX {
            "a workflow can have at most 64 patterns; combine them with {a,b}"
        } else if files.debounce.is_some() && files.settle.is_some() {
            "use either `debounce` (one execution for all changes) or `settle` (one \
             execution per file), not both"
        } else if files
            .debounce
            .or(files.settle)
            .is_some_and(|pause| pause.0 > BURST_MAX)
        {
            "`debounce` and `settle` cannot exceed one hour"
        } else if files.paths.iter().any(|glob| glob.starts_with('!')) {
            "patterns cannot be negated with `!`; list the pattern under `ignore` without \
             the `!`"
        } else if serde_json::json!(defaults.collect::<Vec<_>>())
            .to_string()
            .len()
            > DEFAULTS_BYTES_MAX
        {
            "the default values of all inputs together cannot exceed 4 KiB"
        } else if starts_unasked && source.inputs.values().any(|input| input.default.is_none()) {
            "a workflow with an automatic trigger needs a `default` for every input"
        } else {
            return Ok(());
        };
        Err(Error::invalid(problem))
    }

    pub(super) fn name(&self) -> &str {
        parts_of(&self.path).map_or("", |(_, name)| name)
    }

    pub(super) fn triggers(&self) -> Vec<&'static str> {
        let on = &self.source.on;
        let all = [
            ("files", self.watches()),
            ("cron", on.cron.is_some()),
            ("every", on.every.is_some()),
            ("webhook", on.webhook.is_some()),
            ("manual", on.manual),
            ("after", self.leaders().next().is_some()),
            ("tool", on.tool),
        ];
        all.into_iter()
            .filter_map(|(name, is_there)| is_there.then_some(name))
            .collect()
    }

    /// Returns the [stems](stem) of the workflows that trigger this one when they finish.
    pub(super) fn leaders(&self) -> impl Iterator<Item = &String> {
        self.source
            .on
            .after
            .iter()
            .chain(&self.source.on.after_failure)
    }

    pub(super) fn watches(&self) -> bool {
        !self.watched.is_empty()
    }

    /// Returns whether a change affects a watched path, without checking whether the owner may see
    /// the change.
    pub(super) fn is_near(&self, change: &Change) -> bool {
        let mut paths = std::iter::once(&change.path).chain(&change.old_path);
        paths.any(|path| self.watched.iter().any(|glob| glob.matches(path)))
    }

    pub(super) fn watched(&self) -> Scope {
        Scope::new(self.watched.clone())
    }

    /// Returns the borders that the workflow's own path and its triggers name now.
    pub(super) async fn borders(
        &self,
        context: &ZoneContext,
        files: &Session,
    ) -> Result<Vec<String>> {
        if !context.has_mounts() {
            return Ok(Vec::new());
        }
        let mut borders = Scope::at(&self.path)?.named(context, files).await?;
        borders.extend(self.watched().named(context, files).await?);
        Ok(borders)
    }

    pub(super) fn may_watch_below(&self, directory: &str) -> bool {
        self.watched
            .iter()
            .any(|glob| glob.may_match_below(directory))
    }

    pub(super) fn watches_path(&self, path: &str) -> bool {
        let matches = |globs: &[PathPattern]| globs.iter().any(|glob| glob.matches(path));
        matches(&self.watched) && !matches(&self.ignored)
    }

    pub(super) fn reacts_to(&self, record: &Record, kind: ChangeKind) -> bool {
        let files = &self.source.on.files;
        files.kinds.includes(kind, &ARRIVALS)
            && !crate::event::is_split(record)
            && files
                .actor
                .as_ref()
                .is_none_or(|actor| *actor == record.actor)
    }

    pub(super) fn is_started_by(&self, record: &Record, change: &Change) -> bool {
        self.reacts_to(record, change.kind) && self.watches_path(&change.path)
    }

    pub(super) fn awaits_proposals(&self) -> bool {
        !self.source.on.files.kinds.proposals.is_empty()
    }

    /// Builds the `event` object for the commit of a proposal's review, if it triggers the workflow.
    pub(super) async fn event_of_review(
        &self,
        context: &ZoneContext,
        files: &Session,
        record: &Record,
    ) -> Result<Option<Value>> {
        let selects = |it: &ProposedPath| {
            self.watches_path(&it.path) || it.is_tree && self.may_watch_below(&it.path)
        };
        let interest = Interest {
            kinds: &self.source.on.files.kinds,
            actor: self.source.on.files.actor.as_deref(),
            selects: &selects,
        };
        interest.event(context, files, record).await
    }

    /// Builds the `event` object that expressions see for a change. Its `restricted` field is true
    /// if fewer users can access the file's directory than the workflow's directory, or if that can
    /// no longer be determined.
    pub(super) async fn event_of(
        &self,
        context: &ZoneContext,
        files: &Session,
        record: &Record,
        change: &Change,
    ) -> Result<Value> {
        let mut event = crate::event::of_change(record, change);
        let directory = event["directory"].as_str().unwrap_or("/");
        let restricted = match context
            .is_restricted_within(files, directory, &self.directory)
            .await
        {
            Err(why) if why.kind() == Kind::Unavailable => return Err(why),
            found => found.unwrap_or(true),
        };
        event["restricted"] = restricted.into();
        Ok(event)
    }

    /// Validates the given inputs and fills in the defaults of the others.
    pub(super) fn inputs(&self, given: Option<Value>) -> Result<Value> {
        let mut given = match given.unwrap_or_default() {
            Value::Null => Map::new(),
            given if given.to_string().len() > INPUTS_BYTES_MAX => {
                return Err(Error::limit(
                    "inputs cannot exceed 32 KiB; write large data to a file and pass its \
                     path",
                ));
            }
            Value::Object(given) => given,
            _ => return Err(Error::invalid("inputs must be a JSON object")),
        };
        let declared = &self.source.inputs;
        if let Some(name) = given.keys().find(|name| !declared.contains_key(*name)) {
            return Err(Error::invalid(format!(
                "unknown input {}",
                unknown(name, declared.keys().map(String::as_str))
            )));
        }
        let each = declared.iter().map(|(name, input)| {
            let value = given
                .remove(name)
                .map(|value| input.kind.take(name, value))
                .transpose()?;
            let value = value.or_else(|| input.default.clone());
            Ok((
                name.clone(),
                value.ok_or_else(|| {
                    Error::invalid(format!(
                        "the input `{name}` is required because it has no default"
                    ))
                })?,
            ))
        });
        each.collect()
    }
}

impl InputKind {
    /// Checks an input's type. A string given for another type is first parsed as JSON, because the
    /// command line passes every value as a string.
    fn take(self, name: &str, value: Value) -> Result<Value> {
        let value = match value {
            Value::String(text) if self != Self::String => text.parse().unwrap_or_default(),
            value => value,
        };
        crate::context::check_depth(&value)?;
        match (self, &value) {
            (Self::String, Value::String(_))
            | (Self::Number, Value::Number(_))
            | (Self::Boolean, Value::Bool(_))
            | (Self::Array, Value::Array(_))
            | (Self::Object, Value::Object(_)) => Ok(value),
            _ => Err(Error::invalid(format!(
                "the input `{name}` must be of type {}",
                serde_json::json!(self)
            ))),
        }
    }
}

impl On {
    fn schedule(&self) -> Result<Option<Schedule>> {
        let times = match (&self.cron, self.every, &self.timezone) {
            (Some(cron), None, zone) => Times::Cron(
                cron.clone(),
                zone.clone().map_or(TimeZone::UTC, |zone| zone.0),
            ),
            (None, Some(YamlDuration(period)), None) if period >= Duration::from_secs(1) => {
                Times::Every(period)
            }
            (None, None, None) if self.missed.is_none() => return Ok(None),
            _ => {
                return Err(Error::invalid(
                    "invalid schedule; use either `cron` with an optional `timezone`, or \
                     `every` with at least 1s; `missed` requires one of them",
                ));
            }
        };
        Ok(Some(Schedule {
            times,
            missed: self.missed.unwrap_or_default(),
        }))
    }
}

/// Names each unnamed step after its action: `write`, then `write_2`, and so on.
fn name_steps(steps: &mut [Step]) -> Result<()> {
    let mut taken = HashSet::new();
    for name in with_inner(steps)
        .map(|step| &step.name)
        .filter(|name| !name.is_empty())
    {
        if !taken.insert(name.clone()) {
            return Err(Error::invalid(format!(
                "two steps are named `{name}`; rename one of them"
            )));
        }
    }
    let mut name = |step: &mut Step| {
        if !step.name.is_empty() {
            return;
        }
        let kind = step.action.kind();
        let mut names =
            std::iter::once(kind.to_owned()).chain((2..).map(|number| format!("{kind}_{number}")));
        step.name = names
            .find(|name| taken.insert(name.clone()))
            .expect("the sequence of candidate names is unbounded");
    };
    for step in steps {
        name(step);
        if let Action::ForEach(each) = &mut step.action {
            each.steps.iter_mut().for_each(&mut name);
        }
    }
    Ok(())
}
