//! The generated bindings for the world in `plugin.wit`, and the host functions that plugins
//! import.

use std::sync::Arc;

use nexus_service_api::{self as api, PluginFiles};
use wasmtime::StoreLimits;

use crate::error::short;

wasmtime::component::bindgen!({
    path: "plugin.wit",
    imports: { default: async },
    exports: { default: async },
});

/// The host state for one plugin call.
pub(crate) struct Host {
    pub(crate) files: Arc<dyn PluginFiles>,
    pub(crate) limits: StoreLimits,
}

impl PluginImports for Host {
    async fn read(&mut self, path: String) -> Result<Vec<u8>, String> {
        let content = self.files.read(&path).await;
        content.map(Vec::from).map_err(|why| why.to_string())
    }
}

impl From<&api::HookCall> for HookCall {
    fn from(call: &api::HookCall) -> Self {
        Self {
            before: call.before,
            action: call.action.to_owned(),
            path: call.path.clone(),
            old_path: call.old_path.clone(),
            actor: call.actor.clone(),
            size: call.size,
            content: call.content.as_deref().map(Vec::from),
        }
    }
}

impl From<Verdict> for api::Verdict {
    fn from(verdict: Verdict) -> Self {
        match verdict {
            Verdict::Allow => Self::Allow,
            Verdict::Refuse(reason) => Self::Refuse(short(&reason)),
            Verdict::Rewrite(content) => Self::Rewrite(content.into()),
        }
    }
}
