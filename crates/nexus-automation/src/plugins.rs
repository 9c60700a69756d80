//! The plugins of a zone, which its hooks and its workflows call. A plugin is a directory in the zone
//! that contains a manifest and a WebAssembly component.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::future::join_all;
use nexus_fs::Session;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use parking_lot::Mutex;

use crate::yaml::unknown;

mod files;
mod grant;
mod host;
mod loaded;
mod manifest;

pub(crate) use files::{IN_A_HOOK, read_here};
pub(crate) use grant::Grant;
pub(crate) use host::Change;
pub(crate) use loaded::{LoadedPlugin, compile};
pub(crate) use manifest::{Installed, Manifest};

/// The enabled plugins of a zone, by name.
#[derive(Clone, Default)]
pub(crate) struct Plugins(Arc<Mutex<BTreeMap<String, Arc<LoadedPlugin>>>>);

#[compile_once]
impl Plugins {
    pub(crate) fn all(&self) -> BTreeMap<String, Arc<LoadedPlugin>> {
        self.0.lock().clone()
    }

    /// Returns the plugin that had this name.
    pub(crate) fn insert(
        &self,
        name: &str,
        plugin: &Arc<LoadedPlugin>,
    ) -> Option<Arc<LoadedPlugin>> {
        self.0.lock().insert(name.to_owned(), Arc::clone(plugin))
    }

    pub(crate) fn remove(&self, name: &str) {
        self.0.lock().remove(name);
    }

    pub(crate) fn get(&self, name: &str) -> Result<Arc<LoadedPlugin>> {
        let found = self.0.lock().get(name).cloned();
        found.ok_or_else(|| {
            Error::not_found("plugin not found; `nexus plugins list` shows the enabled plugins")
                .with("name", name.escape_debug())
        })
    }

    /// Returns a plugin that has this step, if the caller may use it.
    pub(crate) async fn with_step(
        &self,
        caller: &Session,
        name: &str,
        step: &str,
    ) -> Result<Arc<LoadedPlugin>> {
        let plugin = self.get(name)?;
        plugin.check_usable_by(caller).await?;
        check_provides("step", step, &plugin.installed.steps)?;
        Ok(plugin)
    }

    /// Returns a plugin that has this command, if the caller may use it.
    pub(crate) async fn with_command(
        &self,
        caller: &Session,
        name: &str,
        command: &str,
    ) -> Result<Arc<LoadedPlugin>> {
        let plugin = self.get(name)?;
        plugin.check_usable_by(caller).await?;
        check_provides("command", command, &plugin.installed.commands)?;
        Ok(plugin)
    }

    pub(crate) async fn stop_all(&self) {
        let all = std::mem::take(&mut *self.0.lock());
        join_all(all.values().map(|plugin| plugin.stop())).await;
    }
}

fn check_provides(noun: &str, name: &str, all: &BTreeMap<String, String>) -> Result<()> {
    match all.contains_key(name) {
        true => Ok(()),
        false => {
            let known = all.keys().map(String::as_str);
            Err(Error::invalid(format!(
                "unknown {noun} {}",
                unknown(name, known)
            )))
        }
    }
}
