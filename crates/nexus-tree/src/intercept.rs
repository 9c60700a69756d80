//! Somebody outside the tree who is asked before things are done, and told afterwards.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::Result;
use nexus_service_api::{Context, HookCall, PrincipalKind};

use crate::caller::Caller;

/// Something that a caller has the right to do.
#[derive(Clone, Debug)]
pub struct Intent {
    /// What it is.
    pub call: HookCall,
    /// Whether it is done to a directory with all below it.
    pub is_of_a_tree: bool,
}

/// Has a say in the changes and reads of a zone.
#[async_trait]
pub trait Interceptor: Send + Sync + 'static {
    /// Whether it wants to hear of any `read`, or of anything else. Asked of every operation.
    fn is_listening(&self, for_reads: bool) -> bool;

    /// Whether [`before`](Self::before) is to be asked of this, which has no content yet.
    fn has_a_say(&self, intent: &Intent) -> bool;

    /// Refuses, or answers another content for a write. Asked again when the commit loses a race.
    async fn before(&self, intent: Intent) -> Result<Option<Bytes>>;

    /// It was done.
    fn after(&self, intent: Intent);
}

impl Caller {
    /// Who has a say in what this caller does; nobody in the node's own upkeep.
    pub fn interceptor(&self, for_reads: bool) -> Option<&Arc<dyn Interceptor>> {
        let interceptor = self.tree.interceptor.get()?;
        (interceptor.is_listening(for_reads) && !is_upkeep(&self.context)).then_some(interceptor)
    }

    /// Asks and tells of a read that is permitted.
    pub async fn intercept_read(&self, path: &str, size: u64) -> Result<()> {
        let Some(interceptor) = self.interceptor(true) else {
            return Ok(());
        };
        let intent = self.intent("read", path, size);
        if interceptor.has_a_say(&intent) {
            interceptor.before(intent.clone()).await?;
        }
        interceptor.after(intent);
        Ok(())
    }

    pub(crate) fn intent(&self, action: &'static str, path: &str, size: u64) -> Intent {
        Intent {
            call: HookCall {
                before: true,
                action,
                path: path.to_owned(),
                old_path: None,
                actor: self.actor(),
                size,
                content: None,
            },
            is_of_a_tree: false,
        }
    }
}

/// A mount that the node makes itself is the system too, but has a session.
fn is_upkeep(context: &Context) -> bool {
    context.principal.kind == PrincipalKind::System && context.session.is_none()
}
