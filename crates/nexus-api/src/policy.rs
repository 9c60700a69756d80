//! How an operation is routed, who may answer it, and whether it may be retried.

use crate::operation::{Right, Row};

/// What a dispatcher, a cluster and a client need to know about an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Policy {
    /// What decides which zone answers.
    pub routing: Routing,
    /// Whether any replica may answer, because the operation reads only files and their history.
    pub replica: bool,
    /// Whether a client may send the request again when the answer was lost.
    pub retry: Retry,
}

/// What decides which zone answers a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Routing {
    /// The request is about the caller's zone as a whole.
    Zone,
    /// The request is about one path.
    Path,
    /// The request is about several paths, which must be in one zone.
    Paths,
    /// The request is about everything below a path.
    Below,
}

/// Whether a request that may have arrived can be sent again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Retry {
    /// It changes nothing.
    Always,
    /// It takes an idempotency key, and is applied once for each key.
    WithKey,
    /// It might be applied twice.
    Never,
}

impl Policy {
    /// The policy of an operation that only the leader answers, and that is retried only if it needs no more than the right to read.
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
        }
    }

    /// The same, but any replica may answer.
    #[must_use]
    pub const fn replica(self) -> Self {
        Self {
            replica: true,
            ..self
        }
    }

    /// The same, but with an idempotency key.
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
    /// The first of them that is `directory` or below it.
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
