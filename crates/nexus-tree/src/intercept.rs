//! Somebody outside the tree who is asked before things are done, and told afterwards.

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::Result;
use nexus_service_api::HookCall;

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
