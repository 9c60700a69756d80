//! One request, tried until it is answered or its time is over.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use aws_sdk_s3::config::http::HttpResponse;
use aws_sdk_s3::error::{DisplayErrorContext, ProvideErrorMetadata, SdkError};
use nexus_service_api::Entropy;
use nexus_store_api::Attempts;
use tokio::time::{Instant, sleep, timeout_at};

use crate::credentials::Renewable;

const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);

/// Codes of errors that pass by themselves, whatever status comes with them.
/// <https://docs.aws.amazon.com/AmazonS3/latest/API/ErrorResponses.html>
const PASSING: [&str; 8] = [
    "ConditionalRequestConflict",
    "InternalError",
    "OperationAborted",
    "RequestTimeout",
    "ServiceUnavailable",
    "SlowDown",
    "Throttling",
    "ThrottlingException",
];

/// Codes of errors that other credentials would mend.
const OF_CREDENTIALS: [&str; 7] = [
    "AuthFailure",
    "ExpiredToken",
    "InvalidAccessKeyId",
    "InvalidToken",
    "NotSignedUp",
    "SignatureDoesNotMatch",
    "TokenRefreshRequired",
];

/// Sends requests.
#[derive(Clone, nexus_macros::SendSync)]
pub(crate) struct Calls {
    pub(crate) deadline: Duration,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) credentials: Renewable,
}

/// Why a request failed for good.
#[derive(Debug, Default)]
pub(crate) struct Trouble {
    /// The status of the answer, if there was one.
    pub(crate) status: Option<u16>,
    /// What the store calls it.
    pub(crate) code: Option<String>,
    /// The region that the bucket is in, if the store says that it is another.
    pub(crate) region: Option<String>,
    /// For logs.
    pub(crate) detail: String,
    /// Whether this attempt or one before may have done what was asked.
    pub(crate) maybe_done: bool,
    /// Whether it may pass by itself.
    pub(crate) passes: bool,
    retry_after: Option<Duration>,
}

impl Calls {
    /// Sends a request, again and again while what goes wrong may pass, and once more with new credentials.
    pub(crate) async fn ask<T, E, F>(&self, send: impl Fn() -> F) -> Result<T, Trouble>
    where
        F: Future<Output = Result<T, SdkError<E, HttpResponse>>>,
        E: ProvideErrorMetadata + std::error::Error + 'static,
    {
        // A third: a request that was lost on the way is worth another two.
        let mut attempts = Attempts::new(self.deadline, self.deadline / 3);
        let mut maybe_done = false;
        let mut longest = FIRST_PAUSE;
        let mut renewable = Some(self.credentials.last_loaded());
        loop {
            let mut trouble = match attempts.run(Box::pin(send())).await {
                Some(Ok(answer)) => return Ok(answer),
                Some(Err(error)) => Trouble::of(&error),
                None => Trouble::silence(),
            };
            let end = attempts.until();
            trouble.maybe_done |= maybe_done;
            maybe_done = trouble.maybe_done;
            if let Some(refused) = renewable.take_if(|_| trouble.may_refuse_credentials())
                && timeout_at(end, self.credentials.renew(&refused)).await == Ok(true)
            {
                tracing::info!(
                    answer = trouble.detail,
                    "the store refused its credentials; new ones are used"
                );
                continue;
            }
            let pause = self
                .up_to(longest)
                .max(trouble.retry_after.unwrap_or_default());
            if !trouble.passes || Instant::now() + pause >= end {
                return Err(trouble);
            }
            tracing::debug!(?trouble, ?pause, "a request to the store is tried again");
            longest = (longest * 2).min(LONGEST_PAUSE);
            sleep(pause).await;
        }
    }

    /// A random time, so that many who failed together don't come back together.
    pub(crate) fn up_to(&self, longest: Duration) -> Duration {
        let mut bytes = [0; 4];
        self.entropy.fill(&mut bytes);
        longest.mul_f64(f64::from(u32::from_be_bytes(bytes)) / f64::from(u32::MAX))
    }
}

impl Trouble {
    fn silence() -> Self {
        Self {
            detail: "no answer came in time".into(),
            maybe_done: true,
            passes: true,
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
                maybe_done: !unmade && !never_heard(error),
                passes: !unmade,
                ..Self::default()
            };
        };
        let header = |name| response.headers().get(name);
        let status = response.status().as_u16();
        let code = error.code().map(str::to_owned);
        let message = error.message().unwrap_or_default();
        let named = code.as_deref().is_some_and(|code| PASSING.contains(&code));
        let refused = matches!(status, 429 | 503);
        Self {
            status: Some(status),
            region: header("x-amz-bucket-region")
                .or_else(|| expected_region(message))
                .map(str::to_owned),
            detail: format!("{status} {}: {message}", code.as_deref().unwrap_or("-")),
            // 200 comes with a body that the SDK cannot read, as moto sends one, or with an error in the body.
            maybe_done: status == 200 || status >= 500 && status != 501 && !refused,
            passes: named || refused || matches!(status, 500 | 502 | 504),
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
        OF_CREDENTIALS.iter().any(|code| self.is(code))
    }

    /// The answer to a HEAD has no body, and so no code.
    fn may_refuse_credentials(&self) -> bool {
        self.refuses_credentials()
            || self.code.is_none() && matches!(self.status, Some(400 | 401 | 403))
    }

    /// The server finds fault with the request itself.
    pub(crate) fn is_bad_request(&self) -> bool {
        self.status == Some(400) && !self.passes && !self.refuses_credentials()
    }

    /// The condition of the request does not hold.
    pub(crate) fn is_refusal(&self) -> bool {
        self.status == Some(412)
    }
}

/// From the message of `AuthorizationHeaderMalformed`: "... is wrong; expecting 'eu-west-1'".
fn expected_region(message: &str) -> Option<&str> {
    let (_, rest) = message.split_once("expecting '")?;
    rest.split('\'').next()
}

/// Nobody listens there, so nobody has heard.
fn never_heard(error: &(dyn std::error::Error + 'static)) -> bool {
    std::iter::successors(Some(error), |error| error.source())
        .filter_map(|cause| cause.downcast_ref::<io::Error>())
        .any(|cause| cause.kind() == io::ErrorKind::ConnectionRefused)
}
