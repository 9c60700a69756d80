//! Bringing an archive into stores that hold nothing.

use bytes::Bytes;
use nexus_archive::{BlobName, Block, ChainHash, Header, Progress, Reader};
use nexus_kernel::{
    Durability, Entry, Error, Kind, Metastore, ObjectStore, PutMode, PutOptions, PutOutcome,
    RestoreStep, Restoring, Result, Revision, Timestamp,
};
use prost::Message;
use tokio::io::AsyncRead;

use super::rows::ZoneRows;
use crate::content::{blob_key, collect};
use crate::etag::Etag;
use crate::records::encode;
use crate::tree::Stores;
use crate::zone::Zone;

/// Bytes of blobs after which what was stored becomes durable and is noted.
const NOTE_EVERY: u64 = 64 << 20;

/// The least number of revisions that a restore skips.
const REVISIONS_SKIPPED: u64 = 1_000_000_000;
/// It skips one more for each such time since the archive was made: longer than a commit takes on average.
const NANOS_PER_REVISION: u64 = 100_000;

/// What was imported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Imported {
    /// What the archive is of.
    pub header: Header,
    /// How much there was of it.
    pub progress: Progress,
    /// How much of it an earlier import had brought in already.
    pub resumed_after_bytes: u64,
    /// Blobs that the archive lists as missing. The files that use them cannot be read.
    pub missing_blobs: u64,
}

impl Zone {
    /// Brings an archive into stores that were never used, or goes on with it where an earlier
    /// import stopped. The zone can be opened once this has succeeded, and not before: until then
    /// the metastore refuses everything else. The archive is read from its beginning each time;
    /// what is there already is checked against it and not written again. `watch` is told after
    /// each block how far it is.
    ///
    /// # Errors
    ///
    /// `Conflict` for stores that are in use already or hold a part of another archive, `Corrupt`
    /// for an archive that is cut short, was changed or holds what no zone has, `Unsupported` for
    /// one of a newer version; whatever the stores answer. After all of these but the first an
    /// import may go on with a good archive, or [`abandon_import`](Self::abandon_import).
    pub async fn import(
        stores: &Stores,
        archive: impl AsyncRead + Unpin,
        watch: impl FnMut(&Header, &Progress),
    ) -> Result<Imported> {
        import(stores, archive, None, watch).await
    }

    /// As [`import`](Self::import), for a zone that went on after the archive was made. Its clients may hold
    /// later revisions as cursors and fencing tokens, so new commits must not get those again. This skips a
    /// billion revisions, and more the older the archive is `now`, so that a second restore lands beyond the first.
    ///
    /// # Errors
    ///
    /// As [`import`](Self::import).
    pub async fn import_skipping_ahead(
        stores: &Stores,
        archive: impl AsyncRead + Unpin,
        now: Timestamp,
        watch: impl FnMut(&Header, &Progress),
    ) -> Result<Imported> {
        import(stores, archive, Some(now), watch).await
    }

    /// Removes what an import has brought in that has not ended, so that another archive may be
    /// imported. Blobs stay behind; the next zone's garbage collection takes them.
    ///
    /// # Errors
    ///
    /// `Conflict` when no import has begun.
    pub async fn abandon_import(stores: &Stores) -> Result<()> {
        stores.metastore.restore(RestoreStep::Abandon).await
    }
}

async fn import(
    stores: &Stores,
    archive: impl AsyncRead + Unpin,
    skip_until: Option<Timestamp>,
    mut watch: impl FnMut(&Header, &Progress),
) -> Result<Imported> {
    let mut reader = Reader::begin(archive).await?;
    let header = reader.header().clone();
    let revision = skip_until.map_or(Ok(header.revision()), |now| skipped(&header, now))?;
    let mut import = Import::begin(stores, &header, revision, reader.progress()).await?;
    import.check_note(reader.progress())?;
    let mut missing_blobs = 0;
    while let Some(block) = reader.next().await? {
        missing_blobs += reader.missing().len() as u64;
        import.take(block, reader.progress()).await?;
        watch(&header, reader.progress());
    }
    Ok(Imported {
        header,
        progress: *reader.progress(),
        resumed_after_bytes: import.noted.bytes,
        missing_blobs,
    })
}

/// The revision at which a zone resumes that is restored `now`.
fn skipped(header: &Header, now: Timestamp) -> Result<Revision> {
    let age = u64::try_from(now.0.saturating_sub(header.created_ns)).unwrap_or(0);
    let skip = REVISIONS_SKIPPED + age / NANOS_PER_REVISION;
    let revision = header.revision_number.checked_add(skip).map(Revision);
    revision.ok_or_else(|| {
        Error::corrupt("the archive has a revision that no zone reaches; export the zone again")
    })
}

/// How far an import has come, as its metastore remembers it.
#[derive(Clone, PartialEq, Message)]
struct Note {
    #[prost(uint64, tag = "1")]
    blocks: u64,
    #[prost(uint64, tag = "2")]
    bytes: u64,
    #[prost(bytes = "bytes", tag = "3")]
    chain: Bytes,
    /// That of the archive. Versions that skipped no revisions did not note it.
    #[prost(uint64, optional, tag = "4")]
    revision: Option<u64>,
}

impl Note {
    fn of(progress: &Progress) -> Self {
        Self {
            blocks: progress.blocks,
            bytes: progress.bytes,
            chain: Bytes::copy_from_slice(progress.chain.as_bytes()),
            revision: Some(progress.revision.0),
        }
    }
}

struct Import<'a> {
    metastore: &'a dyn Metastore,
    objects: &'a dyn ObjectStore,
    rows: ZoneRows,
    /// What was brought in before this import went on.
    noted: Note,
    /// Bytes of blobs that nothing says are durable.
    unsynced: u64,
}

impl<'a> Import<'a> {
    async fn begin(
        stores: &'a Stores,
        header: &Header,
        revision: Revision,
        at: &Progress,
    ) -> Result<Self> {
        let metastore = &*stores.metastore;
        let noted = match metastore.restoring().await? {
            Some(begun) => go_on(&begun, header.revision())?,
            None => {
                let note = Note::of(at);
                let begin = RestoreStep::Begin {
                    revision,
                    note: encode(&note),
                };
                metastore.restore(begin).await?;
                note
            }
        };
        Ok(Self {
            metastore,
            objects: &*stores.objects,
            rows: ZoneRows::new(header)?,
            noted,
            unsynced: 0,
        })
    }

    /// Whether what was brought in before is the beginning of this archive.
    fn check_note(&self, at: &Progress) -> Result<()> {
        let is_there = at.blocks == self.noted.blocks;
        if is_there && ChainHash::new(&self.noted.chain)? != at.chain {
            return Err(another_archive());
        }
        Ok(())
    }

    async fn take(&mut self, block: Block, at: &Progress) -> Result<()> {
        self.check_note(at)?;
        let is_new = at.blocks > self.noted.blocks;
        match block {
            Block::Rows(rows) => {
                rows.iter().try_for_each(|row| self.rows.check(row))?;
                if is_new {
                    self.store_rows(rows, at).await?;
                }
                Ok(())
            }
            Block::RowsEnd(_) => self.rows.check_all(),
            Block::Blobs(blobs) if is_new => self.store_blobs(blobs, at).await,
            Block::Blobs(blobs) => self.check_blobs(&blobs).await,
            // What is noted is never the end: this archive is shorter than the one it was of.
            Block::End(_) if !is_new => Err(another_archive()),
            Block::End(_) => {
                self.objects.sync().await?;
                self.metastore.restore(RestoreStep::Finish).await
            }
        }
    }

    async fn store_rows(&self, rows: Vec<Entry>, at: &Progress) -> Result<()> {
        let note = encode(&Note::of(at));
        self.metastore
            .restore(RestoreStep::Rows { rows, note })
            .await
    }

    async fn store_blobs(&mut self, blobs: Vec<(BlobName, Bytes)>, at: &Progress) -> Result<()> {
        for (name, bytes) in blobs {
            self.unsynced += bytes.len() as u64;
            self.store_blob(name, bytes).await?;
        }
        if self.unsynced >= NOTE_EVERY {
            self.objects.sync().await?;
            self.store_rows(Vec::new(), at).await?;
            self.unsynced = 0;
        }
        Ok(())
    }

    async fn store_blob(&self, name: BlobName, bytes: Bytes) -> Result<()> {
        let key = blob_key(&Etag::from_bytes(name.as_bytes())?);
        let options = PutOptions {
            mode: PutMode::IfAbsent,
            durability: Durability::Relaxed,
        };
        let body = Box::pin(futures::stream::once(async { Ok(bytes) }));
        match self.objects.put(&key, body, options).await? {
            PutOutcome::Stored { .. } => Ok(()),
            PutOutcome::AlreadyExists => {
                let blob = self.objects.get(&key, None).await?;
                let size = usize::try_from(blob.meta.size).unwrap_or(usize::MAX);
                let there = collect(blob.body, size).await?;
                if name.is_of(&there) {
                    return Ok(());
                }
                Err(damaged_blob(name))
            }
        }
    }

    /// What an earlier import stored is still there. Whether it is good is for `nexus verify`.
    async fn check_blobs(&self, blobs: &[(BlobName, Bytes)]) -> Result<()> {
        for (name, bytes) in blobs {
            let key = blob_key(&Etag::from_bytes(name.as_bytes())?);
            match self.objects.head(&key).await {
                Ok(there) if there.size == bytes.len() as u64 => {}
                Err(error) if error.kind() != Kind::NotFound => return Err(error),
                Ok(_) | Err(_) => return Err(damaged_blob(*name)),
            }
        }
        Ok(())
    }
}

fn go_on(begun: &Restoring, revision: Revision) -> Result<Note> {
    let note = Note::decode(begun.note.clone()).map_err(|_| another_archive())?;
    if note.revision.map_or(begun.revision, Revision) != revision {
        return Err(another_archive());
    }
    Ok(note)
}

fn another_archive() -> Error {
    Error::conflict(
        "a part of another archive is in these stores; go on with that one, or abandon it and begin anew",
    )
}

fn damaged_blob(name: BlobName) -> Error {
    Error::corrupt("the object store holds a damaged content; empty it, and begin the import anew")
        .with("content", name)
}
