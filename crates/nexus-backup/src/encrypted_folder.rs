//! Backup storage in an encrypted folder. It has the layout of an encrypted bucket prefix, so either
//! can be copied to the other.

use std::fs;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use nexus_encryption::{ENCRYPTED_ROOT, EncryptedStore, EncryptionConfig, MasterKeys};
use nexus_kernel::{
    Blob, ByteStream, Capabilities, Error, ObjectKey, ObjectMeta, ObjectPage, ObjectStore, PutMode,
    PutOptions, PutOutcome, Result, Timestamp,
};
use nexus_macros::compile_once;

use crate::bucket::Bucket;
use crate::folder::Folder;
use crate::names::{PARTIAL, ROOT};
use crate::repository::{Repository, unless_lost};
use crate::storage::Storage;

const OPTION: &str = "?client_encryption=true";

/// Returns a folder's path without the option `client_encryption`, and whether the option is true.
#[must_use]
pub fn split_encryption(destination: &str) -> (&str, bool) {
    match destination.strip_suffix(OPTION) {
        Some(path) => (path, true),
        None => (
            destination.trim_end_matches("?client_encryption=false"),
            false,
        ),
    }
}

#[compile_once]
impl Repository {
    /// Opens the repository in a folder, which is encrypted if there are `masters`. Only a caller that
    /// `backs_up` creates the folder's data key, or encrypts it with a new master key.
    ///
    /// # Errors
    ///
    /// `Conflict` if the keys do not fit the folder, and `InvalidArgument` if `masters` is empty.
    pub async fn open_folder(
        path: PathBuf,
        masters: Option<MasterKeys>,
        backs_up: bool,
    ) -> Result<Self> {
        let plain = Self::in_folder(path.clone());
        let located = |error: Error| error.with("folder", &plain.name);
        let config = match masters {
            Some(masters) => EncryptionConfig::new(&masters, backs_up),
            None if path.join(ENCRYPTED_ROOT).exists() => {
                return Err(located(Error::conflict(
                    "this folder is encrypted; append ?client_encryption=true to its path, and set \
                     NEXUS_MASTER_KEY",
                )));
            }
            None => return Ok(plain),
        };
        if config.masters.is_empty() {
            return Err(located(Error::invalid(
                "an encrypted folder needs a master key; set NEXUS_MASTER_KEY to file:PATH, \
                 env:VARIABLE or command:LINE",
            )));
        }
        let files = Arc::new(Files(Folder(std::path::absolute(&path).unwrap_or(path))));
        let store = EncryptedStore::open(files.clone(), "", config).await;
        let objects = Bucket {
            store: Arc::new(store.map_err(located)?),
            holder: None,
        };
        Ok(Self {
            name: format!("{}{OPTION}", plain.name),
            storage: Arc::new(EncryptedFolder { files, objects }),
        })
    }
}

struct EncryptedFolder {
    files: Arc<Files>,
    objects: Bucket,
}

#[async_trait]
impl Storage for EncryptedFolder {
    async fn put(&self, key: &str, bytes: Bytes) -> Result<()> {
        self.objects.put(key, bytes).await
    }

    async fn get(&self, key: &str) -> Result<Bytes> {
        self.objects.get(key).await
    }

    /// Asks for a single page, because each page reads the whole folder.
    async fn list(&self, folder: &str) -> Result<Vec<String>> {
        let prefix = format!("{folder}/");
        let page = self.objects.store.list(&prefix, None, usize::MAX).await?;
        Ok(page.objects.iter().map(|it| it.key.to_string()).collect())
    }

    async fn delete(&self, key: &str) -> Result<()> {
        self.objects.delete(key).await
    }

    async fn sync(&self) -> Result<()> {
        self.objects.sync().await
    }

    /// Also removes the files that an interrupted backup was writing, which a prune cannot see.
    async fn exclusively(&self, work: BoxFuture<'_, ()>) -> Result<()> {
        let (folder, mut done) = (&self.files.0, Ok(()));
        let work = async {
            for name in folder.list(ENCRYPTED_ROOT).await? {
                if name.ends_with(PARTIAL) {
                    folder.delete(&name).await?;
                }
            }
            work.await;
            Ok::<_, Error>(())
        };
        folder
            .exclusively(Box::pin(async { done = work.await }))
            .await?;
        done
    }
}

/// The files that backups have created in a folder, as the store below the encryption. Like a bucket
/// without conditional writes, it does not make [`PutMode::IfAbsent`] atomic.
struct Files(Folder);

#[async_trait]
impl ObjectStore for Files {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            server_side_copy: false,
            blob_bytes_max: u64::MAX,
            durable: true,
        }
    }

    async fn put(
        &self,
        key: &ObjectKey,
        body: ByteStream,
        options: PutOptions,
    ) -> Result<PutOutcome> {
        if options.mode == PutMode::IfAbsent && unless_lost(self.head(key).await)?.is_some() {
            return Ok(PutOutcome::AlreadyExists);
        }
        let bytes = body.try_collect::<Vec<Bytes>>().await?.concat();
        let size = bytes.len() as u64;
        self.0.put(key.as_str(), bytes.into()).await?;
        Ok(PutOutcome::Stored { size })
    }

    async fn get(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<Blob> {
        let (mut meta, bytes) = (self.head(key).await?, self.0.get(key.as_str()).await?);
        meta.size = bytes.len() as u64;
        let range = meta.select(range)?;
        let bytes = bytes.slice(range.start as usize..range.end as usize);
        let body = stream::iter([Ok(bytes)]).boxed();
        Ok(Blob { meta, range, body })
    }

    async fn head(&self, key: &ObjectKey) -> Result<ObjectMeta> {
        let file = self.0.at(key.as_str(), |path| fs::metadata(path)).await?;
        let since = file
            .modified()
            .ok()
            .and_then(|it| it.duration_since(UNIX_EPOCH).ok());
        let seconds = since.map_or(0, |since| since.as_secs().cast_signed());
        Ok(ObjectMeta {
            key: key.clone(),
            size: file.len(),
            modified: Timestamp(seconds.saturating_mul(1_000_000_000)),
        })
    }

    async fn delete(&self, key: &ObjectKey) -> Result<bool> {
        let existed = unless_lost(self.head(key).await)?.is_some();
        self.0.delete(key.as_str()).await.map(|()| existed)
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&ObjectKey>,
        limit: usize,
    ) -> Result<ObjectPage> {
        let mut names = match prefix.rsplit_once('/') {
            Some((folder, _)) => self.0.list(folder).await?,
            None => [self.0.list(ROOT).await?, self.0.list(ENCRYPTED_ROOT).await?].concat(),
        };
        names.retain(|name| name.starts_with(prefix) && !name.ends_with(PARTIAL));
        let mut keys = Vec::from_iter(names.into_iter().flat_map(ObjectKey::new));
        keys.retain(|key| Some(key) > after);
        keys.sort();
        let (mut objects, more) = (Vec::new(), keys.len() > limit);
        for key in keys.iter().take(limit) {
            objects.extend(unless_lost(self.head(key).await)?);
        }
        Ok(ObjectPage { objects, more })
    }

    async fn sync(&self) -> Result<()> {
        self.0.sync().await
    }
}
