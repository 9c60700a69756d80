//! Error responses, in the format of each protocol, for requests that are rejected before their
//! handler or whose handler panics.

use axum::response::{IntoResponse, Response};
use http::StatusCode;
use http::header::RETRY_AFTER;
use nexus_kernel::{Error, Kind};
use nexus_service_api::RETRY_AFTER_MS;

use crate::protocol::Protocol;
use crate::{grpc, rest, rpc};

impl Protocol {
    /// Returns the response to a request that is rejected before it reaches its handler.
    pub(crate) fn refuse(self, error: Error) -> Response {
        let wait = error.fact(RETRY_AFTER_MS).and_then(|ms| ms.parse().ok());
        let mut response = match (self, wait) {
            (Self::Grpc, _) => grpc::status(error).into_http(),
            (_, Some(_)) if error.kind() == Kind::LimitExceeded => {
                rest::Problem(error).with_status(StatusCode::TOO_MANY_REQUESTS)
            }
            _ => rest::Problem(error).into_response(),
        };
        if let Some(ms) = wait {
            let seconds = u64::div_ceil(ms, 1000);
            response.headers_mut().insert(RETRY_AFTER, seconds.into());
        }
        response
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
