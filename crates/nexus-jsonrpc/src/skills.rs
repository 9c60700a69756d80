//! The JSON-RPC methods for skills. The API key identifies the submitter or reviewer; a different
//! name in a parameter is only noted in the comment.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use nexus_api::{
    DecideSkill, ExportSkill, GetSkill, ImportSkills, InstallSkill, ListSkillProposals, ListSkills,
    PublishSkill, Skill, SkillList, SkillProposal, SkillTier, ask,
};
use nexus_dispatch::requests::CreateSkill;
use nexus_kernel::Error;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::call::{Call, Outcome, Reply};
use crate::tree::with_warnings;
use crate::value::as_text;

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Tier {
    #[serde(alias = "agent", alias = "user", alias = "personal")]
    Workspace,
    #[serde(alias = "tenant", alias = "zone")]
    Shared,
    System,
}

fn tier(given: Option<Tier>) -> Option<SkillTier> {
    given.map(|tier| match tier {
        Tier::Workspace => SkillTier::Workspace,
        Tier::Shared => SkillTier::Shared,
        Tier::System => SkillTier::System,
    })
}

fn described(skill: &Skill) -> Value {
    let tier = skill.tier.map(|tier| match tier {
        SkillTier::Workspace => "agent",
        SkillTier::Shared => "tenant",
        SkillTier::System => "system",
    });
    let metadata = &skill.front_matter["metadata"];
    let file = format!("{}/SKILL.md", skill.path);
    json!({
        "name": skill.name, "skill_name": skill.name, "description": skill.description, "tier": tier, "file_path": file, "skill_path": file,
        "version": metadata["version"], "author": metadata["author"], "requires": skill.dependencies, "problems": skill.problems,
    })
}

fn first(installed: &SkillList) -> Outcome {
    let warned = |skill: &Skill| with_warnings(described(skill), skill.warnings.clone());
    Reply::of(&installed.skills.first().map(warned))
}

#[derive(Deserialize)]
pub(crate) struct Create {
    name: String,
    description: String,
    content: Option<String>,
    tier: Option<Tier>,
    author: Option<String>,
    source_url: Option<String>,
    metadata: Option<Map<String, Value>>,
}

pub(crate) async fn create(call: &Call, request: Create) -> Outcome {
    let mut metadata = Map::new();
    for (name, value) in request.metadata.unwrap_or_default() {
        metadata.insert(name, as_text(value).into());
    }
    for (name, value) in [("author", request.author), ("source", request.source_url)] {
        metadata.extend(value.map(|value| (name.to_owned(), value.into())));
    }
    let heading = || format!("# {}\n\n{}", request.name, request.description);
    let body = request.content.unwrap_or_else(heading);
    let mut front_matter = Map::new();
    front_matter.insert("name".into(), request.name.into());
    front_matter.insert("description".into(), request.description.into());
    if !metadata.is_empty() {
        front_matter.insert("metadata".into(), metadata.into());
    }
    let new = CreateSkill {
        front_matter,
        body,
        tier: tier(request.tier).unwrap_or_default(),
    };
    first(&call.run(new).await?)
}

pub(crate) async fn create_from_file(_: &Call, _: serde::de::IgnoredAny) -> Outcome {
    Err(Error::unsupported(
        "the node fetches no addresses (URLs); write the document to a file, read it with \
         `cat --as text`, and pass the text to skills_create_from_content",
    )
    .into())
}

#[derive(Deserialize)]
pub(crate) struct List {
    query: Option<String>,
    tier: Option<Tier>,
    limit: Option<usize>,
}

pub(crate) async fn list(call: &Call, request: List) -> Outcome {
    let field = if request.query.is_some() {
        "results"
    } else {
        "skills"
    };
    let (query, tier) = (request.query, tier(request.tier));
    let mut found = call.run(ask!(ListSkills { query, tier })).await?.skills;
    found.truncate(request.limit.unwrap_or(usize::MAX));
    let found: Vec<_> = found.iter().map(described).collect();
    Reply::of(&json!({"count": found.len(), field: found}))
}

#[derive(Deserialize)]
pub(crate) struct Named {
    #[serde(alias = "source_name")]
    skill_name: String,
    tier: Option<Tier>,
}

pub(crate) async fn info(call: &Call, request: Named) -> Outcome {
    let (name, tier) = (request.skill_name, tier(request.tier));
    Reply::of(&described(&call.run(ask!(GetSkill { name, tier })).await?))
}

#[derive(Deserialize)]
pub(crate) struct Fork {
    #[serde(alias = "source_name")]
    skill_name: String,
    target_name: Option<String>,
    #[serde(alias = "target_tier")]
    tier: Option<Tier>,
}

pub(crate) async fn fork(call: &Call, request: Fork) -> Outcome {
    let copy = ask!(InstallSkill {
        name: request.skill_name,
        rename: request.target_name,
        tier: tier(request.tier).unwrap_or_default()
    });
    first(&call.run(copy).await?)
}

#[derive(Deserialize)]
pub(crate) struct Publish {
    #[serde(alias = "source_name")]
    skill_name: String,
    source_tier: Option<Tier>,
    #[serde(alias = "target_tier")]
    tier: Option<Tier>,
}

/// Publishes a skill immediately, which only an administrator may do. Other callers submit it for
/// approval.
pub(crate) async fn publish(call: &Call, request: Publish) -> Outcome {
    let source = ask!(GetSkill {
        name: request.skill_name,
        tier: tier(request.source_tier)
    });
    let copy = ask!(InstallSkill {
        name: call.run(source).await?.path,
        tier: tier(request.tier).unwrap_or(SkillTier::Shared),
        replace: true
    });
    first(&call.run(copy).await?)
}

#[derive(Deserialize)]
pub(crate) struct Export {
    skill_name: String,
    include_dependencies: Option<bool>,
}

pub(crate) async fn export(call: &Call, request: Export) -> Outcome {
    let wanted = ask!(ExportSkill {
        name: request.skill_name.clone(),
        dependencies: request.include_dependencies == Some(true)
    });
    let zip = call.run(wanted).await?.zip;
    Reply::of(
        &json!({"skill_name": request.skill_name, "zip_data": STANDARD.encode(&zip), "size_bytes": zip.len(), "format": "generic"}),
    )
}

fn approval(proposal: &SkillProposal) -> Value {
    let answer = json!({
        "approval_id": proposal.id, "skill_name": proposal.name, "status": proposal.status, "submitted_by": proposal.by,
        "reviewed_by": proposal.decided_by, "comments": proposal.reason.as_ref().or(proposal.comment.as_ref()),
    });
    with_warnings(answer, proposal.warnings.clone())
}

/// Returns the comment, followed by the name that the caller gave if it is not the caller's own.
/// Clients require such a name, and a program with a single key passes the name of its user.
fn with_name(call: &Call, comment: Option<String>, name: Option<String>) -> Option<String> {
    let Some(name) = name.filter(|name| !call.is_caller(name)) else {
        return comment;
    };
    let note = format!("(on behalf of {name}, unverified)");
    Some(match comment {
        Some(comment) => format!("{comment} {note}"),
        None => note,
    })
}

#[derive(Deserialize)]
pub(crate) struct Submit {
    skill_name: String,
    submitted_by: Option<String>,
    comments: Option<String>,
}

pub(crate) async fn submit(call: &Call, request: Submit) -> Outcome {
    let proposal = ask!(PublishSkill {
        name: request.skill_name,
        comment: with_name(call, request.comments, request.submitted_by)
    });
    Reply::of(&approval(&call.run(proposal).await?))
}

#[derive(Deserialize)]
pub(crate) struct Review {
    approval_id: String,
    reviewed_by: Option<String>,
    reviewer_type: Option<String>,
    comments: Option<String>,
}

async fn decide(call: &Call, request: Review, approve: bool) -> Outcome {
    let reviewer = match (request.reviewed_by, request.reviewer_type) {
        (Some(name), Some(kind)) if !name.contains(':') => Some(format!("{kind}:{name}")),
        (name, _) => name,
    };
    let decision = ask!(DecideSkill {
        id: request.approval_id,
        reason: with_name(call, request.comments, reviewer),
        approve
    });
    Reply::of(&approval(&call.run(decision).await?))
}

pub(crate) async fn approve(call: &Call, request: Review) -> Outcome {
    decide(call, request, true).await
}

pub(crate) async fn reject(call: &Call, request: Review) -> Outcome {
    decide(call, request, false).await
}

#[derive(Deserialize)]
pub(crate) struct Approvals {
    status: Option<String>,
    skill_name: Option<String>,
}

pub(crate) async fn approvals(call: &Call, request: Approvals) -> Outcome {
    let mut all = call.run(ListSkillProposals::default()).await?.proposals;
    all.retain(|one| {
        request
            .status
            .as_ref()
            .is_none_or(|status| *status == one.status)
            && request
                .skill_name
                .as_ref()
                .is_none_or(|name| *name == one.name)
    });
    Reply::of(
        &json!({"approvals": all.iter().map(approval).collect::<Vec<_>>(), "count": all.len()}),
    )
}

#[derive(Deserialize)]
pub(crate) struct Import {
    zip_data: String,
    tier: Option<Tier>,
    allow_overwrite: Option<bool>,
}

async fn unpacked(call: &Call, request: Import, dry_run: bool) -> Result<Vec<Skill>, Error> {
    let malformed = |why| Error::invalid("`zip_data` is not base64").with("problem", why);
    let zip = Bytes::from(STANDARD.decode(request.zip_data).map_err(malformed)?);
    let import = ask!(ImportSkills {
        zip,
        dry_run,
        tier: tier(request.tier).unwrap_or_default(),
        replace: request.allow_overwrite == Some(true)
    });
    Ok(call.run(import).await?.skills)
}

pub(crate) async fn import(call: &Call, request: Import) -> Outcome {
    let skills = unpacked(call, request, false).await?;
    let all: Vec<_> = skills.iter().map(described).collect();
    let each = |field: &str| all.iter().map(|skill| &skill[field]).collect::<Vec<_>>();
    Reply::of(
        &json!({"imported_skills": each("name"), "skill_paths": each("skill_path"), "tier": each("tier").first()}),
    )
}

#[derive(Deserialize)]
pub(crate) struct Validate {
    zip_data: String,
}

pub(crate) async fn validate(call: &Call, request: Validate) -> Outcome {
    let request = Import {
        zip_data: request.zip_data,
        tier: None,
        allow_overwrite: None,
    };
    let (all, refusal) = match unpacked(call, request, true).await {
        Ok(all) => (all, None),
        Err(error) => (Vec::new(), Some(error.to_string())),
    };
    let each = |of: fn(&Skill) -> &Vec<String>| {
        all.iter()
            .flat_map(move |skill| of(skill).iter().map(|why| format!("{}: {why}", skill.name)))
    };
    let errors: Vec<_> = each(|skill| &skill.problems).chain(refusal).collect();
    let names: Vec<_> = all.iter().map(|skill| &skill.name).collect();
    let warnings: Vec<_> = each(|skill| &skill.warnings).collect();
    Reply::of(
        &json!({"valid": errors.is_empty(), "skills_found": names, "errors": errors, "warnings": warnings}),
    )
}
