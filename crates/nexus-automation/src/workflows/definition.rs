//! A workflow as its file says it.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use jiff::tz::TimeZone;
use nexus_fs::{Change, ChangeKind, FEED_PATTERNS_MAX, PathPattern, Record, Session};
use nexus_kernel::{Error, Kind, Result};
use serde::Deserialize;
use serde_json::{Map, Value};

use super::condition::Condition;
use super::schedule::{Missed, Pattern, Place, Schedule, Times};
use super::step::Step;
use super::template::{Data, Template};
use crate::yaml::{self, Length, unknown};

pub(super) const FOLDER: &str = "/.nexus/workflows/";
const ENDINGS: [&str; 2] = [".yaml", ".yml"];
const STEPS_MAX: usize = 100;
const DEFAULTS_BYTES_MAX: usize = 4 << 10;
/// Changes that never stop have a run after this time.
pub(super) const BURST_MAX: Duration = Duration::from_hours(1);
const INPUTS_BYTES_MAX: usize = 32 << 10;
pub(super) const PRIORITIES: std::ops::RangeInclusive<i32> = -100..=100;
/// By these a file comes to be at a path.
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
    timezone: Option<Place>,
    every: Option<Length>,
    missed: Option<Missed>,
    #[serde(default, deserialize_with = "yaml::named")]
    pub webhook: bool,
    #[serde(default, deserialize_with = "yaml::named")]
    pub manual: bool,
    #[serde(default, deserialize_with = "yaml::named")]
    pub tool: bool,
    /// Workflows: names in the file, and paths once it is read.
    #[serde(default, deserialize_with = "yaml::texts")]
    pub after: Vec<String>,
    #[serde(default, deserialize_with = "yaml::texts")]
    pub after_failure: Vec<String>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Files {
    #[serde(deserialize_with = "yaml::texts")]
    paths: Vec<String>,
    #[serde(default, deserialize_with = "yaml::texts")]
    ignore: Vec<String>,
    #[serde(default, deserialize_with = "yaml::kinds")]
    kinds: Vec<ChangeKind>,
    actor: Option<String>,
    /// One run for all changes, once none has come for so long.
    pub debounce: Option<Length>,
    /// The same for each file by itself.
    pub settle: Option<Length>,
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
    /// Without one it has to be given.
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
    /// Shared by the workflows of one directory and owner. Without it, the workflow is the group.
    pub group: Option<Template>,
    #[serde(default)]
    pub policy: Policy,
}

/// What a run does that finds others in its group.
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
    /// The one that has the folder `.nexus`; paths in the file begin there.
    pub directory: String,
    pub source: Source,
    pub schedule: Option<Schedule>,
    watched: Vec<PathPattern>,
    ignored: Vec<PathPattern>,
}

/// The directory and the name of the workflow at a path.
pub(super) fn parts_of(path: &str) -> Option<(&str, &str)> {
    let (directory, file) = path.rsplit_once(FOLDER)?;
    let name = ENDINGS
        .iter()
        .find_map(|ending| file.strip_suffix(ending))?;
    (!name.is_empty() && !name.contains('/'))
        .then_some((if directory.is_empty() { "/" } else { directory }, name))
}

/// Whether the workflow at a path has a name, which may be given with an ending.
pub(super) fn is_named(path: &str, given: &str) -> bool {
    parts_of(path).is_some_and(|(_, name)| name == stem(given))
}

/// The path of a workflow without its ending.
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
                "a workflow is a file like /project/.nexus/workflows/NAME.yaml; move it there",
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
        let problem = if self.triggers().is_empty() {
            "nothing starts this workflow; give `on` one of files, cron, every, webhook, manual, tool, after and after_failure"
        } else if !(1..=STEPS_MAX).contains(&source.steps.len()) {
            "a workflow has 1 to 100 steps"
        } else if !PRIORITIES.contains(&source.priority) {
            "`priority` is from -100 to 100"
        } else if self.watched.len() + self.ignored.len() > FEED_PATTERNS_MAX {
            "a workflow has at most 64 patterns; join them with {a,b}"
        } else if files.debounce.is_some() && files.settle.is_some() {
            "give `debounce`, for one run after all changes, or `settle`, for one after those of each file"
        } else if files
            .debounce
            .or(files.settle)
            .is_some_and(|pause| pause.0 > BURST_MAX)
        {
            "`debounce` and `settle` are an hour at most"
        } else if files.paths.iter().any(|glob| glob.starts_with('!')) {
            "a pattern with `!` leaves nothing out; put it under `ignore`, without the sign"
        } else if serde_json::json!(defaults.collect::<Vec<_>>())
            .to_string()
            .len()
            > DEFAULTS_BYTES_MAX
        {
            "the defaults of the inputs have at most 4 KiB together"
        } else if starts_unasked && source.inputs.values().any(|input| input.default.is_none()) {
            "a workflow that starts by itself needs a `default` for each input"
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
            ("webhook", on.webhook),
            ("manual", on.manual),
            ("after", self.leaders().next().is_some()),
            ("tool", on.tool),
        ];
        all.into_iter()
            .filter_map(|(name, is_there)| is_there.then_some(name))
            .collect()
    }

    /// The [stems](stem) of the workflows whose end starts it.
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

    /// Whether a change may start it, whatever its owner sees of that.
    pub(super) fn is_near(&self, change: &Change) -> bool {
        let mut paths = std::iter::once(&change.path).chain(&change.old_path);
        paths.any(|path| self.watched.iter().any(|glob| glob.matches(path)))
    }

    pub(super) fn is_started_by(&self, record: &Record, change: &Change) -> bool {
        let files = &self.source.on.files;
        let kinds = if files.kinds.is_empty() {
            &ARRIVALS[..]
        } else {
            &files.kinds
        };
        let matches = |globs: &[PathPattern]| globs.iter().any(|glob| glob.matches(&change.path));
        kinds.contains(&change.kind)
            && files
                .actor
                .as_ref()
                .is_none_or(|actor| *actor == record.actor)
            && matches(&self.watched)
            && !matches(&self.ignored)
    }

    /// What its expressions see of a change. `restricted` tells whether fewer people may use the file's directory
    /// than the workflow's, and is true where that cannot be told any more.
    pub(super) async fn event_of(
        &self,
        files: &Session,
        record: &Record,
        change: &Change,
    ) -> Result<Value> {
        let mut event = crate::event::of_change(record, change);
        let directory = event["directory"].as_str().unwrap_or("/");
        let restricted = match files.is_restricted_within(directory, &self.directory).await {
            Err(why) if why.kind() == Kind::Unavailable => return Err(why),
            found => found.unwrap_or(true),
        };
        event["restricted"] = restricted.into();
        Ok(event)
    }

    /// All inputs, of those that are given.
    pub(super) fn inputs(&self, given: Option<Value>) -> Result<Value> {
        let mut given = match given.unwrap_or_default() {
            Value::Null => Map::new(),
            given if given.to_string().len() > INPUTS_BYTES_MAX => {
                return Err(Error::limit(
                    "inputs have at most 32 KiB; write the rest to a file, and give its path",
                ));
            }
            Value::Object(given) => given,
            _ => return Err(Error::invalid("inputs are an object of JSON")),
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
                    Error::invalid(format!("the input `{name}` has no default; give it"))
                })?,
            ))
        });
        each.collect()
    }
}

impl InputKind {
    /// A command line gives all as text.
    fn take(self, name: &str, value: Value) -> Result<Value> {
        let value = match value {
            Value::String(text) if self != Self::String => text.parse().unwrap_or_default(),
            value => value,
        };
        crate::ground::check_depth(&value)?;
        match (self, &value) {
            (Self::String, Value::String(_))
            | (Self::Number, Value::Number(_))
            | (Self::Boolean, Value::Bool(_))
            | (Self::Array, Value::Array(_))
            | (Self::Object, Value::Object(_)) => Ok(value),
            _ => Err(Error::invalid(format!(
                "the input `{name}` is of type {}",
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
            (None, Some(Length(period)), None) if period >= Duration::from_secs(1) => {
                Times::Every(period)
            }
            (None, None, None) if self.missed.is_none() => return Ok(None),
            _ => {
                return Err(Error::invalid(
                    "a schedule is `cron`, which may have a `timezone`, or `every` with at least 1s; `missed` goes with either",
                ));
            }
        };
        Ok(Some(Schedule {
            times,
            missed: self.missed.unwrap_or_default(),
        }))
    }
}

/// A step without a name is called what it does: `write`, then `write_2`.
fn name_steps(steps: &mut [Step]) -> Result<()> {
    let mut taken = HashSet::new();
    for name in steps
        .iter()
        .map(|step| &step.name)
        .filter(|name| !name.is_empty())
    {
        if !taken.insert(name.clone()) {
            return Err(Error::invalid(format!(
                "two steps are called `{name}`; rename one"
            )));
        }
    }
    for step in steps.iter_mut().filter(|step| step.name.is_empty()) {
        let kind = step.action.kind();
        let mut names =
            std::iter::once(kind.to_owned()).chain((2..).map(|number| format!("{kind}_{number}")));
        step.name = names
            .find(|name| taken.insert(name.clone()))
            .expect("there is no last number");
    }
    Ok(())
}
