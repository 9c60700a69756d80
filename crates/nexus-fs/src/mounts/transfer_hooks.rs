//! Describes a move or a copy between zones to hooks, because no commit records it as such.

use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_service_api::{Action, HookCall};

use crate::Intent;
use crate::resolve::End;
use crate::session::Session;
use crate::types::At;

#[compile_once]
impl Session {
    /// Returns whether any hook is called for this caller's changes.
    #[doc(hidden)]
    #[must_use]
    pub fn has_change_hooks(&self) -> bool {
        self.caller.interceptor(false).is_some()
    }

    /// Lets hooks refuse a `rename` or a `copy` from the first path to the second.
    ///
    /// # Errors
    ///
    /// The refusal or failure of a hook, and the errors of [`check_may`](Self::check_may).
    #[doc(hidden)]
    pub async fn before_transfer(
        &self,
        action: &'static str,
        paths: [&str; 2],
        size: u64,
        is_of_a_tree: bool,
    ) -> Result<Intent> {
        let view = self.view(At::Latest).await?;
        let from = self
            .caller
            .resolve(&view, paths[0], action == "copy")
            .await?;
        let to = self
            .caller
            .resolve(&view, paths[1], action == "copy")
            .await?;
        // The mounted zone decides about the paths in it.
        if !matches!(to.end, End::Mount) {
            self.caller.permit_at(Action::Stat, &to).await?;
        }
        let call = HookCall {
            before: true,
            action,
            path: to.path.into_owned(),
            old_path: Some(from.path.into_owned()),
            actor: self.caller.actor(),
            size,
            content: None,
        };
        let intent = Intent { call, is_of_a_tree };
        if let Some(hooks) = self.caller.interceptor(false) {
            hooks.before(intent.clone()).await?;
        }
        Ok(intent)
    }

    /// Reports that what [`before_transfer`](Self::before_transfer) returned was performed.
    #[doc(hidden)]
    pub fn after_transfer(&self, intent: Intent) {
        if let Some(hooks) = self.caller.interceptor(false) {
            hooks.after(intent);
        }
    }
}
