//! Traits for plugins: third-party WebAssembly components that run inside the node.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::{Error, Result};

use crate::outbound::{HttpAnswer, HttpRequest};

/// The description of an operation that a hook receives, before or after the operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HookCall {
    /// True if the operation has not been performed yet.
    pub before: bool,
    /// `write`, `read`, `bulk-read`, `delete`, `mkdir`, `copy` or `rename`.
    pub action: &'static str,
    /// The path of the operation.
    pub path: String,
    /// The source path of a copy or a rename.
    pub old_path: Option<String>,
    /// The caller, as `kind:id`.
    pub actor: String,
    /// The size of the file in bytes.
    pub size: u64,
    /// Before a write, the content to be written, unless it is too large.
    pub content: Option<Bytes>,
}

/// The decision of a hook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The operation proceeds.
    Allow,
    /// The operation is rejected for this reason.
    Refuse(String),
    /// These bytes are written instead of the original content.
    Rewrite(Bytes),
}

/// Compiles WebAssembly components into plugins.
#[async_trait]
pub trait PluginEngine: Send + Sync + 'static {
    /// Compiles a component.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` if the bytes are not a component, or the component does not implement the
    /// plugin interface (its WIT world).
    async fn load(&self, component: Bytes) -> Result<Arc<dyn Plugin>>;
}

/// A compiled plugin. Each call runs in its own instance with bounded memory, yields to other
/// tasks, and stops when its future is dropped. A call that traps fails with `Unavailable`.
#[async_trait]
pub trait Plugin: Send + Sync + 'static {
    /// Calls the plugin's hook.
    async fn hook(&self, call: &HookCall, host: Arc<dyn PluginHost>) -> Result<Verdict>;

    /// Runs one of the plugin's commands and returns its output. If the plugin rejects the command,
    /// the call fails with `InvalidArgument` and the plugin's message.
    async fn command(
        &self,
        name: &str,
        arguments: &[String],
        host: Arc<dyn PluginHost>,
    ) -> Result<String>;

    /// Returns whether the plugin implements the following methods. Otherwise they are not called.
    fn is_extended(&self) -> bool {
        false
    }

    /// Performs one of the plugin's workflow steps. The input and the result are JSON.
    async fn step(&self, _name: &str, _input: &str, _host: Arc<dyn PluginHost>) -> Result<String> {
        Err(Error::unsupported("the plugin provides no workflow steps"))
    }

    /// Tells the plugin that it starts. Until this succeeds, the plugin gets no other call.
    async fn start(&self, _host: Arc<dyn PluginHost>) -> Result<()> {
        Ok(())
    }

    /// Tells the plugin that it stops.
    async fn stop(&self, _host: Arc<dyn PluginHost>) -> Result<()> {
        Ok(())
    }
}

/// All that a plugin can do during one call. The default methods refuse.
#[async_trait]
pub trait PluginHost: Send + Sync + 'static {
    /// Returns the content of a file.
    async fn read(&self, path: &str) -> Result<Bytes>;

    /// Returns the names in a directory. The name of a subdirectory ends in `/`.
    async fn read_dir(&self, _path: &str) -> Result<Vec<String>> {
        Err(not_offered("list directories"))
    }

    /// Creates or replaces a file once the call has succeeded.
    async fn write(&self, _path: &str, _content: Bytes) -> Result<()> {
        Err(not_offered("write files"))
    }

    /// Removes a file once the call has succeeded.
    async fn remove(&self, _path: &str) -> Result<()> {
        Err(not_offered("remove files"))
    }

    /// Sends an HTTP request.
    async fn fetch(&self, _request: HttpRequest) -> Result<HttpAnswer> {
        Err(not_offered("send requests"))
    }

    /// Returns the value of one of the plugin's settings.
    fn setting(&self, _name: &str) -> Result<String> {
        Err(not_offered("have settings"))
    }
}

fn not_offered(what: &str) -> Error {
    Error::unsupported(format!("this program does not let plugins {what}"))
}
