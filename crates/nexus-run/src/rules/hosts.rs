//! Reads the `[network]` sections of the rule files.

use std::path::Path;

use nexus_kernel::{Error, Result};

use super::Access;
use super::sources::{NetworkTable, PROJECT_FILE, USER_FILE, given, tables};
use crate::controls::Controls;
use crate::network::rules::{HostRule, HostRules, NetworkRules, Permission};
use crate::network::secrets::Secret;
use crate::paths::Places;

impl Places {
    /// Describes a rule from the user's or the project's files that restricts a command in `project`.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if a rule file is invalid.
    pub fn restriction(&self, project: &Path) -> Result<Option<String>> {
        let mut rules = given(self, project, &[])?.into_iter();
        if let Some((rule, Some(file))) = rules.find(|(rule, _)| rule.access != Access::Allow) {
            let (access, path, file) = (rule.access, rule.path.display(), file.display());
            return Ok(Some(format!("`{access} {path}` in {file}")));
        }
        let (hosts, secrets) = network(self, project, &Controls::default())?;
        let restricts = hosts.restrict() || !secrets.is_empty();
        Ok(restricts.then(|| "[network] in a run.toml".to_owned()))
    }
}

/// Combines the network rules of the user's file, the project's file and the run.
pub(crate) fn network(
    places: &Places,
    project: &Path,
    run: &Controls,
) -> Result<(NetworkRules, Vec<Secret>)> {
    let (mut of_user, mut of_project, mut secrets) =
        (HostRules::default(), HostRules::default(), Vec::new());
    let (user_file, project_file) = (places.config.join(USER_FILE), project.join(PROJECT_FILE));
    for table in tables(&user_file, "", places, project)?
        .into_iter()
        .filter_map(|it| it.network)
    {
        let mut read = || {
            for secret in table.secrets.iter().flatten() {
                secrets.push(secret.parse()?);
            }
            add(&mut of_user, &table)
        };
        read().map_err(|error| error.with("file", user_file.display()))?;
    }
    for table in tables(&project_file, "", places, project)? {
        let has_secrets = table
            .network
            .as_ref()
            .is_some_and(|it| it.secrets.is_some());
        let added = match has_secrets || table.describes_files() {
            true => Err(Error::invalid(
                "a project's file cannot set `secrets`, `noise`, `code`, `tokens`, `agent` or `keep-on-drop`; put them in your own run.toml",
            )),
            false => table
                .network
                .iter()
                .try_for_each(|network| add(&mut of_project, network)),
        };
        added.map_err(|error| error.with("file", project_file.display()))?;
    }
    let of_secret = |secret: &Secret| HostRule::implied(Permission::Allow, secret.host.clone());
    of_user.rules.splice(..0, secrets.iter().map(of_secret));
    let mut of_run = HostRules {
        mode: run.mode,
        rules: run.hosts.clone(),
        is_complete: run.lists_hosts,
    };
    of_run.rules.splice(..0, run.secrets.iter().map(of_secret));
    secrets.extend(run.secrets.iter().cloned());
    Ok((NetworkRules::new(of_user, of_project, of_run), secrets))
}

fn add(rules: &mut HostRules, table: &NetworkTable) -> Result<()> {
    rules.mode = table.mode.or(rules.mode);
    rules.is_complete |= table.allow.is_some();
    let lists = [
        (Permission::Allow, &table.allow),
        (Permission::Allow, &table.approved),
        (Permission::Ask, &table.ask),
        (Permission::Deny, &table.deny),
    ];
    for (access, hosts) in lists {
        for host in hosts.iter().flatten() {
            rules.rules.extend(HostRule::parse(access, host)?);
        }
    }
    Ok(())
}
