//! Skills, whose tiers may be in different zones.

use nexus_api::path::{is_within, join};
use nexus_api::{
    ExportSkill, GetSkill, ImportSkills, InstallSkill, ListSkills, Skill, SkillArchive, SkillList,
    SkillTier, ask,
};
use nexus_dispatch::requests::LocateSkillFile;
use nexus_dispatch::{AnyAnswer, AnyRequest, Caller};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::Router;
use super::homes::knows_home;
use super::merging::is_closed;

/// In the order in which a name is looked up.
const TIERS: [SkillTier; 3] = [SkillTier::Workspace, SkillTier::Shared, SkillTier::System];
const OF_WORKSPACE: &str = ".agents/skills";

/// Returns the path of a tier in the tree.
fn directory(who: &Context, tier: SkillTier, workspace: Option<&str>) -> String {
    match (tier, workspace) {
        (SkillTier::Workspace, Some(top)) => {
            join(&who.principal.placement().in_tree(top), OF_WORKSPACE)
        }
        (SkillTier::Workspace, None) => who.principal.at_home(OF_WORKSPACE),
        (SkillTier::Shared, _) => "/skills/shared".to_owned(),
        (SkillTier::System, _) => "/skills/system".to_owned(),
    }
}

fn tiers(only: Option<SkillTier>) -> Vec<SkillTier> {
    only.map_or_else(|| TIERS.to_vec(), |tier| vec![tier])
}

#[compile_once]
impl Router {
    /// Returns whether a tier, or the skill with this path, is in a mounted zone.
    async fn has_mounted_skills(
        &self,
        who: &Context,
        name: &str,
        workspace: Option<&str>,
    ) -> Result<bool> {
        for tier in TIERS {
            if self
                .mount_in_tree(who, &directory(who, tier, workspace))
                .await?
                .is_some()
            {
                return Ok(true);
            }
        }
        Ok(name.starts_with('/') && self.mount_on(who, name, true).await?.is_some())
    }

    /// Sends a request to the zone of its workspace, or else to that of a tier.
    async fn in_tier(
        &self,
        caller: &Caller,
        mut request: AnyRequest,
        tier: SkillTier,
    ) -> Result<AnyAnswer> {
        let has_workspace = !request.parts().paths.is_empty();
        match has_workspace {
            true => self.forward(caller, request).await,
            false => {
                self.in_directory(caller, request, directory(&caller.context, tier, None))
                    .await
            }
        }
    }

    pub(super) async fn list_skills(
        &self,
        caller: &Caller,
        request: ListSkills,
    ) -> Result<SkillList> {
        let (who, workspace) = (&caller.context, request.workspace.clone());
        if !self
            .has_mounted_skills(who, "", workspace.as_deref())
            .await?
        {
            return self.in_one_zone(caller, request).await;
        }
        let mut skills = Vec::<Skill>::new();
        for tier in tiers(request.tier) {
            let workspace = workspace.clone().filter(|_| tier == SkillTier::Workspace);
            if let Some((point, _)) = self
                .mount_in_tree(who, &directory(who, tier, workspace.as_deref()))
                .await?
                && !workspace.as_ref().map_or_else(
                    || knows_home(who, &point),
                    |top| is_within(top, &point.path),
                )
            {
                self.left_out.extend([point.path]);
                continue;
            }
            let list = ask!(ListSkills {
                query: request.query.clone(),
                tier: Some(tier),
                workspace
            });
            let mut found: SkillList = match self.in_tier(caller, AnyRequest::new(list), tier).await
            {
                Err(error) if is_closed(&error) && error.fact("operation").is_none() => continue,
                answer => self.part(answer?),
            };
            found
                .skills
                .retain(|new| skills.iter().all(|known| known.name != new.name));
            skills.extend(found.skills);
        }
        if request.query.is_none() {
            skills.sort_by(|one, other| one.name.cmp(&other.name));
        }
        Ok(SkillList { skills })
    }

    pub(super) async fn skill(&self, caller: &Caller, mut request: GetSkill) -> Result<Skill> {
        if !self
            .has_mounted_skills(&caller.context, &request.name, request.workspace.as_deref())
            .await?
        {
            return self.in_one_zone(caller, request).await;
        }
        if request.name.starts_with('/') {
            request
                .workspace
                .take_if(|top| !is_within(&request.name, top));
            return self.in_one_zone(caller, request).await;
        }
        let mut missing = None;
        for tier in tiers(request.tier) {
            let workspace = request
                .workspace
                .clone()
                .filter(|_| tier == SkillTier::Workspace);
            let get = ask!(GetSkill {
                name: request.name.clone(),
                tier: Some(tier),
                workspace
            });
            match self.in_tier(caller, AnyRequest::new(get), tier).await {
                Err(error) if is_closed(&error) => missing = missing.or(Some(error)),
                answer => return Ok(self.part(answer?)),
            }
        }
        Err(missing.expect("at least one tier was asked"))
    }

    pub(super) async fn skill_file(
        &self,
        caller: &Caller,
        request: LocateSkillFile,
    ) -> Result<Option<String>> {
        if request.name.contains('/') || !self.has_mounted_skills(&caller.context, "", None).await?
        {
            return self.in_one_zone(caller, request).await;
        }
        let LocateSkillFile { tier, name, file } = request;
        let skill = match self
            .skill(
                caller,
                ask!(GetSkill {
                    name,
                    tier: Some(tier)
                }),
            )
            .await
        {
            Err(error) if error.kind() == Kind::NotFound => return Ok(None),
            found => found?,
        };
        let has_it = skill.problems.is_empty() && skill.files.iter().any(|it| it.path == file);
        Ok(has_it.then(|| join(&skill.path, &file)))
    }

    pub(super) async fn import_skills(
        &self,
        caller: &Caller,
        mut request: ImportSkills,
    ) -> Result<SkillList> {
        let tier = request.tier;
        if self
            .has_mounted_skills(&caller.context, "", request.workspace.as_deref())
            .await?
        {
            request.workspace.take_if(|_| tier != SkillTier::Workspace);
        }
        Ok(self.part(self.in_tier(caller, AnyRequest::new(request), tier).await?))
    }

    pub(super) async fn export_skill(
        &self,
        caller: &Caller,
        mut request: ExportSkill,
    ) -> Result<SkillArchive> {
        if self
            .has_mounted_skills(&caller.context, &request.name, request.workspace.as_deref())
            .await?
        {
            let (name, workspace) = (request.name.clone(), request.workspace.clone());
            let skill = self
                .skill(caller, ask!(GetSkill { name, workspace }))
                .await?;
            if request.dependencies {
                self.name_far_dependencies(caller, &skill, request.workspace.clone())
                    .await?;
            }
            request
                .workspace
                .take_if(|top| !is_within(&skill.path, top));
            request.name = skill.path;
        }
        self.in_one_zone(caller, request).await
    }

    /// Names the dependencies of a skill that are in another zone, because an archive is made in one.
    async fn name_far_dependencies(
        &self,
        caller: &Caller,
        skill: &Skill,
        workspace: Option<String>,
    ) -> Result<()> {
        let zone = self.first_mount(&caller.context, &skill.path).await?;
        for other in self
            .list_skills(caller, ask!(ListSkills { workspace }))
            .await?
            .skills
        {
            if skill.dependencies.contains(&other.name)
                && self.first_mount(&caller.context, &other.path).await? != zone
            {
                self.left_out.extend([other.path]);
            }
        }
        Ok(())
    }

    /// Copies a skill between zones as an archive.
    pub(super) async fn install_skill(
        &self,
        caller: &Caller,
        mut request: InstallSkill,
    ) -> Result<SkillList> {
        let (who, tier) = (&caller.context, request.tier);
        if !self
            .has_mounted_skills(who, &request.name, request.workspace.as_deref())
            .await?
        {
            return self.in_one_zone(caller, request).await;
        }
        let (name, workspace) = (request.name.clone(), request.workspace.clone());
        let skill = self
            .skill(caller, ask!(GetSkill { name, workspace }))
            .await?;
        request.workspace.take_if(|_| tier != SkillTier::Workspace);
        let target = self
            .mount_in_tree(who, &directory(who, tier, request.workspace.as_deref()))
            .await?;
        let is_reached =
            request.workspace.is_some() || target.as_ref().is_none_or(|it| knows_home(who, &it.0));
        let source = self.first_mount(who, &skill.path).await?;
        if is_reached && source == target.map(|it| it.0.mount.ino) {
            request.name = skill.path;
            return self.in_one_zone(caller, request).await;
        }
        if request.rename.is_some() {
            return Err(Error::unsupported(
                "a skill cannot be renamed on its way to another zone; install it, and then install \
                 that copy under the new name",
            ));
        }
        // A workspace can use the dependencies of a shared skill where they are.
        let dependencies = tier != SkillTier::Workspace || skill.tier.is_none();
        let export = ask!(ExportSkill {
            name: skill.path,
            dependencies
        });
        let zip = self.in_one_zone(caller, export).await?.zip;
        let import = ask!(ImportSkills {
            zip,
            tier,
            workspace: request.workspace,
            replace: request.replace
        });
        self.import_skills(caller, import).await
    }
}
