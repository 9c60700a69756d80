//! Server-side copies of S3 objects.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use nexus_kernel::{Error, Result};
use nexus_store_api::{Condition, ExternalObject};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::bucket::Bucket;
use crate::calls::RequestError;
use crate::config::PARTS_MAX;
use crate::multipart::Upload;
use crate::properties::Properties;
use crate::upload::{Written, holds};

/// The maximum size that one request can copy.
/// <https://docs.aws.amazon.com/AmazonS3/latest/API/API_CopyObject.html>
const COPY_BYTES_MAX: u64 = 5 << 30;
/// The part size of a multipart copy. Parts are larger if the object would otherwise have too many.
const PIECE_BYTES: u64 = 1 << 30;

/// The characters that are percent-encoded in the `x-amz-copy-source` header.
const COPY_SOURCE_ESCAPES: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~');

/// The result of a copy.
pub(crate) enum Copied {
    Made(Written),
    /// The condition did not hold.
    Refused,
    /// The source object does not exist.
    Missing,
}

impl Bucket {
    pub(crate) async fn copy(
        self: &Arc<Self>,
        from: &str,
        to: &str,
        condition: &Condition,
    ) -> Result<Copied> {
        let (from, to) = (self.name(from)?, self.name(to)?);
        let Some(seen) = self.head_object(&from).await? else {
            return Ok(Copied::Missing);
        };
        let (size, etag) = (seen.object.size, seen.object.etag.clone());
        let properties = self.properties_of(&from, seen.answer.clone()).await?;
        let made = if from == to {
            // S3 rejects a copy that changes nothing.
            holds(condition, Some(&seen)).then_some(Written { size, etag })
        } else if *condition == Condition::None && size <= COPY_BYTES_MAX {
            Some(
                self.copy_at_once(&from, &to, seen.object, properties)
                    .await?,
            )
        } else if size == 0 {
            self.put_at_once(&to, Bytes::new(), condition, properties.into())
                .await?
        } else {
            self.copy_in_parts(&from, &to, seen.object, condition, &properties)
                .await?
        };
        Ok(made.map_or(Copied::Refused, Copied::Made))
    }

    /// Copies an object in one request. The server copies headers, metadata and tags automatically,
    /// and the other properties only on request.
    async fn copy_at_once(
        self: &Arc<Self>,
        from: &str,
        to: &str,
        object: ExternalObject,
        properties: Properties,
    ) -> Result<Written> {
        let cipher = self.cipher(&properties.cipher);
        let request = self
            .s3
            .copy_object()
            .bucket(&self.config.bucket)
            .key(to)
            .copy_source(self.source(from))
            .copy_source_if_match(&object.etag)
            .set_server_side_encryption(cipher.algorithm)
            .set_ssekms_key_id(cipher.kms_key)
            .set_bucket_key_enabled(cipher.bucket_key)
            .set_storage_class(properties.class)
            .set_website_redirect_location(properties.redirect);
        let bucket = Arc::clone(self);
        let copy = async move { bucket.calls.ask(|| request.clone().send()).await };
        let copied = self.turns.run(to, copy.boxed()).await;
        let copied = copied.map_err(|failure| self.not_copied(from, failure))?;
        let etag = copied.copy_object_result.and_then(|copied| copied.e_tag);
        Ok(Written {
            size: object.size,
            etag: self.etag(etag)?,
        })
    }

    /// Copies an object with a multipart upload. Not every server enforces conditions on a plain
    /// copy, but all that support conditions enforce them when an upload is completed.
    async fn copy_in_parts(
        self: &Arc<Self>,
        from: &str,
        to: &str,
        object: ExternalObject,
        condition: &Condition,
        properties: &Properties,
    ) -> Result<Option<Written>> {
        let upload = Upload::begin(self, to, properties).await?;
        let pieces = pieces(object.size);
        let sent = upload.copy(from, &object.etag, pieces).await?;
        upload.complete(sent, condition).await
    }

    pub(crate) fn source(&self, name: &str) -> String {
        let name = utf8_percent_encode(name, COPY_SOURCE_ESCAPES);
        format!("{}/{name}", self.config.bucket)
    }

    pub(crate) fn not_copied(&self, from: &str, failure: RequestError) -> Error {
        if failure.is_archived() {
            return self.archived(from);
        }
        if failure.is_precondition_failed() || failure.is_missing() {
            let error =
                "the object was replaced or removed while it was being copied; copy it again";
            return self.named(Error::conflict(error));
        }
        self.write_failed(failure)
    }
}

fn pieces(size: u64) -> Vec<Range<u64>> {
    let piece = PIECE_BYTES.max(size.div_ceil(PARTS_MAX));
    let starts = (0..size).step_by(usize::try_from(piece).unwrap_or(usize::MAX));
    starts.map(|start| start..size.min(start + piece)).collect()
}
