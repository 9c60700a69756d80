//! Multipart uploads. The object becomes visible when all parts have arrived and the upload is
//! completed.

use std::ops::Range;
use std::sync::Arc;

use aws_sdk_s3::primitives::SdkBody;
use aws_sdk_s3::types::{CompletedMultipartUpload, CompletedPart};
use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryStreamExt, future, stream};
use nexus_kernel::{Error, Result};
use nexus_store_api::{Condition, Parts, run_to_completion};
use tokio::runtime::Handle;

use crate::bucket::{Bucket, MARK};
use crate::config::PARTS_MAX;
use crate::properties::{Properties, with_properties};
use crate::upload::{Written, if_none_match};

/// A multipart upload in progress. Dropping it before completion aborts the upload, which removes
/// its parts.
pub(crate) struct Upload {
    bucket: Arc<Bucket>,
    name: String,
    id: String,
    mark: String,
    is_complete: bool,
    runtime: Handle,
}

/// The parts that have been uploaded, and their total size.
#[derive(Default)]
pub(crate) struct Sent {
    parts: Vec<CompletedPart>,
    size: u64,
}

impl Upload {
    pub(crate) async fn begin(
        bucket: &Arc<Bucket>,
        name: &str,
        properties: &Properties,
    ) -> Result<Self> {
        let mark = bucket.mark();
        let request = bucket.s3.create_multipart_upload();
        let request = with_properties!(request, properties, bucket)
            .bucket(&bucket.config.bucket)
            .key(name)
            .metadata(MARK, &mark);
        let (bucket, name) = (bucket.clone(), name.to_owned());
        let begin = async move {
            let begun = bucket.calls.ask(|| request.clone().send()).await;
            let begun = begun.map_err(|failure| bucket.failed(failure))?;
            Ok(Self {
                bucket,
                name,
                id: begun.upload_id.unwrap_or_default(),
                mark,
                is_complete: false,
                runtime: Handle::current(),
            })
        };
        // Finish even if the caller is cancelled, because aborting the upload needs the id in the
        // response.
        run_to_completion(begin).await
    }

    /// Uploads a body, several parts at a time.
    pub(crate) async fn send(&self, first: Bytes, rest: Parts) -> Result<Sent> {
        let rest = stream::try_unfold(rest, |mut rest| async {
            if rest.is_done() {
                return Ok(None);
            }
            Ok(Some((rest.take().await?, rest)))
        });
        let parts = stream::once(future::ok(first)).chain(rest);
        stream::iter(1..)
            .zip(parts)
            .map(|(number, part)| self.send_part(number, part))
            .buffered(self.bucket.config.parts_at_once)
            .try_fold(Sent::default(), Sent::with)
            .await
    }

    async fn send_part(&self, number: u64, part: Result<Bytes>) -> Result<(CompletedPart, u64)> {
        let part = part?;
        let bucket = &self.bucket;
        if number > PARTS_MAX {
            let error = Error::limit("the object has more than 10,000 parts; raise `part_bytes`");
            return Err(bucket.named(error.with("part bytes", part.len())));
        }
        let number = number as i32;
        let send = |checksum| {
            let request = bucket.s3.upload_part().bucket(&bucket.config.bucket);
            let request = request.key(&self.name).upload_id(&self.id);
            let request = request.set_content_md5(checksum);
            let body = SdkBody::from(part.clone()).into();
            request.part_number(number).body(body).send()
        };
        let sent = bucket.upload(&part, send).await;
        let sent = sent.map_err(|failure| bucket.failed(failure))?;
        Ok((completed(number, sent.e_tag), part.len() as u64))
    }

    /// Copies ranges of an existing object as the parts of this upload.
    pub(crate) async fn copy(
        &self,
        from: &str,
        etag: &str,
        pieces: Vec<Range<u64>>,
    ) -> Result<Sent> {
        stream::iter((1..).zip(pieces))
            .map(|(number, piece)| self.copy_part(from, etag, number, piece))
            .buffered(self.bucket.config.parts_at_once)
            .try_fold(Sent::default(), Sent::with)
            .await
    }

    async fn copy_part(
        &self,
        from: &str,
        etag: &str,
        number: i32,
        piece: Range<u64>,
    ) -> Result<(CompletedPart, u64)> {
        let bucket = &self.bucket;
        let request = bucket
            .s3
            .upload_part_copy()
            .bucket(&bucket.config.bucket)
            .key(&self.name)
            .upload_id(&self.id)
            .part_number(number)
            .copy_source(bucket.source(from))
            .copy_source_if_match(etag)
            .copy_source_range(format!("bytes={}-{}", piece.start, piece.end - 1));
        let copied = bucket.calls.ask(|| request.clone().send()).await;
        let copied = copied.map_err(|failure| bucket.not_copied(from, failure))?;
        let etag = copied.copy_part_result.and_then(|copied| copied.e_tag);
        Ok((completed(number, etag), piece.end - piece.start))
    }

    /// Completes the upload, which makes the object visible. Returns `None` if the condition does
    /// not hold.
    pub(crate) async fn complete(
        self,
        sent: Sent,
        condition: &Condition,
    ) -> Result<Option<Written>> {
        let (bucket, name) = (self.bucket.clone(), self.name.clone());
        let (condition, size) = (condition.clone(), sent.size);
        let complete = self.complete_locked(sent, condition);
        let etag = bucket.turns.run(&name, complete.boxed()).await?;
        Ok(etag.map(|etag| Written { size, etag }))
    }

    async fn complete_locked(mut self, sent: Sent, condition: Condition) -> Result<Option<String>> {
        let bucket = self.bucket.clone();
        let Some(condition) = bucket.to_be_checked(&self.name, condition).await? else {
            return Ok(None);
        };
        let parts = CompletedMultipartUpload::builder().set_parts(Some(sent.parts));
        let request = bucket
            .s3
            .complete_multipart_upload()
            .bucket(&bucket.config.bucket)
            .key(&self.name)
            .upload_id(&self.id)
            .multipart_upload(parts.build())
            .set_if_none_match(if_none_match(&condition))
            .set_if_match(bucket.if_match(&condition));
        let etag = match bucket.calls.ask(|| request.clone().send()).await {
            Ok(answer) => bucket.etag(answer.e_tag).map(Some),
            Err(failure) => {
                let mark = Some(self.mark.as_str());
                bucket
                    .resolve_outcome(&self.name, mark, &condition, failure)
                    .await
            }
        };
        self.is_complete = matches!(etag, Ok(Some(_)));
        etag
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        if self.is_complete {
            return;
        }
        let bucket = self.bucket.clone();
        let request = bucket
            .s3
            .abort_multipart_upload()
            .bucket(&bucket.config.bucket)
            .key(&self.name)
            .upload_id(&self.id);
        self.runtime.spawn(async move {
            if let Err(failure) = bucket.calls.ask(|| request.clone().send()).await
                && !failure.is("NoSuchUpload")
            {
                tracing::warn!(
                    store = bucket.address,
                    ?failure,
                    "could not abort a multipart upload; its parts stay in the bucket \
                     until a lifecycle rule removes them"
                );
            }
        });
    }
}

impl Sent {
    async fn with(mut self, (part, size): (CompletedPart, u64)) -> Result<Self> {
        self.parts.push(part);
        self.size += size;
        Ok(self)
    }
}

fn completed(number: i32, etag: Option<String>) -> CompletedPart {
    let part = CompletedPart::builder().part_number(number);
    part.set_e_tag(etag).build()
}
