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

#[nexus_macros::forward(self.own)]
#[async_trait]
impl ObjectStore for Followed {
    async fn put(&self, _: &ObjectKey, _: ByteStream, _: PutOptions) -> Result<PutOutcome> {
        Err(read_only())
    }

    async fn get_uncached(&self, key: &ObjectKey) -> Result<Option<Blob>> {
        self.replica.other_copy(key).await
    }

    async fn delete(&self, _: &ObjectKey) -> Result<bool> {
        Err(read_only())
    }

    async fn copy(&self, _: &ObjectKey, _: &ObjectKey, _: PutOptions) -> Result<PutOutcome> {
        Err(read_only())
    }

    async fn sync(&self) -> Result<()> {
        Ok(())
    }

    fn capabilities(&self) -> Capabilities;
    async fn get(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<Blob>;
    async fn head(&self, key: &ObjectKey) -> Result<ObjectMeta>;
    async fn local_file(&self, key: &ObjectKey) -> Result<Option<File>>;
    async fn list(
        &self,
        prefix: &str,
        after: Option<&ObjectKey>,
        limit: usize,
    ) -> Result<ObjectPage>;
}
