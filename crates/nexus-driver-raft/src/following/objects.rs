//! A follower's read-only object store, which reads the local blobs.

use std::fs::File;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{
    Blob, ByteStream, Capabilities, ObjectKey, ObjectMeta, ObjectPage, ObjectStore, PutOptions,
    PutOutcome, Result,
};

use super::read_only;
use crate::replica::Replica;

pub(super) struct Followed {
    pub(super) replica: Replica,
    pub(super) own: Arc<dyn ObjectStore>,
}

#[async_trait]
impl ObjectStore for Followed {
    fn capabilities(&self) -> Capabilities {
        self.own.capabilities()
    }

    async fn put(&self, _: &ObjectKey, _: ByteStream, _: PutOptions) -> Result<PutOutcome> {
        Err(read_only())
    }

    async fn get(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<Blob> {
        self.own.get(key, range).await
    }

    async fn get_uncached(&self, key: &ObjectKey) -> Result<Option<Blob>> {
        self.replica.other_copy(key).await
    }

    async fn head(&self, key: &ObjectKey) -> Result<ObjectMeta> {
        self.own.head(key).await
    }

    async fn local_file(&self, key: &ObjectKey) -> Result<Option<File>> {
        self.own.local_file(key).await
    }

    async fn delete(&self, _: &ObjectKey) -> Result<bool> {
        Err(read_only())
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&ObjectKey>,
        limit: usize,
    ) -> Result<ObjectPage> {
        self.own.list(prefix, after, limit).await
    }

    async fn copy(&self, _: &ObjectKey, _: &ObjectKey, _: PutOptions) -> Result<PutOutcome> {
        Err(read_only())
    }

    async fn sync(&self) -> Result<()> {
        Ok(())
    }
}
