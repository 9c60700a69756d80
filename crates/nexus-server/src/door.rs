//! Which door a request came through, and what all doors say alike.

use nexus_kernel::{Error, Kind};

/// Carries the kind of an error in the answer of every door, for clients that do not look
/// further and for the metrics.
pub(crate) const ERROR_HEADER: &str = "x-nexus-error";

/// Where agents' programs come in.
pub(crate) const MCP: &str = "/mcp";

/// The kind of what is nobody's error but the server's own.
pub(crate) const INTERNAL: &str = "internal";
/// What is said of it.
pub(crate) const INTERNAL_MESSAGE: &str =
    "the server failed; report it with the request id in this answer's x-request-id header";

/// A protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Door {
    Grpc,
    Rest,
    JsonRpc,
    Mcp,
    /// Health, readiness, metrics.
    Plain,
}

impl Door {
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Grpc => "grpc",
            Self::Rest => "rest",
            Self::JsonRpc => "jsonrpc",
            Self::Mcp => "mcp",
            Self::Plain => "plain",
        }
    }

    /// The door a path leads to.
    pub(crate) fn of(path: &str) -> Self {
        if path.starts_with("/nexus.v1.") {
            Self::Grpc
        } else if path.starts_with("/api/nfs/") {
            Self::JsonRpc
        } else if path.starts_with("/api/") || path.starts_with("/access/") {
            Self::Rest
        } else if path == MCP || path.starts_with("/mcp/") {
            Self::Mcp
        } else {
            Self::Plain
        }
    }
}

/// Logs an error on its way out. Its source stays in the log: it is inside detail.
pub(crate) fn log(error: &Error) {
    crate::audit::note(error);
    match error.kind() {
        Kind::Corrupt | Kind::Unavailable => tracing::error!(?error, "request failed"),
        _ => tracing::debug!(?error, "request refused"),
    }
}
