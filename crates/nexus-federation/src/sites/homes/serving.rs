//! Serves the locks, tasks and fences that other sites send to the home.

use std::sync::Arc;

use bytes::Bytes;
use nexus_api::{BatchStep, CompleteTask, Rights};
use nexus_dispatch::{AnyRequest, Caller, Idempotency};
use nexus_fs::At;
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::{Context, Delegation, Guest, Principal, RETRY_AFTER_MS};

use super::operations::{Awaits, Codec, Reply, Sender, ToHome};
use crate::site::Site;
use crate::sites::messages::{Payload, from_json, to_json, unreadable};

impl Site {
    #[compile_once]
    pub(super) async fn serve_as_home(&self, message: Bytes) -> Result<Bytes> {
        if !self.synchroniser()?.is_enabled() {
            let error = Error::unavailable("the zone's mode is being changed; try again");
            return Err(error.with(RETRY_AFTER_MS, 500));
        }
        let message = match from_json::<ToHome>(&message)? {
            ToHome::Caller(message) => *message,
            ToHome::Copies(call) => return self.answer_copy_call(call).await,
        };
        let Some((name, request)) = message.request else {
            let caller = self.admit_sender(message.sender).await?;
            let files = self.state.files(&caller.context);
            return Ok(to_json(&files.nanos_left_on_fences().await?));
        };
        let codec = Codec::named(&name).ok_or_else(unreadable)?;
        let request = (codec.decode_request)(request.0)?;
        check_copies_nothing(&request)?;
        let was_current = message.after.is_none() || self.catch_up(message.after).await;
        let caller = self.admit_sender(message.sender).await?;
        let served = self.own.dispatch(&caller, request).await;
        let mut answer = served.map_err(|error| match error.kind() {
            Kind::NotFound | Kind::PermissionDenied if !was_current => error.with(
                "note",
                "the zone's home site lacks this site's latest changes; see `nexus zones status`",
            ),
            _ => error,
        })?;
        let after = self.version_vector(codec.awaits == Awaits::Both).await;
        Ok(to_json(&Reply {
            replication: answer.replication,
            warnings: std::mem::take(&mut answer.warnings),
            answer: Payload((codec.encode_answer)(answer)),
            was_current,
            after,
        }))
    }

    /// Returns the caller that another site describes. That site watches over its key.
    #[compile_once]
    async fn admit_sender(&self, sender: Sender) -> Result<Caller> {
        let mut context = sender.context.0;
        let mut who = Principal::clone(&context.principal);
        who.expires = None;
        if let Some(guest) = who.guest().cloned() {
            let path = sender.mounted.ok_or_else(unreadable)?;
            let files = self.state.files(&Context::system());
            let directory = files.lstat(&path, At::Latest).await?.ino.0;
            let placement = who.placement().clone();
            let home = who.guest_home().cloned().unwrap_or_default();
            who = who
                .visiting(Guest { directory, ..guest })
                .with_home(placement, home);
        } else if let Some((from, agents)) = sender.delegation {
            let from = from.into_principal();
            who = who.delegated_elsewhere(Delegation { from, agents });
        }
        if who.rights != Rights::Admin && self.state.unconfirmed_parent().is_some() {
            self.confirm_rules().await?;
        }
        let skew = self.state.clock.now().0.saturating_sub(sender.now);
        context.deadline = context.deadline.map(|end| end.plus_nanos(skew));
        context.principal = Arc::new(who.vouched_for_by_other_site());
        let mut caller = Caller::new(context);
        caller.idempotency = sender.idempotency.map(|(key, request)| Idempotency {
            key,
            request: request.0.to_vec(),
        });
        Ok(caller)
    }
}

/// A copy could read what never travels to other sites, such as an attached store of the home.
fn check_copies_nothing(request: &AnyRequest) -> Result<()> {
    let is_copy = |step: &BatchStep| matches!(step, BatchStep::Copy { .. });
    match request.get::<CompleteTask>() {
        Some(completion) if completion.steps.iter().any(is_copy) => Err(Error::unsupported(
            "in an eventual zone, only a worker at the home site can complete a task with a copy; \
             copy the file first, and rename it in the completion",
        )),
        _ => Ok(()),
    }
}
