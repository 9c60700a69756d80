//! Downloads from Google Cloud Storage, which resume if the connection is interrupted.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, future::OptionFuture, stream};
use google_cloud_gax::error::Error as Cause;
use google_cloud_storage::model_ext::ReadRange;
use google_cloud_storage::read_object::ReadObjectResponse;
use nexus_kernel::{ByteStream, Error, Result};
use nexus_store_api::ExternalBlob;
use tokio::time::{Instant, timeout};

use crate::bucket::{ATTEMPTS, Bucket, ObjectInfo};
use crate::driver::OBJECT_BYTES_MAX;
use crate::error::{FailureReason, RequestClass};
use crate::resumes::DownloadRetrier;

impl Bucket {
    /// Opens an object, or a range of it. If `generation` is given, the object must have that
    /// generation.
    pub(crate) async fn open(
        self: &Arc<Self>,
        name: &str,
        range: Option<Range<u64>>,
        generation: Option<i64>,
    ) -> Result<ExternalBlob> {
        // A download does not include the creation time, so request the properties concurrently.
        let has_bytes = |range: &Range<u64>| range.start < range.end.min(OBJECT_BYTES_MAX);
        let has_bytes = range.as_ref().is_none_or(has_bytes);
        let early = has_bytes.then(|| self.request(name, range.clone(), generation));
        let (object, early) = tokio::join!(self.find(name), OptionFuture::from(early));
        let (mut object, mut early) = (object?, early.and_then(Result::ok));
        loop {
            if generation.is_some_and(|generation| generation != object.generation) {
                let other = FailureReason::Precondition.error(&self.address, RequestClass::Read);
                return Err(other.with("object", name.escape_debug()));
            }
            let range = self.external(object.clone()).select(range.clone())?;
            if range.is_empty() {
                let body = stream::empty().boxed();
                return Ok(ExternalBlob {
                    object: self.external(object),
                    range,
                    body,
                });
            }
            let opened = match early.take() {
                Some(early) if early.0.object().generation == object.generation => Ok(early),
                _ => {
                    let (range, generation) = (range.clone(), object.generation);
                    self.request(name, Some(range), Some(generation)).await
                }
            };
            match opened {
                Ok(opened) => return Ok(self.stream(object, range, opened)),
                // The object was replaced after its properties were read.
                Err(cause) if FailureReason::of(&cause) == FailureReason::Missing => {
                    let missing = object.generation;
                    object = self.find(name).await?;
                    if object.generation == missing {
                        return Err(self.refused(
                            FailureReason::Transient,
                            RequestClass::Read,
                            cause,
                        ));
                    }
                }
                Err(cause) => return Err(self.failed(cause, RequestClass::Read)),
            }
        }
    }

    fn stream(
        self: &Arc<Self>,
        object: ObjectInfo,
        range: Range<u64>,
        (response, resumes): (ReadObjectResponse, DownloadRetrier),
    ) -> ExternalBlob {
        let body = Body {
            bucket: self.clone(),
            object: object.clone(),
            rest: range.clone(),
            response,
            resumes,
        };
        let body = body.into_stream();
        ExternalBlob {
            object: self.external(object),
            range,
            body,
        }
    }

    async fn request(
        &self,
        name: &str,
        range: Option<Range<u64>>,
        generation: Option<i64>,
    ) -> Result<(ReadObjectResponse, DownloadRetrier), Cause> {
        let resumes = DownloadRetrier::default();
        // The client adds offset and length as `i64`, and panics on overflow in a debug build.
        let range = range.map_or_else(ReadRange::all, |range| {
            let end = range.end.min(OBJECT_BYTES_MAX);
            ReadRange::segment(range.start, end - range.start)
        });
        let request = self
            .storage
            .read_object(&self.path, name)
            .set_read_range(range)
            .set_generation(generation.unwrap_or_default())
            .with_read_resume_policy(resumes.clone())
            .with_retry_policy(self.retries());
        let mut attempts = ATTEMPTS;
        loop {
            attempts -= 1;
            let answer = Box::pin(timeout(self.attempt(), request.clone().send()));
            match answer.await {
                Ok(response) => return Ok((response?, resumes)),
                Err(silence) if attempts == 0 => return Err(Cause::timeout(silence)),
                Err(_) => {}
            }
        }
    }
}

struct Body {
    bucket: Arc<Bucket>,
    object: ObjectInfo,
    rest: Range<u64>,
    response: ReadObjectResponse,
    resumes: DownloadRetrier,
}

impl Body {
    fn into_stream(self) -> ByteStream {
        let next = async |mut body: Self| {
            let piece = body.next().await?;
            Ok(piece.map(|piece| (piece, body)))
        };
        stream::try_unfold(self, next).boxed()
    }

    async fn next(&mut self) -> Result<Option<Bytes>> {
        let until = Instant::now() + self.bucket.deadline;
        let piece = loop {
            let next = timeout(self.bucket.attempt(), self.response.next());
            match next.await {
                Ok(piece) => break piece.transpose().map_err(|cause| self.failed(cause))?,
                Err(silence) if Instant::now() >= until => {
                    return Err(self.failed(Cause::timeout(silence)));
                }
                // All bytes have arrived, and only the end of the response is missing.
                Err(_) if self.rest.is_empty() => break None,
                // The connection stalled without an error. The client resumes only after errors, so
                // resume here.
                Err(_) => {
                    let (rest, generation) = (self.rest.clone(), self.object.generation);
                    let name = &self.object.name;
                    let again = self.bucket.request(name, Some(rest), Some(generation));
                    let opened = again.await.map_err(|cause| self.failed(cause))?;
                    (self.response, self.resumes) = opened;
                }
            }
        };
        if let Some(piece) = &piece {
            self.resumes.progressed();
            self.rest.start += piece.len() as u64;
        }
        Ok(piece)
    }

    fn failed(&self, cause: Cause) -> Error {
        // The object existed when it was opened, so it was replaced or deleted during the read.
        let reason = match FailureReason::of(&cause) {
            FailureReason::Missing => FailureReason::Precondition,
            other => other,
        };
        let error = self.bucket.refused(reason, RequestClass::Read, cause);
        error.with("object", &self.object.name)
    }
}
