//! The generated bindings for the world `plugin` in `plugin.wit`, and the host functions that
//! plugins import.

use std::sync::Arc;

use nexus_kernel::Error;
use nexus_service_api::{self as api, HttpRequest, PluginHost};
use wasmtime::StoreLimits;

use crate::config::{ANSWER_BYTES_MAX, FETCH_WITHIN};
use crate::error::{Failed, short};

wasmtime::component::bindgen!({
    path: "plugin.wit",
    world: "plugin",
    imports: { "fail": async | trappable, default: async },
    exports: { default: async },
});

/// The host state for one plugin call.
pub(crate) struct Host {
    pub(crate) node: Arc<dyn PluginHost>,
    pub(crate) limits: StoreLimits,
}

fn message(error: Error) -> String {
    error.to_string()
}

impl PluginImports for Host {
    async fn read(&mut self, path: String) -> Result<Vec<u8>, String> {
        self.node.read(&path).await.map(Vec::from).map_err(message)
    }

    async fn read_dir(&mut self, path: String) -> Result<Vec<String>, String> {
        self.node.read_dir(&path).await.map_err(message)
    }

    async fn write(&mut self, path: String, content: Vec<u8>) -> Result<(), String> {
        let writing = self.node.write(&path, content.into());
        writing.await.map_err(message)
    }

    async fn remove(&mut self, path: String) -> Result<(), String> {
        self.node.remove(&path).await.map_err(message)
    }

    async fn fetch(&mut self, request: Request) -> Result<Response, String> {
        let sending = self.node.fetch(HttpRequest {
            method: request.method,
            url: request.url,
            headers: request.headers,
            body: request.body.into(),
            timeout: FETCH_WITHIN,
            answer_bytes_max: ANSWER_BYTES_MAX,
        });
        let answer = sending.await.map_err(message)?;
        if answer.truncated {
            return Err("the response exceeds 16 MiB; request a smaller part".into());
        }
        Ok(Response {
            status: answer.status,
            headers: answer.headers,
            body: answer.body.into(),
        })
    }

    async fn setting(&mut self, name: String) -> Result<String, String> {
        self.node.setting(&name).map_err(message)
    }

    async fn fail(&mut self, reason: String) -> wasmtime::Result<()> {
        Err(Failed(short(&reason)).into())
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
