//! Reads the contents that only an attached store has, and checks their lengths.
//!
//! A file gets its size from a listing, which can be wrong. The first read then fails and corrects
//! the size, so that no reader takes a part of the content for the whole.

use std::ops::Range;

use async_trait::async_trait;
use bytes::Bytes;
use futures::{TryStreamExt, stream};
use nexus_kernel::{ByteStream, Durability, Error, Kind, Result};
use nexus_store_api::{ExternalBlob, ExternalObject};

use super::health::Reading;
use super::import::correct_size;
use super::registry::{AttachedStore, AttachedStores, without_write_through};
use crate::caller::Caller;
use crate::files::read::LISTED_SIZE;
use crate::records::{ExternalRecord, InodeRecord, place};
use crate::steps::{CustomStep, Step};
use crate::tx::Tx;
use crate::types::At;

impl AttachedStores {
    pub(super) async fn read_object(
        &self,
        file: &InodeRecord,
        object: &ExternalRecord,
        range: Range<u64>,
    ) -> Result<ByteStream> {
        let mount = self.mount_of(object.mount)?;
        let mut opened = self.open_object(&mount, file, object, &range).await;
        // The store works now, so its credential may have been repaired just after the refusal.
        if matches!(&opened, Err(error) if error.kind() == Kind::PermissionDenied) {
            opened = self.open_object(&mount, file, object, &range).await;
        }
        let failure = match opened {
            Ok(blob) if blob.object.size == file.size => {
                mount.note_success();
                return Ok(exactly(blob.body, range.end - range.start));
            }
            Ok(blob) => Box::pin(self.wrong_size(&mount, file, blob.object)).await,
            Err(error) if matches!(error.kind(), Kind::Conflict | Kind::NotFound) => {
                self.invalidate_for(object);
                Error::not_found(
                    "the file was changed externally in its attached store, and the zone has no \
                     copy of this version; list its directory again, and read the current one",
                )
                .because(error)
            }
            Err(error) => return Err(error),
        };
        Err(failure
            .with("store", &mount.kept.store)
            .with("key", object.key.escape_debug()))
    }

    async fn open_object(
        &self,
        mount: &AttachedStore,
        file: &InodeRecord,
        object: &ExternalRecord,
        range: &Range<u64>,
    ) -> Result<ExternalBlob> {
        let get = async {
            let (store, etag) = (self.store(mount).await?, Some(object.etag.as_str()));
            match store.get(&object.key, Some(range.clone()), etag).await {
                // The range may begin beyond the real end.
                Err(error) if error.kind() == Kind::InvalidArgument => {
                    let empty = store.get(&object.key, Some(0..0), etag).await?;
                    let is_other_size = empty.object.size != file.size;
                    is_other_size.then_some(empty).ok_or(error)
                }
                opened => opened,
            }
        };
        self.checked(mount, Reading::Content, get.await).await
    }

    /// Gives a file its real size, and returns the error for the read that assumed another.
    async fn wrong_size(
        &self,
        mount: &AttachedStore,
        file: &InodeRecord,
        real: ExternalObject,
    ) -> Error {
        // After `NotFound` a sync tool would delete its copy, and after `Unavailable` a client would
        // ask for the same range again.
        let error = Error::conflict(
            "the attached store listed a wrong size for the file; open its latest version again",
        )
        .with(LISTED_SIZE, file.size)
        .with("size", real.size);
        let corrected =
            async { correct_size(&self.caller(mount)?, mount.number, file, real).await };
        match without_write_through(corrected).await {
            Ok(()) => error,
            Err(failure) => error.because(failure),
        }
    }

    /// Copies a content into the zone if only an attached store has it.
    pub(super) async fn read_into_zone(&self, ino: u64, record: &InodeRecord) -> Result<()> {
        let Some(object) = record.external_content() else {
            return Ok(());
        };
        let caller = self.caller(&*self.mount_of(object.mount)?)?;
        without_write_through(Box::pin(async {
            let error = match read_content(&caller, ino, record).await {
                Err(error) if error.fact(LISTED_SIZE).is_some() => error,
                read => return read,
            };
            let view = caller.tree.view(At::Latest).await?;
            let corrected = view.inode(ino).await?.ok_or(error)?;
            read_content(&caller, ino, &corrected.record).await
        }))
        .await
    }
}

/// Fails unless a body has `length` bytes. The last piece is held back until the body has ended,
/// because a reader that has all the bytes it expects would miss the error.
fn exactly(body: ByteStream, length: u64) -> ByteStream {
    let wrong = || {
        Error::unavailable(
            "the attached store sent more or fewer bytes than it announced; read the file again",
        )
    };
    let next = move |(mut body, left): (ByteStream, u64)| async move {
        if left == 0 {
            return Ok(None);
        }
        let piece = body.try_next().await?.ok_or_else(wrong)?;
        let left = left.checked_sub(piece.len() as u64).ok_or_else(wrong)?;
        while left == 0
            && let Some(more) = body.try_next().await?
        {
            if !more.is_empty() {
                return Err(wrong());
            }
        }
        Ok(Some((piece, (body, left))))
    };
    Box::pin(stream::try_unfold((body, length), next))
}

/// Copies a store's content into the zone without creating a new version of the file.
async fn read_content(caller: &Caller, ino: u64, record: &InodeRecord) -> Result<()> {
    let content = &caller.tree.content;
    let body = content.stream(record, 0..record.size).await?;
    let stored = content.store_stream(body, Durability::Sync).await?;
    let shown_as = record.etag.clone();
    let step = Step::Custom(Box::new(CopyContent {
        ino,
        stored,
        shown_as,
    }));
    caller.run_all(&[step], Durability::Relaxed).await.map(drop)
}

struct CopyContent {
    ino: u64,
    stored: crate::content::Stored,
    shown_as: Bytes,
}

#[async_trait]
impl CustomStep for CopyContent {
    async fn apply(&self, tx: &mut Tx<'_>) -> Result<Option<u64>> {
        let mut record = tx.inode_mut(self.ino).await?.clone();
        // Do nothing if another task has already copied the content or the file has changed.
        if record.place == place::EXTERNAL && record.etag == self.shown_as {
            tx.place_content(&self.stored, &mut record).await?;
            if let Some(external) = &mut record.external {
                external.shown_as = self.shown_as.clone();
            }
            *tx.inode_mut(self.ino).await? = record;
        }
        Ok(Some(self.ino))
    }
}
