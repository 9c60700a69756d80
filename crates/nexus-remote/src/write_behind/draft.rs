//! A new file that is open without the node knowing. Its first content is queued as a whole. If
//! anything else happens to it, it is handed over: opened on the node, with its unflushed writes.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use nexus_fuse_engine::{Volume, VolumeFile};
use nexus_kernel::{Error, Result};
use nexus_types::{DeferredAction, Ino, OpenMode};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::state::Behind;
use super::subtrees::{Deferred, Subtrees};
use crate::losses::late;
use crate::volume::RemoteVolume;

/// The largest content that is queued.
const BYTES_MAX: usize = 1 << 20;

#[derive(nexus_macros::SendSync)]
pub(super) struct Draft {
    behind: Arc<Behind>,
    /// The volume of the program that opened the file.
    by: Arc<RemoteVolume>,
    ino: Ino,
    since: Instant,
    stage: Mutex<Stage>,
    /// The number of opens that share the draft. It changes only while `stage` is locked.
    opens: AtomicUsize,
}

enum Stage {
    /// The content so far, and whether it was written only by appending.
    Writing(BytesMut, bool),
    Queued(Bytes),
    OnNode(Arc<dyn VolumeFile>),
    Failed(Error),
    Closed,
}

impl Draft {
    pub(super) fn new(behind: Arc<Behind>, by: Arc<RemoteVolume>, ino: Ino) -> Self {
        Self {
            behind,
            by,
            ino,
            since: Instant::now(),
            stage: Mutex::new(Stage::Writing(BytesMut::new(), true)),
            opens: AtomicUsize::new(1),
        }
    }

    pub(super) fn ino(&self) -> Ino {
        self.ino
    }

    pub(super) fn age(&self) -> Duration {
        self.since.elapsed()
    }

    /// Counts another open if nothing has been written yet, as when a program creates a temporary
    /// file and then copies to its path. Returns whether it did.
    pub(super) async fn share_if_empty(&self) -> bool {
        let stage = self.stage.lock().await;
        let is_empty = matches!(&*stage, Stage::Writing(bytes, _) if bytes.is_empty());
        self.opens
            .fetch_add(usize::from(is_empty), Ordering::Relaxed);
        is_empty
    }

    /// Hands the file over. The file's own calls report a failure.
    pub(super) async fn hand_over(&self) {
        drop(self.on_node().await);
    }

    /// Returns the file as it is open on the node, handing it over if necessary.
    pub(super) async fn on_node(&self) -> Result<Arc<dyn VolumeFile>> {
        self.open(&mut *self.stage.lock().await).await
    }

    async fn open(&self, stage: &mut Stage) -> Result<Arc<dyn VolumeFile>> {
        let (unflushed, appends) = match stage {
            Stage::Writing(bytes, appends) => (Bytes::copy_from_slice(bytes), *appends),
            Stage::Queued(_) => (Bytes::new(), true),
            Stage::OnNode(file) => return Ok(Arc::clone(file)),
            Stage::Failed(cause) => return Err(late(cause)),
            Stage::Closed => return Err(Error::invalid("the file is closed; open it again")),
        };
        self.behind.state.lock().subtrees.forget_file(self.ino);
        self.behind.wait_for(self.ino).await;
        let opened = async {
            let file = self.by.open(self.ino, OpenMode::ReadWrite, false).await?;
            if !unflushed.is_empty() {
                file.write((!appends).then_some(0), unflushed).await?;
            }
            Ok(file)
        };
        let opened: Result<_> = opened.await;
        self.behind.state.lock().drafts.remove(&self.ino);
        match opened {
            Ok(file) => {
                *stage = Stage::OnNode(Arc::clone(&file));
                Ok(file)
            }
            Err(cause) => {
                let error = late(&cause);
                *stage = Stage::Failed(cause);
                Err(error)
            }
        }
    }

    pub(super) async fn read(&self, offset: u64, length: usize) -> Result<Bytes> {
        let mut stage = self.stage.lock().await;
        let content = match &*stage {
            Stage::Writing(bytes, _) => &bytes[..],
            Stage::Queued(bytes) => &bytes[..],
            _ => {
                let file = self.open(&mut stage).await?;
                drop(stage);
                return file.read(offset, length).await;
            }
        };
        let start = usize::try_from(offset).map_or(content.len(), |it| it.min(content.len()));
        let rest = &content[start..];
        Ok(Bytes::copy_from_slice(&rest[..length.min(rest.len())]))
    }

    pub(super) async fn write(&self, offset: Option<u64>, bytes: Bytes) -> Result<()> {
        let mut stage = self.stage.lock().await;
        if let Stage::Writing(content, appends) = &mut *stage
            && let Ok(start) = offset.map_or(Ok(content.len()), usize::try_from)
            && let Some(end) = start
                .checked_add(bytes.len())
                .filter(|end| *end <= BYTES_MAX)
            && self.note_size(end.max(content.len()))
        {
            content.resize(start.max(content.len()), 0);
            let (over, beyond) = bytes.split_at(end.min(content.len()) - start);
            content[start..start + over.len()].copy_from_slice(over);
            content.extend_from_slice(beyond);
            *appends &= offset.is_none();
            return Ok(());
        }
        let file = self.open(&mut stage).await?;
        drop(stage);
        file.write(offset, bytes).await
    }

    /// Records a write in the local copy. Returns false if the file has left that copy.
    fn note_size(&self, size: usize) -> bool {
        let mut state = self.behind.state.lock();
        let now = state.lease.now();
        now.is_some_and(|now| state.subtrees.written(self.ino, size as u64, now))
    }

    pub(super) async fn flush(&self) -> Result<()> {
        self.flush_stage(&mut *self.stage.lock().await).await
    }

    async fn flush_stage(&self, stage: &mut Stage) -> Result<()> {
        let content = match stage {
            Stage::Writing(bytes, _) if !bytes.is_empty() => Bytes::copy_from_slice(bytes),
            Stage::Writing(..) | Stage::Queued(_) | Stage::Closed => return Ok(()),
            Stage::OnNode(_) | Stage::Failed(_) => return self.flush_on_node(stage).await,
        };
        let (ino, action) = (self.ino, DeferredAction::Fill(content.clone()));
        let fill = |subtrees: &mut Subtrees, _, _| {
            let stat = Some(subtrees.stat(ino)?.clone());
            Some(Deferred {
                ino,
                action,
                stat,
                removed_version: None,
            })
        };
        if self.behind.defer(&self.by, ino, fill).await.is_none() {
            return self.flush_on_node(stage).await;
        }
        *stage = Stage::Queued(content);
        Ok(())
    }

    async fn flush_on_node(&self, stage: &mut Stage) -> Result<()> {
        let file = self.open(stage).await?;
        self.behind.drain().await;
        file.flush().await
    }

    pub(super) async fn close(&self) -> Result<()> {
        let mut stage = self.stage.lock().await;
        let flushed = self.flush_stage(&mut stage).await;
        if self.opens.load(Ordering::Relaxed) > 1 {
            self.opens.fetch_sub(1, Ordering::Relaxed);
            return flushed;
        }
        self.behind.state.lock().drafts.remove(&self.ino);
        match std::mem::replace(&mut *stage, Stage::Closed) {
            Stage::OnNode(file) => flushed.and(file.close().await),
            _ => flushed,
        }
    }
}
