//! Tells the outage of a whole store from the failure of one request, and remembers it.

use std::time::Duration;

use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_store_api::ListRequest;

use super::registry::{AttachedStore, AttachedStores};
use crate::mounts::outages::{StoreAt, UNREACHABLE};

const PROBE_TIMEOUT: Duration = Duration::from_secs(15);

/// What a request has tried to read from a store.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reading {
    Names,
    Content,
}

impl AttachedStore {
    pub(super) fn note_success(&self) {
        if self.outage.lock().take().is_some() {
            tracing::info!(store = %self.kept.store, "an attached store can be reached again");
        }
    }
}

impl AttachedStores {
    /// Lists the top of a store, and records the result. Returns the error, if there was one.
    #[compile_once]
    pub(super) async fn probe(&self, mount: &AttachedStore) -> Option<Error> {
        let request = ListRequest {
            limit: 1,
            ..ListRequest::default()
        };
        let listing = async { self.store(mount).await?.list(&request).await };
        let failure = match tokio::time::timeout(PROBE_TIMEOUT, listing).await {
            Ok(listed) => listed.err(),
            Err(_) => Some(Error::unavailable(
                "the attached store did not answer in time; check its server",
            )),
        };
        match &failure {
            Some(failure) => self.note_outage(mount, failure),
            None => mount.note_success(),
        }
        failure
    }

    /// Finds out whether a request failed because of an outage, and returns the outage's cause.
    pub(super) async fn note_failure(&self, mount: &AttachedStore, error: &Error) -> Option<Error> {
        let is_known = mount.outage.lock().is_some();
        match error.kind() {
            Kind::Conflict | Kind::LimitExceeded => None,
            Kind::Unavailable if is_known => {
                self.note_outage(mount, error);
                Some(error.to_not_applied())
            }
            _ => self.probe(mount).await,
        }
    }

    /// Returns the error for a failed read. An outage is always `Unavailable`, because callers take
    /// `NotFound` and `PermissionDenied` for facts about a file, and leave that file out.
    #[compile_once]
    async fn read_error(&self, mount: &AttachedStore, reading: Reading, error: Error) -> Error {
        let Some(cause) = self.note_failure(mount, &error).await else {
            return error;
        };
        let mut outage = Error::unavailable(cause.message().to_owned()).because(error);
        for (name, value) in cause.context() {
            outage = outage.with(name, value);
        }
        match self.place_of(mount).await {
            Ok(Some((path, _))) if reading == Reading::Content => outage.because(StoreAt(path)),
            Ok(Some((path, _))) => outage.with(UNREACHABLE, path),
            _ => outage,
        }
    }

    /// Passes on the result of a read, and marks an error that an outage has caused.
    pub(super) async fn checked<T>(
        &self,
        mount: &AttachedStore,
        reading: Reading,
        result: Result<T>,
    ) -> Result<T> {
        match result {
            Ok(value) => Ok(value),
            Err(error) => Err(self.read_error(mount, reading, error).await),
        }
    }

    fn note_outage(&self, mount: &AttachedStore, failure: &Error) {
        let Ok(tree) = self.tree() else {
            return;
        };
        let mut outage = mount.outage.lock();
        if outage.is_none() {
            tracing::warn!(%failure, store = %mount.kept.store, "an attached store cannot be reached");
        }
        let since = outage
            .take()
            .map_or_else(|| tree.clock.now(), |(since, _)| since);
        *outage = Some((since, failure.to_not_applied().to_string()));
    }
}
