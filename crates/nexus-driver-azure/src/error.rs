//! Conversion of Azure Blob Storage errors and network errors to Nexus errors.

use azure_core::error::ErrorKind;
use azure_core::http::StatusCode;
use nexus_kernel::{Error, Kind};

/// A failed request.
#[derive(Debug)]
pub(crate) struct RequestError {
    pub(crate) reason: FailureReason,
    /// The underlying error, for logs.
    cause: String,
    /// The delay that the service requested before a retry, in seconds.
    pub(crate) retry_after: Option<u64>,
}

/// The reason that a request failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FailureReason {
    /// The object does not exist.
    Missing,
    /// The container does not exist.
    MissingContainer,
    /// The object's etag or existence does not match the request's condition.
    Precondition,
    /// Another program holds a lease on the object.
    Leased,
    /// A legal hold, an immutability policy or another rule of the service protects the object.
    Protected,
    /// Another writer committed an upload of the same object, which aborts all other uploads of it.
    UploadSuperseded,
    /// The requested range contains no bytes.
    Range,
    /// The service is not allowed to read the source of a copy.
    Source,
    /// The credentials are unknown or lack permission.
    Forbidden,
    /// The service rejected the request as invalid.
    Invalid,
    /// The failure is transient, so a retry may succeed.
    Transient,
}

/// Whether a request reads or writes. The outcome of a failed write may be unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestClass {
    Read,
    Write,
}

impl From<azure_core::Error> for RequestError {
    fn from(error: azure_core::Error) -> Self {
        let (reason, retry_after) = match error.kind() {
            ErrorKind::HttpResponse {
                status,
                error_code,
                raw_response,
            } => {
                let headers = raw_response.as_ref().map(|answer| answer.headers());
                let wait = headers.and_then(|all| all.get_optional_str(&"retry-after".into()));
                let code = error_code.as_deref().unwrap_or_default();
                let wait = wait.and_then(|seconds| seconds.parse().ok());
                (FailureReason::of(*status, code), wait)
            }
            ErrorKind::Credential => (FailureReason::Forbidden, None),
            _ => (FailureReason::Transient, None),
        };
        Self {
            reason,
            cause: without_queries(&format!("{error:?}")),
            retry_after,
        }
    }
}

impl FailureReason {
    /// <https://learn.microsoft.com/rest/api/storageservices/blob-service-error-codes>
    fn of(status: StatusCode, code: &str) -> Self {
        match (u16::from(status), code) {
            (_, "ContainerNotFound" | "ContainerBeingDeleted") => Self::MissingContainer,
            (_, "InvalidBlockList") => Self::UploadSuperseded,
            (_, "CannotVerifyCopySource") => Self::Source,
            (404, _) => Self::Missing,
            (409 | 412, _) if code.starts_with("Lease") => Self::Leased,
            (_, "BlobImmutableDueToPolicy" | "BlobImmutableDueToLegalHold") => Self::Protected,
            (_, "BlobAlreadyExists") | (412, _) => Self::Precondition,
            (416, _) => Self::Range,
            (401 | 403, _) => Self::Forbidden,
            (408 | 429 | 500.., _) => Self::Transient,
            _ => Self::Invalid,
        }
    }

    fn kind_and_message(self) -> (Kind, &'static str) {
        match self {
            Self::Missing => (Kind::NotFound, "the object does not exist; check its name"),
            Self::MissingContainer => (
                Kind::NotFound,
                "the container does not exist in this account; check its name or create it",
            ),
            Self::Precondition => (
                Kind::Conflict,
                "the object was changed by another writer; read it again",
            ),
            Self::Leased => (
                Kind::Conflict,
                "another program holds a lease on the object; wait for the lease to end, \
                 or break it with `az storage blob lease break`",
            ),
            Self::Protected => (
                Kind::PermissionDenied,
                "Azure Blob Storage protects the object from this change; check its legal holds and \
                 immutability policies",
            ),
            Self::UploadSuperseded => (
                Kind::Conflict,
                "another writer stored the same object during the upload; check the \
                 current object, then upload again",
            ),
            Self::Forbidden | Self::Source => (
                Kind::PermissionDenied,
                "Azure Blob Storage rejected the credentials for this request; check the \
                 key, the signature and its expiry, the Storage Blob Data Contributor \
                 role, and this machine's clock",
            ),
            Self::Invalid | Self::Range => (
                Kind::InvalidArgument,
                "Azure Blob Storage rejected the request; see the log for the reason",
            ),
            Self::Transient => (
                Kind::Unavailable,
                "Azure Blob Storage is unreachable or overloaded; check the network and \
                 the endpoint, then try again",
            ),
        }
    }
}

impl RequestError {
    pub(crate) fn silence() -> Self {
        Self {
            reason: FailureReason::Transient,
            cause: "the request timed out".to_owned(),
            retry_after: None,
        }
    }

    /// Reclassifies a failed precondition as a protected object. The object is in the state that
    /// the request expected, so a concurrent write cannot be the cause.
    pub(crate) fn into_protected(self) -> Self {
        Self {
            reason: FailureReason::Protected,
            ..self
        }
    }

    pub(crate) fn error(self, store: &str, class: RequestClass) -> Error {
        let (kind, message) = self.reason.kind_and_message();
        let error = Error::new(kind, message)
            .with("store", store)
            .because(self.cause);
        let may_have_happened =
            self.reason == FailureReason::Transient && class == RequestClass::Write;
        if may_have_happened {
            return error.outcome_unknown();
        }
        error
    }
}

/// Removes query strings from an SDK error message, because the URLs in it may contain a signature.
fn without_queries(text: &str) -> String {
    let mut parts = text.split('?');
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |kept, part| {
        let end = part.find(|c: char| c.is_whitespace() || "\"')>".contains(c));
        kept + "?..." + end.map_or("", |end| &part[end..])
    })
}
