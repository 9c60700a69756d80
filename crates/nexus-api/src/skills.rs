//! Skills in the format of <https://agentskills.io/specification>.

use bytes::Bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_with::{serde_as, skip_serializing_none};

use crate::json::TextOrBase64;
use crate::operation::operations;

operations! { "skills":
    ListSkills => SkillList:
        "list_skills", Get "/api/v2/skills", "Skills/List" [Zone];
    GetSkill => Skill:
        "skill", Get "/api/v2/skills/one", "Skills/Show" [Zone];
    InstallSkill => SkillList:
        "install_skill", Post "/api/v2/skills/install", "Skills/Install" [Zone];
    ImportSkills => SkillList:
        "import_skills", Post "/api/v2/skills/import", "Skills/Import" [Zone];
    ExportSkill => SkillArchive:
        "export_skill", Get "/api/v2/skills/export", "Skills/Export" [Zone];
    PublishSkill => SkillProposal:
        "publish_skill", Post "/api/v2/skills/proposals", "Skills/Propose" [Zone];
    ListSkillProposals => SkillProposals:
        "list_skill_proposals", Get "/api/v2/skills/proposals", "Skills/Proposals" [Zone];
    DecideSkill => SkillProposal:
        "decide_skill", Post "/api/v2/skills/proposals/{id}", "Skills/Decide" [Zone];
}

/// Where a skill is. Of several with one name, the first of these counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum SkillTier {
    /// In `.agents/skills` of a directory.
    #[default]
    Workspace,
    /// In `/skills/shared`, for all, once it was approved.
    Shared,
    /// In `/skills/system`, from administrators.
    System,
}

/// A directory with a `SKILL.md`.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Skill {
    /// That of the directory.
    pub name: String,
    /// What it does, and when to use it.
    pub description: String,
    /// None for one that lies elsewhere.
    pub tier: Option<SkillTier>,
    /// The directory.
    pub path: String,
    /// The skills that it needs: `dependencies` below `metadata`.
    pub dependencies: Vec<String>,
    /// All of it.
    pub front_matter: Value,
    /// Where they were asked for.
    pub files: Vec<SkillFile>,
    /// Why it cannot be used.
    pub problems: Vec<String>,
    /// Where else it departs from the format, as with fields that only some programs know. After an install,
    /// also who can read the copy and could not read the original.
    pub warnings: Vec<String>,
}

/// A file of a skill.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct SkillFile {
    /// Below its directory.
    pub path: String,
    /// In bytes.
    pub size: u64,
    /// In hexadecimal.
    pub sha256: String,
}

/// Some skills.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct SkillList {
    /// By name, or the best for a query first.
    pub skills: Vec<Skill>,
}

/// The skills that you can use, or those that fit a task.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListSkills {
    /// Words that their names and descriptions are searched for.
    pub query: Option<String>,
    /// Only of this one.
    pub tier: Option<SkillTier>,
    /// Whose `.agents/skills` count; the directory of your key unless given.
    pub workspace: Option<String>,
}

/// A skill with its files, and what is wrong with it.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetSkill {
    /// Its name, or the path of a directory.
    pub name: String,
    /// Only from this one.
    pub tier: Option<SkillTier>,
    /// Whose `.agents/skills` count; the directory of your key unless given.
    pub workspace: Option<String>,
}

/// Copy a skill into a tier, with those that it needs and that are not there.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct InstallSkill {
    /// Its name, or the path of a directory.
    pub name: String,
    /// Into which. But for a workspace, that takes an administrator.
    #[serde(default)]
    pub tier: SkillTier,
    /// Whose `.agents/skills` count; the directory of your key unless given.
    pub workspace: Option<String>,
    /// What the copy is called.
    pub rename: Option<String>,
    /// Over one of that name.
    #[serde(default)]
    pub replace: bool,
}

/// Install the skills in a zip archive, all or none.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ImportSkills {
    /// Up to 16 MiB.
    #[serde_as(as = "TextOrBase64")]
    pub zip: Bytes,
    /// Into which. But for a workspace, that takes an administrator.
    #[serde(default)]
    pub tier: SkillTier,
    /// Whose `.agents/skills` count; the directory of your key unless given.
    pub workspace: Option<String>,
    /// Over those of the same names.
    #[serde(default)]
    pub replace: bool,
    /// Only tell them, with their problems.
    #[serde(default)]
    pub dry_run: bool,
}

/// A skill as a zip archive.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ExportSkill {
    /// Its name, or the path of a directory.
    pub name: String,
    /// Whose `.agents/skills` count; the directory of your key unless given.
    pub workspace: Option<String>,
    /// With the skills that it needs.
    #[serde(default)]
    pub dependencies: bool,
}

/// Skills in one file.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct SkillArchive {
    /// With a directory for each.
    #[serde_as(as = "TextOrBase64")]
    pub zip: Bytes,
}

/// Propose a skill for the shared tier. It gets there when somebody else approves it.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct PublishSkill {
    /// Its name, or the path of a directory.
    pub name: String,
    /// Whose `.agents/skills` count; the directory of your key unless given.
    pub workspace: Option<String>,
    /// For who decides.
    pub comment: Option<String>,
}

/// The skills that were proposed, and what became of them.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListSkillProposals {}

/// Up to 1,000.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct SkillProposals {
    /// By id.
    pub proposals: Vec<SkillProposal>,
}

/// A skill as it was proposed.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct SkillProposal {
    /// Its name and a hash of its files, so that what is approved is what was read.
    pub id: String,
    /// Of the skill.
    pub name: String,
    /// Where the copy is that can be read.
    pub path: String,
    /// Who proposed it.
    pub by: String,
    /// `pending`, `approved` or `rejected`.
    pub status: String,
    /// Of who proposed it.
    pub comment: Option<String>,
    /// Who approved or rejected it.
    pub decided_by: Option<String>,
    /// What they said.
    pub reason: Option<String>,
    /// After publishing or approving: who can read the copy and could not read the original.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// Approve or reject a proposed skill. For administrators, and for others who may write `/skills/shared`.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DecideSkill {
    /// Of the proposal.
    pub id: String,
    /// Else it is rejected.
    #[serde(default)]
    pub approve: bool,
    /// For who proposed it.
    pub reason: Option<String>,
}
