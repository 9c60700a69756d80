//! Uploads of small objects in one request. They bypass Google's client, because it does not report
//! progress.

use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use futures::FutureExt;
use nexus_kernel::{ByteStream, Result};
use nexus_store_api::Parts;
use serde_json::json;

use crate::bucket::{Bucket, Change, ObjectInfo, made_if};
use crate::error::{FailureReason, RequestClass};
use crate::resumable::{Failure, UploadRetrier, extend_checksum};

/// The largest body that is buffered in memory and sent in one request.
pub(crate) const PIECE_BYTES: usize = 8 << 20;

/// The metadata field that identifies the put that stored an object.
pub(crate) const MADE_BY: &str = "nexus-put";

impl Bucket {
    /// Stores an object. If `generation` is given, the current object must have that generation; 0
    /// means that none may exist.
    pub(crate) async fn put(
        self: &Arc<Self>,
        name: &str,
        body: ByteStream,
        generation: Option<i64>,
    ) -> Result<Change> {
        let mut parts = Parts::new(body, PIECE_BYTES);
        let is_all = parts.fill().await?;
        if is_all {
            let (key, pieces) = (name.to_owned(), parts.peek(PIECE_BYTES));
            let bucket = Arc::clone(self);
            let put = async move { bucket.put_at_once(&key, pieces, generation).await };
            return self.turns.run(name, put.boxed()).await;
        }
        let stored = self.upload(name, parts, generation).await;
        self.outcome(name, generation, stored).await
    }

    pub(crate) async fn put_at_once(
        &self,
        name: &str,
        pieces: Vec<Bytes>,
        generation: Option<i64>,
    ) -> Result<Change> {
        let mark = Self::mark();
        let body = multipart(pieces, &mark, generation.is_some());
        let mut retrier = UploadRetrier::new(self);
        let stored = retrier
            .retry(|| self.uploader.insert(name, generation, &mark, body.clone()))
            .await;
        // If a response was lost, the retry conflicts with the object that the first attempt
        // stored.
        let is_own = |there: &ObjectInfo| there.made_by.as_ref() == Some(&mark);
        let change = self.outcome(name, generation, stored).await?;
        Ok(change.or_else(|there| made_if(there, is_own)))
    }

    async fn outcome(
        &self,
        name: &str,
        generation: Option<i64>,
        stored: Result<ObjectInfo, Failure>,
    ) -> Result<Change> {
        match stored {
            Ok(object) => Ok(Ok(object)),
            Err(Failure::Body(error)) => Err(error),
            Err(Failure::Refused(FailureReason::Precondition, cause)) => self
                .conflicting_object(name, generation, cause)
                .await
                .map(Err),
            Err(Failure::Refused(reason, cause)) => {
                Err(self.refused(reason, RequestClass::Write, cause))
            }
        }
    }
}

/// Builds a `multipart/related` body of metadata and content, as described in
/// <https://cloud.google.com/storage/docs/uploading-objects#uploading-an-object>. The put's random
/// `mark` is the boundary.
fn multipart(content: Vec<Bytes>, mark: &str, is_marked: bool) -> Vec<Bytes> {
    let sum = extend_checksum(0, &content);
    let mut metadata = json!({ "crc32c": BASE64_STANDARD.encode(sum.to_be_bytes()) });
    if is_marked {
        metadata["metadata"] = json!({ MADE_BY: mark });
    }
    let head = format!(
        "--{mark}\r\nContent-Type: application/json; charset=UTF-8\r\n\r\n{metadata}\r\n\
         --{mark}\r\nContent-Type: application/octet-stream\r\n\r\n"
    );
    let end = format!("\r\n--{mark}--\r\n");
    [vec![head.into()], content, vec![end.into()]].concat()
}
