//! Backup storage in a local folder. Backups contain secrets, so files and folders are created
//! readable only by their owner.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Write};
use std::path::{MAIN_SEPARATOR, Path, PathBuf};

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use nexus_encryption::ENCRYPTED_ROOT;
use nexus_kernel::{Error, Kind, Result};

use crate::names::{FOLDER_LOCK, LOCKS, PARTIAL, ROOT};
use crate::os::{create_private_folder, open_private, sync_folder};
use crate::storage::{Storage, in_use};

pub(crate) struct Folder(pub(crate) PathBuf);

impl Folder {
    pub(crate) async fn at<T: Send + 'static>(
        &self,
        key: &str,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T> {
        let (path, shown) = (self.0.join(key), self.0.join(key));
        let done = tokio::task::spawn_blocking(move || work(&path)).await;
        let done = done.unwrap_or_else(|stopped| Err(stopped.into()));
        done.map_err(|error| {
            let kind = match error.kind() {
                ErrorKind::NotFound => Kind::NotFound,
                ErrorKind::PermissionDenied => Kind::PermissionDenied,
                ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Kind::LimitExceeded,
                _ => Kind::Unavailable,
            };
            let message = "cannot access the backup folder; check its disk and permissions";
            Error::new(kind, message)
                .with("path", shown.display())
                .with("cause", error)
        })
    }
}

#[async_trait]
impl Storage for Folder {
    async fn put(&self, key: &str, bytes: Bytes) -> Result<()> {
        self.at(key, move |path| {
            let partial = path.with_added_extension(PARTIAL);
            let mut file = create(&partial)?;
            file.write_all(&bytes)?;
            file.sync_all()?;
            fs::rename(partial, path)
        })
        .await
    }

    async fn get(&self, key: &str) -> Result<Bytes> {
        self.at(key, |path| fs::read(path).map(Bytes::from)).await
    }

    async fn list(&self, folder: &str) -> Result<Vec<String>> {
        let base = self.0.clone();
        self.at(folder, move |path| {
            let (files, _) = walk(path)?;
            let key = |file: &PathBuf| {
                Some(
                    file.strip_prefix(&base)
                        .ok()?
                        .to_str()?
                        .replace(MAIN_SEPARATOR, "/"),
                )
            };
            Ok(files.iter().filter_map(key).collect())
        })
        .await
    }

    async fn delete(&self, key: &str) -> Result<()> {
        self.at(key, |path| match fs::remove_file(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        })
        .await
    }

    /// Flushes the directory entries. `put` has already flushed the contents of each file.
    async fn sync(&self) -> Result<()> {
        self.at(ROOT, |path| {
            let (_, mut folders) = walk(path)?;
            folders.extend(walk(&path.with_file_name(ENCRYPTED_ROOT))?.1);
            for folder in &folders {
                sync_folder(folder)?;
            }
            // The first backup may have created the destination and its ancestors, so flush those
            // too. An ancestor that this user cannot open or flush must have existed before.
            let (destination, mut above) = (path.parent(), path.ancestors().skip(2));
            destination.map(sync_folder).transpose()?;
            _ = above.try_for_each(sync_folder);
            Ok(())
        })
        .await
    }

    /// Uses a file lock, which the operating system releases if the process dies.
    async fn exclusively(&self, work: BoxFuture<'_, ()>) -> Result<()> {
        let lock = self.at(LOCKS, |path| {
            let file = create(&path.join(FOLDER_LOCK))?;
            match file.try_lock() {
                Ok(()) => Ok(Some(file)),
                Err(TryLockError::WouldBlock) => Ok(None),
                Err(TryLockError::Error(error)) => Err(error),
            }
        });
        let _lock = lock.await?.ok_or_else(in_use)?;
        work.await;
        Ok(())
    }
}

fn create(path: &Path) -> io::Result<File> {
    if let Some(folder) = path.parent() {
        create_private_folder(folder)?;
    }
    open_private(path, File::options().write(true).truncate(true))
}

/// Returns the files and the folders below `top`. The folders include `top` itself if it exists.
fn walk(top: &Path) -> io::Result<(Vec<PathBuf>, Vec<PathBuf>)> {
    let (mut files, mut folders, mut unread) = (Vec::new(), Vec::new(), vec![top.to_owned()]);
    while let Some(folder) = unread.pop() {
        let entries = match fs::read_dir(&folder) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            entries => entries?,
        };
        for entry in entries {
            let entry = entry?;
            match entry.file_type()?.is_dir() {
                true => unread.push(entry.path()),
                false => files.push(entry.path()),
            }
        }
        folders.push(folder);
    }
    Ok((files, folders))
}
