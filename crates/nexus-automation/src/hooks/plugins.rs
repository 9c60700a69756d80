//! Enables, loads and calls plugins. A plugin is a directory in the zone that contains a manifest
//! and a WebAssembly component. Changes to those files take effect only when the plugin is enabled
//! again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_api::{CallPlugin, EnablePlugin, HookFailure, HookTime, PluginInfo, PluginOutput};
use nexus_fs::{BULK_READ, Session};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::{HookCall, Plugin, PluginFiles, Service, Verdict};
use nexus_services::identity::Voucher;
use nexus_services::register::{Registered, check_label};
use nexus_services::task::run_to_completion;
use serde::{Deserialize, Serialize};
use tokio::sync::OnceCell;

use super::plugin_files::Wanted;
use super::table::{Hook, IN_A_HOOK, Target};
use super::{Hooks, Rule, TIMEOUT};
use crate::context::{Owner, ZoneContext};
use crate::relay::Relay;
use crate::yaml::{self, YamlDuration, unknown};

const PLUGINS_MAX: usize = 32;
const COMMAND_WITHIN: Duration = Duration::from_secs(30);
const MANIFEST_BYTES_MAX: u64 = 24 << 10;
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
    code: OnceCell<Code>,
    relay: Relay,
}

type Code = Result<Arc<dyn Plugin>, String>;

fn usable(code: &Code) -> Result<Arc<dyn Plugin>> {
    code.clone()
        .map_err(|why| Error::unavailable("the plugin could not be loaded").with("cause", why))
}

impl LoadedPlugin {
    async fn code(self: &Arc<Self>) -> Result<Arc<dyn Plugin>> {
        if let Some(code) = self.code.get() {
            return usable(code);
        }
        // Compiling may take longer than the call that needs it may wait.
        let this = Arc::clone(self);
        run_to_completion(async move { usable(this.code.get_or_try_init(|| this.load()).await?) })
            .await
    }

    /// Fails only if a later attempt may succeed.
    async fn load(&self) -> Result<Code> {
        let (files, of) = (self.context.system(), &self.installed);
        let reading = self.relay.read(&files, &of.component, Wanted::Whole);
        let code = match IN_A_HOOK.scope((), reading).await {
            Err(error) if error.kind() == Kind::Unavailable => return Err(error),
            Err(error) => Err(error),
            Ok(bytes) if blake3::hash(&bytes).to_string() != of.hash => Err(Error::conflict(
                "the plugin's component has changed since the plugin was enabled; enable it again",
            )),
            Ok(bytes) => compile(&self.context, bytes).await,
        };
        Ok(code.map_err(|why| why.to_string()))
    }

    /// Calls the plugin's hook. Paths that the plugin's API key may not read are withheld from it.
    pub(super) async fn hook(self: &Arc<Self>, call: &HookCall) -> Result<Verdict> {
        let files = self.context.files_of(&self.installed.owner)?;
        let mut call = call.clone();
        let sees_old = match &call.old_path {
            Some(path) => self.relay.may_read(&files, path).await?,
            None => false,
        };
        call.old_path.take_if(|_| !sees_old);
        if !self.relay.may_read(&files, &call.path).await? {
            if !sees_old {
                return Ok(Verdict::Allow);
            }
            call.path.clear();
        }
        self.code()
            .await?
            .hook(
                &call,
                Arc::new(PluginReadAccess {
                    files: files.distrusting_links(),
                    caller: None,
                    relay: self.relay.clone(),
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
        let code = self.code.get().map(usable).transpose();
        let problem = code.and(self.context.files_of(&of.owner)).err();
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

/// A plugin's read access to files. It is limited to what the plugin's API key may read and, during
/// a command, to what the caller may read as well.
struct PluginReadAccess {
    files: Session,
    caller: Option<Session>,
    relay: Relay,
}

#[async_trait]
impl PluginFiles for PluginReadAccess {
    async fn read(&self, path: &str) -> Result<Bytes> {
        if let Some(caller) = &self.caller {
            self.relay.read(caller, path, Wanted::Permission).await?;
        }
        self.relay
            .read(&self.files, path, Wanted::AtMost(READ_BYTES_MAX))
            .await
    }
}

async fn compile(context: &ZoneContext, component: Bytes) -> Result<Arc<dyn Plugin>> {
    let engine = context.means.plugins.as_ref().ok_or_else(|| {
        Error::unsupported(
            "this node was built without plugin support; build it with the feature `driver-wasm`",
        )
    })?;
    engine.load(component).await
}

#[compile_once]
impl Hooks {
    pub(super) async fn load_plugins(&self) -> Result<()> {
        for (name, installed) in self.installed.all().iter() {
            let plugged = Arc::new(LoadedPlugin {
                context: Arc::clone(&self.context),
                relay: self.relay.clone(),
                installed: Installed::clone(installed),
                code: OnceCell::new(),
            });
            // A component in a subzone is out of reach now, and is loaded by the first call.
            drop(plugged.code().await);
            self.table
                .replace(&format!("{name}/"), plugged.hooks(name)?);
            self.plugins.lock().insert(name.clone(), plugged);
        }
        Ok(())
    }

    /// Enables a plugin, or replaces the enabled version of a plugin with the same name.
    pub async fn enable_plugin(&self, files: &Session, ask: EnablePlugin) -> Result<PluginInfo> {
        self.enable_plugin_with(files, ask, Ok(())).await
    }

    /// Enables a plugin. `bulk_reads` says whether it may have a hook with the action `bulk-read`.
    #[doc(hidden)]
    pub async fn enable_plugin_with(
        &self,
        files: &Session,
        ask: EnablePlugin,
        bulk_reads: Result<()>,
    ) -> Result<PluginInfo> {
        files.check_administers().await?;
        crate::sites::check_not_confined(&self.context, "plugins")?;
        let directory = nexus_fs::normalize(&ask.directory)?.to_owned();
        let below = |name: &str| nexus_api::path::join(&directory, name);
        let path = below("plugin.yaml");
        let bytes = self
            .relay
            .read(files, &path, Wanted::AtMost(MANIFEST_BYTES_MAX))
            .await?;
        let text = nexus_text::decode(&bytes).ok_or_else(|| {
            Error::invalid("the manifest is not text; save it as UTF-8").with("path", &path)
        })?;
        let manifest: Manifest = yaml::parse(&path, &text)?;
        let is_bulk = |hook: &Declared| hook.actions.iter().any(|it| it == BULK_READ);
        if manifest.hooks.iter().any(is_bulk) {
            bulk_reads?;
        }
        let (name, component) = (manifest.name, below(&manifest.component));
        check_label(Installed::NOUN, &name)?;
        let bytes = self.relay.read(files, &component, Wanted::Whole).await?;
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
        let code = OnceCell::new_with(Some(Ok(compile(&self.context, bytes).await?)));
        let plugged = Arc::new(LoadedPlugin {
            context: Arc::clone(&self.context),
            relay: self.relay.clone(),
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
            if self
                .relay
                .may_read(files, &plugin.installed.directory)
                .await?
            {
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
        self.relay
            .read(caller, &of.directory, Wanted::Permission)
            .await?;
        if !of.commands.contains_key(&ask.command) {
            return Err(Error::invalid(format!(
                "unknown command {}",
                unknown(&ask.command, of.commands.keys().map(String::as_str))
            )));
        }
        let reach = Arc::new(PluginReadAccess {
            files: self.context.files_of(&of.owner)?.distrusting_links(),
            caller: Some(caller.distrusting_links()),
            relay: self.relay.clone(),
        });
        let code = plugin.code().await?;
        let text = tokio::time::timeout(
            COMMAND_WITHIN,
            code.command(&ask.command, &ask.arguments, reach),
        )
        .await;
        let text = text
            .map_err(|_| Error::limit("the plugin's command did not finish within 30 seconds"))??;
        Ok(PluginOutput { text })
    }
}
