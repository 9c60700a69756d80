//! Retries of a request to Azure Blob Storage, with exponential backoff, until a deadline.

use std::time::Duration;

use nexus_service_api::helpers::Backoff;
use nexus_store_api::Attempts;
use rand::Rng;
use tokio::time::{Instant, sleep};

use crate::error::{FailureReason, RequestError};

const PAUSE_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Retrier {
    pub(crate) deadline: Duration,
    pub(crate) first_pause: Duration,
}

impl Retrier {
    /// Sends a request. Retries after a transient failure, and after a quarter of the deadline
    /// passes without progress.
    pub(crate) async fn ask<T, F>(&self, call: impl Fn() -> F) -> Result<T, RequestError>
    where
        F: Future<Output = azure_core::Result<T>>,
    {
        self.ask_for(self.deadline / 4, call).await
    }

    /// Sends an upload, with retries. It may go without progress for half of the deadline, because
    /// the progress of the last bytes in the socket's send buffer cannot be observed.
    pub(crate) async fn send<T, F>(&self, call: impl Fn() -> F) -> Result<T, RequestError>
    where
        F: Future<Output = azure_core::Result<T>>,
    {
        self.ask_for(self.deadline / 2, call).await
    }

    async fn ask_for<T, F>(
        &self,
        silence: Duration,
        call: impl Fn() -> F,
    ) -> Result<T, RequestError>
    where
        F: Future<Output = azure_core::Result<T>>,
    {
        let mut attempts = Attempts::new(self.deadline, silence);
        let mut backoff = Backoff::new(self.first_pause, PAUSE_MAX);
        loop {
            // The future is boxed because the SDK's futures are large.
            let failure = match attempts.run(Box::pin(call())).await {
                Some(Ok(answer)) => return Ok(answer),
                Some(Err(error)) => RequestError::from(error),
                None => RequestError::silence(),
            };
            let asked_for = Duration::from_secs(failure.retry_after.unwrap_or_default());
            let pause = backoff
                .failed()
                .mul_f64(rand::rng().random())
                .max(asked_for);
            if failure.reason != FailureReason::Transient
                || Instant::now() + pause >= attempts.until()
            {
                return Err(failure);
            }
            sleep(pause).await;
        }
    }
}
