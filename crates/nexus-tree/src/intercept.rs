//! The interceptor interface, through which hooks are called before and after operations on the
//! tree.

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::Result;
use nexus_service_api::HookCall;

/// The action of a read that is one of many, such as by grep, or that takes a whole directory.
pub const BULK_READ: &str = "bulk-read";

/// An operation that the caller is authorised to perform.
#[derive(Clone, Debug)]
pub struct Intent {
    /// The description of the operation.
    pub call: HookCall,
    /// Whether the operation applies to a directory and everything below it.
    pub is_of_a_tree: bool,
}

/// Observes the changes and reads of a zone, and can reject or rewrite them.
#[async_trait]
pub trait Interceptor: Send + Sync + 'static {
    /// Returns whether the interceptor handles any reads (if `for_reads` is true) or any changes
    /// (otherwise). It is called for every operation.
    fn is_listening(&self, for_reads: bool) -> bool;

    /// Returns whether [`before`](Self::before) must be called for this operation. `intent` does
    /// not include the content yet.
    fn has_a_say(&self, intent: &Intent) -> bool;

    /// Rejects an operation with an error, or returns replacement content for a write. It is called
    /// again if the commit is retried after a conflict.
    async fn before(&self, intent: Intent) -> Result<Option<Bytes>>;

    /// Reports that the operation was performed.
    fn after(&self, intent: Intent);
}
