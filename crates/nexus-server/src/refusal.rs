//! Error responses, in the format of each protocol, for requests that are rejected before their
//! handler or whose handler panics.

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use nexus_kernel::Error;

use crate::error_table::retry_after;
use crate::protocol::Protocol;
use crate::{grpc, rest, rpc};

impl Protocol {
    /// Returns the response to a request that is rejected before it reaches its handler.
    pub(crate) fn refuse(self, error: Error) -> Response {
        match self {
            Self::Grpc => {
                (retry_after(&error), grpc::status(error).into_http::<Body>()).into_response()
            }
            _ => rest::Problem(error).into_response(),
        }
    }

    /// Returns the response to a request whose handler failed unexpectedly. The outcome is reported
    /// as unknown.
    pub(crate) fn failed(self) -> Response {
        match self {
            Self::Grpc => grpc::internal().into_http(),
            Self::JsonRpc => rpc::internal(),
            Self::Rest | Self::Mcp | Self::Plain => rest::internal(),
        }
    }
}
