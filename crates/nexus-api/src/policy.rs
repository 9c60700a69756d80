//! The policy of an API operation: how it is routed, whether a replica may serve it, and whether it
//! may be retried.

use crate::AtMount;
use crate::operation::{Right, Row};

/// The properties of an operation that dispatchers, clusters and clients act on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Policy {
    /// How the zone that serves the request is chosen.
    pub routing: Routing,
    /// Whether any replica may serve the request, because it reads only files and their history.
    pub replica: bool,
    /// Whether a client may resend the request if the response was lost.
    pub retry: Retry,
    /// What the request does at a mount point.
    pub at_mount: AtMount,
}

/// How the zone that serves a request is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Routing {
    /// The request applies to the caller's zone as a whole.
    Zone,
    /// The request applies to one path.
    Path,
    /// The request applies to several paths, which must be in one zone.
    Paths,
    /// The request applies to everything below a path.
    Below,
}

/// Whether a request can be resent when the node may already have received it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Retry {
    /// The request changes nothing, so it is always safe to resend.
    Always,
    /// The request takes an idempotency key, and is applied once for each key.
    WithKey,
    /// The request must not be resent, because it could be applied twice.
    Never,
}

impl Policy {
    /// Creates the default policy: only the leader serves the request, and it is retried only if it
    /// requires no more than the right to read.
    #[must_use]
    pub const fn new(row: &Row, routing: Routing) -> Self {
        let retry = match row.right {
            Right::Read => Retry::Always,
            Right::Change | Right::Admin => Retry::Never,
        };
        Self {
            routing,
            replica: false,
            retry,
            at_mount: AtMount::Stays,
        }
    }

    /// Sets what the request does at a mount point. By default it stays in the caller's zone.
    #[must_use]
    pub const fn at_mount(self, at_mount: AtMount) -> Self {
        Self { at_mount, ..self }
    }

    /// Allows any replica to serve the request.
    #[must_use]
    pub const fn replica(self) -> Self {
        Self {
            replica: true,
            ..self
        }
    }

    /// Forbids retries of a request that a reader may send, but that can have effects.
    #[must_use]
    pub const fn never_retry(self) -> Self {
        Self {
            retry: Retry::Never,
            ..self
        }
    }

    /// Allows the request to be retried with an idempotency key.
    #[must_use]
    pub const fn retry_with_key(self) -> Self {
        Self {
            retry: Retry::WithKey,
            ..self
        }
    }
}

/// A field of a request that names paths.
#[doc(hidden)]
pub trait PathField {
    /// Returns the first path in the field that is at or below `directory`.
    fn within(&self, directory: &str) -> Option<&str>;
}

impl PathField for String {
    fn within(&self, directory: &str) -> Option<&str> {
        crate::path::is_within(self, directory).then_some(self.as_str())
    }
}

impl PathField for Option<String> {
    fn within(&self, directory: &str) -> Option<&str> {
        self.as_ref()?.within(directory)
    }
}

impl PathField for Vec<String> {
    fn within(&self, directory: &str) -> Option<&str> {
        self.iter().find_map(|path| path.within(directory))
    }
}
