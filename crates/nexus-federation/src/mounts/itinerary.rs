//! [`Itinerary`], which tells a cluster's gateway where a request went after it had entered its zone.

use std::sync::Arc;

use nexus_kernel::{Error, Result};
use parking_lot::Mutex;

tokio::task_local! {
    static CURRENT: Itinerary;
}

/// The way of one request through the mounts of its zone. Clones share their state.
#[derive(Clone, Default)]
pub struct Itinerary {
    is_relayed: bool,
    progress: Arc<Mutex<Progress>>,
}

#[derive(Default)]
struct Progress {
    destination: Option<String>,
    may_have_changed: bool,
    is_declined: bool,
}

impl Itinerary {
    /// Creates the itinerary of a request that a follower *relays*: it sends the request through a mount
    /// if that is all that the zone's leader would do, and declines it otherwise.
    #[must_use]
    pub fn relayed() -> Self {
        Self {
            is_relayed: true,
            ..Self::default()
        }
    }

    /// Serves the request, and records its way.
    pub fn record<F: Future>(&self, serving: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(self.clone(), serving)
    }

    /// Returns the last zone that this node sent the request to.
    #[must_use]
    pub fn destination(&self) -> Option<String> {
        self.progress.lock().destination.clone()
    }

    /// Returns whether a change has been sent through a mount, so that the request must not be repeated.
    #[must_use]
    pub fn may_have_changed(&self) -> bool {
        self.progress.lock().may_have_changed
    }

    /// Returns whether a relayed request has changed nothing, and must be served by the zone's leader.
    #[must_use]
    pub fn is_for_leader(&self) -> bool {
        let progress = self.progress.lock();
        !progress.may_have_changed && (progress.is_declined || progress.destination.is_none())
    }

    /// Returns whether the current request is being relayed.
    #[must_use]
    pub fn is_relaying() -> bool {
        CURRENT.try_with(|it| it.is_relayed).unwrap_or(false)
    }

    /// Leaves the current request to the leader, whatever its protocol makes of the returned error.
    pub(crate) fn decline() -> Error {
        _ = CURRENT.try_with(|it| it.progress.lock().is_declined = true);
        // The log and the alerts would take `Unavailable` for a fault.
        Error::unsupported("only the zone's leader can serve this request; try again")
    }

    /// Like [`decline`](Self::decline), after the mounted zone has refused the request's change.
    pub(crate) fn decline_unapplied() -> Error {
        _ = CURRENT.try_with(|it| it.progress.lock().may_have_changed = false);
        Self::decline()
    }

    /// Records that the current request is about to be sent to a zone, unless it has been declined.
    pub(crate) fn cross(zone: &str, is_change: bool) -> Result<()> {
        let is_declined = CURRENT.try_with(|it| {
            let mut progress = it.progress.lock();
            progress.destination = Some(zone.to_owned());
            progress.may_have_changed |= is_change && !progress.is_declined;
            progress.is_declined
        });
        match is_declined {
            Ok(true) => Err(Self::decline()),
            _ => Ok(()),
        }
    }
}
