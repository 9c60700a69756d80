//! Implements `PastState` for a zone that is open in this process.

use async_trait::async_trait;
use bytes::Bytes;
use nexus_fs::{At, DirEntry, Ino, PastFile, PastZone, Session, Stat, Version};
use nexus_fuse_engine::{Name, PastState};
use nexus_kernel::{Result, Revision, Timestamp};

/// A past state of a zone in this process, read with the permissions of a `Session`.
#[derive(Clone)]
pub(crate) struct LocalPast {
    session: Session,
    snapshot: PastZone,
}

impl LocalPast {
    pub(crate) async fn new(session: &Session, at: At) -> Result<Self> {
        Ok(Self {
            session: session.clone(),
            snapshot: session.as_of(at).await?,
        })
    }
}

#[nexus_macros::forward(self.snapshot)]
#[async_trait]
impl PastState for LocalPast {
    type File = PastFile;

    async fn as_of(&self, at: At) -> Result<Self> {
        Self::new(&self.session, at).await
    }

    fn now(&self) -> Timestamp {
        self.session.now()
    }

    async fn lookup(&self, (parent, name): Name<'_>) -> Result<Stat> {
        self.snapshot.lookup(parent, name).await
    }

    async fn readdir(
        &self,
        directory: Ino,
        after: Option<&str>,
        limit: usize,
        details: bool,
    ) -> Result<Vec<DirEntry>> {
        let page = self.snapshot.readdir(directory, after, limit, details);
        page.await
    }

    fn revision(&self) -> Revision;
    async fn getattr(&self, ino: Ino) -> Result<Stat>;
    async fn parent_of(&self, ino: Ino) -> Result<Ino>;
    async fn metadata_value(&self, ino: Ino, key: &str) -> Result<Bytes>;
    async fn metadata_keys(&self, ino: Ino) -> Result<Vec<String>>;
    async fn versions(&self, ino: Ino, limit: usize) -> Result<Vec<Version>>;
    async fn open(&self, ino: Ino) -> Result<PastFile>;
}
