//! Code of others that runs inside the node.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::Result;

/// What is about to be done, or was, as a hook is told it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HookCall {
    /// Whether it is still to be done.
    pub before: bool,
    /// `write`, `read`, `delete`, `mkdir`, `copy` or `rename`.
    pub action: &'static str,
    /// Where.
    pub path: String,
    /// Of a copy or a rename, from where.
    pub old_path: Option<String>,
    /// Who does it, as `kind:id`.
    pub actor: String,
    /// Of the file.
    pub size: u64,
    /// Before a write, what is to be written, unless that is too long.
    pub content: Option<Bytes>,
}

/// What a hook answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It goes on.
    Allow,
    /// It does not, for this reason.
    Refuse(String),
    /// This is written in place of the content.
    Rewrite(Bytes),
}

/// Makes plugins of WebAssembly components.
#[async_trait]
pub trait PluginEngine: Send + Sync + 'static {
    /// Compiles one.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for what is no component, or not one of the plugins' world.
    async fn load(&self, component: Bytes) -> Result<Arc<dyn Plugin>>;
}

/// A compiled plugin. Each call has an instance of its own with bounded memory, yields to other tasks, and ends when it is
/// dropped. One that traps is `Unavailable`.
#[async_trait]
pub trait Plugin: Send + Sync + 'static {
    /// Asks its hook.
    async fn hook(&self, call: &HookCall, files: Arc<dyn PluginFiles>) -> Result<Verdict>;

    /// Runs one of its commands, and answers what that prints. What it refuses is `InvalidArgument`, in its words.
    async fn command(
        &self,
        name: &str,
        arguments: &[String],
        files: Arc<dyn PluginFiles>,
    ) -> Result<String>;
}

/// All that a plugin can reach.
#[async_trait]
pub trait PluginFiles: Send + Sync + 'static {
    /// The content of a file.
    async fn read(&self, path: &str) -> Result<Bytes>;
}
