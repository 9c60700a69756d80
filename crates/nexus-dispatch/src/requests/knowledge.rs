//! Internal requests for memories and skills.

use futures::future::BoxFuture;
use nexus_api::path::join;
use nexus_api::{GetSkill, Memory, MemoryScope, SkillList, SkillTier, ask};
use nexus_client::Client;
use nexus_kernel::Result;
use serde_json::{Map, Value};

use super::requests;
use crate::Request;

requests! {
    GetMemory => Memory: "get_memory", Read [Path(path); Crosses];
    ForgetFormer => (): "forget_former", Admin [Zone; Stays];
    LocateMemory => Vec<String>: "locate_memory", Read [Zone; Stays];
    CheckLanguageModel => (): "check_language_model", Read [Zone; Stays];
    CreateSkill => SkillList: "create_skill", Change [Zone; Stays];
}

requests! { forwarded:
    LocateSkillFile => Option<String>: "locate_skill_file", Read [Zone; Stays];
}

/// Reads a memory.
#[derive(Clone)]
pub struct GetMemory {
    /// The path of the memory.
    pub path: String,
}

/// Returns the path that the caller's memory with this name has, or would have, in each of the
/// given scopes where it can exist.
pub struct LocateMemory(pub String, pub Vec<MemoryScope>);

/// Erases what a split has left in this zone of another zone's memory.
pub enum ForgetFormer {
    /// The path that it had, if the other zone has none of that history.
    Path(String),
    /// Its inode.
    Inode(u64),
}

/// Fails with `Unsupported` unless the node has a language model.
pub struct CheckLanguageModel;

/// Creates a skill that has only a `SKILL.md`.
pub struct CreateSkill {
    /// The front matter, which includes the name.
    pub front_matter: Map<String, Value>,
    /// The instructions.
    pub body: String,
    /// The tier to install the skill in.
    pub tier: SkillTier,
}

/// Returns the path of a file in a skill, if the skill is valid and has that file. Unlike
/// [`GetSkill`], it does not read and hash all files.
pub struct LocateSkillFile {
    /// The tier of the skill.
    pub tier: SkillTier,
    /// The name of the skill.
    pub name: String,
    /// The path within the skill.
    pub file: String,
}

impl Request for LocateSkillFile {
    fn send(self, client: Client) -> BoxFuture<'static, Result<Option<String>>> {
        let (tier, name, file) = (Some(self.tier), self.name, self.file);
        Box::pin(async move {
            let skill = client.call(ask!(GetSkill { name, tier })).await?;
            let has_it = skill.files.iter().any(|one| one.path == file);
            Ok((has_it && skill.problems.is_empty()).then(|| join(&skill.path, &file)))
        })
    }
}
