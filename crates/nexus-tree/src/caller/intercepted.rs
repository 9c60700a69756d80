//! Finds the interceptor of a caller, and describes operations for it.

use std::sync::Arc;

use nexus_api::proposal_paths::ordinary;
use nexus_service_api::{Context, HookCall, PrincipalKind};

use super::Caller;
use crate::intercept::{Intent, Interceptor};

impl Caller {
    /// Returns the interceptor for this caller's operations. The node's own maintenance is not
    /// intercepted.
    pub fn interceptor(&self, for_reads: bool) -> Option<&Arc<dyn Interceptor>> {
        let interceptor = self.tree.interceptor.get()?;
        (interceptor.is_listening(for_reads) && !self.is_internal()).then_some(interceptor)
    }

    /// Returns whether this is the node's own work, or repeats what another site has accepted.
    pub(super) fn is_internal(&self) -> bool {
        is_maintenance(&self.context) || self.is_another_site()
    }

    /// Hooks see an operation in a proposal at the path that it would change.
    pub(crate) fn intent(&self, action: &'static str, path: &str, size: u64) -> Intent {
        Intent {
            call: HookCall {
                before: true,
                action,
                path: ordinary(path).to_owned(),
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
