//! What agents and people have learned.

use nexus_kernel::{Revision, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::SearchMode;
use crate::json::{Number, Rfc3339};
use crate::operation::operations;

operations! { "memories":
    Remember => Remembered:
        "remember", Post "/api/v2/memories", "Memories/Store" [Path(directory)];
    Recall => Recollection:
        "recall", Post "/api/v2/memories/recall", "Memories/Find", reading [Zone];
    UpdateMemory => Memory:
        "update_memory", Patch "/api/v2/memories", "Memories/Update" [Path(path)];
    Forget => Forgotten:
        "forget", Delete "/api/v2/memories", "Memories/Erase" [Path(path)];
    GetMemoryGraph => MemoryGraph:
        "memory_graph", Get "/api/v2/memories/graph", "Memories/Graph" [Zone];
    RegisterMemories => MemoryDirectories:
        "register_memories", Post "/api/v2/memories/directories", "Memories/Register", for_admins [Path(path)];
    UnregisterMemories => MemoryDirectories:
        "unregister_memories", Delete "/api/v2/memories/directories", "Memories/Unregister", for_admins [Path(path)];
    ListMemoryDirectories => MemoryDirectories:
        "list_memory_directories", Get "/api/v2/memories/directories", "Memories/Directories" [Zone];
}

/// For whom a memory is. It says who recalls it without asking for it; who may read it is up to the permissions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum MemoryScope {
    /// To remember: that of the agent or user who asks. To recall: all but those of other agents and users.
    #[default]
    Mine,
    /// For one agent.
    Agent,
    /// For one user, and their agents.
    User,
    /// For all who work here.
    Zone,
    /// For all, and not about this work alone.
    Global,
    /// To recall: those of others too.
    All,
}

/// Whether a memory is in use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum MemoryState {
    /// It is recalled.
    #[default]
    Active,
    /// It waits for approval.
    Pending,
}

/// What became of something that was to be remembered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum RememberOutcome {
    /// It is a new memory.
    #[default]
    Stored,
    /// It was known; that memory says who else told it.
    Merged,
    /// It was only what had been recalled, and nothing changed.
    Recalled,
    /// The memory of that name has a new version.
    Replaced,
}

/// That one thing has to do with another.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MemoryRelation {
    /// Like `Ada`.
    pub subject: String,
    /// Like `leads`.
    pub relation: String,
    /// Like `billing`.
    pub object: String,
}

/// A memory: a file of Markdown.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Memory {
    /// Which is its id, too.
    pub path: String,
    /// What it says. Of a long one that was recalled, the passage that fits.
    pub text: String,
    /// For whom it is.
    pub scope: MemoryScope,
    /// Like `fact`, `preference` or `lesson`.
    pub kind: String,
    /// Whether it is in use.
    pub state: MemoryState,
    /// From 0 to 1.
    pub importance: f64,
    /// What is left of that by now.
    pub weight: f64,
    /// It does not fade.
    pub pinned: bool,
    /// To choose by.
    pub tags: Vec<String>,
    /// What it is about.
    pub entities: Vec<String>,
    /// Among those.
    pub relations: Vec<MemoryRelation>,
    /// Who told it, the first and the latest.
    pub sources: Vec<MemorySource>,
    /// Since when it holds.
    #[serde_as(as = "Rfc3339")]
    pub valid_from: Timestamp,
    /// When it ceased to.
    #[serde_as(as = "Option<Rfc3339>")]
    pub valid_until: Option<Timestamp>,
    /// The memory that holds since.
    pub superseded_by: Option<String>,
    /// When it is forgotten.
    #[serde_as(as = "Option<Rfc3339>")]
    pub forget_after: Option<Timestamp>,
    /// Of one that a query found; only its order means something.
    pub score: Option<f64>,
}

/// Somebody who told a memory.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct MemorySource {
    /// As `kind:id`.
    pub by: String,
    /// When.
    #[serde_as(as = "Rfc3339")]
    pub time: Timestamp,
    /// Where they had it from.
    pub source: Option<String>,
    /// Their words, where those were others.
    pub wording: Option<String>,
}

/// Remember something for later tasks.
///
/// What is known already is merged with the memory that says it.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Remember {
    /// What, in a sentence or a few; up to 32 KiB.
    pub text: String,
    /// For whom.
    #[serde(default)]
    pub scope: MemoryScope,
    /// Among which memories; `/memories` unless given.
    pub directory: Option<String>,
    /// Like `preferences/editor`. A memory of that name is replaced.
    pub name: Option<String>,
    /// `fact` unless given.
    pub kind: Option<String>,
    /// From 0 to 1; 0.5 unless given. It halves in 90 days unless it is told again.
    pub importance: Option<f64>,
    /// It does not fade.
    #[serde(default)]
    pub pinned: bool,
    /// It is not recalled until it is approved.
    #[serde(default)]
    pub pending: bool,
    /// To choose by.
    #[serde(default)]
    pub tags: Vec<String>,
    /// What it is about.
    #[serde(default)]
    pub entities: Vec<String>,
    /// Among those.
    #[serde(default)]
    pub relations: Vec<MemoryRelation>,
    /// Where you have it from.
    pub source: Option<String>,
    /// The path of a memory that ceases to hold by this one.
    pub supersedes: Option<String>,
    /// Since when it holds; now unless given.
    #[serde_as(as = "Option<Rfc3339>")]
    pub valid_from: Option<Timestamp>,
    /// When it is forgotten, pinned or not.
    #[serde_as(as = "Option<Rfc3339>")]
    pub forget_after: Option<Timestamp>,
}

/// What remembering did.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Remembered {
    /// That says it.
    pub memory: Memory,
    /// Whether it was new.
    pub outcome: RememberOutcome,
}

/// Recall memories that fit a question; without one, the newest.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Recall {
    /// A question, or some words.
    pub query: Option<String>,
    /// Whose.
    #[serde(default)]
    pub scope: MemoryScope,
    /// Only below this one.
    pub directory: Option<String>,
    /// Only of this kind.
    pub kind: Option<String>,
    /// Only with all of these.
    #[serde(default)]
    pub tags: Vec<String>,
    /// Only about this.
    pub entity: Option<String>,
    /// Those in use, or those that wait.
    #[serde(default)]
    pub state: MemoryState,
    /// Those that held then, superseded since or not.
    #[serde_as(as = "Option<Rfc3339>")]
    pub at: Option<Timestamp>,
    /// Most memories: 10 unless given, and up to 1,000.
    pub limit: Option<usize>,
    /// Most tokens of their texts and paths: 2,000 unless given.
    pub tokens: Option<usize>,
    /// What to go by.
    #[serde(default)]
    pub mode: SearchMode,
    /// Wait so many milliseconds at most until all that was written before is in the index.
    pub wait_ms: Option<u64>,
}

/// What was recalled.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Recollection {
    /// The best first.
    pub memories: Vec<Memory>,
    /// What their texts and paths take, estimated.
    pub tokens: u32,
    /// How many more there was no room for.
    pub left_out: u32,
    /// The files were as of this one.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// What was not searched, or not by meaning, and why.
    pub missing: Vec<String>,
}

/// Approve, hold back, pin or weigh a memory.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct UpdateMemory {
    /// Which.
    pub path: String,
    /// Whether it is in use.
    pub state: Option<MemoryState>,
    /// Whether it does not fade.
    pub pinned: Option<bool>,
    /// From 0 to 1.
    pub importance: Option<f64>,
}

/// Forget a memory for good: in history, snapshots and forks too. No undo brings it back.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Forget {
    /// Which.
    pub path: String,
}

/// What is left of a memory.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Forgotten {
    /// Where it was.
    pub path: String,
    /// The commit, which is in the log as `forget`.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// How many contents were erased.
    pub versions: u32,
}

/// The entities that memories are about, and their relations.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetMemoryGraph {
    /// Only what is near this one.
    pub entity: Option<String>,
    /// How many relations away: 2 unless given.
    pub depth: Option<usize>,
    /// Whose memories.
    #[serde(default)]
    pub scope: MemoryScope,
    /// Of those that held then.
    #[serde_as(as = "Option<Rfc3339>")]
    pub at: Option<Timestamp>,
}

/// Up to 1,000 entities, and as many relations.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct MemoryGraph {
    /// By name.
    pub entities: Vec<MemoryEntity>,
    /// By subject.
    pub relations: Vec<ToldRelation>,
    /// Whether there were more.
    pub truncated: bool,
}

/// What memories are about.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct MemoryEntity {
    /// As one of them spells it.
    pub name: String,
    /// The paths of up to 20.
    pub memories: Vec<String>,
}

/// A relation, and where it is from.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct ToldRelation {
    /// Which.
    pub relation: MemoryRelation,
    /// The path of a memory that says so.
    pub memory: String,
}

/// Let the files below a directory be memories, as those below `/memories` are.
///
/// Whoever may delete one can then erase its history.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RegisterMemories {
    /// It is made if it is missing.
    pub path: String,
    /// For people.
    pub name: Option<String>,
    /// What is kept there.
    pub description: Option<String>,
}

/// Let the files below a directory be plain files again.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct UnregisterMemories {
    /// Which.
    pub path: String,
}

/// The registered directories of memories.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListMemoryDirectories {}

/// Those that you may see.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct MemoryDirectories {
    /// By path.
    pub directories: Vec<MemoryDirectory>,
}

/// A directory whose files are memories.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct MemoryDirectory {
    /// Which.
    pub path: String,
    /// For people.
    pub name: Option<String>,
    /// What is kept there.
    pub description: Option<String>,
}

impl Memory {
    /// In one line, with its path at the end. Such a line is never remembered as something new.
    #[must_use]
    pub fn cited(&self) -> String {
        Self::cite(&self.text, &self.path)
    }

    /// The line of [`cited`](Self::cited), from its parts.
    #[doc(hidden)]
    #[must_use]
    pub fn cite(text: &str, path: &str) -> String {
        let words: Vec<&str> = text.split_whitespace().collect();
        format!("{} [{path}]", words.join(" "))
    }
}

#[doc(hidden)]
impl Recall {
    /// The largest `limit`.
    pub const LIMIT_MAX: usize = 1_000;
    /// The largest `tokens`.
    pub const TOKENS_MAX: usize = 2_000_000;
}
