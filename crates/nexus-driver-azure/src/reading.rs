//! Downloads from Azure Blob Storage, which resume if the connection is interrupted.

use std::num::NonZero;
use std::ops::Range;
use std::sync::Arc;

use azure_core::http::AsyncResponseBody;
use azure_storage_blob::models::{BlobClientDownloadOptions, BlobClientDownloadResult, HttpRange};
use bytes::Bytes;
use futures::{StreamExt, stream};
use nexus_kernel::{Error, Result};
use nexus_store_api::ExternalBlob;
use tokio::time::{Instant, sleep, timeout};

use crate::container::{Container, ObjectInfo, timestamp};
use crate::error::{FailureReason, RequestClass, RequestError};
use crate::writing::OBJECT_BYTES_MAX;

impl Container {
    /// Opens an object, or a range of it. If `etag` is given, the object must have that etag.
    pub(crate) async fn open_object(
        self: &Arc<Self>,
        name: &str,
        range: Option<Range<u64>>,
        etag: Option<&str>,
    ) -> Result<ExternalBlob> {
        let has_bytes = |range: &Range<u64>| range.start < range.end.min(OBJECT_BYTES_MAX);
        loop {
            if range.as_ref().is_none_or(has_bytes) {
                match self.get(name, range.clone(), etag).await {
                    Ok(answer) => return Ok(self.opened(name, range, answer)),
                    Err(failure) if failure.reason == FailureReason::Range => {}
                    Err(failure) => {
                        let error = self.failed(failure, RequestClass::Read);
                        return Err(error.with("object", name.escape_debug()));
                    }
                }
            }
            // The range is empty, so no download returned the object's properties. Fetch them
            // separately.
            let object = self.find(name).await?;
            if etag.is_some_and(|etag| etag != object.etag) {
                let other = "the object was changed by another writer; read it again";
                return Err(Error::conflict(other).with("object", name.escape_debug()));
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
        }
    }

    async fn get(
        &self,
        name: &str,
        range: Option<Range<u64>>,
        etag: Option<&str>,
    ) -> Result<BlobClientDownloadResult, RequestError> {
        let blob = self.blob(name);
        let range = range.map(|range| {
            HttpRange::new(range.start, range.end.min(OBJECT_BYTES_MAX) - range.start)
        });
        let get = || {
            blob.download(Some(BlobClientDownloadOptions {
                if_match: etag.map(Into::into),
                range: range.clone(),
                // Request everything in a single streamed response.
                partition_size: Some(NonZero::<usize>::MAX),
                ..BlobClientDownloadOptions::default()
            }))
        };
        self.calls.ask(get).await
    }

    fn opened(
        self: &Arc<Self>,
        name: &str,
        range: Option<Range<u64>>,
        answer: BlobClientDownloadResult,
    ) -> ExternalBlob {
        let whole = answer.headers.get_optional_str(&"content-range".into());
        let whole = whole.and_then(|range| range.rsplit('/').next()?.parse().ok());
        let known = answer.properties;
        let object = ObjectInfo {
            name: name.to_owned(),
            size: whole.or(known.content_length).unwrap_or_default(),
            modified: timestamp(known.last_modified),
            etag: known.etag.map(String::from).unwrap_or_default(),
            metadata: known.metadata,
        };
        let range = range.unwrap_or(0..object.size);
        let range = range.start..range.end.min(object.size);
        let body = Body {
            container: self.clone(),
            object: object.clone(),
            rest: range.clone(),
            answer: answer.body,
        };
        let next = async |mut body: Body| {
            let piece = body.next().await?;
            Ok(piece.map(|piece| (piece, body)))
        };
        let body = stream::try_unfold(body, next).boxed();
        ExternalBlob {
            object: self.external(object),
            range,
            body,
        }
    }
}

struct Body {
    container: Arc<Container>,
    object: ObjectInfo,
    rest: Range<u64>,
    answer: AsyncResponseBody,
}

impl Body {
    async fn next(&mut self) -> Result<Option<Bytes>> {
        let (calls, since) = (self.container.calls, Instant::now());
        while !self.rest.is_empty() {
            let failure = match timeout(calls.deadline / 4, self.answer.next()).await {
                Ok(Some(Ok(piece))) => {
                    self.rest.start += piece.len() as u64;
                    return Ok(Some(piece));
                }
                Ok(Some(Err(error))) => error.into(),
                Ok(None) | Err(_) => RequestError::silence(),
            };
            if since.elapsed() >= calls.deadline {
                return Err(self.failed(failure));
            }
            sleep(calls.first_pause).await;
            let (name, rest) = (&self.object.name, self.rest.clone());
            let again = self
                .container
                .get(name, Some(rest), Some(&self.object.etag));
            self.answer = again.await.map_err(|failure| self.failed(failure))?.body;
        }
        Ok(None)
    }

    fn failed(&self, mut failure: RequestError) -> Error {
        // The object existed when it was opened, so it was deleted during the read.
        if failure.reason == FailureReason::Missing {
            failure.reason = FailureReason::Precondition;
        }
        let error = self.container.failed(failure, RequestClass::Read);
        error.with("object", self.object.name.escape_debug())
    }
}
