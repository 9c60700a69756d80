//! The way into the shared tier: `/skills/proposed/ID` has a copy of the skill, and a file that says how it stands.

use nexus_api::{DecideSkill, PublishSkill, SkillProposal, SkillProposals, SkillTier};
use nexus_fs::{BatchStep, Session, Stat};
use nexus_kernel::{Durability, Error, Result};
use nexus_macros::compile_once;
use serde::{Deserialize, Serialize};

use super::package::Package;
use super::{SHARED, Tiers};
use crate::Asker;
use crate::files::{self, check_name, if_there};
use crate::search::LIMIT_MAX;

const DIRECTORY: &str = "/skills/proposed";
const PENDING: &str = "pending";

/// Who proposed it is who made the file.
#[derive(Serialize, Deserialize)]
struct Standing {
    status: String,
    /// The user behind who proposed it.
    user: Option<String>,
    comment: Option<String>,
    decided_by: Option<String>,
    reason: Option<String>,
}

impl Standing {
    async fn read(files: &Session, id: &str) -> Result<(Self, Stat)> {
        check_name("id", id)?;
        let (text, stat) = files::read(files, &Self::path(id)).await?;
        let standing = serde_json::from_str(&text).map_err(|why| {
            Error::wrong_type("this is no proposal of a skill")
                .with("path", Self::path(id))
                .with("problem", why)
        })?;
        Ok((standing, stat))
    }

    fn path(id: &str) -> String {
        format!("{DIRECTORY}/{id}/proposal.json")
    }

    fn write(&self, id: &str, before: Option<&Stat>) -> BatchStep {
        BatchStep::Write {
            path: Self::path(id),
            content: format!("{:#}\n", serde_json::json!(self)).into(),
            options: files::over(before),
        }
    }

    fn told(self, id: &str, by: String) -> SkillProposal {
        let name = id.rsplit_once('-').map_or(id, |(name, _)| name).to_owned();
        let Self {
            status,
            comment,
            decided_by,
            reason,
            ..
        } = self;
        SkillProposal {
            id: id.to_owned(),
            path: format!("{DIRECTORY}/{id}/{name}"),
            name,
            by,
            status,
            comment,
            decided_by,
            reason,
            warnings: Vec::new(),
        }
    }
}

fn id_of(package: &Package) -> String {
    format!("{}-{}", package.name(), package.hash())
}

/// What it needs must have passed approval itself.
async fn check_needs(tiers: &Tiers<'_>, package: &Package) -> Result<()> {
    package.check()?;
    for name in package.summary(None).dependencies {
        if name != package.name()
            && tiers
                .find_in(&name, vec![SHARED, tiers.directory(SkillTier::System)])
                .await?
                .is_none()
        {
            return Err(Error::not_found(
                "a skill that it needs is not shared; publish that first",
            )
            .with("skill", package.name())
            .with("needs", name));
        }
    }
    Ok(())
}

/// See [`PublishSkill`]. The same files again are the same proposal.
///
/// # Errors
///
/// `InvalidArgument` for a skill that is not valid, `NotFound` for one that it needs; as a write.
#[compile_once]
pub async fn publish(asker: &Asker, ask: PublishSkill) -> Result<SkillProposal> {
    let (files, tiers) = (
        &asker.files,
        Tiers::of(&asker.files, ask.workspace.as_deref()),
    );
    let mut package = tiers.read(&ask.name, None).await?;
    check_needs(&tiers, &package).await?;
    let id = id_of(&package);
    if let Some((standing, stat)) = if_there(Standing::read(files, &id).await)? {
        return Ok(standing.told(&id, stat.owner));
    }
    package.path = format!("{DIRECTORY}/{id}/{}", package.name());
    let standing = Standing {
        status: PENDING.into(),
        user: asker.user.clone(),
        comment: ask.comment,
        decided_by: None,
        reason: None,
    };
    files
        .batch(
            package
                .writes()
                .chain([standing.write(&id, None)])
                .collect(),
            Durability::Sync,
        )
        .await?;
    Ok(SkillProposal {
        warnings: package.new_readers(files).await,
        ..standing.told(&id, files.context().principal.actor())
    })
}

/// See [`nexus_api::ListSkillProposals`].
///
/// # Errors
///
/// Whatever the zone answers.
#[compile_once]
pub async fn proposals(files: &Session) -> Result<SkillProposals> {
    let mut proposals = Vec::new();
    for entry in files::entries(files, DIRECTORY)
        .await?
        .iter()
        .filter(|entry| check_name("id", entry.name()).is_ok())
        .take(LIMIT_MAX)
    {
        proposals.extend(
            if_there(Standing::read(files, entry.name()).await)?
                .map(|(standing, stat)| standing.told(entry.name(), stat.owner)),
        );
    }
    Ok(SkillProposals { proposals })
}

/// See [`DecideSkill`].
///
/// # Errors
///
/// `PermissionDenied` for who proposed it; `Conflict` if it is decided, or its files have changed; as a write.
#[compile_once]
pub async fn decide(asker: &Asker, ask: DecideSkill) -> Result<SkillProposal> {
    let (files, me) = (&asker.files, asker.files.context().principal.actor());
    let (mut standing, stat) = Standing::read(files, &ask.id).await?;
    if standing.status != PENDING {
        return Err(Error::conflict(
            "this proposal is decided; change the skill and publish it again",
        )
        .with("status", standing.status));
    }
    let is_own = stat.owner == me || standing.user.is_some() && standing.user == asker.user;
    if ask.approve && is_own && files.check_administers().await.is_err() {
        return Err(Error::denied(
            "a skill is approved by somebody else than who proposed it, their user and their agents",
        ));
    }
    (standing.decided_by, standing.reason) = (Some(me), ask.reason);
    standing.status = if ask.approve { "approved" } else { "rejected" }.into();
    let mut steps = vec![standing.write(&ask.id, Some(&stat))];
    let (mut proposal, mut placed) = (standing.told(&ask.id, stat.owner), Vec::new());
    if ask.approve {
        let (tiers, package) = (
            Tiers::of(files, None),
            Package::read(files, proposal.path.clone()).await?,
        );
        if id_of(&package) != ask.id {
            return Err(Error::conflict(
                "its files have changed since it was proposed; have it published again",
            )
            .with("path", proposal.path));
        }
        check_needs(&tiers, &package).await?;
        let (writes, packages) = tiers
            .placing(vec![package], SkillTier::Shared, true)
            .await?;
        steps.extend(writes);
        placed = packages;
    }
    files.batch(steps, Durability::Sync).await?;
    for package in placed {
        proposal.warnings.extend(package.new_readers(files).await);
    }
    Ok(proposal)
}
