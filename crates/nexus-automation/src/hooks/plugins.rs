//! Enables, lists and disables plugins, and runs their commands. Changes to a plugin's files take effect
//! only when it is enabled again.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures::future::join_all;
use nexus_api::path::join;
use nexus_api::{CallPlugin, EnablePlugin, PLUGIN_PROGRAM, PluginInfo, PluginOutput};
use nexus_fs::Session;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_services::identity::Voucher;
use nexus_services::register::{Registered, check_label};
use serde_json::Value;

use super::Hooks;
use super::table::{Hook, Target};
use crate::context::{Owner, administers};
use crate::hook_rule::Rule;
use crate::plugins::{Change, Grant, IN_A_HOOK, Installed, LoadedPlugin, Manifest, compile};
use crate::relay::parse;
use crate::tree::Wanted;
use crate::yaml;

const PLUGINS_MAX: usize = 32;
const MANIFEST_BYTES_MAX: u64 = 24 << 10;

fn hooks_of(name: &str, plugin: &Arc<LoadedPlugin>) -> Result<Vec<Arc<Hook>>> {
    let hook = |(rule, number): (&Rule, u32)| {
        let target = Target::Plugin(Arc::clone(plugin));
        Hook::new(format!("{name}/{number}"), rule.clone(), target)
    };
    plugin.installed.rules.iter().zip(1..).map(hook).collect()
}

#[compile_once]
impl Hooks {
    pub(super) async fn load_plugins(&self) -> Result<()> {
        let mut all = Vec::new();
        for (name, installed) in self.installed.all().iter() {
            let plugin = LoadedPlugin::new(&self.context, Arc::clone(installed), None);
            self.table
                .replace(&format!("{name}/"), hooks_of(name, &plugin)?);
            self.plugins.insert(name, &plugin);
            all.push(plugin);
        }
        // The first call repeats what fails here. A component in a subzone is out of reach until then.
        join_all(all.iter().map(LoadedPlugin::ready)).await;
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
        let manifest = self.manifest(files, &ask.directory).await?;
        if manifest.hears_bulk_reads() {
            bulk_reads?;
        }
        let name = manifest.name.clone();
        let plugin = self.prepare(files, manifest, ask).await?;
        let hooks = hooks_of(&name, &plugin)?;
        let _alone = self.changing.lock().await;
        let all = self.installed.all();
        if all.len() >= PLUGINS_MAX && !all.contains_key(&name) {
            return Err(Error::limit(
                "a zone can have at most 32 plugins; disable one first",
            ));
        }
        plugin.ready().await?;
        let new = || Ok(Installed::clone(&plugin.installed));
        if let Err(error) = self.installed.put(files.context(), &name, new).await {
            plugin.stop().await;
            return Err(error);
        }
        self.table.replace(&format!("{name}/"), hooks);
        let replaced = self.plugins.insert(&name, &plugin);
        if let Some(replaced) = replaced {
            replaced.stop().await;
        }
        Ok(plugin.to_api(&name, true))
    }

    async fn manifest(&self, files: &Session, directory: &str) -> Result<Manifest> {
        let path = join(nexus_fs::normalize(directory)?, "plugin.yaml");
        let reading = self
            .relay
            .read(files, &path, Wanted::AtMost(MANIFEST_BYTES_MAX));
        let text = nexus_text::decode(&reading.await?).ok_or_else(|| {
            Error::invalid("the manifest is not text; save it as UTF-8").with("path", &path)
        })?;
        let manifest: Manifest = yaml::parse(&path, &text)?;
        check_label(Installed::NOUN, &manifest.name)?;
        Ok(manifest)
    }

    /// Checks the request and compiles the plugin, without running any of its code.
    async fn prepare(
        &self,
        files: &Session,
        manifest: Manifest,
        ask: EnablePlugin,
    ) -> Result<Arc<LoadedPlugin>> {
        let directory = nexus_fs::normalize(&ask.directory)?.to_owned();
        let component = join(&directory, &manifest.component);
        let grant = Grant::new(&ask.write, &ask.hosts)?;
        for host in &grant.hosts {
            self.context.means.http.check(&format!("https://{host}/"))?;
        }
        let settings = manifest.settings(ask.settings, &self.context.vault)?;
        let owner = match ask.key_id {
            Some(id) => self.bearer_of(id)?,
            None => self.context.owner(files)?,
        };
        let bytes = self.relay.read(files, &component, Wanted::Whole).await?;
        let (hash, enabled) = (blake3::hash(&bytes).to_string(), Some(files.now().0));
        let code = compile(&self.context, bytes).await?;
        manifest.check_fits(code.is_extended())?;
        let installed = Installed {
            rules: manifest.rules(),
            version: manifest.version,
            description: manifest.description,
            commands: manifest.commands,
            steps: manifest.steps,
            settings,
            grant,
            hash,
            enabled,
            owner,
            directory,
            component,
        };
        Ok(LoadedPlugin::new(
            &self.context,
            Arc::new(installed),
            Some(code),
        ))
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
        let (all, mut result) = (self.plugins.all(), Vec::new());
        let is_admin = administers(files).await;
        for (name, plugin) in all {
            if self
                .relay
                .may_read(files, &plugin.installed.directory)
                .await?
            {
                result.push(plugin.to_api(&name, is_admin));
            }
        }
        Ok(result)
    }

    /// Disables a plugin.
    pub async fn disable_plugin(&self, files: &Session, name: &str) -> Result<PluginInfo> {
        files.check_administers().await?;
        let _alone = self.changing.lock().await;
        let plugin = self.plugins.get(name)?;
        self.installed.remove(files.context(), name).await?;
        self.table.replace(&format!("{name}/"), Vec::new());
        self.plugins.remove(name);
        plugin.stop().await;
        Ok(plugin.to_api(name, true))
    }

    /// Runs a plugin's command, and commits its changes as the caller's. The caller must be allowed to
    /// read the plugin's directory.
    pub async fn call_plugin(&self, caller: &Session, ask: CallPlugin) -> Result<PluginOutput> {
        let plugin = self
            .plugins
            .with_command(caller, &ask.name, &ask.command)
            .await?;
        let program = format!("{PLUGIN_PROGRAM}{}", ask.name);
        let caller = caller.acting_for(None, Some(program.into()));
        let (text, effects) = plugin
            .command(&caller, &ask.command, &ask.arguments)
            .await?;
        let changes = effects.changes();
        if !changes.is_empty() {
            // The dispatcher applies what holds for any request of the caller, such as a proposal.
            self.context
                .client(&caller)?
                .call(Change::batch(&changes))
                .await?;
        }
        let changed = changes.into_iter().map(|change| change.path).collect();
        Ok(PluginOutput { text, changed })
    }

    /// Reads a file of this subzone for a plugin of a zone above it.
    #[doc(hidden)]
    pub async fn answer_parent(&self, guest: Context, message: Value) -> Result<Value> {
        let (path, wanted, is_for_hook): (String, Wanted, bool) = parse(message)?;
        let mut files = self.context.zone.session(guest);
        if !matches!(wanted, Wanted::Permission) {
            files = files.distrusting_links();
        }
        let reading = self.relay.read(&files, &path, wanted);
        let bytes = match is_for_hook {
            true => IN_A_HOOK.scope((), reading).await?,
            false => reading.await?,
        };
        Ok(STANDARD.encode(bytes).into())
    }
}
