//! Retries of a request to S3, with exponential backoff, until a deadline.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use aws_sdk_s3::config::http::HttpResponse;
use aws_sdk_s3::error::{DisplayErrorContext, ProvideErrorMetadata, SdkError};
use nexus_service_api::Entropy;
use nexus_service_api::helpers::Backoff;
use nexus_store_api::Attempts;
use tokio::time::{Instant, sleep, timeout_at};

use crate::credentials::RenewableCredentials;

const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);

/// The codes of transient errors, which are retried regardless of the HTTP status.
/// <https://docs.aws.amazon.com/AmazonS3/latest/API/ErrorResponses.html>
const TRANSIENT_CODES: [&str; 8] = [
    "ConditionalRequestConflict",
    "InternalError",
    "OperationAborted",
    "RequestTimeout",
    "ServiceUnavailable",
    "SlowDown",
    "Throttling",
    "ThrottlingException",
];

/// The codes of errors that different credentials could fix.
const CREDENTIAL_CODES: [&str; 7] = [
    "AuthFailure",
    "ExpiredToken",
    "InvalidAccessKeyId",
    "InvalidToken",
    "NotSignedUp",
    "SignatureDoesNotMatch",
    "TokenRefreshRequired",
];

/// Sends requests, with retries.
#[derive(Clone, nexus_macros::SendSync)]
pub(crate) struct Retrier {
    pub(crate) deadline: Duration,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) credentials: RenewableCredentials,
}

/// A failed request.
#[derive(Debug, Default)]
pub(crate) struct RequestError {
    /// The HTTP status, if there was a response.
    pub(crate) status: Option<u16>,
    /// The server's error code.
    pub(crate) code: Option<String>,
    /// The bucket's region, if the server reported it.
    pub(crate) region: Option<String>,
    /// The underlying error, for logs.
    pub(crate) detail: String,
    /// Whether this attempt or an earlier one may have been applied.
    pub(crate) maybe_done: bool,
    /// Whether the failure is transient.
    pub(crate) is_transient: bool,
    retry_after: Option<Duration>,
}

impl Retrier {
    /// Sends a request, and retries it after transient failures until the deadline. If the
    /// credentials are rejected, retries once with reloaded credentials.
    pub(crate) async fn ask<T, E, F>(&self, send: impl Fn() -> F) -> Result<T, RequestError>
    where
        F: Future<Output = Result<T, SdkError<E, HttpResponse>>>,
        E: ProvideErrorMetadata + std::error::Error + 'static,
    {
        // Each attempt gets a third of the deadline, so that a lost request can be retried twice.
        let mut attempts = Attempts::new(self.deadline, self.deadline / 3);
        let mut maybe_done = false;
        let mut backoff = Backoff::new(FIRST_PAUSE, LONGEST_PAUSE);
        let mut renewable = Some(self.credentials.last_loaded());
        loop {
            let mut failure = match attempts.run(Box::pin(send())).await {
                Some(Ok(answer)) => return Ok(answer),
                Some(Err(error)) => RequestError::of(&error),
                None => RequestError::silence(),
            };
            let end = attempts.until();
            failure.maybe_done |= maybe_done;
            maybe_done = failure.maybe_done;
            if let Some(refused) = renewable.take_if(|_| failure.may_refuse_credentials())
                && timeout_at(end, self.credentials.renew(&refused)).await == Ok(true)
            {
                tracing::info!(
                    answer = failure.detail,
                    "the S3 server rejected the credentials; retrying with reloaded \
                     credentials"
                );
                continue;
            }
            let pause = self
                .up_to(backoff.failed())
                .max(failure.retry_after.unwrap_or_default());
            if !failure.is_transient || Instant::now() + pause >= end {
                return Err(failure);
            }
            tracing::debug!(?failure, ?pause, "retrying a request to the S3 server");
            sleep(pause).await;
        }
    }

    /// Returns a random delay of up to `longest`, so that requests that failed together do not
    /// retry together.
    pub(crate) fn up_to(&self, longest: Duration) -> Duration {
        let mut bytes = [0; 4];
        self.entropy.fill(&mut bytes);
        longest.mul_f64(f64::from(u32::from_be_bytes(bytes)) / f64::from(u32::MAX))
    }
}

impl RequestError {
    fn silence() -> Self {
        Self {
            detail: "the request timed out".into(),
            maybe_done: true,
            is_transient: true,
            ..Self::default()
        }
    }

    fn of<E>(error: &SdkError<E, HttpResponse>) -> Self
    where
        E: ProvideErrorMetadata + std::error::Error + 'static,
    {
        let answered = matches!(error, SdkError::ServiceError(_));
        let Some(response) = error.raw_response().filter(|_| answered) else {
            let unmade = matches!(error, SdkError::ConstructionFailure(_));
            return Self {
                detail: DisplayErrorContext(error).to_string(),
                maybe_done: !unmade && !is_connection_refused(error),
                is_transient: !unmade,
                ..Self::default()
            };
        };
        let header = |name| response.headers().get(name);
        let status = response.status().as_u16();
        let code = error.code().map(str::to_owned);
        let message = error.message().unwrap_or_default();
        let named = code
            .as_deref()
            .is_some_and(|code| TRANSIENT_CODES.contains(&code));
        let refused = matches!(status, 429 | 503);
        Self {
            status: Some(status),
            region: header("x-amz-bucket-region")
                .or_else(|| expected_region(message))
                .map(str::to_owned),
            detail: format!("{status} {}: {message}", code.as_deref().unwrap_or("-")),
            // Status 200 means that the body holds an error, or that the SDK cannot parse it, as
            // with moto.
            maybe_done: status == 200 || status >= 500 && status != 501 && !refused,
            is_transient: named || refused || matches!(status, 500 | 502 | 504),
            retry_after: header("retry-after")
                .and_then(|seconds| seconds.parse().ok())
                .map(Duration::from_secs),
            code,
        }
    }

    pub(crate) fn is(&self, code: &str) -> bool {
        self.code.as_deref() == Some(code)
    }

    pub(crate) fn refuses_credentials(&self) -> bool {
        CREDENTIAL_CODES.iter().any(|code| self.is(code))
    }

    /// Returns whether the credentials may be the cause. A `HEAD` response has no body, and thus no
    /// error code.
    fn may_refuse_credentials(&self) -> bool {
        self.refuses_credentials()
            || self.code.is_none() && matches!(self.status, Some(400 | 401 | 403))
    }

    /// Returns whether the server rejected the request itself as invalid.
    pub(crate) fn is_bad_request(&self) -> bool {
        self.status == Some(400) && !self.is_transient && !self.refuses_credentials()
    }

    /// Returns whether the request's precondition failed.
    pub(crate) fn is_precondition_failed(&self) -> bool {
        self.status == Some(412)
    }
}

/// Extracts the region from an `AuthorizationHeaderMalformed` message, such as "... is wrong;
/// expecting 'eu-west-1'".
fn expected_region(message: &str) -> Option<&str> {
    let (_, rest) = message.split_once("expecting '")?;
    rest.split('\'').next()
}

/// Returns whether the connection was refused, in which case the server never received the request.
fn is_connection_refused(error: &(dyn std::error::Error + 'static)) -> bool {
    std::iter::successors(Some(error), |error| error.source())
        .filter_map(|cause| cause.downcast_ref::<io::Error>())
        .any(|cause| cause.kind() == io::ErrorKind::ConnectionRefused)
}
