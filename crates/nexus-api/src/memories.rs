//! Requests that store, recall and erase memories. A memory is a Markdown file that holds something
//! an agent or a person has learned.

use nexus_kernel::{Revision, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::SearchMode;
use crate::json::{Number, Rfc3339};
use crate::operation::operations;

mod crossing;

operations! { "memories":
    Remember => Remembered:
        "remember", Post "/api/v2/memories", "Memories/Store" [Path(directory); Crosses, enters(supersedes)];
    Recall => Recollection:
        "recall", Post "/api/v2/memories/recall", "Memories/Find", reading [Zone; FansOut, searches(directory)];
    UpdateMemory => Memory:
        "update_memory", Patch "/api/v2/memories", "Memories/Update" [Path(path); Crosses];
    Forget => Forgotten:
        "forget", Delete "/api/v2/memories", "Memories/Erase" [Path(path); Crosses as entries];
    ConsolidateMemories => Consolidation:
        "consolidate_memories", Post "/api/v2/memories/consolidate", "Memories/Consolidate"
        [Paths(directory, paths, keep); Crosses];
    GetMemoryGraph => MemoryGraph:
        "memory_graph", Get "/api/v2/memories/graph", "Memories/Graph" [Zone; FansOut];
    RegisterMemories => MemoryDirectories:
        "register_memories", Post "/api/v2/memories/directories", "Memories/Register", for_admins
        [Path(path); CrossesAndFollows];
    UnregisterMemories => MemoryDirectories:
        "unregister_memories", Delete "/api/v2/memories/directories", "Memories/Unregister", for_admins
        [Path(path); Crosses];
    ListMemoryDirectories => MemoryDirectories:
        "list_memory_directories", Get "/api/v2/memories/directories", "Memories/Directories" [Zone; FansOut];
}

/// The audience of a memory. The scope determines who recalls the memory by default; permissions
/// determine who may read it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum MemoryScope {
    /// When storing, the scope of the calling agent or user. When recalling, all memories except
    /// the personal ones of other agents and users.
    #[default]
    Mine,
    /// Memories for one agent.
    Agent,
    /// Memories for one user and that user's agents.
    User,
    /// Memories for everyone who works in the zone.
    Zone,
    /// Memories for everyone, which are also recalled in the zones that mount them.
    Global,
    /// When recalling, all memories, including those of other agents and users.
    All,
}

/// Whether the memory is active or awaits approval.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum MemoryState {
    /// The memory is active, and can be recalled.
    #[default]
    Active,
    /// The memory awaits approval.
    Pending,
}

/// The outcome of storing a memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum RememberOutcome {
    /// A new memory was created.
    #[default]
    Stored,
    /// An equivalent memory existed, and the caller was added to its sources.
    Merged,
    /// The text only repeated a recalled memory, so nothing changed.
    Recalled,
    /// A memory with the same name existed, and now has a new version.
    Replaced,
}

/// A relation between two entities.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MemoryRelation {
    /// The subject, such as `Ada`.
    pub subject: String,
    /// The relation, such as `leads`.
    pub relation: String,
    /// The object, such as `billing`.
    pub object: String,
}

/// A memory, which is stored as a Markdown file.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Memory {
    /// The path of the file, which is also the id of the memory.
    pub path: String,
    /// The text of the memory. When a long memory is recalled, only the matching passage is
    /// returned.
    pub text: String,
    /// The audience of the memory.
    pub scope: MemoryScope,
    /// The kind of memory, such as `fact`, `preference` or `lesson`.
    pub kind: String,
    /// Whether the memory is active or awaits approval.
    pub state: MemoryState,
    /// The importance, from 0 to 1.
    pub importance: f64,
    /// The current importance, after decay over time.
    pub weight: f64,
    /// Whether the memory is exempt from decay.
    pub pinned: bool,
    /// Tags by which memories can be filtered.
    pub tags: Vec<String>,
    /// The entities that the memory is about, including those found in its text.
    pub entities: Vec<String>,
    /// The relations between those entities.
    pub relations: Vec<MemoryRelation>,
    /// The periods that the text refers to, such as the day meant by "last Tuesday".
    pub periods: Vec<MemoryPeriod>,
    /// The first and the most recent contributors of the memory.
    pub sources: Vec<MemorySource>,
    /// When the memory became valid.
    #[serde_as(as = "Rfc3339")]
    pub valid_from: Timestamp,
    /// When the memory stopped being valid.
    #[serde_as(as = "Option<Rfc3339>")]
    pub valid_until: Option<Timestamp>,
    /// The path of the memory that superseded this one.
    pub superseded_by: Option<String>,
    /// When the memory is erased automatically.
    #[serde_as(as = "Option<Rfc3339>")]
    pub forget_after: Option<Timestamp>,
    /// The relevance score, if a query found the memory. It is meaningful only relative to the
    /// other results.
    pub score: Option<f64>,
    /// The mount point through which the memory was recalled, if any.
    pub mount: Option<String>,
    /// The etag of the file, if the memory was recalled, read or updated.
    pub etag: Option<String>,
}

/// A period that a memory refers to. It consists of whole days in UTC.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct MemoryPeriod {
    /// The start of the period.
    #[serde_as(as = "Rfc3339")]
    pub start: Timestamp,
    /// The first moment after the period.
    #[serde_as(as = "Rfc3339")]
    pub end: Timestamp,
}

/// A record of who contributed a memory.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct MemorySource {
    /// The contributor, as `kind:id`.
    pub by: String,
    /// When the memory was contributed.
    #[serde_as(as = "Rfc3339")]
    pub time: Timestamp,
    /// Where the contributor got the information.
    pub source: Option<String>,
    /// The contributor's wording, if it differed from the text of the memory.
    pub wording: Option<String>,
}

/// Store a memory for later tasks.
///
/// If an equivalent memory already exists, the two are merged.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Remember {
    /// The text to remember, in one or a few sentences. At most 32 KiB.
    pub text: String,
    /// The audience of the memory.
    #[serde(default)]
    pub scope: MemoryScope,
    /// The memory directory to store it in. Defaults to `/memories`.
    pub directory: Option<String>,
    /// A name such as `preferences/editor`. An existing memory with that name is replaced.
    pub name: Option<String>,
    /// The kind of memory. Defaults to `fact`.
    pub kind: Option<String>,
    /// The importance, from 0 to 1. Defaults to 0.5. It halves every 90 days unless the memory is
    /// stored again.
    pub importance: Option<f64>,
    /// Exempt the memory from decay.
    #[serde(default)]
    pub pinned: bool,
    /// Do not recall the memory until it has been approved.
    #[serde(default)]
    pub pending: bool,
    /// Tags by which memories can be filtered.
    #[serde(default)]
    pub tags: Vec<String>,
    /// The entities that the memory is about.
    #[serde(default)]
    pub entities: Vec<String>,
    /// The relations between those entities.
    #[serde(default)]
    pub relations: Vec<MemoryRelation>,
    /// Where you got the information.
    pub source: Option<String>,
    /// The path of an existing memory that this one supersedes.
    pub supersedes: Option<String>,
    /// When the memory became valid. Defaults to now.
    #[serde_as(as = "Option<Rfc3339>")]
    pub valid_from: Option<Timestamp>,
    /// When to erase the memory automatically, even if it is pinned.
    #[serde_as(as = "Option<Rfc3339>")]
    pub forget_after: Option<Timestamp>,
}

/// The result of storing a memory.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Remembered {
    /// The memory that holds the information.
    pub memory: Memory,
    /// Whether a memory was created, merged, replaced or left unchanged.
    pub outcome: RememberOutcome,
}

/// Recall the memories that match a query, or the newest memories if there is no query.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Recall {
    /// A question or keywords.
    pub query: Option<String>,
    /// The scope of the memories to include.
    #[serde(default)]
    pub scope: MemoryScope,
    /// Only recall memories below this directory.
    pub directory: Option<String>,
    /// Only recall memories of this kind.
    pub kind: Option<String>,
    /// Only recall memories that have all of these tags.
    #[serde(default)]
    pub tags: Vec<String>,
    /// Only recall memories about this entity.
    pub entity: Option<String>,
    /// Whether to recall active memories or those that await approval.
    #[serde(default)]
    pub state: MemoryState,
    /// Recall the memories that were valid at this time, even if they have since been superseded.
    #[serde_as(as = "Option<Rfc3339>")]
    pub at: Option<Timestamp>,
    /// The maximum number of memories to return. Defaults to 10; at most 1,000.
    pub limit: Option<usize>,
    /// The maximum number of tokens in the returned texts and paths. Defaults to 2,000.
    pub tokens: Option<usize>,
    /// Whether to match by keywords, by meaning or by both.
    #[serde(default)]
    pub mode: SearchMode,
    /// How long to wait, in milliseconds, for earlier writes to be indexed.
    pub wait_ms: Option<u64>,
}

/// The result of recalling memories.
#[serde_as]
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct Recollection {
    /// The memories, best match first.
    pub memories: Vec<Memory>,
    /// The estimated number of tokens in their texts and paths.
    pub tokens: u32,
    /// The number of further memories that did not fit.
    pub left_out: u32,
    /// The revision of the files that were searched.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// Notes on what was not searched, or not searched by meaning, and why.
    pub missing: Vec<String>,
}

/// Change the approval state, pin or importance of a memory. An agent cannot approve a memory from
/// its own chain of delegation.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct UpdateMemory {
    /// The path of the memory.
    pub path: String,
    /// Whether the memory is active or awaits approval.
    pub state: Option<MemoryState>,
    /// Whether the memory is exempt from decay.
    pub pinned: Option<bool>,
    /// The new importance, from 0 to 1.
    pub importance: Option<f64>,
    /// Fail unless the memory has this etag, so that you approve what you reviewed.
    pub if_match: Option<String>,
}

/// Erase a memory permanently, including from history, snapshots and forks. This cannot be undone.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Forget {
    /// The path of the memory.
    pub path: String,
}

/// The result of erasing a memory.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Forgotten {
    /// The path that the memory had.
    pub path: String,
    /// The revision of the commit, which the operation log shows as `forget`.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// The number of versions that were erased.
    pub versions: u32,
    /// The memories that it superseded or that superseded it. They are not erased, and may hold the
    /// same information.
    pub related: Vec<String>,
}

/// Find groups of related memories, merge them, or supersede those that are outdated.
///
/// Without `text`, `keep` or `use_model`, nothing changes. Each change is one commit, which can be
/// undone, and keeps the old memories as superseded.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ConsolidateMemories {
    /// Compare the 1,000 memories that best match these keywords, instead of the newest.
    pub query: Option<String>,
    /// The scope of the memories to compare.
    #[serde(default)]
    pub scope: MemoryScope,
    /// Only compare memories below this directory.
    pub directory: Option<String>,
    /// Whether to compare active memories or those that await approval.
    #[serde(default)]
    pub state: MemoryState,
    /// The least similarity of related memories, from 0 to 1. Defaults to 0.4.
    pub similarity: Option<f64>,
    /// The maximum number of groups. Defaults to 10; at most 500.
    pub limit: Option<usize>,
    /// How long to wait, in milliseconds, for earlier writes to be indexed. Defaults to 10,000.
    pub wait_ms: Option<u64>,
    /// Use these memories as the group instead of searching. A group has 2 to 8 memories.
    #[serde(default)]
    pub paths: Vec<String>,
    /// Merge the memories in `paths` into a new memory with this text.
    pub text: Option<String>,
    /// The path of an existing memory that supersedes the others in `paths`.
    pub keep: Option<String>,
    /// Fail if a named memory has changed after this `revision` of an earlier response.
    #[serde_as(as = "Option<Number>")]
    pub unchanged_since: Option<Revision>,
    /// Let the node's language model merge memories and supersede the outdated ones.
    #[serde(default)]
    pub use_model: bool,
    /// Report the changes without making them.
    #[serde(default)]
    pub dry_run: bool,
}

/// The result of consolidating memories.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Consolidation {
    /// The groups of related memories.
    pub groups: Vec<MemoryGroup>,
    /// The revision before the memories were read, for use as `unchanged_since`.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// Notes on what was not compared, or not compared by meaning, and why.
    pub missing: Vec<String>,
}

/// Related memories, and the changes to them.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct MemoryGroup {
    /// The memories before any change, oldest first.
    pub memories: Vec<Memory>,
    /// The changes that were made, or that a dry run would make.
    pub changes: Vec<MemoryChange>,
    /// With `use_model`, why the group could not be consolidated, or only in part.
    pub problem: Option<String>,
}

/// The replacement of some memories by one.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct MemoryChange {
    /// The paths of the memories that are superseded.
    pub superseded: Vec<String>,
    /// The memory that supersedes them. In a dry run, the path of a new memory is only an example.
    pub by: Memory,
    /// Whether that memory is new, and was merged from them.
    pub merged: bool,
    /// The revision of the commit. A dry run has none.
    #[serde_as(as = "Option<Number>")]
    pub revision: Option<Revision>,
}

/// Show the entities that memories are about, and the relations between them.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetMemoryGraph {
    /// Only include the neighbourhood of this entity.
    pub entity: Option<String>,
    /// The maximum distance from `entity`, counted in relations. Defaults to 2.
    pub depth: Option<usize>,
    /// The scope of the memories to include.
    #[serde(default)]
    pub scope: MemoryScope,
    /// Use the memories that were valid at this time.
    #[serde_as(as = "Option<Rfc3339>")]
    pub at: Option<Timestamp>,
}

/// A graph of at most 1,000 entities and 1,000 relations.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct MemoryGraph {
    /// The entities, ordered by name.
    pub entities: Vec<MemoryEntity>,
    /// The relations, ordered by subject.
    pub relations: Vec<ToldRelation>,
    /// Whether entities or relations were omitted because of the limit.
    pub truncated: bool,
}

/// An entity that memories are about.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct MemoryEntity {
    /// The name of the entity, as one of the memories spells it.
    pub name: String,
    /// The paths of up to 20 memories about the entity.
    pub memories: Vec<String>,
}

/// A relation, with the memory that states it.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct ToldRelation {
    /// The relation.
    pub relation: MemoryRelation,
    /// The path of a memory that states the relation.
    pub memory: String,
}

/// Register a directory so that its files are treated as memories, like those below `/memories`.
///
/// Anyone who may delete such a file can then also erase its history.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RegisterMemories {
    /// The path of the directory. It is created if it does not exist.
    pub path: String,
    /// A human-readable name for the directory.
    pub name: Option<String>,
    /// A description of the memories in the directory.
    pub description: Option<String>,
}

/// Unregister a memory directory, so that its files become ordinary files again.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct UnregisterMemories {
    /// The path of the directory.
    pub path: String,
}

/// List the registered memory directories.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListMemoryDirectories {}

/// The memory directories that you may see.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct MemoryDirectories {
    /// The directories, ordered by path.
    pub directories: Vec<MemoryDirectory>,
}

/// A directory whose files are memories.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct MemoryDirectory {
    /// The path of the directory.
    pub path: String,
    /// A human-readable name for the directory.
    pub name: Option<String>,
    /// A description of the memories in the directory.
    pub description: Option<String>,
}

impl Memory {
    /// Formats the memory as one line that ends with its path. Storing such a line again never
    /// creates a new memory.
    #[must_use]
    pub fn cited(&self) -> String {
        Self::cite(&self.text, &self.path)
    }

    /// Formats a text and a path in the same way as [`cited`](Self::cited).
    #[doc(hidden)]
    #[must_use]
    pub fn cite(text: &str, path: &str) -> String {
        let words: Vec<&str> = text.split_whitespace().collect();
        format!("{} [{path}]", words.join(" "))
    }
}

#[doc(hidden)]
impl Recall {
    /// The default `limit`.
    pub const LIMIT_DEFAULT: usize = 10;
    /// The default `tokens`.
    pub const TOKENS_DEFAULT: usize = 2_000;
    /// The largest `limit`.
    pub const LIMIT_MAX: usize = 1_000;
    /// The largest `tokens`.
    pub const TOKENS_MAX: usize = 2_000_000;
}
