//! Multipart uploads. They are [uploads](crate::uploads) with numbered parts, and share their limits,
//! expiry and commands.

use std::sync::Arc;

use futures::future::BoxFuture;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;

use super::bucket::Bucket;
use super::description::arrived;
use super::write::check_size;
use crate::path;
use crate::types::objects::{
    BeginMultipart, CompleteMultipart, Condition, GetMultipart, Multipart, Object, ObjectContent,
    Part, PutObject, PutPart, UploadName,
};
use crate::uploads::Upload;

/// The memory for reading parts ahead, and for cutting them into chunks.
const JOIN_BYTES: u64 = 24 << 20;

#[compile_once]
impl Bucket {
    /// Begins an upload.
    pub async fn begin_multipart(&self, request: BeginMultipart) -> Result<UploadName> {
        let BeginMultipart { key, about } = request;
        self.check_put(&key, &Condition::default(), 0).await?;
        let id = self
            .files
            .begin_numbered(&path::join(&self.path, &key), about)
            .await?;
        Ok(UploadName { key, id })
    }

    /// Returns an upload and some of its parts.
    pub async fn multipart(&self, request: GetMultipart) -> Result<Multipart> {
        let upload = self.upload(&request.name).await?;
        let parts = upload.numbered_parts(request.after, request.limit).await?;
        Ok(upload.to_multipart(request.name, parts))
    }

    /// Lists the caller's unfinished uploads.
    pub async fn multiparts(&self) -> Result<Vec<Multipart>> {
        self.files
            .numbered_uploads(&format!("{}/", self.path.trim_end_matches('/')))
            .await
    }

    /// Stores a part. Several parts of one upload can arrive at the same time.
    pub async fn put_part(&self, request: PutPart) -> Result<Part> {
        let PutPart {
            name,
            number,
            size,
            body,
            description,
        } = request;
        check_size(&name.key, size)?;
        let total = self.upload(&name).await?.size_with(number, size).await?;
        self.check_put(&name.key, &Condition::default(), total)
            .await?;
        let (bucket, zone) = (self.clone(), &self.files.zone);
        let attempt = zone.inos.next(&*zone.metastore).await?;
        self.uninterrupted(Box::pin(async move {
            let stored = async {
                bucket.files.store_numbered(name.id, attempt, body).await?;
                let part = Part {
                    number,
                    attempt,
                    size,
                    modified: bucket.files.now(),
                    description: arrived(&description)?,
                };
                bucket
                    .upload(&name)
                    .await?
                    .record_part(&part)
                    .await
                    .map(|replaced| (part, replaced))
            };
            let stored = stored.await;
            let unused = match &stored {
                Ok((_, replaced)) => *replaced,
                Err(error) => {
                    (error.outcome() == nexus_kernel::Outcome::NotApplied).then_some(attempt)
                }
            };
            if let Some(attempt) = unused {
                bucket.files.discard_numbered(name.id, attempt).await;
            }
            stored.map(|(part, _)| part)
        }))
        .await
    }

    /// Joins the parts, and writes the object in one commit.
    pub async fn complete_multipart(&self, request: CompleteMultipart) -> Result<Object> {
        let (
            bucket,
            CompleteMultipart {
                name,
                parts,
                description,
                condition,
            },
        ) = (self.clone(), request);
        self.uninterrupted(Box::pin(async move {
            let mut upload = bucket.upload(&name).await?;
            if let Some(version) = upload.completed_as(&description.etag) {
                return Ok(Object {
                    version,
                    description,
                    ..Object::default()
                });
            }
            let (size, etag) = (
                parts.iter().map(|it| it.size).sum(),
                description.etag.clone(),
            );
            let content = ObjectContent::Streamed(upload.join(parts).await?, Some(size));
            // The parts are about to be removed, so they must not count in addition to the file.
            let _credit = bucket.files.zone.quotas.storage.credit(size);
            let _buffers = nexus_resources::memory::reserve(size.min(JOIN_BYTES)).await?;
            let object = bucket
                .put(PutObject {
                    key: name.key,
                    content,
                    description: Arc::new(description.into()),
                    condition,
                })
                .await?;
            upload.note_completed(etag, object.version).await;
            Ok(object)
        }))
        .await
    }

    /// Deletes an upload and its parts.
    pub async fn abort_multipart(&self, name: &UploadName) -> Result<()> {
        let upload = self.upload(name).await?;
        upload.check_unfinished()?;
        upload.remove().await
    }

    async fn upload(&self, name: &UploadName) -> Result<Upload> {
        self.files
            .numbered_upload(name.id, &path::join(&self.path, &name.key))
            .await
    }

    /// Runs work to its end even if the client disconnects, so that it always cleans up.
    async fn uninterrupted<T: Send + 'static>(
        &self,
        work: BoxFuture<'static, Result<T>>,
    ) -> Result<T> {
        tokio::spawn(self.files.tenant().scope(work))
            .await
            .map_err(|why| {
                Error::unavailable("the upload was interrupted; send the request again")
                    .because(why)
                    .outcome_unknown()
            })?
    }
}
