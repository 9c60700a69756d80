//! Implements `SystemFiles` for `ZoneClient`, so that a FUSE mount can read `/__sys__`.

use async_trait::async_trait;
use nexus_api::{ListDirectory, StatPath, ask};
use nexus_client::ReadOptions;
use nexus_kernel::Result;
use nexus_types::{DirEntry, FileBytes, Ino, ListOptions, Stat, SystemFiles};

use crate::ZoneClient;
use crate::requests::{OpenFile, ReadFile};

#[async_trait]
impl SystemFiles for ZoneClient {
    async fn stat(&self, path: &str) -> Result<Stat> {
        let (path, no_follow) = (path.to_owned(), true);
        self.call(ask!(StatPath { path, no_follow }))
            .await?
            .try_into()
    }

    /// Reads only one page, because a mount rejects a subtree with more paths than one page holds.
    async fn list(&self, path: &str) -> Result<Vec<DirEntry>> {
        let request = ask!(ListDirectory {
            path: path.to_owned(),
            details: true,
            limit: Some(ListOptions::LIMIT_MAX),
        });
        let entries = self.call(request).await?.entries.into_iter();
        let entry = |entry: nexus_api::DirEntry| {
            Ok(DirEntry {
                path: entry.path,
                ino: Ino(entry.ino),
                kind: entry.kind,
                stat: entry.stat.map(Stat::try_from).transpose()?,
            })
        };
        entries.map(entry).collect()
    }

    async fn read(&self, path: &str) -> Result<FileBytes> {
        let (path, options) = (path.to_owned(), ReadOptions::default());
        let file = self.call(ReadFile(OpenFile { path, options })).await?;
        let (stat, bytes) = (file.stat.try_into()?, file.bytes);
        Ok(FileBytes { stat, bytes })
    }
}
