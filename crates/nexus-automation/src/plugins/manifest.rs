//! Parses a plugin's manifest, and combines it with its installer's choices into the stored record.

use std::collections::BTreeMap;

use nexus_api::{HookFailure, HookTime};
use nexus_fs::BULK_READ;
use nexus_kernel::{Error, Result};
use nexus_service_api::Service;
use nexus_services::register::Registered;
use nexus_services::vault::Vault;
use serde::{Deserialize, Serialize};

use super::grant::Grant;
use crate::context::Owner;
use crate::hook_rule::{Rule, TIMEOUT};
use crate::yaml::{self, YamlDuration, unknown};

const SETTINGS_BYTES_MAX: usize = 16 << 10;
/// The commands of `nexus` and their aliases. A test compares them with the command line.
const BUILT_IN_COMMANDS: &str = include_str!("built_in_commands.txt");

/// The contents of `plugin.yaml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Manifest {
    pub name: String,
    pub version: String,
    #[serde(default)]
    pub description: String,
    /// The component's file name, relative to the directory of the manifest.
    pub component: String,
    #[serde(default)]
    hooks: Vec<DeclaredHook>,
    /// The help text of each command, by command name.
    #[serde(default)]
    pub commands: BTreeMap<String, String>,
    /// The same for workflow steps.
    #[serde(default)]
    pub steps: BTreeMap<String, String>,
    #[serde(default)]
    settings: BTreeMap<String, DeclaredSetting>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DeclaredHook {
    #[serde(default)]
    when: HookTime,
    #[serde(deserialize_with = "yaml::texts")]
    actions: Vec<String>,
    #[serde(default, deserialize_with = "yaml::texts")]
    paths: Vec<String>,
    #[serde(default)]
    order: i32,
    timeout: Option<YamlDuration>,
    #[serde(default)]
    on_failure: HookFailure,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DeclaredSetting {
    #[serde(default)]
    description: String,
    default: Option<String>,
    #[serde(default)]
    secret: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Setting {
    pub value: String,
    /// Whether the value names the stored credential that the plugin receives.
    pub is_secret: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Installed {
    pub directory: String,
    pub rules: Vec<Rule>,
    pub version: String,
    pub description: String,
    pub commands: BTreeMap<String, String>,
    #[serde(default)]
    pub steps: BTreeMap<String, String>,
    #[serde(default)]
    pub settings: BTreeMap<String, Setting>,
    #[serde(default)]
    pub grant: Grant,
    pub component: String,
    /// The BLAKE3 hash of the component.
    pub hash: String,
    /// A time at which the component had that hash. Earlier releases did not record it.
    pub enabled: Option<i64>,
    pub owner: Owner,
}

impl Registered for Installed {
    const SERVICE: Service = Service {
        name: "plugins",
        secret: false,
    };
    const NOUN: &'static str = "plugin";
}

impl Manifest {
    pub(crate) fn hears_bulk_reads(&self) -> bool {
        let mut actions = self.hooks.iter().flat_map(|hook| &hook.actions);
        actions.any(|action| action == BULK_READ)
    }

    pub(crate) fn rules(&self) -> Vec<Rule> {
        let rule = |hook: &DeclaredHook| Rule {
            when: hook.when,
            actions: hook.actions.clone(),
            paths: hook.paths.clone(),
            order: hook.order,
            timeout: hook.timeout.map_or(TIMEOUT, |length| length.0),
            on_failure: hook.on_failure,
        };
        self.hooks.iter().map(rule).collect()
    }

    /// Checks that the component can provide what the manifest declares. Plugins that are not extended
    /// predate `nexus NAME`, so their commands may have any name.
    pub(crate) fn check_fits(&self, is_extended: bool) -> Result<()> {
        if !is_extended && !self.steps.is_empty() {
            return Err(Error::invalid(
                "the manifest declares steps, but the component has none; implement the world \
                 `extended-plugin`, as the crate nexus-plugin does",
            ));
        }
        let mut built_in = BUILT_IN_COMMANDS.split_whitespace();
        match built_in.find(|name| is_extended && self.commands.contains_key(*name)) {
            Some(name) => Err(Error::invalid(format!(
                "`nexus {name}` is a built-in command; give the plugin's command another name"
            ))),
            None => Ok(()),
        }
    }

    /// Returns a value for each declared setting, from those that the installer has `given`.
    pub(crate) fn settings(
        &self,
        mut given: BTreeMap<String, String>,
        vault: &Vault,
    ) -> Result<BTreeMap<String, Setting>> {
        if let Some(name) = given.keys().find(|it| !self.settings.contains_key(*it)) {
            let known = self.settings.keys().map(String::as_str);
            return Err(Error::invalid(format!(
                "unknown setting {}",
                unknown(name, known)
            )));
        }
        if given.values().map(String::len).sum::<usize>() > SETTINGS_BYTES_MAX {
            return Err(Error::limit(
                "the settings exceed 16 KiB; put long data into a file that the plugin reads",
            ));
        }
        let setting = |(name, declared): (&String, &DeclaredSetting)| {
            Ok((
                name.clone(),
                declared.resolve(name, given.remove(name), vault)?,
            ))
        };
        self.settings.iter().map(setting).collect()
    }
}

impl DeclaredSetting {
    fn resolve(&self, name: &str, given: Option<String>, vault: &Vault) -> Result<Setting> {
        // A default is never the name of a credential, or a manifest could help itself to any of them.
        let is_secret = self.secret && given.is_some();
        let value = given.or_else(|| self.default.clone()).ok_or_else(|| {
            let name = name.escape_debug();
            let why = format!("the plugin needs the setting `{name}`; add `--set {name}=VALUE`");
            Error::invalid(why).with("description", self.description.escape_debug())
        })?;
        // The error omits the value, which may be the secret itself.
        if is_secret && vault.reveal(&value).is_err() {
            return Err(Error::invalid(format!(
                "the setting `{}` is secret, so its value must be the name of a readable credential; \
                 store one with `nexus credentials set NAME`",
                name.escape_debug()
            )));
        }
        Ok(Setting { value, is_secret })
    }
}
