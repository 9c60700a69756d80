//! What agents did, and the playbooks that they draw from it.

use nexus_kernel::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_with::{serde_as, skip_serializing_none};

use crate::Memory;
use crate::json::Rfc3339;
use crate::operation::operations;

operations! { "learning":
    StartTrajectory => Trajectory:
        "start_trajectory", Post "/api/v2/trajectories", "Learning/Start" [Zone];
    AddToTrajectory => Trajectory:
        "add_to_trajectory", Post "/api/v2/trajectories/{id}", "Learning/Add" [Zone];
    GetTrajectory => Trajectory:
        "trajectory", Get "/api/v2/trajectories/{id}", "Learning/Show" [Zone];
    ListTrajectories => Trajectories:
        "list_trajectories", Get "/api/v2/trajectories", "Learning/List" [Zone];
    Reflect => Lessons:
        "reflect", Post "/api/v2/trajectories/{id}/reflect", "Learning/DrawLessons", with_query [Zone];
    UpdatePlaybook => Playbook:
        "update_playbook", Post "/api/v2/playbooks/{name}", "Learning/ChangePlaybook" [Zone];
    GetPlaybook => Playbook:
        "playbook", Get "/api/v2/playbooks/{name}", "Learning/ShowPlaybook" [Zone];
    ListPlaybooks => Playbooks:
        "list_playbooks", Get "/api/v2/playbooks", "Learning/AllPlaybooks" [Zone];
}

/// What happened in a trajectory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum TrajectoryEventKind {
    /// Something was done, decided or seen; the label says which.
    #[default]
    Step,
    /// It began; the text is the task, the label its kind.
    Start,
    /// It ended; the label says how, like `success` or `failure`.
    End,
    /// Somebody judged it; the label says who or what.
    Feedback,
    /// Its lessons are to be drawn again; the text says why.
    Relearn,
    /// Its lessons were drawn.
    Reflected,
}

/// One line of a trajectory.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TrajectoryEvent {
    /// What.
    #[serde(default)]
    pub kind: TrajectoryEventKind,
    /// A word, as the kind says.
    pub label: Option<String>,
    /// What there is to say.
    pub text: Option<String>,
    /// From 0 to 1.
    pub score: Option<f64>,
    /// Anything else.
    pub data: Option<Value>,
    /// As `kind:id`. The node sets it.
    pub by: Option<String>,
    /// When. The node sets it.
    #[serde_as(as = "Option<Rfc3339>")]
    pub time: Option<Timestamp>,
}

/// What an agent did for one task: a file of JSON lines.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Trajectory {
    /// It sorts by time.
    pub id: String,
    /// The file.
    pub path: String,
    /// What was to be done.
    pub task: String,
    /// Of the task.
    pub kind: Option<String>,
    /// Who began it.
    pub by: String,
    /// `in_progress`, or the label of its end.
    pub status: String,
    /// The latest that it was given.
    pub score: Option<f64>,
    /// It was marked since its lessons were last drawn.
    pub needs_relearning: bool,
    /// In order.
    pub events: Vec<TrajectoryEvent>,
}

/// Begin to record what you do for a task.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct StartTrajectory {
    /// What is to be done.
    pub task: String,
    /// Of the task.
    pub kind: Option<String>,
}

/// Add a step, its end, or feedback to a trajectory.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AddToTrajectory {
    /// Which.
    pub id: String,
    /// What happened.
    pub event: TrajectoryEvent,
}

/// A trajectory with all its events.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetTrajectory {
    /// Which.
    pub id: String,
}

/// The newest trajectories, without their steps.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListTrajectories {
    /// Only with this.
    pub status: Option<String>,
    /// Only for tasks of this kind.
    pub kind: Option<String>,
    /// Only those that this agent or user began.
    pub by: Option<String>,
    /// Only those that were marked.
    #[serde(default)]
    pub needs_relearning: bool,
    /// Most: 50 unless given, and up to 1,000.
    pub limit: Option<usize>,
}

/// Some trajectories.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Trajectories {
    /// The newest first.
    pub trajectories: Vec<Trajectory>,
}

/// Let the node's language model draw lessons from a trajectory. They become memories that wait for approval.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Reflect {
    /// Which.
    pub id: String,
}

/// What was learned.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Lessons {
    /// Of the kind `lesson`.
    pub memories: Vec<Memory>,
}

/// How a playbook changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum DeltaKind {
    /// A new entry with this text, unless one says it already.
    #[default]
    Add,
    /// The entry gets this text.
    Update,
    /// The entries become the first, with the sum of their counters, and this text if there is one.
    Merge,
    /// The entries go.
    Delete,
    /// The entries have helped once more.
    Helpful,
    /// The entries have misled once more.
    Harmful,
}

/// One change of a playbook.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PlaybookDelta {
    /// Which.
    #[serde(default)]
    pub kind: DeltaKind,
    /// The entries that it is about.
    #[serde(default)]
    pub ids: Vec<String>,
    /// One line.
    pub text: Option<String>,
    /// Where a new entry goes; `Strategies` unless given.
    pub section: Option<String>,
}

/// Advice that is changed entry by entry: a file of Markdown.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Playbook {
    /// What it is called.
    pub name: String,
    /// The file.
    pub path: String,
    /// What it is for.
    pub description: String,
    /// Of the file.
    pub version: u64,
    /// In order.
    pub entries: Vec<PlaybookEntry>,
}

/// One piece of advice.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct PlaybookEntry {
    /// The same wherever the same text is added.
    pub id: String,
    /// The heading above it.
    pub section: String,
    /// What it says.
    pub text: String,
    /// How often it has helped.
    pub helpful: u64,
    /// How often it has misled.
    pub harmful: u64,
}

/// Change a playbook by deltas, all or none; it is made if it is missing.
///
/// What others change at the same time is kept.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct UpdatePlaybook {
    /// Which.
    pub name: String,
    /// What it is for.
    pub description: Option<String>,
    /// In order.
    #[serde(default)]
    pub deltas: Vec<PlaybookDelta>,
}

/// A playbook with its entries.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetPlaybook {
    /// Which.
    pub name: String,
}

/// All playbooks.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListPlaybooks {}

/// Up to 1,000.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Playbooks {
    /// By name.
    pub playbooks: Vec<Playbook>,
}
