//! Multipart uploads. They are [uploads](crate::files::uploads) with numbered parts, and share their limits,
//! expiry and commands.

use std::sync::Arc;

use futures::future::BoxFuture;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;

use super::bucket::{Bucket, check_count};
use super::description::arrived;
use super::write::check_size;
use crate::files::uploads::Upload;
use crate::path;
use crate::types::objects::{
    BeginMultipart, Body, Commit, CompleteMultipart, Condition, GetMultipart, Multipart, Object,
    ObjectContent, PARTS_MAX, Part, PutObject, PutPart, UploadName, VersionId,
};

/// The memory for reading parts ahead, and for cutting them into chunks.
const JOIN_BYTES: u64 = 24 << 20;
/// A part has only an MD5 and one other checksum.
const PART_DESCRIPTION_BYTES_MAX: usize = 256;

#[compile_once]
impl Bucket {
    /// Begins an upload.
    pub async fn begin_multipart(&self, request: BeginMultipart) -> Result<u64> {
        let BeginMultipart { key, about } = request;
        self.check_put(&key, &Condition::default(), 0).await?;
        self.files
            .begin_numbered(&path::join(&self.path, &key), about)
            .await
    }

    /// Returns an upload and some of its parts.
    pub async fn multipart(&self, request: GetMultipart) -> Result<Multipart> {
        let upload = self.upload(&request.name).await?;
        let parts = upload.numbered_parts(request.after, request.limit).await?;
        Ok(upload.to_multipart(parts))
    }

    /// Lists the caller's unfinished uploads.
    pub async fn multiparts(&self) -> Result<Vec<(UploadName, Multipart)>> {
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
            copied_from,
            body,
            description,
        } = request;
        check_size(&name.key, size)?;
        check_count("part", number.wrapping_sub(1) as usize, PARTS_MAX - 1)?;
        let total = self.upload(&name).await?.size_with(number, size).await?;
        // The storage quota already counts the earlier parts.
        let credit = self.files.zone.quotas.storage.credit(total - size);
        self.check_put(&name.key, &Condition::default(), total)
            .await?;
        drop(credit);
        let is_copy = copied_from.is_some();
        let copying = self.before_copy(copied_from, &name.key, size).await?;
        let (bucket, zone) = (self.clone(), &self.files.zone);
        let attempt = zone.inos.next(&*zone.metastore).await?;
        self.uninterrupted(Box::pin(async move {
            let stored = async {
                bucket
                    .files
                    .store_numbered(name.id, attempt, size, body.0)
                    .await?;
                let description = arrived(&description)?;
                check_count(
                    "bytes",
                    description.etag.len() + description.details.len(),
                    PART_DESCRIPTION_BYTES_MAX,
                )?;
                let part = Part {
                    number,
                    attempt,
                    size,
                    modified: bucket.files.now(),
                    description,
                };
                bucket
                    .upload(&name)
                    .await?
                    .record_part(&part, is_copy)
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
            let (part, _) = stored?;
            bucket.after_copy(copying);
            Ok(part)
        }))
        .await
    }

    /// Joins the parts, and writes the object in one commit.
    pub async fn complete_multipart(&self, request: CompleteMultipart) -> Result<Object> {
        let CompleteMultipart {
            name,
            parts,
            description,
            condition,
        } = request;
        let mut bucket = self.clone();
        self.uninterrupted(Box::pin(async move {
            let mut upload = bucket.upload(&name).await?;
            if let Some(revision) = upload.completed_as(&description.etag).await? {
                let version = if bucket.shows_versions {
                    VersionId::Revision(revision)
                } else {
                    VersionId::Null
                };
                return Ok(Object {
                    version,
                    description,
                    commit: Commit::at(revision),
                    ..Object::default()
                });
            }
            let (size, body) = upload.join(parts).await?;
            let content = ObjectContent::Streamed(Body(body), Some(size));
            bucket.files.note = Some(Arc::new(upload.completion(&description.etag)));
            // The parts are about to be removed, so they must not count in addition to the file.
            let _credit = bucket.files.zone.quotas.storage.credit(size);
            let _buffers = nexus_resources::memory::reserve(size.min(JOIN_BYTES)).await?;
            let object = bucket
                .put(PutObject {
                    key: name.key,
                    copied_from: None,
                    content,
                    description: Arc::new(description.into()),
                    condition,
                })
                .await?;
            upload.note_written().await;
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
