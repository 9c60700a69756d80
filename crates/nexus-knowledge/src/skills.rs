//! Lists, installs, imports and exports skills. A skill is a directory with a `SKILL.md`, and
//! belongs to one of three tiers: workspace, shared or system.

use std::collections::BTreeMap;

use nexus_api::path::join;
use nexus_api::{
    ExportSkill, GetSkill, ImportSkills, InstallSkill, ListSkills, Skill, SkillArchive, SkillList,
    SkillTier,
};
use nexus_fs::{At, BatchStep, FileKind, Session};
use nexus_kernel::{Durability, Error, Result};
use nexus_macros::compile_once;
use nexus_ranking::{Analyzer, Candidate, DigestBuilder, Name, Query, Wanted, rank};
use nexus_service_api::skills::{TIERS, warnings};

use crate::files::{self, if_accessible, in_another_zone, in_tree};
use crate::run_blocking;
use crate::search::LIMIT_MAX;

mod archive;
mod dependencies;
mod format;
mod lenient;
mod package;
mod proposals;

pub use proposals::{decide, proposals, publish};

use package::{MAIN, Package};

const OF_WORKSPACE: &str = ".agents/skills";
const SHARED: &str = "/skills/shared";
const SYSTEM: &str = "/skills/system";

/// The directories of the tiers for one caller.
struct Tiers<'f> {
    files: &'f Session,
    workspace: String,
    /// Whether the caller may have tiers in other zones.
    is_partial: bool,
}

impl<'f> Tiers<'f> {
    fn of(files: &'f Session, workspace: Option<&str>) -> Self {
        Self {
            files,
            workspace: workspace.map_or_else(
                || files.context().principal.at_home(OF_WORKSPACE),
                |workspace| in_tree(files, &join(workspace, OF_WORKSPACE)),
            ),
            is_partial: false,
        }
    }

    /// Returns the directory of a tier, unless it is outside this subzone.
    fn directory(&self, tier: SkillTier) -> Option<&str> {
        self.files
            .context()
            .principal
            .placement()
            .in_zone(match tier {
                SkillTier::Workspace => self.workspace.as_str(),
                SkillTier::Shared => SHARED,
                SkillTier::System => SYSTEM,
            })
    }

    fn tier_of(&self, path: &str) -> Option<SkillTier> {
        TIERS.into_iter().find(|tier| {
            path.rsplit_once('/').is_some_and(|(above, _)| {
                Some(above) == self.directory(*tier).map(|it| it.trim_end_matches('/'))
            })
        })
    }

    /// Returns the skill's path in the first of `directories` that has a skill of this name.
    async fn find_in(&self, name: &str, directories: Vec<&str>) -> Result<Option<String>> {
        files::check_name("skill", name)?;
        for path in directories.iter().map(|directory| join(directory, name)) {
            if if_accessible(self.files.stat(&join(&path, MAIN), At::Latest).await)?.is_some() {
                return Ok(Some(path));
            }
        }
        Ok(None)
    }

    fn directories(&self, only: Option<SkillTier>) -> Vec<&str> {
        TIERS
            .into_iter()
            .filter(|tier| only.is_none_or(|only| only == *tier))
            .filter_map(|tier| self.directory(tier))
            .collect()
    }

    async fn read(&self, name: &str, tier: Option<SkillTier>) -> Result<Package> {
        let path = match name.starts_with('/') {
            false if name.contains('/') => None,
            true => Some(name.trim_end_matches(MAIN).trim_end_matches('/').to_owned()),
            false => self.find_in(name, self.directories(tier)).await?,
        };
        let path = path.ok_or_else(|| {
            Error::not_found(
                "there is no such skill that this key can access; list the skills, or give \
                 the path of the skill's directory in the zone",
            )
            .with("skill", name)
        })?;
        Package::read(self.files, path).await
    }

    /// Describes a skill, with warnings about its dependencies. They are not problems, so an
    /// installed skill is still served after one of them was removed.
    async fn describe(&self, package: &Package, tier: Option<SkillTier>) -> Skill {
        let mut skill = package.described(tier);
        let of_dependencies = warnings(self, &skill).await;
        skill.warnings.extend(of_dependencies);
        skill
    }

    /// Returns the batch steps that install the packages in a tier, and the packages with their new
    /// paths.
    async fn placing(
        &self,
        mut packages: Vec<Package>,
        tier: SkillTier,
        replace: bool,
    ) -> Result<(Vec<BatchStep>, Vec<Package>)> {
        let mut steps = Vec::new();
        for package in &mut packages {
            package.check()?;
            package.check_copyable()?;
            package.path = join(
                self.directory(tier).ok_or_else(in_another_zone)?,
                package.name(),
            );
            if self.files.exists(&package.path, At::Latest).await? {
                if !replace {
                    return Err(Error::already_exists(
                        "a skill with this name already exists; replace it (--replace), or give \
                         the new skill another name",
                    )
                    .with("path", &package.path));
                }
                steps.push(BatchStep::Remove {
                    path: package.path.clone(),
                    recursive: true,
                    if_match: None,
                });
            }
            steps.extend(package.writes());
        }
        Ok((steps, packages))
    }

    async fn install(
        &self,
        mut packages: Vec<Package>,
        tier: SkillTier,
        replace: bool,
    ) -> Result<SkillList> {
        if tier != SkillTier::Workspace {
            let others = |_| {
                Error::denied(
                    "only an administrator can install a skill for everyone; publish the \
                     skill and have it approved",
                )
            };
            self.files.check_administers().await.map_err(others)?;
        }
        self.complete(&mut packages, Some(tier)).await?;
        let packages = self.without_installed(packages, tier).await?;
        let (steps, packages) = self.placing(packages, tier, replace).await?;
        self.files.batch(steps, Durability::Sync).await?;
        let mut skills = Vec::new();
        for package in packages {
            let mut skill = self.describe(&package, Some(tier)).await;
            skill.warnings.extend(package.new_readers(self.files).await);
            skills.push(skill);
        }
        Ok(SkillList { skills })
    }
}

/// Lists the skills that are available to the caller. See [`ListSkills`].
///
/// # Errors
///
/// Fails if the zone cannot be read.
#[compile_once]
pub async fn list(files: &Session, ask: ListSkills) -> Result<SkillList> {
    let (tiers, mut skills) = (Tiers::of(files, ask.workspace.as_deref()), BTreeMap::new());
    for directory in tiers.directories(ask.tier) {
        let entries = files::entries(files, directory).await?;
        for entry in entries
            .into_iter()
            .filter(|entry| entry.kind != FileKind::File)
            .take(LIMIT_MAX)
        {
            if let Some(main) = if_accessible(Package::read_main(files, &entry.path).await)? {
                let skill = main.summary(tiers.tier_of(&entry.path));
                skills.entry(skill.name.clone()).or_insert(skill);
            }
        }
    }
    let skills: Vec<Skill> = skills.into_values().collect();
    let Some(words) = ask.query.as_deref().and_then(Query::new) else {
        return Ok(SkillList { skills });
    };
    let (mut analyzer, lookups) = (Analyzer::default(), words.lookups());
    let indexed = skills.iter().map(|skill| {
        let mut digest = DigestBuilder::default();
        digest.passage(&mut analyzer, 0, &[&skill.description]);
        (digest.finish(&lookups), Name::of(&skill.name, &lookups))
    });
    let indexed: Vec<_> = indexed.collect();
    let candidates: Vec<_> = indexed
        .iter()
        .map(|(digest, name)| Candidate::new(digest, None, name, 1.0))
        .collect();
    let found = rank(
        &candidates,
        &Wanted {
            words: Some(words),
            meaning: None,
            limit: LIMIT_MAX,
            one_per_file: true,
        },
    );
    Ok(SkillList {
        skills: found
            .iter()
            .map(|one| skills[one.candidate].clone())
            .collect(),
    })
}

/// Returns a skill and the list of its files. See [`GetSkill`].
///
/// # Errors
///
/// `NotFound` if the skill does not exist, and `LimitExceeded` if it has more than 512 files or 16
/// MiB.
#[compile_once]
pub async fn get(files: &Session, ask: GetSkill) -> Result<Skill> {
    let tiers = Tiers::routed(files, ask.workspace.as_deref()).await?;
    let package = tiers.read(&ask.name, ask.tier).await?;
    Ok(tiers.describe(&package, tiers.tier_of(&package.path)).await)
}

/// Returns the path of `file` if it belongs to a valid skill of this name. Only the content of
/// `SKILL.md` is read.
#[doc(hidden)]
#[compile_once]
pub async fn locate_file(
    files: &Session,
    tier: SkillTier,
    name: &str,
    file: &str,
) -> Result<Option<String>> {
    let tiers = Tiers::of(files, None);
    let Some(path) = tiers.find_in(name, tiers.directories(Some(tier))).await? else {
        return Ok(None);
    };
    let (mut package, at) = Package::list(files, path).await?;
    package.fill(files, &at, |name| name == MAIN).await?;
    let has_it = package.files.contains_key(file) && package.check().is_ok();
    Ok(has_it.then(|| join(&package.path, file)))
}

/// Copies a skill and its dependencies into a tier. See [`InstallSkill`].
///
/// # Errors
///
/// `InvalidArgument` if the skill is invalid or the skills that it requires form a cycle,
/// `NotFound` if it does not exist or a dependency must be shared first, `AlreadyExists` if the
/// name is taken, and the errors of writing a file.
#[compile_once]
pub async fn install(files: &Session, ask: InstallSkill) -> Result<SkillList> {
    let tiers = Tiers::routed(files, ask.workspace.as_deref()).await?;
    let mut package = tiers.read(&ask.name, None).await?;
    ask.rename.map(|name| package.rename(&name)).transpose()?;
    tiers.install(vec![package], ask.tier, ask.replace).await
}

/// Installs a new skill that consists of only a `SKILL.md`.
///
/// # Errors
///
/// The same as for [`install`].
#[compile_once]
pub async fn create(
    files: &Session,
    front: serde_json::Map<String, serde_json::Value>,
    body: String,
    tier: SkillTier,
) -> Result<SkillList> {
    let name = front
        .get("name")
        .and_then(|name| name.as_str())
        .unwrap_or_default()
        .to_owned();
    files::check_name("name", &name)?;
    Tiers::of(files, None)
        .install(
            vec![Package::of_main(
                name,
                crate::note::Note { front, body }.written().into(),
            )],
            tier,
            false,
        )
        .await
}

/// Installs the skills in a ZIP archive. See [`ImportSkills`].
///
/// # Errors
///
/// `InvalidArgument` if the data is not an archive of skills, and the errors of [`install`].
#[compile_once]
pub async fn import(files: &Session, ask: ImportSkills) -> Result<SkillList> {
    let packages = run_blocking(move || archive::unpack(&ask.zip)).await??;
    match ask.dry_run {
        true => Ok(SkillList {
            skills: packages
                .iter()
                .map(|package| package.described(None))
                .collect(),
        }),
        false => {
            let tiers = Tiers::routed(files, ask.workspace.as_deref()).await?;
            tiers.install(packages, ask.tier, ask.replace).await
        }
    }
}

/// Packs a skill into a ZIP archive. See [`ExportSkill`].
///
/// # Errors
///
/// The same as for [`get`], and those of [`install`] for the skills that it requires.
#[compile_once]
pub async fn export(files: &Session, ask: ExportSkill) -> Result<SkillArchive> {
    let tiers = Tiers::of(files, ask.workspace.as_deref());
    let mut packages = vec![tiers.read(&ask.name, None).await?];
    let warnings = match ask.dependencies {
        true => tiers.complete(&mut packages, None).await?,
        false => Vec::new(),
    };
    packages.iter().try_for_each(Package::check_copyable)?;
    let zip = run_blocking(move || archive::pack(&packages)).await??;
    Ok(SkillArchive {
        zip: zip.into(),
        warnings,
    })
}
