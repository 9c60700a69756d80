//! [`Repository`], which lists, finds and prunes the backups in one destination.

use std::collections::HashSet;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use nexus_api::quoting::shell_word;
use nexus_api::{BackupInfo, PrunedBackups};
use nexus_archive::{BlobName, blob_named_by};
use nexus_kernel::{Entry, Error, Kind, ObjectStore, Result, Timestamp};
use nexus_macros::compile_once;

use crate::bucket::Bucket;
use crate::chunks;
use crate::folder::Folder;
use crate::manifest::{ChunkName, Manifest, ZoneBackup};
use crate::names::{DATA, MANIFESTS, PARTIAL, blob_key, blob_of, manifest_id};
use crate::storage::Storage;

/// The maximum number of concurrent requests to the destination.
pub(crate) const AT_ONCE: usize = 8;

/// The backups in one folder or bucket. Cheap to clone.
#[derive(Clone)]
pub struct Repository {
    pub(crate) storage: Arc<dyn Storage>,
    /// The destination as it is displayed to users.
    pub(crate) name: String,
}

/// Returns whether a destination is the URL of a bucket rather than the path of a folder.
#[must_use]
pub fn is_url(destination: &str) -> bool {
    let scheme = destination.split_once("://");
    scheme.is_some_and(|(scheme, _)| !scheme.contains('/'))
}

/// Rejects a path that starts with `nx:`. Such a path is meant to be in a zone, but would be
/// treated as a local folder called `nx:`.
///
/// # Errors
///
/// `InvalidArgument` if the path starts with `nx:`, or still has the option `client_encryption`.
pub fn check_is_local(path: &str) -> Result<()> {
    // A misspelt option must not give an unencrypted backup.
    let (_, options) = path.split_once('?').unwrap_or_default();
    match path.starts_with("nx:") {
        true => Err(Error::invalid(
            "backups and archives cannot be stored inside a zone; use a local path \
             without nx:, or the URL of a bucket",
        )
        .with("path", path.escape_debug())),
        false if options.contains("encrypt") => Err(Error::invalid(
            "only a bucket or a backup folder can be encrypted; end its path with \
             ?client_encryption=true, or remove the option",
        )
        .with("path", path.escape_debug())),
        false => Ok(()),
    }
}

#[compile_once]
impl Repository {
    /// Returns the repository in a local folder. The first backup creates the folder.
    #[must_use]
    pub fn in_folder(path: PathBuf) -> Self {
        let path = std::path::absolute(&path).unwrap_or(path);
        Self {
            name: path.display().to_string(),
            storage: Arc::new(Folder(path)),
        }
    }

    /// Returns the repository in a bucket. `holder` identifies this node's lock, and may be `None`
    /// if nothing else writes to the bucket. The lock does not exclude callers with the same
    /// `holder`, so they must run only one backup or prune at a time.
    #[must_use]
    pub fn in_bucket(store: Arc<dyn ObjectStore>, name: String, holder: Option<&str>) -> Self {
        let holder = holder.map(|holder| blake3::hash(holder.as_bytes()).to_hex()[..16].to_owned());
        Self {
            storage: Arc::new(Bucket { store, holder }),
            name,
        }
    }

    /// Lists all backups, oldest first. A backup with a damaged manifest is listed with only its
    /// number and the error.
    ///
    /// # Errors
    ///
    /// Fails if the destination cannot be read.
    pub async fn list(&self) -> Result<Vec<BackupInfo>> {
        let mut all = Vec::new();
        for (id, key) in self.manifest_keys().await? {
            all.push(match self.manifest(&key).await {
                Ok(manifest) => self.info(&manifest),
                // The backup was pruned after it was listed.
                Err(error) if error.kind() == Kind::NotFound => continue,
                Err(error) if error.kind() == Kind::Corrupt => BackupInfo {
                    id,
                    destination: self.name.clone(),
                    problems: vec![error.to_string()],
                    ..BackupInfo::default()
                },
                Err(error) => return Err(error),
            });
        }
        Ok(all)
    }

    /// Returns the destination as it is shown to users.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the summary of a backup that is shown to users.
    #[must_use]
    pub fn info(&self, manifest: &Manifest) -> BackupInfo {
        manifest.info(&self.name)
    }

    /// Returns the manifest of the backup with this number, or of the newest backup if `id` is
    /// `None`.
    ///
    /// # Errors
    ///
    /// `NotFound` if there is no such backup, and `Corrupt` if its manifest is damaged.
    pub async fn find(&self, id: Option<u64>) -> Result<Manifest> {
        let mut keys = self.manifest_keys().await?;
        keys.retain(|(number, _)| id.is_none_or(|id| id == *number));
        let message = match (keys.last(), id) {
            (Some((_, key)), _) => return self.manifest(key).await,
            (None, _) if self.is_one_level_too_deep().await => {
                "this is the folder `backups` inside a destination; specify its parent \
                 folder instead"
            }
            (None, None) => {
                "there is no finished backup in this destination; check the path or URL"
            }
            (None, Some(_)) => {
                "there is no backup with this number; run `nexus backup list` to see the \
                 backups"
            }
        };
        Err(Error::not_found(message).with("destination", &self.name))
    }

    /// Returns whether the destination is the `backups` folder of the real destination. The result
    /// only selects an error message, so a failure counts as `false`.
    async fn is_one_level_too_deep(&self) -> bool {
        let manifests = MANIFESTS.rsplit('/').next().unwrap_or(MANIFESTS);
        let keys = self.storage.list(manifests).await;
        keys.is_ok_and(|keys| !keys.is_empty())
    }

    /// Returns the manifests of all backups, oldest first. Damaged manifests are skipped.
    ///
    /// # Errors
    ///
    /// Fails if the destination cannot be read.
    pub async fn manifests(&self) -> Result<Vec<Manifest>> {
        let mut all = Vec::new();
        for (_, key) in self.manifest_keys().await? {
            all.extend(self.sound_manifest(&key).await?);
        }
        Ok(all)
    }

    /// Returns the names of all blobs that the metadata of these zones refers to.
    ///
    /// # Errors
    ///
    /// `Corrupt` if metadata rows are damaged. Also fails if the destination cannot be read.
    pub async fn blobs_named(&self, zones: &[&ZoneBackup]) -> Result<HashSet<BlobName>> {
        let (mut read, mut named) = (HashSet::new(), HashSet::new());
        for zone in zones {
            for chunk in &zone.chunks {
                if chunk.names_blobs && read.insert(&chunk.name) {
                    named.extend(self.blobs_of(chunk).await?);
                }
            }
        }
        Ok(named)
    }

    /// Reads all metadata of a backup, without which none of its files can be restored.
    ///
    /// # Errors
    ///
    /// `Corrupt` if a part is missing or damaged.
    pub async fn check_rows(&self, manifest: &Manifest) -> Result<()> {
        for backup in &manifest.zones {
            let mut reads = Vec::new();
            for chunk in &backup.chunks {
                reads.push(self.object(chunk.blob()?).boxed());
            }
            let mut reads = stream::iter(reads).buffer_unordered(AT_ONCE);
            while let Some(read) = reads.next().await {
                read.map_err(|error| error.with("zone", &backup.zone.name))?;
            }
        }
        Ok(())
    }

    /// Removes all but the newest `keep` backups, and all data that the remaining backups do not
    /// need.
    ///
    /// # Errors
    ///
    /// `Conflict` while another backup or prune is running, and `Corrupt` if a backup that would be
    /// kept is damaged.
    pub async fn prune(&self, keep: usize) -> Result<PrunedBackups> {
        if self.manifest_keys().await?.is_empty() && self.storage.list(DATA).await?.is_empty() {
            return Ok(PrunedBackups::default());
        }
        self.exclusively(self.prune_locked(keep)).await
    }

    async fn prune_locked(&self, keep: usize) -> Result<PrunedBackups> {
        let keys = self.manifest_keys().await?;
        if keys.is_empty() && keep > 0 {
            return Err(Error::conflict(
                "this destination has data but no finished backup, perhaps because a copy \
                 was interrupted; to delete the data anyway, use --keep 0",
            )
            .with("destination", &self.name));
        }
        let (old, kept) = keys.split_at(keys.len().saturating_sub(keep));
        let mut manifests = Vec::new();
        for (_, key) in kept {
            manifests.push(self.manifest(key).await?);
        }
        let needed = self.needed_by(&manifests).await?;
        for (_, key) in old {
            self.storage.delete(key).await?;
        }
        // Make the deletions durable first, so that a crash cannot bring back a manifest whose data
        // has been deleted.
        self.storage.sync().await?;
        let mut unused = self.storage.list(DATA).await?;
        unused.retain(|key| match blob_of(key) {
            Some(name) => !needed.contains(&name),
            None => key.ends_with(PARTIAL),
        });
        let deletes: Vec<_> = unused.iter().map(|key| self.storage.delete(key)).collect();
        let deletes = stream::iter(deletes).buffer_unordered(AT_ONCE);
        deletes.try_collect::<()>().await?;
        Ok(PrunedBackups {
            removed: old.len() as u64,
            kept: kept.len() as u64,
            objects: unused.len() as u64,
        })
    }

    async fn needed_by(&self, manifests: &[Manifest]) -> Result<HashSet<BlobName>> {
        let (mut chunks, mut with_contents) = (HashSet::new(), Vec::new());
        for manifest in manifests {
            for zone in &manifest.zones {
                for chunk in &zone.chunks {
                    chunks.insert(chunk.blob()?);
                }
                if zone.zone.id_in_bucket.is_none() {
                    with_contents.push(zone);
                }
            }
        }
        let mut needed = self.blobs_named(&with_contents).await?;
        needed.extend(chunks);
        Ok(needed)
    }

    /// Returns the newest backup with a readable manifest, and checks that it has the given origin.
    ///
    /// # Errors
    ///
    /// `Conflict` if another node created that backup. Two nodes that shared a destination would
    /// prune each other's backups.
    pub async fn newest_of(&self, origin: Timestamp) -> Result<Option<Manifest>> {
        for (_, key) in self.manifest_keys().await?.iter().rev() {
            match self.sound_manifest(key).await? {
                None => {}
                Some(manifest) if manifest.origin_ns == origin.0 => return Ok(Some(manifest)),
                Some(_) => return Err(self.of_another_node()),
            }
        }
        Ok(None)
    }

    fn of_another_node(&self) -> Error {
        // The commands take no URL for the node's own bucket.
        let place = match is_url(&self.name) {
            true => "[URL]".to_owned(),
            false => shell_word(&self.name),
        };
        Error::conflict(format!(
            "this destination holds the backups of another node; choose another destination or, only \
             if that node is gone and this one was not restored with --copy, restore them with \
             `nexus-node restore {place}` or remove them with `nexus backup prune {place} --keep 0`"
        ))
        .with("destination", &self.name)
    }

    pub(crate) async fn exclusively<T: Send>(
        &self,
        work: impl Future<Output = Result<T>> + Send,
    ) -> Result<T> {
        let mut done = None;
        let work = async { done = Some(work.await) };
        let locked = self.storage.exclusively(work.boxed()).await;
        locked.map_err(|error| error.with("destination", &self.name))?;
        done.expect("the work completes unless locking fails")
    }

    /// Returns the number and the object key of each manifest, sorted by number.
    pub(crate) async fn manifest_keys(&self) -> Result<Vec<(u64, String)>> {
        let keys = self.storage.list(MANIFESTS).await?.into_iter();
        let mut keys: Vec<_> = keys
            .filter_map(|key| Some((manifest_id(&key)?, key)))
            .collect();
        keys.sort();
        Ok(keys)
    }

    async fn manifest(&self, key: &str) -> Result<Manifest> {
        Manifest::decode(key, &self.storage.get(key).await?)
    }

    async fn sound_manifest(&self, key: &str) -> Result<Option<Manifest>> {
        unless_lost(self.manifest(key).await)
    }

    /// Reads a data object and verifies its hash.
    pub(crate) async fn object(&self, name: BlobName) -> Result<Bytes> {
        let key = blob_key(DATA, name);
        let message = match self.storage.get(&key).await {
            Ok(bytes) if name.is_of(&bytes) => return Ok(bytes),
            Ok(_) => {
                "an object in the backup is damaged; copy it from another copy of the backup, choose \
                 another backup with --backup, or remove the object and back up again"
            }
            Err(error) if error.kind() != Kind::NotFound => return Err(error),
            Err(_) => {
                "an object is missing from the backup; finish copying the backup, choose another one \
                 with --backup, or back up again"
            }
        };
        Err(Error::corrupt(message).with("object", key))
    }

    pub(crate) async fn rows_of(&self, chunk: &ChunkName) -> Result<Vec<Entry>> {
        chunks::decode(self.object(chunk.blob()?).await?)
    }

    pub(crate) async fn blobs_of(&self, chunk: &ChunkName) -> Result<Vec<BlobName>> {
        named_by(&self.rows_of(chunk).await?)
    }
}

pub(crate) fn named_by(rows: &[Entry]) -> Result<Vec<BlobName>> {
    let names = rows.iter().filter_map(|row| blob_named_by(row).transpose());
    names.collect()
}

/// Returns `None` if the data is missing or damaged, so that a retry cannot help.
pub(crate) fn unless_lost<T>(read: Result<T>) -> Result<Option<T>> {
    match read {
        Err(error) if matches!(error.kind(), Kind::NotFound | Kind::Corrupt) => Ok(None),
        read => read.map(Some),
    }
}
