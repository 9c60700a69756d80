//! The leader's object store. Puts and deletes go through the Raft log, and reads are served from
//! the local blobs.

use std::fs::File;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{
    Blob, ByteStream, Capabilities, Error, ObjectKey, ObjectMeta, ObjectPage, ObjectStore, PutMode,
    PutOptions, PutOutcome, Result,
};
use nexus_service_api::helpers::read_body;

use tokio::time::{Instant, sleep};

use super::Leadership;
use crate::config::{ON_ALL_WITHIN, TICK};
use crate::state::Outcome;
use crate::wire::PutBlob;
use crate::wire::command::What;

/// The maximum size of a blob, which must fit in one log entry. The filesystem's blobs are at most
/// 4 MiB.
const BLOB_BYTES_MAX: usize = 32 << 20;

pub(super) struct Replicated {
    leader: Leadership,
    own: Arc<dyn ObjectStore>,
    waits_for_all: bool,
}

impl Replicated {
    pub(super) fn new(leader: Leadership, waits_for_all: bool) -> Self {
        Self {
            own: leader.replica.stores.objects(),
            leader,
            waits_for_all,
        }
    }

    /// Waits until every entry applied so far is on the disk of every voter that stores blobs.
    async fn on_all(&self) -> Result<()> {
        let (replica, begun) = (&self.leader.replica, Instant::now());
        let index = replica
            .ask(|group| Ok(group.committed().max(group.last_sent())))
            .await?;
        while let Some(late) = self.leader.lasting(
            replica
                .ask(move |group| Ok(group.data_member_without(index)))
                .await,
        )? {
            if begun.elapsed() > ON_ALL_WITHIN {
                let message = "this zone requires its file contents on all members, but one member has \
                     not stored them; start that member, or remove it";
                return Err(Error::unavailable(message).with("node", late.address));
            }
            sleep(TICK.min(begun.elapsed() / 2 + TICK / 50)).await;
        }
        Ok(())
    }
}

#[async_trait]
impl ObjectStore for Replicated {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            server_side_copy: false,
            blob_bytes_max: BLOB_BYTES_MAX as u64,
            ..self.own.capabilities()
        }
    }

    async fn put(
        &self,
        key: &ObjectKey,
        body: ByteStream,
        options: PutOptions,
    ) -> Result<PutOutcome> {
        let data = read_body(body, BLOB_BYTES_MAX).await?.ok_or_else(|| {
            Error::limit("a blob in a cluster can be at most 32 MiB; split it").with("key", key)
        })?;
        // Propose the put even if this member has the blob. The local copy may be garbage that the
        // other members have deleted.
        let if_absent = options.mode == PutMode::IfAbsent;
        self.leader.check_room()?;
        let put = PutBlob {
            key: key.to_string(),
            data,
            if_absent,
        };
        match self.leader.propose(What::PutBlob(put)).await? {
            Outcome::Put(outcome) if self.waits_for_all => self.on_all().await.map(|()| outcome),
            Outcome::Put(outcome) => Ok(outcome),
            other => unreachable!("unexpected outcome of a put: {other:?}"),
        }
    }

    async fn get(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<Blob> {
        self.leader.lasting(self.own.get(key, range).await)
    }

    async fn get_uncached(&self, key: &ObjectKey) -> Result<Option<Blob>> {
        // A site's own store may be a bucket behind a cache.
        match self.leader.lasting(self.own.get_uncached(key).await)? {
            None => self.leader.replica.other_copy(key).await,
            behind => Ok(behind),
        }
    }

    async fn head(&self, key: &ObjectKey) -> Result<ObjectMeta> {
        self.leader.lasting(self.own.head(key).await)
    }

    async fn local_file(&self, key: &ObjectKey) -> Result<Option<File>> {
        self.leader.lasting(self.own.local_file(key).await)
    }

    async fn delete(&self, key: &ObjectKey) -> Result<bool> {
        match self
            .leader
            .propose(What::DeleteBlob(key.to_string()))
            .await?
        {
            Outcome::Deleted(was_there) => Ok(was_there),
            other => unreachable!("unexpected outcome of a delete: {other:?}"),
        }
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&ObjectKey>,
        limit: usize,
    ) -> Result<ObjectPage> {
        self.leader
            .lasting(self.own.list(prefix, after, limit).await)
    }

    async fn scrub(&self) -> Result<Vec<String>> {
        self.leader.lasting(self.own.scrub().await)
    }

    /// Every acknowledged change is already durable in the Raft log.
    async fn sync(&self) -> Result<()> {
        Ok(())
    }
}
