//! Requests that name their change, so that it is made once however often they are sent.

use http::Extensions;
use http::request::Parts;
use nexus_dispatch::Idempotency;
use nexus_fs::Session;

/// As in the IETF's draft of that name, but quotes are optional and part of the key.
pub(crate) const KEY: &str = "idempotency-key";

/// Among the extensions of such a request.
#[derive(Clone)]
pub(crate) struct Once {
    key: String,
    request: Vec<u8>,
}

impl Once {
    pub(crate) fn new(key: &str, parts: &Parts) -> Self {
        let address = parts
            .uri
            .path_and_query()
            .map_or("", |address| address.as_str());
        Self {
            key: key.to_owned(),
            request: format!("{} {address}", parts.method).into(),
        }
    }

    pub(crate) fn of(extensions: &Extensions) -> Option<Self> {
        extensions.get().cloned()
    }

    /// With what is asked beside the address.
    pub(crate) fn asking(mut self, asked: &[u8]) -> Self {
        self.request.extend(blake3::hash(asked).as_bytes());
        self
    }

    /// The name of the change, for the dispatcher.
    pub(crate) fn into_idempotency(self) -> Idempotency {
        let Self { key, request } = self;
        Idempotency { key, request }
    }

    /// For a handler that makes one commit.
    pub(crate) fn apply(once: Option<Self>, files: Session) -> Session {
        match once {
            Some(once) => files.once(&once.key, &once.request),
            None => files,
        }
    }
}
