//! Requests that manage hooks and plugins. A hook is a user's handler that is called before or
//! after an operation.

use std::collections::BTreeMap;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;

use crate::crossing::{Outward, Rewriter};
use crate::operation::operations;
use crate::path::{below, join};
use crate::quoting::literal_glob;

operations! { "hooks":
    AddHook => Hook:
        "add_hook", Post "/api/v2/hooks", "Hooks/Add", for_admins [Zone; FansOut, globs(paths)];
    ListHooks => Vec<Hook>:
        "list_hooks", Get "/api/v2/hooks", "Hooks/List", for_admins [Zone; FansOut];
    RemoveHook => Hook:
        "remove_hook", Delete "/api/v2/hooks/{name}", "Hooks/Remove", for_admins [Zone; FansOut];
    ApproveAutomation => SiteApproval:
        "approve_automation", Post "/api/v2/automation/approve", "Hooks/Approve", for_admins [Zone; Stays];
    EnablePlugin => PluginInfo:
        "enable_plugin", Post "/api/v2/plugins", "Plugins/Enable", for_admins [Zone; Follows];
    ListPlugins => Vec<PluginInfo>:
        "list_plugins", Get "/api/v2/plugins", "Plugins/List" [Zone; Stays];
    DisablePlugin => PluginInfo:
        "disable_plugin", Delete "/api/v2/plugins/{name}", "Plugins/Disable", for_admins [Zone; Stays];
    CallPlugin => PluginOutput:
        "call_plugin", Post "/api/v2/plugins/{name}/call", "Plugins/Call", reading [Zone, never_retry; Stays];
}

/// The start of the program name under which the changes of a plugin's command are logged.
#[doc(hidden)]
pub const PLUGIN_PROGRAM: &str = "plugin:";

/// When a hook is called.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum HookTime {
    /// The hook is called before the operation. It can reject the operation, or rewrite the content
    /// being written.
    #[default]
    Before,
    /// The hook is notified after the operation, which does not wait for it.
    After,
}

/// What happens to an operation when its hook fails or times out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum HookFailure {
    /// The operation is rejected.
    #[default]
    Refuse,
    /// The operation proceeds.
    Allow,
}

/// A kind of automation that a site can approve.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum AutomationKind {
    /// A hook.
    #[default]
    Hook,
    /// A webhook.
    Webhook,
    /// An enabled workflow.
    Workflow,
}

impl AutomationKind {
    /// Returns the command that approves a definition of this kind.
    #[doc(hidden)]
    #[must_use]
    pub const fn approving_command(self) -> &'static str {
        match self {
            Self::Hook => "nexus hooks approve NAME",
            Self::Webhook => "nexus webhooks approve NAME",
            Self::Workflow => "nexus workflows allow PATH",
        }
    }
}

/// A hook, webhook or workflow that this site has approved.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct SiteApproval {
    /// The name, or the path of a workflow.
    pub name: String,
    /// The URL or program that is called, or the etag of the workflow's text.
    pub target: String,
    /// The secret that signs this site's requests to the URL.
    pub secret: Option<String>,
}

/// A handler that is called before or after operations.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Hook {
    /// The name of the hook. A plugin's hooks are named `plugin/number`.
    pub name: String,
    /// Whether the hook is called before or after the operation.
    pub when: HookTime,
    /// The actions that trigger the hook: any of `write`, `read`, `bulk-read`, `delete`, `mkdir`,
    /// `copy` and `rename`.
    pub actions: Vec<String>,
    /// Globs that limit the hook. The new or the old path must match one of them, or be below a
    /// directory that matches.
    pub paths: Vec<String>,
    /// The URL, program or plugin that is called.
    pub target: String,
    /// The position in the calling order. Lower numbers are called first, and ties are ordered by
    /// name.
    pub order: i32,
    /// The timeout of a call, in milliseconds.
    pub timeout_ms: u64,
    /// What happens to an operation when the hook fails.
    pub on_failure: HookFailure,
    /// The number of calls since the zone was opened.
    pub calls: u64,
    /// The number of those calls that failed.
    pub failures: u64,
    /// The reason for the most recent failure.
    pub problem: Option<String>,
    /// The secret that signs requests to the hook's URL. It is returned only when the hook is
    /// added.
    pub secret: Option<String>,
}

impl Outward for Hook {
    fn outward(&mut self, mapping: &Arc<dyn Rewriter>) -> nexus_kernel::Result<()> {
        let (inner, outer) = (literal_glob(mapping.inner()), literal_glob(mapping.outer()));
        let rebased = |glob: &String| match below(glob, &inner)? {
            "" => Some(outer.clone()),
            rest => Some(join(&outer, rest)),
        };
        self.paths = self.paths.iter().filter_map(rebased).collect();
        Ok(())
    }
}

/// A plugin that is enabled.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct PluginInfo {
    /// The name from the plugin's manifest.
    pub name: String,
    /// The version from the plugin's manifest.
    pub version: String,
    /// The description from the plugin's manifest.
    pub description: String,
    /// The directory that contains the plugin.
    pub directory: String,
    /// The principal whose rights the plugin has, as `kind:id`.
    pub acts_as: String,
    /// The plugin's commands, each with its help text, such as `count: Counts words`.
    pub commands: Vec<String>,
    /// Why the plugin is not working, if it is not.
    pub problem: Option<String>,
    /// The plugin's workflow steps, in the same form as its commands.
    pub steps: Vec<String>,
    /// The directories in which the plugin may change files.
    pub write: Vec<String>,
    /// The hosts that the plugin may call.
    pub hosts: Vec<String>,
    /// The plugin's settings. Only administrators see them.
    pub settings: BTreeMap<String, String>,
}

/// The output of a plugin command.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct PluginOutput {
    /// The text that the command printed.
    pub text: String,
    /// The files that the command wrote or removed.
    pub changed: Vec<String>,
}

/// Add a hook that calls a URL or a program before or after operations.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AddHook {
    /// The name of the hook, made of lower-case letters, digits and hyphens.
    pub name: String,
    /// Whether the hook is called before or after the operation.
    #[serde(default)]
    pub when: HookTime,
    /// The actions that trigger the hook: any of `write`, `read`, `bulk-read`, `delete`, `mkdir`,
    /// `copy` and `rename`.
    #[serde(default)]
    pub actions: Vec<String>,
    /// Globs that limit the hook. The new or the old path must match one of them, or be below a
    /// directory that matches.
    #[serde(default)]
    pub paths: Vec<String>,
    /// The URL to call. Set either this or `program`.
    pub url: Option<String>,
    /// The name of the program to run, from the folder that the node's `hooks.programs` setting
    /// names.
    pub program: Option<String>,
    /// The position in the calling order. Lower numbers are called first.
    #[serde(default)]
    pub order: i32,
    /// The timeout of a call, in milliseconds. Defaults to 2 seconds; at most 30 seconds.
    pub timeout_ms: Option<u64>,
    /// What happens to an operation when the hook fails.
    #[serde(default)]
    pub on_failure: HookFailure,
}

/// List the hooks of the zone, in the order in which they are called.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListHooks {}

/// Remove a hook.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RemoveHook {
    /// The name of the hook.
    pub name: String,
}

/// Let this site run a hook, webhook or workflow of a zone that has several sites.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ApproveAutomation {
    /// The kind of definition.
    #[serde(default)]
    pub kind: AutomationKind,
    /// The name, or the path of a workflow.
    pub name: String,
    /// Fail unless this URL or program is called, or the workflow's text has this etag. A user name
    /// and password in the URL are used by this site only.
    pub if_match: Option<String>,
}

/// Enable the plugin in a directory of the zone, using its current files.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct EnablePlugin {
    /// The plugin's directory, which must contain a `plugin.yaml`.
    pub directory: String,
    /// The public id of the API key whose rights the plugin gets. Defaults to your key.
    pub key_id: Option<String>,
    /// The directories in which the plugin may change files. By default there are none.
    #[serde(default)]
    pub write: Vec<String>,
    /// The hosts that the plugin may call, each as `HOST` or `HOST:PORT`. By default there are none.
    #[serde(default)]
    pub hosts: Vec<String>,
    /// The values of the plugin's settings. The value of a secret setting is the name of a stored
    /// credential.
    #[serde(default)]
    pub settings: BTreeMap<String, String>,
}

/// List the enabled plugins.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListPlugins {}

/// Disable a plugin.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DisablePlugin {
    /// The name of the plugin.
    pub name: String,
}

/// Run a plugin command. It can use only files that both you and the plugin may use.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CallPlugin {
    /// The name of the plugin.
    pub name: String,
    /// The name of the command.
    pub command: String,
    /// The arguments to pass to the command.
    #[serde(default)]
    pub arguments: Vec<String>,
}
