//! Uploads to S3. A small body is sent in one request, and a large body as a multipart upload.

use std::sync::Arc;

use aws_sdk_s3::primitives::SdkBody;
use bytes::Bytes;
use futures::FutureExt;
use nexus_kernel::{ByteStream, Error, Result};
use nexus_store_api::{Condition, Parts};

use crate::bucket::{Bucket, MARK, ObjectHead, quoted};
use crate::calls::RequestError;
use crate::multipart::Upload;
use crate::properties::{Properties, with_properties};

/// The size and etag of the object that a write stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Written {
    pub(crate) size: u64,
    pub(crate) etag: String,
}

impl Bucket {
    /// Stores an object, or returns `None` if the condition does not hold. If the content is being
    /// moved, `like` is its source key.
    pub(crate) async fn put(
        self: &Arc<Self>,
        key: &str,
        body: ByteStream,
        condition: &Condition,
        like: Option<&str>,
    ) -> Result<Option<Written>> {
        let name = self.name(key)?;
        let mut parts = Parts::new(body, self.config.part_bytes);
        let first = parts.take().await?;
        let properties = self.properties_to_put(&name, &first, condition, like);
        let properties = Arc::new(Box::pin(properties).await?);
        let written = match parts.is_done() {
            true => {
                self.put_at_once(&name, first, condition, properties.clone())
                    .await
            }
            false => {
                self.put_in_parts(&name, first, parts, condition, &properties)
                    .await
            }
        };
        written.map_err(|error| properties.explain(error))
    }

    async fn put_in_parts(
        self: &Arc<Self>,
        name: &str,
        first: Bytes,
        rest: Parts,
        condition: &Condition,
        properties: &Properties,
    ) -> Result<Option<Written>> {
        // Check first, to avoid uploading parts that would be rejected at the end.
        if !self.holds(name, condition).await? {
            return Ok(None);
        }
        let upload = Upload::begin(self, name, properties).await?;
        let sent = upload.send(first, rest).await?;
        upload.complete(sent, condition).await
    }

    pub(crate) async fn put_at_once(
        self: &Arc<Self>,
        name: &str,
        bytes: Bytes,
        condition: &Condition,
        properties: Arc<Properties>,
    ) -> Result<Option<Written>> {
        let size = bytes.len() as u64;
        let (key, condition) = (name.to_owned(), condition.clone());
        let bucket = Arc::clone(self);
        let put = async move { bucket.put_locked(&key, bytes, condition, &properties).await };
        let etag = self.turns.run(name, put.boxed()).await?;
        Ok(etag.map(|etag| Written { size, etag }))
    }

    async fn put_locked(
        &self,
        name: &str,
        bytes: Bytes,
        condition: Condition,
        properties: &Properties,
    ) -> Result<Option<String>> {
        let Some(condition) = self.to_be_checked(name, condition).await? else {
            return Ok(None);
        };
        let mark = (condition != Condition::None).then(|| self.mark());
        let send = |checksum| {
            let request = self.s3.put_object().bucket(&self.config.bucket).key(name);
            let mut request = with_properties!(request, properties, self)
                .set_if_none_match(if_none_match(&condition))
                .set_if_match(self.if_match(&condition))
                .set_content_md5(checksum);
            if let Some(mark) = &mark {
                request = request.metadata(MARK, mark);
            }
            request.body(SdkBody::from(bytes.clone()).into()).send()
        };
        match self.upload(&bytes, send).await {
            Ok(answer) => self.etag(answer.e_tag).map(Some),
            Err(failure) => {
                self.resolve_outcome(name, mark.as_deref(), &condition, failure)
                    .await
            }
        }
    }

    /// Determines the outcome of a conditional write that the server rejected. The cause may be
    /// that an earlier attempt succeeded and its response was lost.
    pub(crate) async fn resolve_outcome(
        &self,
        name: &str,
        mark: Option<&str>,
        condition: &Condition,
        failure: RequestError,
    ) -> Result<Option<String>> {
        let has_etag = matches!(condition, Condition::Etag(_));
        let refused = failure.is_precondition_failed() && *condition != Condition::None
            // The request had `If-Match`, and the object does not exist.
            || failure.is_missing() && has_etag && !failure.is("NoSuchUpload");
        // Users of an attached bucket see conflicts, so a write must never conflict with its own
        // retry.
        let maybe_own =
            failure.maybe_done || failure.is("NoSuchUpload") || refused && !self.holds_blobs;
        if let (true, Some(mark), Some(_)) = (maybe_own, mark, failure.status) {
            let seen = self
                .head_object(name)
                .await
                .map_err(Error::outcome_unknown)?;
            if let Some(seen) = seen.as_ref().filter(|seen| seen.is_marked(mark)) {
                return Ok(Some(seen.object.etag.clone()));
            }
            if failure.is_precondition_failed() && has_etag && holds(condition, seen.as_ref()) {
                return Err(self.refused_unchanged(name, failure));
            }
            if failure.is("NoSuchUpload") {
                if !holds(condition, seen.as_ref()) {
                    return Ok(None);
                }
                return Err(self.was_ended(&failure));
            }
        }
        match refused {
            true => Ok(None),
            false => Err(self.write_failed(failure)),
        }
    }

    /// Returns the error for an upload that S3 ended because of a concurrent write
    /// (`ConditionalRequestConflict`). S3 requires all parts again, but the body cannot be
    /// replayed.
    fn was_ended(&self, failure: &RequestError) -> Error {
        let error = "another writer changed the object during the upload; store it again";
        let error = self.named(Error::unavailable(error));
        match failure.maybe_done {
            true => error.outcome_unknown(),
            false => error,
        }
    }

    /// Returns the condition to send to the server. If the server does not enforce conditions,
    /// checks the condition here, and returns `None` if it does not hold.
    pub(crate) async fn to_be_checked(
        &self,
        name: &str,
        condition: Condition,
    ) -> Result<Option<Condition>> {
        if self.config.conditional_puts {
            return Ok(Some(condition));
        }
        let holds = self.holds(name, &condition).await?;
        Ok(holds.then_some(Condition::None))
    }

    async fn holds(&self, name: &str, condition: &Condition) -> Result<bool> {
        Ok(match condition {
            Condition::None => true,
            _ => holds(condition, self.head_object(name).await?.as_ref()),
        })
    }

    /// Returns the `If-Match` value for a write, in the form that this server accepts.
    pub(crate) fn if_match(&self, condition: &Condition) -> Option<String> {
        match condition {
            Condition::Etag(etag) if self.bare_etags => Some(etag.trim_matches('"').to_owned()),
            Condition::Etag(etag) => Some(etag.clone()),
            Condition::None | Condition::Absent => None,
        }
    }

    pub(crate) fn etag(&self, etag: Option<String>) -> Result<String> {
        etag.map(quoted).ok_or_else(|| {
            let error = "the S3 server does not report the etag of a stored object; use a server that \
                 does";
            self.named(Error::unsupported(error)).outcome_unknown()
        })
    }
}

pub(crate) fn holds(condition: &Condition, seen: Option<&ObjectHead>) -> bool {
    condition.holds(seen.map(|seen| &*seen.object.etag))
}

pub(crate) fn if_none_match(condition: &Condition) -> Option<String> {
    (*condition == Condition::Absent).then(|| "*".into())
}
