//! From what Google's client and servers say to the kernel's errors, in one place.

use google_cloud_gax::error::Error as Cause;
use google_cloud_gax::error::rpc::Code;
use nexus_kernel::{Error, Kind};

/// What a server, or the way to it, said instead of yes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// There is no such object.
    Missing,
    /// There is no such bucket.
    MissingBucket,
    /// The generation is another.
    Precondition,
    /// A hold, a retention policy or an organization policy forbids the change.
    Protected,
    /// Nobody whom the server knows asks.
    Unknown,
    /// They may not.
    Forbidden,
    /// The request makes no sense to the server.
    Invalid,
    /// The content arrived changed.
    Damaged,
    /// The server has lost an upload that was under way.
    Forgotten,
    /// Trouble that may pass.
    Trouble,
}

/// Whether a request changes anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Asked {
    ToRead,
    ToChange,
}

impl Refusal {
    pub(crate) fn of(cause: &Cause) -> Self {
        if cause.is_authentication() {
            return Self::Unknown;
        }
        if let Some(status) = cause.http_status_code() {
            let text = cause
                .http_payload()
                .map(|text| String::from_utf8_lossy(text));
            return Self::of_http(status, &text.unwrap_or_default());
        }
        if cause.is_serialization() || cause.is_deserialization() {
            return Self::Damaged;
        }
        match cause.status().map(|status| (status.code, &status.message)) {
            Some((Code::NotFound, message)) if names_the_bucket(message) => Self::MissingBucket,
            Some((Code::NotFound, _)) => Self::Missing,
            Some((Code::FailedPrecondition | Code::PermissionDenied, message))
                if names_a_policy(message) =>
            {
                Self::Protected
            }
            Some((Code::FailedPrecondition, _)) => Self::Precondition,
            Some((Code::Unauthenticated, _)) => Self::Unknown,
            Some((Code::PermissionDenied, _)) => Self::Forbidden,
            Some((Code::InvalidArgument | Code::OutOfRange, _)) => Self::Invalid,
            _ => Self::Trouble,
        }
    }

    pub(crate) fn of_http(status: u16, text: &str) -> Self {
        match status {
            404 if names_the_bucket(text) => Self::MissingBucket,
            404 | 410 => Self::Missing,
            403 | 412 if names_a_policy(text) => Self::Protected,
            412 => Self::Precondition,
            401 => Self::Unknown,
            403 => Self::Forbidden,
            408 | 429 | 500.. => Self::Trouble,
            _ => Self::Invalid,
        }
    }

    /// What went wrong, for people.
    pub(crate) fn error(self, store: &str, asked: Asked) -> Error {
        let (kind, message) = match self {
            Self::Missing => (Kind::NotFound, "there is no such object; check its name"),
            Self::MissingBucket => (
                Kind::NotFound,
                "there is no such bucket; check its name, or create it",
            ),
            Self::Precondition => (
                Kind::Conflict,
                "the object was changed by somebody else; read it again",
            ),
            Self::Protected => (
                Kind::PermissionDenied,
                "Google Cloud Storage protects the object from this change; check its holds, the \
                 bucket's retention policy and the organization's policies",
            ),
            Self::Unknown => (
                Kind::PermissionDenied,
                "Google Cloud Storage does not accept the credentials; check their file, whether \
                 the key still exists, and the clock of this machine",
            ),
            Self::Forbidden => (
                Kind::PermissionDenied,
                "the credentials give no right to do this in the bucket; grant their account the \
                 role Storage Object User there",
            ),
            Self::Invalid => (
                Kind::InvalidArgument,
                "Google Cloud Storage refuses the request; the log has its reason",
            ),
            Self::Damaged => (
                Kind::Unavailable,
                "the content was damaged on its way; try again",
            ),
            Self::Forgotten => (
                Kind::Unavailable,
                "Google Cloud Storage gave up the upload; store the object again",
            ),
            Self::Trouble => (
                Kind::Unavailable,
                "Google Cloud Storage can't be reached or is overloaded; check the network and \
                 the endpoint, and try again",
            ),
        };
        let error = Error::new(kind, message).with("store", store);
        let may_have_happened = matches!(self, Self::Trouble | Self::Damaged | Self::Forgotten);
        if may_have_happened && asked == Asked::ToChange {
            return error.outcome_unknown();
        }
        error
    }
}

/// The API has one status for a missing object and a missing bucket, and this sentence for the latter:
/// <https://cloud.google.com/storage/docs/json_api/v1/status-codes#404-not-found>.
fn names_the_bucket(message: &str) -> bool {
    message.contains("bucket does not exist")
}

/// Holds and retention policies say the first, organization policies one of the others.
fn names_a_policy(message: &str) -> bool {
    [
        "cannot be deleted",
        "orgPolicyConstraintFailed",
        "violates constraint",
    ]
    .iter()
    .any(|words| message.contains(words))
}
