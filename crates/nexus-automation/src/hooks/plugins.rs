//! Enables, loads and calls plugins. A plugin is a directory in the zone that contains a manifest
//! and a WebAssembly component. Changes to those files take effect only when the plugin is enabled
//! again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_api::{CallPlugin, EnablePlugin, HookFailure, HookTime, PluginInfo, PluginOutput};
use nexus_fs::{At, Session};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Action, HookCall, Plugin, PluginFiles, Service, Verdict};
use nexus_services::identity::Voucher;
use nexus_services::register::{Registered, check_label};
use serde::{Deserialize, Serialize};

use super::table::{Hook, Target};
use super::{Hooks, Rule, TIMEOUT};
use crate::context::{Owner, ZoneContext};
use crate::yaml::{self, YamlDuration, unknown};

const PLUGINS_MAX: usize = 32;
const COMMAND_WITHIN: Duration = Duration::from_secs(30);
const READ_BYTES_MAX: u64 = 16 << 20;

/// The contents of `plugin.yaml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Manifest {
    name: String,
    version: String,
    #[serde(default)]
    description: String,
    /// The component's file name, relative to the directory of the manifest.
    component: String,
    #[serde(default)]
    hooks: Vec<Declared>,
    /// The help text of each command, by command name.
    #[serde(default)]
    commands: BTreeMap<String, String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Declared {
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

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Installed {
    pub directory: String,
    pub rules: Vec<Rule>,
    version: String,
    description: String,
    commands: BTreeMap<String, String>,
    component: String,
    /// The BLAKE3 hash of the component.
    hash: String,
    owner: Owner,
}

impl Registered for Installed {
    const SERVICE: Service = Service {
        name: "plugins",
        secret: false,
    };
    const NOUN: &'static str = "plugin";
}

/// The loaded plugins, by name.
pub(super) type Loaded = BTreeMap<String, Arc<LoadedPlugin>>;

pub(super) struct LoadedPlugin {
    context: Arc<ZoneContext>,
    pub installed: Installed,
    /// The compiled plugin, or the reason that it could not be loaded. In that case its hooks are
    /// still registered, and every call to them fails.
    code: Result<Arc<dyn Plugin>, String>,
}

impl LoadedPlugin {
    fn code(&self) -> Result<&dyn Plugin> {
        self.code
            .as_deref()
            .map_err(|why| Error::unavailable("the plugin could not be loaded").with("cause", why))
    }

    /// Calls the plugin's hook. Paths that the plugin's API key may not read are withheld from it.
    pub(super) async fn hook(&self, call: &HookCall) -> Result<Verdict> {
        let files = self.context.files_of(&self.installed.owner)?;
        let mut call = call.clone();
        let sees_old = match &call.old_path {
            Some(path) => may_read(&files, path).await?,
            None => false,
        };
        call.old_path.take_if(|_| !sees_old);
        if !may_read(&files, &call.path).await? {
            if !sees_old {
                return Ok(Verdict::Allow);
            }
            call.path.clear();
        }
        self.code()?
            .hook(
                &call,
                Arc::new(PluginReadAccess {
                    files: files.distrusting_links(),
                    caller: None,
                }),
            )
            .await
    }

    fn hooks(self: &Arc<Self>, name: &str) -> Result<Vec<Arc<Hook>>> {
        let hook = |(rule, number): (&Rule, u32)| {
            Hook::new(
                format!("{name}/{number}"),
                rule.clone(),
                Target::Plugin(Arc::clone(self)),
            )
        };
        self.installed.rules.iter().zip(1..).map(hook).collect()
    }

    fn to_api(&self, name: &str) -> PluginInfo {
        let of = &self.installed;
        let problem = self.code().and(self.context.files_of(&of.owner)).err();
        PluginInfo {
            name: name.to_owned(),
            version: of.version.clone(),
            description: of.description.clone(),
            directory: of.directory.clone(),
            acts_as: of.owner.actor.clone(),
            commands: of
                .commands
                .iter()
                .map(|(name, help)| format!("{name}: {help}"))
                .collect(),
            problem: problem.map(|why| why.to_string()),
        }
    }
}

/// Returns whether `files` may read `path`. If the same commit creates or removes the path's parent
/// directories, the nearest existing ancestor decides.
async fn may_read(files: &Session, path: &str) -> Result<bool> {
    match files.check_may(Action::Read, path).await {
        Ok(()) => Ok(true),
        Err(error) if matches!(error.kind(), Kind::PermissionDenied | Kind::NotFound) => Ok(false),
        Err(error) => Err(error),
    }
}

/// A plugin's read access to files. It is limited to what the plugin's API key may read and, during
/// a command, to what the caller may read as well.
struct PluginReadAccess {
    files: Session,
    caller: Option<Session>,
}

#[async_trait]
impl PluginFiles for PluginReadAccess {
    async fn read(&self, path: &str) -> Result<Bytes> {
        if let Some(caller) = &self.caller {
            caller.check_may(Action::Read, path).await?;
        }
        let read = self
            .files
            .read_range(path, At::Latest, 0..READ_BYTES_MAX)
            .await?;
        match read.stat.size > READ_BYTES_MAX {
            true => Err(
                Error::limit("a plugin cannot read a file larger than 16 MiB").with("path", path),
            ),
            false => Ok(read.bytes),
        }
    }
}

#[compile_once]
impl Hooks {
    pub(super) async fn load_plugins(&self) -> Result<()> {
        for (name, installed) in self.installed.all().iter() {
            let code = async {
                let component = self
                    .context
                    .system()
                    .read(&installed.component, At::Latest)
                    .await?
                    .bytes;
                if blake3::hash(&component).to_string() != installed.hash {
                    return Err(Error::conflict(
                        "the plugin's component has changed since the plugin was enabled; \
                         enable it again",
                    ));
                }
                self.compile(component).await
            };
            let code = code.await.map_err(|why| why.to_string());
            let plugged = Arc::new(LoadedPlugin {
                context: Arc::clone(&self.context),
                installed: Installed::clone(installed),
                code,
            });
            self.table
                .replace(&format!("{name}/"), plugged.hooks(name)?);
            self.plugins.lock().insert(name.clone(), plugged);
        }
        Ok(())
    }

    async fn compile(&self, component: Bytes) -> Result<Arc<dyn Plugin>> {
        let engine = self.context.means.plugins.as_ref().ok_or_else(|| {
            Error::unsupported(
                "this node was built without plugin support; build it with the feature \
                 `driver-wasm`",
            )
        })?;
        engine.load(component).await
    }

    /// Enables a plugin, or replaces the enabled version of a plugin with the same name.
    pub async fn enable_plugin(&self, files: &Session, ask: EnablePlugin) -> Result<PluginInfo> {
        files.check_administers().await?;
        let directory = nexus_fs::normalize(&ask.directory)?.to_owned();
        let below = |name: &str| nexus_api::path::join(&directory, name);
        let path = below("plugin.yaml");
        let manifest: Manifest = yaml::parse(&path, &yaml::text_of(files, &path).await?.0)?;
        let (name, component) = (manifest.name, below(&manifest.component));
        check_label(Installed::NOUN, &name)?;
        let bytes = files.read(&component, At::Latest).await?.bytes;
        let rule = |hook: Declared| Rule {
            when: hook.when,
            actions: hook.actions,
            paths: hook.paths,
            order: hook.order,
            timeout: hook.timeout.map_or(TIMEOUT, |length| length.0),
            on_failure: hook.on_failure,
        };
        let installed = Installed {
            rules: manifest.hooks.into_iter().map(rule).collect(),
            version: manifest.version,
            description: manifest.description,
            commands: manifest.commands,
            hash: blake3::hash(&bytes).to_string(),
            owner: ask
                .key_id
                .map_or_else(|| self.context.owner(files), |id| self.bearer_of(id))?,
            directory,
            component,
        };
        let code = Ok(self.compile(bytes).await?);
        let plugged = Arc::new(LoadedPlugin {
            context: Arc::clone(&self.context),
            installed: installed.clone(),
            code,
        });
        let hooks = plugged.hooks(&name)?;
        let new = || match self.installed.all() {
            all if all.len() >= PLUGINS_MAX && !all.contains_key(&name) => Err(Error::limit(
                "a zone can have at most 32 plugins; disable one first",
            )),
            _ => Ok(installed),
        };
        let _alone = self.changing.lock().await;
        self.installed.put(files.context(), &name, new).await?;
        self.table.replace(&format!("{name}/"), hooks);
        self.plugins
            .lock()
            .insert(name.clone(), Arc::clone(&plugged));
        Ok(plugged.to_api(&name))
    }

    fn bearer_of(&self, key_id: String) -> Result<Owner> {
        let voucher = Voucher::Key(key_id);
        let bearer = self.context.people.bearer(&voucher);
        let bearer = bearer.ok_or_else(|| {
            Error::not_found("no valid API key has this id; `nexus keys list` shows the ids")
        })?;
        Ok(Owner {
            voucher,
            actor: bearer.actor(),
        })
    }

    /// Lists the plugins whose directories the caller may read.
    pub async fn list_plugins(&self, files: &Session) -> Result<Vec<PluginInfo>> {
        let (all, mut result) = (self.plugins.lock().clone(), Vec::new());
        for (name, plugin) in all {
            if may_read(files, &plugin.installed.directory).await? {
                result.push(plugin.to_api(&name));
            }
        }
        Ok(result)
    }

    fn plugin(&self, name: &str) -> Result<Arc<LoadedPlugin>> {
        let found = self.plugins.lock().get(name).cloned();
        found.ok_or_else(|| {
            Error::not_found("plugin not found; `nexus plugins list` shows the enabled plugins")
                .with("name", name.escape_debug())
        })
    }

    /// Disables a plugin.
    pub async fn disable_plugin(&self, files: &Session, name: &str) -> Result<PluginInfo> {
        files.check_administers().await?;
        let _alone = self.changing.lock().await;
        let plugin = self.plugin(name)?;
        self.installed.remove(files.context(), name).await?;
        self.table.replace(&format!("{name}/"), Vec::new());
        self.plugins.lock().remove(name);
        Ok(plugin.to_api(name))
    }

    /// Runs a plugin's command. The caller must be allowed to read the plugin's directory.
    pub async fn call_plugin(&self, caller: &Session, ask: CallPlugin) -> Result<PluginOutput> {
        let plugin = self.plugin(&ask.name)?;
        let of = &plugin.installed;
        caller.check_may(Action::Read, &of.directory).await?;
        if !of.commands.contains_key(&ask.command) {
            return Err(Error::invalid(format!(
                "unknown command {}",
                unknown(&ask.command, of.commands.keys().map(String::as_str))
            )));
        }
        let reach = Arc::new(PluginReadAccess {
            files: self.context.files_of(&of.owner)?.distrusting_links(),
            caller: Some(caller.distrusting_links()),
        });
        let text = tokio::time::timeout(
            COMMAND_WITHIN,
            plugin.code()?.command(&ask.command, &ask.arguments, reach),
        )
        .await;
        let text = text
            .map_err(|_| Error::limit("the plugin's command did not finish within 30 seconds"))??;
        Ok(PluginOutput { text })
    }
}
