//! Requests for trajectories and playbooks. A trajectory records what an agent did for one task,
//! and a playbook collects advice learned from such tasks.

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
        "start_trajectory", Post "/api/v2/trajectories", "Learning/Start" [Zone; Crosses];
    AddToTrajectory => Trajectory:
        "add_to_trajectory", Post "/api/v2/trajectories/{id}", "Learning/Add" [Zone; Crosses];
    GetTrajectory => Trajectory:
        "trajectory", Get "/api/v2/trajectories/{id}", "Learning/Show" [Zone; Crosses];
    ListTrajectories => Trajectories:
        "list_trajectories", Get "/api/v2/trajectories", "Learning/List" [Zone; Crosses];
    Reflect => Lessons:
        "reflect", Post "/api/v2/trajectories/{id}/reflect", "Learning/DrawLessons", with_query [Zone; Crosses];
    UpdatePlaybook => Playbook:
        "update_playbook", Post "/api/v2/playbooks/{name}", "Learning/ChangePlaybook" [Zone; Crosses];
    GetPlaybook => Playbook:
        "playbook", Get "/api/v2/playbooks/{name}", "Learning/ShowPlaybook" [Zone; Crosses];
    ListPlaybooks => Playbooks:
        "list_playbooks", Get "/api/v2/playbooks", "Learning/AllPlaybooks" [Zone; Crosses];
}

/// The kind of an event in a trajectory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum TrajectoryEventKind {
    /// An action, decision or observation. The label states which.
    #[default]
    Step,
    /// The start of the trajectory. The text is the task, and the label is the kind of task.
    Start,
    /// The end of the trajectory. The label is the outcome, such as `success` or `failure`.
    End,
    /// An evaluation of the trajectory. The label names its source.
    Feedback,
    /// A request to extract the lessons again. The text gives the reason.
    Relearn,
    /// Lessons were extracted from the trajectory.
    Reflected,
}

/// One event in a trajectory, stored as one line of its file.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TrajectoryEvent {
    /// The kind of event.
    #[serde(default)]
    pub kind: TrajectoryEventKind,
    /// A short label, whose meaning depends on the kind of event.
    pub label: Option<String>,
    /// A description of the event.
    pub text: Option<String>,
    /// A score from 0 to 1.
    pub score: Option<f64>,
    /// Arbitrary additional data, as JSON.
    pub data: Option<Value>,
    /// The principal that added the event, as `kind:id`. The node sets this field.
    pub by: Option<String>,
    /// When the event was added. The node sets this field.
    #[serde_as(as = "Option<Rfc3339>")]
    pub time: Option<Timestamp>,
}

/// The record of what an agent did for one task, stored as a JSON Lines file.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Trajectory {
    /// The id of the trajectory. Ids sort by creation time.
    pub id: String,
    /// The path of the file.
    pub path: String,
    /// A description of the task.
    pub task: String,
    /// The kind of task.
    pub kind: Option<String>,
    /// The principal that started the trajectory.
    pub by: String,
    /// `in_progress`, or the label of the end event.
    pub status: String,
    /// The most recent score.
    pub score: Option<f64>,
    /// Whether relearning was requested after lessons were last extracted.
    pub needs_relearning: bool,
    /// The events, in order.
    pub events: Vec<TrajectoryEvent>,
}

/// Start a trajectory, which records what you do for a task.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct StartTrajectory {
    /// A description of the task.
    pub task: String,
    /// The kind of task.
    pub kind: Option<String>,
}

/// Add a step, an end event or feedback to a trajectory.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AddToTrajectory {
    /// The id of the trajectory.
    pub id: String,
    /// The event to add.
    pub event: TrajectoryEvent,
}

/// Show a trajectory with all of its events.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetTrajectory {
    /// The id of the trajectory.
    pub id: String,
}

/// List the newest trajectories, without their steps.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListTrajectories {
    /// Only list trajectories with this status.
    pub status: Option<String>,
    /// Only list trajectories for this kind of task.
    pub kind: Option<String>,
    /// Only list trajectories that this agent or user started.
    pub by: Option<String>,
    /// Only list trajectories that are marked for relearning.
    #[serde(default)]
    pub needs_relearning: bool,
    /// The maximum number of trajectories to return. Defaults to 50; at most 1,000.
    pub limit: Option<usize>,
}

/// A list of trajectories.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Trajectories {
    /// The trajectories, newest first.
    pub trajectories: Vec<Trajectory>,
}

/// Extract lessons from a trajectory with the node's language model. The lessons are stored as
/// memories that await approval.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Reflect {
    /// The id of the trajectory.
    pub id: String,
}

/// The lessons extracted from a trajectory.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Lessons {
    /// The lessons, as memories of the kind `lesson`.
    pub memories: Vec<Memory>,
}

/// The kind of a change to a playbook.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum DeltaKind {
    /// Add an entry with the given text, unless one already exists.
    #[default]
    Add,
    /// Replace the text of the entry.
    Update,
    /// Merge the entries into the first one, summing their counters. If a text is given, it
    /// replaces the entry's text.
    Merge,
    /// Delete the entries.
    Delete,
    /// Increment the `helpful` counter of the entries.
    Helpful,
    /// Increment the `harmful` counter of the entries.
    Harmful,
}

/// One change to a playbook.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PlaybookDelta {
    /// The kind of change.
    #[serde(default)]
    pub kind: DeltaKind,
    /// The ids of the entries to change.
    #[serde(default)]
    pub ids: Vec<String>,
    /// The text of the entry, on one line.
    pub text: Option<String>,
    /// The section for a new entry. Defaults to `Strategies`.
    pub section: Option<String>,
}

/// A Markdown file of advice that is updated one entry at a time.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Playbook {
    /// The name of the playbook.
    pub name: String,
    /// The path of the file.
    pub path: String,
    /// A description of the playbook's purpose.
    pub description: String,
    /// The version of the file.
    pub version: u64,
    /// The entries, in order.
    pub entries: Vec<PlaybookEntry>,
}

/// One piece of advice.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct PlaybookEntry {
    /// The id of the entry. Adding the same text always produces the same id.
    pub id: String,
    /// The heading that the entry is under.
    pub section: String,
    /// The text of the entry.
    pub text: String,
    /// How many times the entry was reported as helpful.
    pub helpful: u64,
    /// How many times the entry was reported as harmful.
    pub harmful: u64,
}

/// Apply changes to a playbook atomically, and create the playbook if it does not exist.
///
/// Concurrent changes by others are preserved.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct UpdatePlaybook {
    /// The name of the playbook.
    pub name: String,
    /// A description of the playbook's purpose.
    pub description: Option<String>,
    /// The changes, in the order in which they are applied.
    #[serde(default)]
    pub deltas: Vec<PlaybookDelta>,
}

/// Show a playbook with its entries.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetPlaybook {
    /// The name of the playbook.
    pub name: String,
}

/// List all playbooks.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListPlaybooks {}

/// A list of at most 1,000 playbooks.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Playbooks {
    /// The playbooks, ordered by name.
    pub playbooks: Vec<Playbook>,
}

crate::outward! {
    Trajectory { path path }
    Trajectories { part trajectories }
    Lessons { part memories }
    Playbook { path path }
    Playbooks { part playbooks }
}
