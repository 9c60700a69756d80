//! Uploads to Azure Blob Storage. A small body is sent in one request. A large body is sent as
//! blocks, which a final request commits as an object.

use std::num::NonZero;
use std::sync::Arc;

use azure_storage_blob::models::{
    BlockBlobClientCommitBlockListOptions, BlockBlobClientUploadOptions, BlockLookupList,
};
use bytes::Bytes;
use futures::FutureExt;
use nexus_kernel::{ByteStream, Result};
use nexus_store_api::{Condition, Parts};

use crate::container::{Change, Container, IS_FOLDER, ObjectInfo, etags, mark, marked, timestamp};
use crate::error::{FailureReason, RequestClass, RequestError};

/// The size of a block, which is also the largest body that is sent in one request.
const BLOCK_BYTES: usize = 8 << 20;

/// An object has at most 50,000 blocks:
/// <https://learn.microsoft.com/azure/storage/blobs/scalability-targets>.
pub(crate) const OBJECT_BYTES_MAX: u64 = 50_000 * BLOCK_BYTES as u64;

impl Container {
    /// Stores an object if the condition holds.
    pub(crate) async fn put(
        self: &Arc<Self>,
        name: &str,
        body: ByteStream,
        condition: &Condition,
    ) -> Result<Change> {
        let mut blocks = Parts::new(body, BLOCK_BYTES);
        let first = blocks.take().await?;
        let (key, checked) = (name.to_owned(), condition.clone());
        let container = Arc::clone(self);
        let stored = if blocks.is_done() {
            let put = async move { container.put_at_once(&key, first, &checked).await };
            self.turns.run(name, put.boxed()).await
        } else {
            let mark = mark();
            let ids = self.stage(name, &mark, first, blocks).await?;
            let commit = async move { container.commit(&key, &mark, ids, &checked).await };
            self.turns.run(name, commit.boxed()).await
        };
        stored.map_err(|failure| self.failed(failure, RequestClass::Write))
    }

    pub(crate) async fn put_at_once(
        &self,
        name: &str,
        bytes: Bytes,
        condition: &Condition,
    ) -> Result<Change, RequestError> {
        let (blob, mark) = (self.blob(name).block_blob_client(), mark());
        let (if_match, if_none_match) = etags(condition);
        let put = || {
            let options = BlockBlobClientUploadOptions {
                if_match: if_match.clone(),
                if_none_match: if_none_match.clone(),
                metadata: (*condition != Condition::None).then(|| marked(&mark)),
                partition_size: Some(NonZero::<u64>::MAX),
                ..BlockBlobClientUploadOptions::default()
            };
            blob.upload(bytes.clone().into(), Some(options))
        };
        match self.calls.send(put).await {
            Ok(stored) => Ok(Ok(ObjectInfo {
                name: name.to_owned(),
                size: bytes.len() as u64,
                modified: timestamp(stored.last_modified),
                etag: stored.etag.map(String::from).unwrap_or_default(),
                metadata: marked(&mark),
            })),
            Err(failure) => self.resolve_outcome(name, &mark, condition, failure).await,
        }
    }

    /// Stores a folder marker, unless an object with that name exists.
    pub(crate) async fn mark_folder(self: &Arc<Self>, name: &str) -> Result<()> {
        let blob = self.blob(name).block_blob_client();
        let calls = self.calls;
        let mark = async move {
            let put = || {
                let options = BlockBlobClientUploadOptions {
                    if_none_match: Some("*".into()),
                    metadata: Some([(IS_FOLDER.to_owned(), "true".to_owned())].into()),
                    ..BlockBlobClientUploadOptions::default()
                };
                blob.upload(Bytes::new().into(), Some(options))
            };
            calls.ask(put).await
        };
        match self.turns.run(name, mark.boxed()).await {
            Err(failure) if failure.reason != FailureReason::Precondition => {
                Err(self.failed(failure, RequestClass::Write))
            }
            _ => Ok(()),
        }
    }

    /// Uploads the blocks of a body. The service discards uncommitted blocks after a week.
    async fn stage(
        &self,
        name: &str,
        mark: &str,
        first: Bytes,
        mut blocks: Parts,
    ) -> Result<Vec<Vec<u8>>> {
        let blob = self.blob(name).block_blob_client();
        let (mut ids, mut block) = (Vec::new(), first);
        loop {
            // All block ids of an object must have the same length. The token distinguishes
            // concurrent uploads.
            let id = format!("{mark}-{:05}", ids.len()).into_bytes();
            let stage = || blob.stage_block(&id, block.len() as u64, block.clone().into(), None);
            let staged = self.calls.send(stage).await;
            // Uncommitted blocks are invisible, so this failure is known to have changed nothing.
            staged.map_err(|failure| self.failed(failure, RequestClass::Read))?;
            ids.push(id);
            if blocks.is_done() {
                return Ok(ids);
            }
            block = blocks.take().await?;
        }
    }

    async fn commit(
        &self,
        name: &str,
        mark: &str,
        ids: Vec<Vec<u8>>,
        condition: &Condition,
    ) -> Result<Change, RequestError> {
        let blob = self.blob(name).block_blob_client();
        let (if_match, if_none_match) = etags(condition);
        let commit = async || {
            let blocks = BlockLookupList {
                latest: Some(ids.clone()),
                ..BlockLookupList::default()
            };
            let options = BlockBlobClientCommitBlockListOptions {
                if_match: if_match.clone(),
                if_none_match: if_none_match.clone(),
                metadata: Some(marked(mark)),
                ..BlockBlobClientCommitBlockListOptions::default()
            };
            blob.commit_block_list(blocks.try_into()?, Some(options))
                .await
        };
        if let Err(failure) = self.calls.ask(commit).await {
            return self.resolve_outcome(name, mark, condition, failure).await;
        }
        // The response does not include the size, and one more request is cheap compared with the
        // upload.
        self.head(name)
            .await?
            .map(Ok)
            .ok_or_else(RequestError::silence)
    }
}
