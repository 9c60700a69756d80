//! Finds an intact copy of each blob, checks that contents are complete, and counts references.

use std::cell::Cell;
use std::ffi::OsStr;
use std::fs::File;
use std::io::ErrorKind;
use std::ops::Range;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::Path;

use bytes::{Buf, Bytes};
use nexus_kernel::{Durability, Error, Kind, ObjectStore, PutMode, PutOptions, Result};
use nexus_tree::content::{Delta, blob_key, collect};
use nexus_tree::etag::Etag;
use nexus_tree::keys;
use nexus_tree::records::{InodeRecord, ManifestPage, place};
use nexus_tree::types::FileKind;

use crate::scratch::{Note, prefix};
use crate::work::Work;

/// A larger file is not a blob, because no chunk is that large.
const BLOB_BYTES_MAX: u64 = 64 << 20;

pub(crate) struct Contents<'a, 'w> {
    pub work: &'a Work<'w>,
    pub target: &'a dyn ObjectStore,
    /// The number of blobs that only a backup had.
    pub from_backups: Cell<u64>,
}

impl<'a, 'w> Contents<'a, 'w> {
    /// Notes where the damaged folder has copies of blobs.
    pub(crate) fn find(work: &'a Work<'w>, target: &'a dyn ObjectStore) -> Result<Self> {
        let mut number = 0_u64;
        work.repair.damaged.blobs(&mut |name, file, range| {
            let etag = match name {
                // A bucket's cache appends a number to the name.
                Some(name) => name.split('.').next().and_then(|name| name.parse().ok()),
                None => read_file(file, range.clone())?.map(|stored| {
                    let content = nexus_compression::decompress(&stored).unwrap_or(stored);
                    Etag::of(work.hash, &content)
                }),
            };
            let Some(etag) = etag else { return Ok(()) };
            number += 1;
            let key = Note::Copy.key(&[&etag.to_bytes()[..], &number.to_be_bytes()].concat());
            let [start, end] = [range.start, range.end].map(u64::to_be_bytes);
            work.rows.put(
                &key,
                &[&start, &end, file.as_os_str().as_bytes()].concat(),
                work.now,
            )
        })?;
        Ok(Self {
            work,
            target,
            from_backups: Cell::default(),
        })
    }

    /// Returns whether an inode's content is complete. If so, the target has all its blobs.
    pub(crate) async fn is_readable(&self, record: &InodeRecord) -> Result<bool> {
        Ok(match (record.file_kind(), record.stored_content()?) {
            (FileKind::Directory, _) => true,
            (FileKind::Symlink, _) => !record.inline.is_empty(),
            (FileKind::File, None) => !record.etag.is_empty(),
            (FileKind::File, Some(etag)) => {
                let size = self.check(etag, record.place).await?;
                size.is_some_and(|size| size == record.size || record.place == place::DELTA)
            }
        })
    }

    /// Copies a blob, or those of a manifest or delta. Returns the size of the content, or of a
    /// delta's base, unless a part is lost.
    pub(crate) async fn check(&self, etag: Etag, place: u32) -> Result<Option<u64>> {
        let key = Note::Checked.key(&keys::content_references(&etag, place));
        if let Some(known) = self.work.rows.get(&key)? {
            return Ok(known.bytes.first_chunk().copied().map(u64::from_be_bytes));
        }
        let size = match place {
            place::CHUNKS => Box::pin(self.check_manifest(etag)).await?,
            place::DELTA => Box::pin(self.check_delta(etag)).await?,
            _ => Box::pin(self.copy_blob(etag)).await?,
        };
        let known = size.map(u64::to_be_bytes);
        self.work
            .rows
            .put(&key, known.as_slice().as_flattened(), self.work.now)?;
        Ok(size)
    }

    async fn check_manifest(&self, etag: Etag) -> Result<Option<u64>> {
        let mut size = 0;
        for page in self.work.rows.scan(keys::manifest(&etag)) {
            let page = page?;
            if keys::last_number(&page.key) != size {
                return Ok(None);
            }
            for chunk in page.decode::<ManifestPage>()?.chunks {
                match self
                    .check(Etag::from_bytes(&chunk.etag)?, place::BLOB)
                    .await?
                {
                    Some(found) if found == u64::from(chunk.size) => size += found,
                    _ => return Ok(None),
                }
            }
        }
        Ok(Some(size).filter(|size| *size > 0))
    }

    fn delta(&self, id: Etag) -> Result<Option<Delta>> {
        let row = self.work.rows.get(&keys::delta(&id))?;
        Ok(row.and_then(|row| Delta::decode(id, row.bytes).ok()))
    }

    async fn check_delta(&self, id: Etag) -> Result<Option<u64>> {
        let Some(delta) = self.delta(id)? else {
            return Ok(None);
        };
        for blob in &delta.blobs {
            if self.check(*blob, place::BLOB).await?.is_none() {
                return Ok(None);
            }
        }
        let (parent, place) = delta.parent;
        let size = self.check(parent, place).await?;
        Ok(size.filter(|size| place == place::DELTA || *size == delta.parent_size))
    }

    async fn copy_blob(&self, etag: Etag) -> Result<Option<u64>> {
        if let Some((_, size)) = intact(etag, read_blob(self.target, etag).await?) {
            return Ok(Some(size));
        }
        let Some((stored, size)) = self.find_copy(etag).await? else {
            return Ok(None);
        };
        if stored.len() as u64 != size {
            self.work.raise_format()?;
        }
        let (mode, durability) = (PutMode::Overwrite, Durability::Relaxed);
        let (key, body) = (
            blob_key(&etag),
            Box::pin(futures::stream::iter([Ok(stored)])),
        );
        self.target
            .put(&key, body, PutOptions { mode, durability })
            .await?;
        Ok(Some(size))
    }

    async fn find_copy(&self, etag: Etag) -> Result<Option<(Bytes, u64)>> {
        for copy in self
            .work
            .rows
            .scan(prefix(&Note::Copy.key(&etag.to_bytes())))
        {
            let mut note = copy?.bytes;
            let range = note.get_u64()..note.get_u64();
            if let found @ Some(_) =
                intact(etag, read_file(OsStr::from_bytes(&note).as_ref(), range)?)
            {
                return Ok(found);
            }
        }
        if let Some(bucket) = &self.work.repair.former_bucket
            && let found @ Some(_) = intact(etag, read_blob(&**bucket, etag).await?)
        {
            return Ok(found);
        }
        let Some(backups) = self.work.repair.backups else {
            return Ok(None);
        };
        let found = backups.repository.salvage_blob(&etag.to_bytes()).await?;
        self.from_backups
            .update(|count| count + u64::from(found.is_some()));
        Ok(found.map(|blob| (blob.clone(), blob.len() as u64)))
    }

    /// Adds a reference. A manifest or delta takes its own references when it gets its first.
    pub(crate) fn count(&self, key: &[u8]) -> Result<()> {
        let (before, etag) = (self.work.number(key)?, keys::parse_references(key)?);
        self.work.set_number(key, before + 1)?;
        match (before, key[0]) {
            (0, keys::MANIFEST_TAG) => self.work.rows.each(keys::manifest(&etag), |page| {
                let mut chunks = page.decode::<ManifestPage>()?.chunks.into_iter();
                chunks
                    .try_for_each(|it| self.count(&keys::references(&Etag::from_bytes(&it.etag)?)))
            }),
            (0, keys::DELTA_COUNT_TAG) => {
                let delta = self.delta(etag)?;
                delta
                    .iter()
                    .flat_map(Delta::references)
                    .try_for_each(|key| self.count(&key))
            }
            _ => Ok(()),
        }
    }
}

/// Returns a stored blob with the size of its content, if it has the hash `etag`.
fn intact(etag: Etag, stored: Option<Bytes>) -> Option<(Bytes, u64)> {
    let matches = |bytes: &[u8]| Etag::of(etag.algorithm, bytes) == etag;
    let content = nexus_compression::content_of(stored.clone()?, matches)?;
    Some((stored?, content.len() as u64))
}

async fn read_blob(store: &dyn ObjectStore, etag: Etag) -> Result<Option<Bytes>> {
    let read = async {
        let blob = store.get(&blob_key(&etag), None).await?;
        collect(blob.body, blob.meta.size.min(BLOB_BYTES_MAX) as usize).await
    };
    match read.await {
        Err(error) if matches!(error.kind(), Kind::NotFound | Kind::Corrupt) => Ok(None),
        read => read.map(Some),
    }
}

fn read_file(file: &Path, range: Range<u64>) -> Result<Option<Bytes>> {
    if range.end - range.start > BLOB_BYTES_MAX {
        return Ok(None);
    }
    let mut bytes = vec![0; (range.end - range.start) as usize];
    match File::open(file).and_then(|file| file.read_exact_at(&mut bytes, range.start)) {
        Ok(()) => Ok(Some(bytes.into())),
        Err(cause) if cause.kind() == ErrorKind::PermissionDenied => {
            let message = "this user may not read a blob; run the repair as the node's user";
            Err(Error::denied(message).with("file", file.display()))
        }
        Err(cause) => {
            tracing::warn!(%cause, ?file, "a blob cannot be read");
            Ok(None)
        }
    }
}
