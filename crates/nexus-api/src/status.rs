//! The HTTP status of each kind of error.

use http::StatusCode;
use nexus_kernel::Kind;

/// Returns the HTTP status with which a server reports an error of this kind.
#[must_use]
pub const fn http_status_of(kind: Kind) -> StatusCode {
    match kind {
        Kind::InvalidArgument => StatusCode::BAD_REQUEST,
        Kind::Unauthenticated => StatusCode::UNAUTHORIZED,
        Kind::PermissionDenied => StatusCode::FORBIDDEN,
        Kind::NotFound => StatusCode::NOT_FOUND,
        Kind::AlreadyExists | Kind::WrongType | Kind::NotEmpty | Kind::Conflict => {
            StatusCode::CONFLICT
        }
        Kind::LimitExceeded => StatusCode::PAYLOAD_TOO_LARGE,
        Kind::Corrupt => StatusCode::INTERNAL_SERVER_ERROR,
        Kind::Unsupported => StatusCode::NOT_IMPLEMENTED,
        Kind::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
    }
}
