//! The `Content-MD5` header, which a bucket with Object Lock requires on every upload.
//!
//! The header is not sent to other buckets, because the signature already covers each body, MD5 is
//! slow, and directory buckets reject the header.

use std::sync::atomic::Ordering;

use aws_sdk_s3::config::http::HttpResponse;
use aws_sdk_s3::error::{ProvideErrorMetadata, SdkError};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use md5::{Digest, Md5};

use crate::bucket::Bucket;
use crate::calls::RequestError;

impl Bucket {
    /// Sends a request that uploads `body`. `send` receives the checksum if the bucket requires
    /// one.
    pub(crate) async fn upload<T, E, F>(
        &self,
        body: &[u8],
        send: impl Fn(Option<String>) -> F,
    ) -> Result<T, RequestError>
    where
        F: Future<Output = Result<T, SdkError<E, HttpResponse>>>,
        E: ProvideErrorMetadata + std::error::Error + 'static,
    {
        let mut maybe_done = false;
        if !self.needs_checksums.load(Ordering::Relaxed) {
            match self.calls.ask(|| send(None)).await {
                // Servers word this error differently, so retry any bad request with the header.
                Err(failure) if failure.is_bad_request() => maybe_done = failure.maybe_done,
                answer => return answer,
            }
        }
        let checksum = BASE64_STANDARD.encode(Md5::digest(body));
        match self.calls.ask(|| send(Some(checksum.clone()))).await {
            Ok(answer) => {
                self.needs_checksums.store(true, Ordering::Relaxed);
                Ok(answer)
            }
            Err(mut failure) => {
                failure.maybe_done |= maybe_done;
                Err(failure)
            }
        }
    }
}
