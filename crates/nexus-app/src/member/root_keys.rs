//! Authenticates keys of the root zone for requests in other zones, in this member's replica or else by
//! asking the root zone's leader.
//!
//! Each request uses an answer that was asked for after it arrived, so a revoked key starts no
//! request. Concurrent requests with one key share a question. While a watch or another long request
//! uses a key, the question is repeated.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use nexus_api::ROOT_ZONE;
use nexus_federation::SentPrincipal;
use nexus_kernel::{Kind, Result};
use nexus_service_api::Principal;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::MemberZones;
use crate::errors::turned_away;

const RECHECK_EVERY: Duration = Duration::from_millis(250);
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// The holder of a key, and when it was asked for.
type Answer = Option<(Instant, Principal)>;

/// The keys that are in use, by secret.
#[derive(Default)]
pub(super) struct RootKeys(parking_lot::Mutex<HashMap<String, Arc<Mutex<Answer>>>>);

impl MemberZones {
    #[nexus_macros::compile_once]
    pub(crate) async fn authenticate_in_root(self: &Arc<Self>, secret: &str) -> Result<Principal> {
        let (arrived, key) = (
            Instant::now(),
            Arc::clone(
                self.root_keys
                    .0
                    .lock()
                    .entry(secret.to_owned())
                    .or_default(),
            ),
        );
        let asking = async {
            match &mut *key.lock().await {
                Some((asked, who)) if *asked > arrived => Ok(who.clone()),
                answer => self.ask_again(secret, answer).await,
            }
        };
        match timeout(ANSWER_WITHIN, asking).await {
            Ok(Ok(who)) => Ok(who),
            Ok(Err(error)) if error.kind() != Kind::Unavailable => Err(error),
            _ => Err(turned_away(
                "a key of the root zone cannot be checked while that zone has no leader; retry, or use \
                 a key of this zone",
            )),
        }
    }

    async fn look_up(self: &Arc<Self>, secret: &str) -> Result<Principal> {
        if let Some(link) = self.link.upgrade()
            && let Some(who) = link.authenticate_in_replica(secret).await
        {
            // The copy has a revocation of its own, which outlives the replica.
            return Ok(SentPrincipal::from(&who).into_principal());
        }
        Arc::clone(self).authenticate_in(ROOT_ZONE, secret).await
    }

    /// Updates the answer, and ends the requests that rely on the previous one if it has changed.
    async fn ask_again(self: &Arc<Self>, secret: &str, answer: &mut Answer) -> Result<Principal> {
        let asked = Instant::now();
        let now = match self.look_up(secret).await {
            Err(error) if error.kind() == Kind::Unavailable => return Err(error),
            now => now,
        };
        let who = match (answer.take(), now) {
            (Some((_, before)), Ok(now)) if before == now => before,
            (before, now) => {
                before
                    .iter()
                    .for_each(|(_, before)| before.revocation.revoke());
                now?
            }
        };
        *answer = Some((asked, who.clone()));
        Ok(who)
    }

    pub(super) async fn recheck_root_keys(self: &Arc<Self>) -> Infallible {
        let is_used = |answer: &Answer| {
            answer
                .as_ref()
                .is_some_and(|(_, who)| who.revocation.is_shared())
        };
        loop {
            sleep(RECHECK_EVERY).await;
            let secrets: Vec<_> = {
                let mut keys = self.root_keys.0.lock();
                keys.retain(|_, key| {
                    Arc::strong_count(key) > 1 || key.try_lock().is_ok_and(|it| is_used(&it))
                });
                keys.keys().cloned().collect()
            };
            join_all(Vec::from_iter(
                secrets.iter().map(|it| self.authenticate_in_root(it)),
            ))
            .await;
        }
    }
}
