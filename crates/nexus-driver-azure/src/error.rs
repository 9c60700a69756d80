//! From what the service and the way to it say to the kernel's errors, in one place.

use azure_core::error::ErrorKind;
use azure_core::http::StatusCode;
use nexus_kernel::{Error, Kind};

/// A request that was not answered with yes.
#[derive(Debug)]
pub(crate) struct Trouble {
    pub(crate) refusal: Refusal,
    /// For logs.
    cause: String,
    /// How long the service asks to wait.
    pub(crate) retry_after: Option<u64>,
}

/// Why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// There is no such object.
    Missing,
    /// There is no such container.
    MissingContainer,
    /// The etag is another.
    Precondition,
    /// Another program holds a lease on the object.
    Leased,
    /// A legal hold, an immutability policy or another rule of the service protects the object.
    Protected,
    /// Somebody else has finished an upload of the same object, which ends all others.
    Overtaken,
    /// A range without a byte in it.
    Range,
    /// The service may not read what is to be copied.
    Source,
    /// They may not, or the service doesn't know them.
    Forbidden,
    /// The request makes no sense to the service.
    Invalid,
    /// Trouble that may pass.
    Passing,
}

/// Whether a request changes anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Asked {
    ToRead,
    ToChange,
}

impl From<azure_core::Error> for Trouble {
    fn from(error: azure_core::Error) -> Self {
        let (refusal, retry_after) = match error.kind() {
            ErrorKind::HttpResponse {
                status,
                error_code,
                raw_response,
            } => {
                let headers = raw_response.as_ref().map(|answer| answer.headers());
                let wait = headers.and_then(|all| all.get_optional_str(&"retry-after".into()));
                let code = error_code.as_deref().unwrap_or_default();
                let wait = wait.and_then(|seconds| seconds.parse().ok());
                (Refusal::of(*status, code), wait)
            }
            ErrorKind::Credential => (Refusal::Forbidden, None),
            _ => (Refusal::Passing, None),
        };
        Self {
            refusal,
            cause: without_queries(&format!("{error:?}")),
            retry_after,
        }
    }
}

impl Refusal {
    /// <https://learn.microsoft.com/rest/api/storageservices/blob-service-error-codes>
    fn of(status: StatusCode, code: &str) -> Self {
        match (u16::from(status), code) {
            (_, "ContainerNotFound" | "ContainerBeingDeleted") => Self::MissingContainer,
            (_, "InvalidBlockList") => Self::Overtaken,
            (_, "CannotVerifyCopySource") => Self::Source,
            (404, _) => Self::Missing,
            (409 | 412, _) if code.starts_with("Lease") => Self::Leased,
            (_, "BlobImmutableDueToPolicy" | "BlobImmutableDueToLegalHold") => Self::Protected,
            (_, "BlobAlreadyExists") | (412, _) => Self::Precondition,
            (416, _) => Self::Range,
            (401 | 403, _) => Self::Forbidden,
            (408 | 429 | 500.., _) => Self::Passing,
            _ => Self::Invalid,
        }
    }

    fn told(self) -> (Kind, &'static str) {
        match self {
            Self::Missing => (Kind::NotFound, "there is no such object; check its name"),
            Self::MissingContainer => (
                Kind::NotFound,
                "there is no such container in the account; check its name, or create it",
            ),
            Self::Precondition => (
                Kind::Conflict,
                "the object was changed by somebody else; read it again",
            ),
            Self::Leased => (
                Kind::Conflict,
                "another program holds a lease on the object; wait until it ends, or break it with \
                 `az storage blob lease break`",
            ),
            Self::Protected => (
                Kind::PermissionDenied,
                "Azure Blob Storage protects the object from this change; check its legal holds and \
                 immutability policies",
            ),
            Self::Overtaken => (
                Kind::Conflict,
                "somebody else stored the same object meanwhile; look at theirs, and store it again",
            ),
            Self::Forbidden | Self::Source => (
                Kind::PermissionDenied,
                "Azure Blob Storage does not accept the credentials for this; check the key or the \
                 signature and its end, the role Storage Blob Data Contributor, and the clock of this \
                 machine",
            ),
            Self::Invalid | Self::Range => (
                Kind::InvalidArgument,
                "Azure Blob Storage refuses the request; the log has its reason",
            ),
            Self::Passing => (
                Kind::Unavailable,
                "Azure Blob Storage can't be reached or is overloaded; check the network and the \
                 endpoint, and try again",
            ),
        }
    }
}

impl Trouble {
    pub(crate) fn silence() -> Self {
        Self {
            refusal: Refusal::Passing,
            cause: "no answer came in time".to_owned(),
            retry_after: None,
        }
    }

    /// The object is as the request expected, so another writer is not what the service objects to.
    pub(crate) fn although_unchanged(self) -> Self {
        Self {
            refusal: Refusal::Protected,
            ..self
        }
    }

    pub(crate) fn error(self, store: &str, asked: Asked) -> Error {
        let (kind, message) = self.refusal.told();
        let error = Error::new(kind, message)
            .with("store", store)
            .because(self.cause);
        let may_have_happened = self.refusal == Refusal::Passing && asked == Asked::ToChange;
        if may_have_happened {
            return error.outcome_unknown();
        }
        error
    }
}

/// The client's errors have addresses in them, and those may have a signature.
fn without_queries(text: &str) -> String {
    let mut parts = text.split('?');
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |kept, part| {
        let end = part.find(|c: char| c.is_whitespace() || "\"')>".contains(c));
        kept + "?..." + end.map_or("", |end| &part[end..])
    })
}
