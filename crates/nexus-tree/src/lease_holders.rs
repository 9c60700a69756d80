//! Identifies the mounts that hold leases, and keeps leases from keys that made others wait.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use nexus_service_api::Context;
use parking_lot::Mutex;
use tokio::time::Instant;

/// A key gets no lease for this many times as long as it has made another client wait.
const BAN_FACTOR: u32 = 10;

/// A mount, identified by its key and its request id.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct HolderId {
    key: Option<String>,
    request: Arc<str>,
}

impl HolderId {
    pub(crate) fn of(context: &Context) -> Option<Self> {
        Some(Self {
            key: context.principal.key_id.clone(),
            request: context.request_id.clone()?,
        })
    }

    pub(crate) fn is(&self, context: &Context) -> bool {
        context.request_id.as_ref() == Some(&self.request) && context.principal.key_id == self.key
    }

    pub(crate) fn has_key_of(&self, other: &Self) -> bool {
        self.key == other.key
    }
}

/// The keys that get no leases at present, each with the end of its ban.
#[derive(Default)]
pub(crate) struct Bans(Mutex<HashMap<Option<String>, Instant>>);

impl Bans {
    /// Bans the key of a holder that made another client wait for `waited`.
    pub(crate) fn add(&self, holder: &HolderId, waited: Duration) {
        let (now, mut bans) = (Instant::now(), self.0.lock());
        bans.retain(|_, ends| *ends > now);
        let ends = bans.entry(holder.key.clone()).or_insert(now);
        *ends = (now + waited * BAN_FACTOR).max(*ends);
    }

    pub(crate) fn has(&self, holder: &HolderId) -> bool {
        let bans = self.0.lock();
        bans.get(&holder.key)
            .is_some_and(|ends| *ends > Instant::now())
    }
}
