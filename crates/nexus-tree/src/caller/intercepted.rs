//! Passes a caller's reads to the zone's interceptor, and describes operations for it.

use std::sync::Arc;

use nexus_kernel::Result;
use nexus_service_api::{Context, HookCall, PrincipalKind};

use super::Caller;
use crate::intercept::{Intent, Interceptor};

#[nexus_macros::declare_send]
impl Caller {
    /// Returns the interceptor for this caller's operations. The node's own maintenance is not
    /// intercepted.
    pub fn interceptor(&self, for_reads: bool) -> Option<&Arc<dyn Interceptor>> {
        let interceptor = self.tree.interceptor.get()?;
        (interceptor.is_listening(for_reads)
            && !is_maintenance(&self.context)
            && !self.is_another_site())
        .then_some(interceptor)
    }

    /// Calls the interceptor's `before` and `after` methods for an authorised read.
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

/// Returns whether a request is the node's own maintenance. A mount that the node creates also uses
/// the system principal, but has a session.
fn is_maintenance(context: &Context) -> bool {
    context.principal.kind == PrincipalKind::System && context.session.is_none()
}
