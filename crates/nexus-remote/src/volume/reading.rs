//! Opens files for reading, together with the bytes that are likely to be read next.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use nexus_client::{Inodes, Opened};
use nexus_kernel::Result;
use nexus_types::Ino;
use tokio::time::{sleep, timeout};

use super::RemoteVolume;
use crate::directory_cache::OpenedAhead;
use crate::read_ahead::{HEAD_BYTES, ReadAhead};
use crate::remote_file::RemoteFile;
use crate::shared::Shared;

/// How long a program waits for files to be opened ahead, and how long they then wait for a program.
const AHEAD_FOR: Duration = Duration::from_secs(1);

impl RemoteVolume {
    pub(super) async fn open_to_read(&self, ino: Ino) -> Result<RemoteFile> {
        let generation = self.shared.prefetching.generation(ino.0);
        self.shared.open.send(ino.0).await?;
        let opened = match self.opened_ahead(ino, generation).await {
            Some(opened) => Ok(opened),
            None => {
                self.ask(|| self.inodes.open(ino.0, false, HEAD_BYTES))
                    .await
            }
        };
        // The key may have lost access, so invalidate the bytes that were prefetched with it.
        let opened = opened.inspect_err(|_| self.shared.prefetching.invalidate_all())?;
        let file = self.open_file(&opened, false);
        file.begin_reading(ReadAhead::new(opened.stat.size, opened.head, generation));
        if !self.is_being_written(ino) {
            file.use_content_cache(&opened.stat, generation).await;
        }
        Ok(RemoteFile::new(file, opened.stat.version))
    }

    /// Returns a small file that is opened together with its neighbours, now or a moment ago.
    async fn opened_ahead(&self, ino: Ino, generation: u64) -> Option<Opened> {
        if let Some(inos) = self.cache().plan_opens(ino) {
            // The call runs to its end in any case, because only its answer names the handles.
            let opening = open_ahead(self.inodes.clone(), Arc::clone(&self.shared), inos);
            drop(timeout(AHEAD_FOR, tokio::spawn(opening)).await);
        }
        let file = self.cache().use_opened(ino, generation)?;
        let handle = file.opened.handle?;
        let is_shared = !self.is_being_written(ino) && self.shared.open.share_handle(handle);
        is_shared.then(|| file.opened.clone())
    }
}

/// An error is left for the program's own open to find.
async fn open_ahead(inodes: Inodes, shared: Arc<Shared>, inos: Vec<u64>) {
    let Some(room) = shared.prefetching.room_for_heads(inos.len()).map(Arc::new) else {
        return;
    };
    let generations: HashMap<_, _> = inos
        .iter()
        .map(|ino| (*ino, shared.prefetching.generation(*ino)))
        .collect();
    let mut fetched = Vec::new();
    for opened in inodes.open_ahead(inos).await.unwrap_or_default() {
        fetched.push((Ino(opened.stat.ino), opened.handle));
        let files = Arc::clone(&shared.open);
        if let Some(handle) = opened.handle {
            files.add_handle(handle);
        }
        shared.leases.cache.keep_opened(OpenedAhead {
            generation: generations.get(&opened.stat.ino).copied(),
            opened,
            close: Box::new(move |handle| files.close_handle(handle)),
            _room: Arc::clone(&room),
        });
    }
    let leases = Arc::downgrade(&shared.leases);
    tokio::spawn(async move {
        sleep(AHEAD_FOR).await;
        if let Some(leases) = leases.upgrade() {
            for (ino, handle) in fetched {
                leases.cache.expire_opened(ino, handle);
            }
        }
    });
}
