//! Hooks and plugins: code of others that has a say in what is done.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use crate::operation::operations;

operations! { "hooks":
    AddHook => Hook:
        "add_hook", Post "/api/v2/hooks", "Hooks/Add", for_admins [Zone];
    ListHooks => Vec<Hook>:
        "list_hooks", Get "/api/v2/hooks", "Hooks/List", for_admins [Zone];
    RemoveHook => Hook:
        "remove_hook", Delete "/api/v2/hooks/{name}", "Hooks/Remove", for_admins [Zone];
    EnablePlugin => PluginInfo:
        "enable_plugin", Post "/api/v2/plugins", "Plugins/Enable", for_admins [Zone];
    ListPlugins => Vec<PluginInfo>:
        "list_plugins", Get "/api/v2/plugins", "Plugins/List" [Zone];
    DisablePlugin => PluginInfo:
        "disable_plugin", Delete "/api/v2/plugins/{name}", "Plugins/Disable", for_admins [Zone];
    CallPlugin => PluginOutput:
        "call_plugin", Post "/api/v2/plugins/{name}/call", "Plugins/Call", reading [Zone];
}

/// When a hook is called.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum HookTime {
    /// It may refuse, and rewrite what is written.
    #[default]
    Before,
    /// It is told, and nobody waits for it.
    After,
}

/// What becomes of an operation whose hook fails or does not answer in time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum HookFailure {
    /// It is refused.
    #[default]
    Refuse,
    /// It goes on.
    Allow,
}

/// Somebody who is called before or after operations.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Hook {
    /// What it is called; of a plugin, `plugin/number`.
    pub name: String,
    /// Before or after.
    pub when: HookTime,
    /// Of `write`, `read`, `delete`, `mkdir`, `copy` and `rename`.
    pub actions: Vec<String>,
    /// Only where the new or the old path matches one of these globs, or is below such a directory.
    pub paths: Vec<String>,
    /// Its address, program or plugin.
    pub target: String,
    /// Lower ones are called first; then it goes by name.
    pub order: i32,
    /// How long it may take.
    pub timeout_ms: u64,
    /// What becomes of an operation if it fails.
    pub on_failure: HookFailure,
    /// Since the zone was opened.
    pub calls: u64,
    /// Of these.
    pub failures: u64,
    /// Why it failed last.
    pub problem: Option<String>,
    /// What requests to its address are signed with. Told only when it is made.
    pub secret: Option<String>,
}

/// A plugin that is enabled.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct PluginInfo {
    /// As its manifest says.
    pub name: String,
    /// Likewise.
    pub version: String,
    /// Likewise.
    pub description: String,
    /// Where it is.
    pub directory: String,
    /// Whose rights it has, as `kind:id`.
    pub acts_as: String,
    /// Each with its help, like `count: Counts words`.
    pub commands: Vec<String>,
    /// Why it does not work.
    pub problem: Option<String>,
}

/// What a command of a plugin prints.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct PluginOutput {
    /// That.
    pub text: String,
}

/// Have an address or a program called before or after operations.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AddHook {
    /// Small letters, digits and hyphens.
    pub name: String,
    /// Before or after.
    #[serde(default)]
    pub when: HookTime,
    /// Of `write`, `read`, `delete`, `mkdir`, `copy` and `rename`.
    #[serde(default)]
    pub actions: Vec<String>,
    /// Only where the new or the old path matches one of these globs, or is below such a directory.
    #[serde(default)]
    pub paths: Vec<String>,
    /// The address.
    pub url: Option<String>,
    /// Or the name of a program in the node's folder `hooks.programs`.
    pub program: Option<String>,
    /// Lower ones are called first.
    #[serde(default)]
    pub order: i32,
    /// How long it may take; 2 seconds if none, up to 30.
    pub timeout_ms: Option<u64>,
    /// What becomes of an operation if it fails.
    #[serde(default)]
    pub on_failure: HookFailure,
}

/// The hooks of the zone, in the order in which they are called.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListHooks {}

/// End a hook.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RemoveHook {
    /// Which.
    pub name: String,
}

/// Enable the plugin in a directory of the zone, as it is now.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct EnablePlugin {
    /// It has a `plugin.yaml`.
    pub directory: String,
    /// The public id of the key whose rights it gets; yours if none.
    pub key_id: Option<String>,
}

/// The plugins that are enabled.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListPlugins {}

/// Disable a plugin.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DisablePlugin {
    /// Which.
    pub name: String,
}

/// Run a command of a plugin. It reads what both you and the plugin may.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CallPlugin {
    /// Which plugin.
    pub name: String,
    /// Which of its commands.
    pub command: String,
    /// For that.
    #[serde(default)]
    pub arguments: Vec<String>,
}
