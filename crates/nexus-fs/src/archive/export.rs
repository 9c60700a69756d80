//! Exports a zone to an archive while the zone is in use.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
pub use nexus_api::ExportOptions;
use nexus_archive::{
    BLOCK_BYTES, BlobName, HashAlgorithm as ArchiveHash, Header, Progress, Writer, blob_named_by,
};
use nexus_kernel::{ByteStream, Entry, Error, KeyRange, Kind, MetastoreSnapshot, Result, Scan};
use nexus_macros::compile_once;
use nexus_resources::cpu::offload;
use nexus_resources::memory::{self, Reservation};
use nexus_tree::prepared::is_prepared_row;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio::time::timeout;

use super::{PAGE, STALLED_MAX};
use crate::caller::{ContentRead, ReadKind};
use crate::cleanup::maintenance::{DAMAGED_MAX, DamageSearch};
use crate::cleanup::manifests::is_zero;
use crate::content::Pinned;
use crate::etag::{Etag, HashAlgorithm};
use crate::files::uploads::is_upload_row;
use crate::keys;
use crate::session::Session;
use crate::types::At;
use crate::types::Ino;
use crate::view::next_key;

/// The maximum number of concurrent exports of one zone. Each export holds a metastore snapshot.
pub const EXPORTS_MAX: usize = 2;

/// The number of finished blocks that are buffered for the consumer.
const READY_MAX: usize = 2;
/// The number of blobs that are read ahead.
const READ_AHEAD: usize = 3;
/// The memory for those blocks and blobs.
const WORKING_BYTES: u64 = 16 << 20;

/// A state of a zone that can be exported later. No blob is garbage-collected while it exists.
pub struct HeldState {
    snapshot: Option<Arc<dyn MetastoreSnapshot>>,
    _pinned: Pinned,
}

#[compile_once]
impl Session {
    /// Does the slow part of [`capture_state`](Self::capture_state) in advance.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` if the caller may not administer the whole zone.
    pub async fn prepare_state(&self) -> Result<HeldState> {
        self.caller.administer().await?;
        Ok(HeldState {
            snapshot: None,
            _pinned: self.zone.content.pins.pin_all().await,
        })
    }

    /// Fixes the zone's current state as the one that `state` holds.
    ///
    /// # Errors
    ///
    /// Any error from the metastore.
    pub async fn capture_state(&self, mut state: HeldState) -> Result<HeldState> {
        state.snapshot = Some(self.settled_snapshot().await?);
        Ok(state)
    }

    async fn settled_snapshot(&self) -> Result<Arc<dyn MetastoreSnapshot>> {
        self.zone.prepared.admit_read_of_all().await?;
        self.zone.metastore.snapshot().await
    }

    /// Returns a stream with an archive of the zone's current state. The zone stays in use. No
    /// exported blob is garbage-collected until the stream ends or is dropped. The stream ends with
    /// an error if it is not read for five minutes.
    ///
    /// A lost or damaged blob does not fail the export. The archive lists the blob as
    /// [missing](nexus_archive::Reader::missing), together with the files that use it.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` if the caller may not administer the whole zone, `LimitExceeded` if
    /// [`EXPORTS_MAX`] other exports are running, and any error from the stores.
    pub async fn export_zone(&self, options: ExportOptions) -> Result<ByteStream> {
        self.export_state(options, None).await
    }

    /// Like [`export_zone`](Self::export_zone), but exports `state` if one has been captured.
    ///
    /// # Errors
    ///
    /// The same as `export_zone`.
    pub async fn export_state(
        &self,
        options: ExportOptions,
        state: Option<HeldState>,
    ) -> Result<ByteStream> {
        let mut held = self.hold_content().await?;
        let snapshot = match state.and_then(|state| state.snapshot) {
            Some(snapshot) => snapshot,
            None => self.settled_snapshot().await?,
        };
        let housekeeping = self.zone.housekeeping.get().cloned();
        held.exporting = housekeeping.map(|it| it.exporting(snapshot.revision()));
        let header = self.header(&*snapshot, options);
        let (writer, first) = Writer::begin(&header)?;
        Ok(self.produce(held, writer, move |mut export| async move {
            export.send(first).await?;
            export.rows(&*snapshot, options).await?;
            export.named_blobs(&*snapshot).await?;
            export.finish().await
        }))
    }

    /// Resumes an export that was interrupted after its last row, and returns the rest of the
    /// archive. `blobs` names, in order, the blobs that the archive still lacks. No state of the
    /// original export is needed, so an export can also be resumed after a restart.
    ///
    /// # Errors
    ///
    /// The same as [`export_zone`](Self::export_zone). Also `InvalidArgument` if the archive lacks
    /// some of its rows, and `Conflict` if a blob has been garbage-collected since the export
    /// began.
    pub async fn export_rest(
        &self,
        progress: Progress,
        blobs: BoxStream<'static, Result<Vec<BlobName>>>,
    ) -> Result<ByteStream> {
        let held = self.hold_content().await?;
        let writer = Writer::resume(progress)?;
        Ok(self.produce(held, writer, move |mut export| async move {
            let names = blobs
                .map_ok(|names| stream::iter(names).map(Ok))
                .try_flatten();
            export.blobs(names.boxed()).await?;
            export.finish().await
        }))
    }

    async fn hold_content(&self) -> Result<Held> {
        self.caller.administer().await?;
        let everything = ContentRead::of_tree(ReadKind::Export, "/", &[Ino::ROOT.0]);
        self.caller.admit_read(everything).await?;
        let place = self.zone.exports.clone().try_acquire_owned().map_err(|_| {
            Error::limit("too many exports of this zone are running; wait until one has finished")
                .with("most", EXPORTS_MAX)
        })?;
        let pinned = self.zone.content.pins.pin_all().await;
        Ok(Held {
            exporting: None,
            _place: place,
            _reserved: self.tenant().scope(memory::reserve(WORKING_BYTES)).await?,
            _pinned: pinned,
        })
    }

    fn header(&self, snapshot: &dyn MetastoreSnapshot, options: ExportOptions) -> Header {
        let hash = match self.zone.content.algorithm() {
            HashAlgorithm::Blake3 => ArchiveHash::Blake3,
            HashAlgorithm::Sha256 => ArchiveHash::Sha256,
        };
        Header {
            zone: self.caller.context.principal.zone.clone(),
            revision_number: snapshot.revision().0,
            hash: hash.into(),
            created_ns: self.zone.config.clock.now().0,
            secrets: options.secrets,
            site: self.zone.site.get().cloned(),
            program: concat!("nexus ", env!("CARGO_PKG_VERSION")).into(),
        }
    }

    /// Runs an export on its own task, a few blocks ahead of the consumer.
    fn produce<F>(
        &self,
        held: Held,
        writer: Writer,
        work: impl FnOnce(Export) -> F + Send + 'static,
    ) -> ByteStream
    where
        F: Future<Output = Result<()>> + Send + 'static,
    {
        let (out, mut blocks) = mpsc::channel(READY_MAX);
        let failures = out.clone();
        let export = Export {
            session: self.clone(),
            writer,
            out,
            missing: Vec::new(),
            _held: Arc::new(held),
        };
        let work = self.tenant().scope(offload(Box::pin(work(export))));
        tokio::spawn(async move {
            if let Err(error) = work.await {
                // A failed send means that the consumer is gone or stalled, so the error has no
                // recipient.
                let _ = timeout(STALLED_MAX, failures.send(Err(error))).await;
            }
        });
        Box::pin(stream::poll_fn(move |context| blocks.poll_recv(context)))
    }
}

/// The concurrency permit, the memory and the blob pins that an export holds until it ends.
struct Held {
    /// Declared first, so that it takes over before the pins are released.
    exporting: Option<Box<dyn Send + Sync>>,
    _place: OwnedSemaphorePermit,
    _reserved: Reservation,
    _pinned: Pinned,
}

/// A running export.
struct Export {
    session: Session,
    writer: Writer,
    out: mpsc::Sender<Result<Bytes>>,
    /// Blobs that were omitted and whose files have not been listed yet.
    missing: Vec<Etag>,
    _held: Arc<Held>,
}

impl Export {
    async fn send(&self, block: Bytes) -> Result<()> {
        self.session.caller.check_may_continue()?;
        match timeout(STALLED_MAX, self.out.send(Ok(block))).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(Error::unavailable("the client stopped reading the export")),
            Err(_) => Err(Error::unavailable(
                "the export was not read for five minutes; continue it with `nexus zones \
                 export --resume`",
            )),
        }
    }

    async fn rows(
        &mut self,
        snapshot: &dyn MetastoreSnapshot,
        options: ExportOptions,
    ) -> Result<()> {
        let mut block = BlockBuffer::default();
        let mut range = keys::everything();
        while let Some(page) = next_page(snapshot, &mut range).await? {
            for row in page {
                if (keys::is_secret(&row.key) && !options.secrets)
                    || is_upload_row(&row.key)
                    || is_prepared_row(&row.key)
                {
                    continue;
                }
                let bytes = row.key.len() + row.value.bytes.len();
                if let Some(rows) = block.add(row, bytes) {
                    let block = self.writer.rows(rows)?;
                    self.send(block).await?;
                }
            }
        }
        if let Some(rows) = block.rest() {
            let block = self.writer.rows(rows)?;
            self.send(block).await?;
        }
        let end = self.writer.rows_end()?;
        self.send(end).await
    }

    /// Exports the blobs that the snapshot's rows refer to.
    async fn named_blobs(&mut self, snapshot: &dyn MetastoreSnapshot) -> Result<()> {
        let mut range = keys::all_references();
        while let Some(page) = next_page(snapshot, &mut range).await? {
            let names: Vec<_> = page
                .iter()
                .filter_map(|row| blob_named_by(row).transpose())
                .collect();
            self.blobs(stream::iter(names).boxed()).await?;
        }
        Ok(())
    }

    async fn blobs(&mut self, names: BoxStream<'_, Result<BlobName>>) -> Result<()> {
        let session = self.session.clone();
        let read = |name: BlobName| {
            let session = session.clone();
            async move { Ok((name, session.blob_to_export(name).await?)) }
        };
        let mut blobs = names.map_ok(read).try_buffered(READ_AHEAD);
        let mut block = BlockBuffer::default();
        while let Some((name, bytes)) = blobs.try_next().await? {
            if let Some(bytes) = bytes {
                let len = bytes.len();
                self.send_blobs(block.add((name, bytes), len)).await?;
            } else {
                self.send_blobs(block.rest()).await?;
                self.leave_out(name).await?;
            }
        }
        self.send_blobs(block.rest()).await
    }

    async fn send_blobs(&mut self, blobs: Option<Vec<(BlobName, Bytes)>>) -> Result<()> {
        let Some(blobs) = blobs else {
            return Ok(());
        };
        let block = self.writer.blobs(blobs)?;
        self.send(block).await
    }

    async fn leave_out(&mut self, name: BlobName) -> Result<()> {
        let block = self.writer.missing(vec![name])?;
        self.send(block).await?;
        self.missing.push(Etag::from_bytes(name.as_bytes())?);
        if self.missing.len() >= DAMAGED_MAX {
            self.list_damaged_files().await?;
        }
        Ok(())
    }

    async fn list_damaged_files(&mut self) -> Result<()> {
        let session = self.session.clone();
        let mut search = DamageSearch::new(&session.zone, std::mem::take(&mut self.missing));
        while let Some(files) = search.next().await? {
            if !files.is_empty() {
                let files = files.into_iter().map(|(file, _)| file).collect();
                let block = self.writer.damaged_files(files)?;
                self.send(block).await?;
            }
        }
        Ok(())
    }

    async fn finish(mut self) -> Result<()> {
        self.list_damaged_files().await?;
        let last = self.writer.finish()?;
        self.session.caller.check_may_continue()?;
        // A failed send means that the consumer is gone or stalled, so there is nothing to report.
        let _ = timeout(STALLED_MAX, self.out.send(Ok(last))).await;
        Ok(())
    }
}

impl Session {
    /// Reads a blob, or returns `None` if the blob is damaged or lost.
    async fn blob_to_export(&self, name: BlobName) -> Result<Option<Bytes>> {
        let etag = Etag::from_bytes(name.as_bytes())?;
        let damage = match self.zone.content.read_blob(&etag).await {
            Err(error) if matches!(error.kind(), Kind::Corrupt | Kind::NotFound) => error,
            read => return read.map(Some),
        };
        let view = self.zone.view(At::Latest).await?;
        let count = view.get(&keys::references(&etag)).await?;
        if count.is_none_or(|count| is_zero(&count)) {
            return Err(Error::conflict(
                "a blob that the archive needs was garbage-collected after the export \
                 began; export the zone again",
            )
            .with("content", etag));
        }
        tracing::error!(%damage, "the export skipped a damaged blob; run `nexus verify` to list the affected files");
        Ok(None)
    }
}

/// The items collected for the next block.
struct BlockBuffer<T> {
    items: Vec<T>,
    bytes: usize,
}

impl<T> Default for BlockBuffer<T> {
    fn default() -> Self {
        Self {
            items: Vec::new(),
            bytes: 0,
        }
    }
}

impl<T> BlockBuffer<T> {
    /// Adds an item, and returns the collected items once they fill a block.
    fn add(&mut self, item: T, bytes: usize) -> Option<Vec<T>> {
        self.items.push(item);
        self.bytes += bytes;
        if self.bytes < BLOCK_BYTES {
            return None;
        }
        self.rest()
    }

    fn rest(&mut self) -> Option<Vec<T>> {
        self.bytes = 0;
        let items = std::mem::take(&mut self.items);
        (!items.is_empty()).then_some(items)
    }
}

/// Returns the next page of rows and advances `range` past it, or `None` at the end of the range.
async fn next_page(
    snapshot: &dyn MetastoreSnapshot,
    range: &mut KeyRange,
) -> Result<Option<Vec<Entry>>> {
    let page = snapshot.scan(Scan::forward(range.clone(), PAGE)).await?;
    let Some(last) = page.entries.last() else {
        return Ok(None);
    };
    range.start = next_key(&last.key);
    Ok(Some(page.entries))
}
