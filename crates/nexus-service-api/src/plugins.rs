//! Traits for plugins: third-party WebAssembly components that run inside the node.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::Result;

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
    async fn hook(&self, call: &HookCall, files: Arc<dyn PluginFiles>) -> Result<Verdict>;

    /// Runs one of the plugin's commands and returns its output. If the plugin rejects the command,
    /// the call fails with `InvalidArgument` and the plugin's message.
    async fn command(
        &self,
        name: &str,
        arguments: &[String],
        files: Arc<dyn PluginFiles>,
    ) -> Result<String>;
}

/// Read access to files, which is the only capability that a plugin has.
#[async_trait]
pub trait PluginFiles: Send + Sync + 'static {
    /// Returns the content of a file.
    async fn read(&self, path: &str) -> Result<Bytes>;
}
