//! Memories and skills.

use nexus_api::{Memory, MemoryScope, SkillList, SkillTier};
use serde_json::{Map, Value};

use super::requests;

requests! {
    GetMemory => Memory: "get_memory", Read [Path(path)];
    LocateMemory => Vec<String>: "locate_memory", Read [Zone];
    CheckLanguageModel => (): "check_language_model", Read [Zone];
    CreateSkill => SkillList: "create_skill", Change [Zone];
}

/// Reads a memory.
pub struct GetMemory {
    /// Its file.
    pub path: String,
}

/// Returns the paths that the caller's memory of this name has, or would have, in those of the scopes where it can exist.
pub struct LocateMemory(pub String, pub Vec<MemoryScope>);

/// Fails with `Unsupported` unless the node has a language model.
pub struct CheckLanguageModel;

/// Creates a skill that has only a `SKILL.md`.
pub struct CreateSkill {
    /// The front matter, which includes the name.
    pub front_matter: Map<String, Value>,
    /// The instructions.
    pub body: String,
    /// Where it is installed.
    pub tier: SkillTier,
}
