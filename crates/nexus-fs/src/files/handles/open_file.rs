//! Reading, writing and flushing an open file, through the draft that all its handles share.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;

use bytes::Bytes;
use futures::future::BoxFuture;
use nexus_kernel::{Durability, Error, Outcome, Result};
use nexus_service_api::Context;
use tokio::sync::MutexGuard;

use super::draft::{Draft, Part, zeros};
use super::file_state::{Attributes, Chunks, Form, OpenFile, Progress, State};
use super::pieces::Spilled;
use crate::cache::CachedInode;
use crate::content::check_file_size;
use crate::content::{ChunkReader, Stored};
use crate::coordination::locks::is_lost_lease_error;
use crate::history::log::ChangeKind;
use crate::places::gone;
use crate::records::InodeRecord;
use crate::session::Session;
use crate::shared::Shared;
use crate::steps::{ATTEMPTS_MAX, apply_attributes, replace_content};
use crate::tx::Tx;
use crate::types::{At, Ino, Stat};

mod spill;

impl State {
    /// Returns the current inode, or the last one seen if it has been deleted.
    async fn refresh(&mut self, zone: &Shared, ino: u64) -> Result<Arc<CachedInode>> {
        if let Some(now) = zone.view(At::Latest).await?.inode(ino).await? {
            self.inode = Some(now);
        }
        let inode = self.inode.clone();
        inode.ok_or_else(|| gone(ino))
    }

    /// Returns the draft, recording that it is about to change from the offset `from` onwards.
    fn draft(&mut self, session: &Session, from: u64) -> &mut Draft {
        self.intact = self.intact.min(from);
        self.written = session.zone.now();
        self.writer = session.caller.context.clone();
        if let Some((set, _)) = &mut self.attributes {
            set.modified = None;
        }
        Arc::make_mut(self.draft.get_or_insert_default())
    }

    /// Clears the draft after it has been committed as a version.
    fn committed(&mut self) {
        self.draft = None;
        self.attributes = None;
        self.pins = Vec::new();
    }

    /// Discards the draft without committing it.
    fn drop_draft(&mut self) {
        self.committed();
        self.intact = 0;
    }

    /// Returns whether there is a draft that cannot share a version with writes by `context`. A
    /// version has one author and is fenced by one set of leases.
    pub(super) fn has_other_writer(&self, context: &Context) -> bool {
        let writer = &self.writer;
        self.draft.is_some()
            && (writer.fences != context.fences
                || writer.principal != context.principal
                || writer.on_behalf_of != context.on_behalf_of
                || writer.session != context.session)
    }

    /// Keeps the draft for a retry after a failed commit. If that commit's outcome is unknown, the
    /// appended data is fixed at its offset so that the retry cannot append it twice.
    fn keep_after(&mut self, error: &Error, stored: u64) {
        if let (Outcome::Unknown, Some(draft)) = (error.outcome(), &mut self.draft) {
            Arc::make_mut(draft).pin(stored);
        }
    }
}

impl OpenFile {
    fn count(&self, zone: &Shared, state: &State) {
        let now = state.draft.as_ref().map_or(0, |draft| draft.memory());
        let before = self.set_memory(now);
        if before == 0 {
            self.since.store(state.written.0, Ordering::Release);
        }
        zone.handles.count_draft(before, now);
    }

    pub(super) async fn refresh(&self, zone: &Shared) -> Result<Arc<CachedInode>> {
        let inode = self.state.lock().await.refresh(zone, self.ino).await?;
        if inode.record.is_dir() {
            return Err(crate::steps::is_a_directory(&self.path));
        }
        Ok(inode)
    }

    pub(super) async fn is_nameless(&self, zone: &Shared) -> Result<bool> {
        let view = zone.view(At::Latest).await?;
        Ok(view
            .inode(self.ino)
            .await?
            .is_some_and(|inode| inode.record.links == 0))
    }

    pub(super) async fn stat(&self, zone: &Shared) -> Result<Stat> {
        let mut state = self.state.lock().await;
        let inode = state.refresh(zone, self.ino).await?;
        let mut stat = inode.record.stat(Ino(self.ino), inode.revision)?;
        if let Some(draft) = &state.draft {
            stat.size = draft.size(stat.size);
            stat.modified = state.written;
            stat.changed = stat.changed.max(state.written);
        }
        if let Some((set, time)) = &state.attributes {
            stat = stat.with_attributes(set, *time);
        }
        Ok(stat)
    }

    pub(super) async fn read(&self, zone: &Arc<Shared>, range: Range<u64>) -> Result<Bytes> {
        let (inode, parts) = {
            let mut state = self.state.lock().await;
            let inode = state.refresh(zone, self.ino).await?;
            let size = inode.record.size;
            let parts = match &state.draft {
                Some(draft) => draft.parts(range, size),
                None if range.start >= size => vec![],
                None => vec![Part::Stored(range.start..range.end.min(size))],
            };
            (inode, parts)
        };
        read_parts(zone, &inode.record, &self.reader, parts).await
    }

    /// Spills and writes back drafts until `more` bytes fit in memory.
    pub(super) async fn make_room(self: &Arc<Self>, session: &Session, more: usize) -> Result<()> {
        let allowed = spill::memory_max(&session.zone).saturating_sub(more);
        if self.memory() > allowed {
            self.spill(&session.zone, allowed).await?;
        }
        let Shared {
            handles, config, ..
        } = &*session.zone;
        let (mut failed, mut why) = (Vec::new(), None);
        let bytes_max = match nexus_resources::memory::is_under_pressure() {
            true => config.draft_bytes_max / 4,
            false => config.draft_bytes_max,
        };
        while handles.memory() + more > bytes_max {
            let Some(fullest) = handles.fullest_but(&failed) else {
                return why.map_or(Ok(()), |error| Err(buffer_full(error)));
            };
            // One file that cannot be written back must not block the writers of all other files.
            if let Err(error) = fullest.write_back(session).await {
                failed.push(fullest.ino());
                why = Some(error);
            }
        }
        Ok(())
    }

    /// Writes at `offset`, or at the end, and returns the offset at which the write ended.
    pub(super) async fn write(
        self: &Arc<Self>,
        session: &Session,
        offset: Option<u64>,
        bytes: Bytes,
    ) -> Result<u64> {
        let _changing = self.changing.lock().await;
        let mut state = self.state_for(session).await?;
        let stored = state.refresh(&session.zone, self.ino).await?.record.size;
        let size = state
            .draft
            .as_ref()
            .map_or(stored, |draft| draft.size(stored));
        let start = offset.unwrap_or(size);
        let end = start.saturating_add(bytes.len() as u64);
        check_file_size(end)?;
        if bytes.is_empty() {
            return Ok(end);
        }
        let draft = state.draft(session, start.min(size));
        match offset {
            Some(offset) => draft.write(offset, bytes, stored),
            None => draft.append(bytes),
        }
        self.count(&session.zone, &state);
        drop(state);
        self.spill_soon(&session.zone);
        Ok(end)
    }

    pub(super) async fn truncate(&self, session: &Session, size: u64) -> Result<()> {
        check_file_size(size)?;
        let _changing = self.changing.lock().await;
        let mut state = self.state_for(session).await?;
        let stored = state.refresh(&session.zone, self.ino).await?.record.size;
        // Extending a file changes nothing before its current end.
        let before = state
            .draft
            .as_ref()
            .map_or(stored, |draft| draft.size(stored));
        state
            .draft(session, size.min(before))
            .truncate(size, stored);
        self.count(&session.zone, &state);
        Ok(())
    }

    /// Replaces the part of `range` that lies within the file by zeros.
    pub(super) async fn zero(&self, session: &Session, range: Range<u64>) -> Result<()> {
        let _changing = self.changing.lock().await;
        let mut state = self.state_for(session).await?;
        let stored = state.refresh(&session.zone, self.ino).await?.record.size;
        let size = state
            .draft
            .as_ref()
            .map_or(stored, |draft| draft.size(stored));
        let range = range.start..range.end.min(size);
        if !range.is_empty() {
            state.draft(session, range.start).zero(range, stored);
            self.count(&session.zone, &state);
        }
        Ok(())
    }

    /// Commits the draft as a version without waiting for durability. Returns whether there was
    /// one.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the write-back continues in the background.
    pub(super) async fn write_back(self: &Arc<Self>, session: &Session) -> Result<bool> {
        let (file, session) = (Arc::clone(self), session.clone());
        in_background(async move {
            let _changing = file.changing.lock().await;
            let has_other_writer = file
                .state
                .lock()
                .await
                .has_other_writer(&session.caller.context);
            match has_other_writer {
                true => file.commit_or_discard(&session.zone).await,
                false => file.store_draft(&session.zone, None).await,
            }
        })
        .await
    }

    /// Works like [`write_back`](Self::write_back), and sets attributes in the same commit. Does
    /// nothing and returns false unless the caller has a draft.
    pub(super) async fn write_back_with(
        self: &Arc<Self>,
        session: &Session,
        attributes: Attributes,
    ) -> Result<bool> {
        let (file, session) = (Arc::clone(self), session.clone());
        in_background(async move {
            let _changing = file.changing.lock().await;
            let context = &session.caller.context;
            let has_other_writer = file.state.lock().await.has_other_writer(context);
            match has_other_writer {
                true => Ok(false),
                false => file.store_draft(&session.zone, Some(&attributes)).await,
            }
        })
        .await
    }

    /// Locks the state so that `session` can add to the draft, first committing any draft of
    /// another caller. The caller must hold `changing`.
    async fn state_for(&self, session: &Session) -> Result<MutexGuard<'_, State>> {
        let state = self.state.lock().await;
        if !state.has_other_writer(&session.caller.context) {
            return Ok(state);
        }
        drop(state);
        Box::pin(self.commit_or_discard(&session.zone)).await?;
        Ok(self.state.lock().await)
    }

    /// Commits another caller's draft, or discards it if the lease that fences it was lost. The
    /// draft's writer learns of the loss when it flushes. The caller must hold `changing`.
    async fn commit_or_discard(&self, zone: &Arc<Shared>) -> Result<bool> {
        match self.store_draft(zone, None).await {
            Err(error) if is_lost_lease_error(&error) => {
                let mut state = self.state.lock().await;
                state.drop_draft();
                self.count(zone, &state);
                Ok(false)
            }
            stored => stored,
        }
    }

    /// Discards a draft that could not be stored if no writable handle is left to retry, so that
    /// the remaining readers see the committed content.
    pub(super) async fn give_up(&self, zone: &Shared) {
        let _changing = self.changing.lock().await;
        let mut state = self.state.lock().await;
        if self.writers() == 0 {
            state.drop_draft();
            self.count(zone, &state);
        }
    }

    /// Stores and commits the draft. The caller must hold `changing`.
    async fn store_draft(
        &self,
        zone: &Arc<Shared>,
        attributes: Option<&Attributes>,
    ) -> Result<bool> {
        let mut progress = self.progress.lock().await;
        for attempt in 0..ATTEMPTS_MAX {
            let (inode, draft, intact) = {
                let mut state = self.state.lock().await;
                let Some(draft) = state.draft.clone() else {
                    return Ok(false);
                };
                let inode = state.refresh(zone, self.ino).await?;
                (inode, draft, std::mem::replace(&mut state.intact, u64::MAX))
            };
            progress.take_if(|progress| !progress.serves(&inode.record, intact));
            let content = spill::store(zone, &inode, &draft, &mut progress);
            let content = content.await?;
            let stored = self.commit_draft(zone, attempt, &inode, &content, attributes);
            if let Some(committed) = stored.await? {
                Progress::committed(&mut progress, &content, committed);
                return Ok(true);
            }
        }
        Err(Error::conflict(
            "the file kept being replaced by other writers during the flush; flush it again",
        )
        .with("ino", self.ino)
        .with("attempts", ATTEMPTS_MAX))
    }

    /// Commits `content` and clears the draft, unless the file has changed since `before`. Returns
    /// the form of the new version, and whether the commit referenced the chunks. Readers wait
    /// meanwhile, so that they see the writes exactly once: in the draft or in the new version.
    async fn commit_draft(
        &self,
        zone: &Arc<Shared>,
        attempt: usize,
        before: &CachedInode,
        content: &Stored,
        attributes: Option<&Attributes>,
    ) -> Result<Option<(Form, Chunks)>> {
        let mut state = self.state.lock().await;
        let session = Session::new(zone, state.writer.clone());
        let mut tx = Tx::begin(&session.caller, attempt);
        let record = tx.inode(self.ino).await?.ok_or_else(|| gone(self.ino))?;
        // The file was opened after the move had checked for writers.
        if record.links == 0 && record.departure(self.ino).is_some() {
            let message = "the file has moved to another zone; open it there, and write again";
            return Err(Error::conflict(message).with("ino", self.ino));
        }
        // The same bytes in another form count as a change, because `content` may build on the
        // earlier form.
        if Form::of(record) != Form::of(&before.record) {
            return Ok(None);
        }
        let mut record = record.clone();
        let (parent, changed) = (record.parent, record.changed);
        replace_content(&mut tx, &mut record, content).await?;
        record.modified = state.written.0;
        record.changed = changed.max(record.modified);
        for (set, time) in [state.attributes.as_ref(), attributes]
            .into_iter()
            .flatten()
        {
            apply_attributes(&mut record, set);
            record.changed = record.changed.max(time.0);
        }
        let chunks = match tx.adds_manifest(&record.etag) {
            true => Chunks::Listed,
            false => Chunks::Unlisted,
        };
        let form = Form::of(&record);
        *tx.inode_mut(self.ino).await? = record;
        let place = tx.view().path_of(self.ino).await?;
        let path = place.map_or_else(|| self.path.clone(), |(path, _)| path);
        tx.note(ChangeKind::FileWrite, &path, self.ino, parent);
        if attributes.is_some() || state.attributes.is_some() {
            tx.note(ChangeKind::AttributeChange, &path, self.ino, parent);
        }
        let committed = tx.commit(Durability::Relaxed).await;
        let committed = committed.inspect_err(|error| {
            state.keep_after(error, before.record.size);
        })?;
        if committed.is_some() {
            state.committed();
            self.count(zone, &state);
        }
        Ok(committed.map(|_| (form, chunks)))
    }
}

/// Runs `work` to completion even if the caller stops waiting. Work that finishes on its first poll
/// runs inline, because spawning a task costs several times as much as a small commit.
pub(super) fn in_background<T: Send + 'static>(
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> impl Future<Output = Result<T>> + Send {
    // Boxing it here keeps `work` out of the futures of all callers, which would copy it.
    poll_or_spawn(Box::pin(work))
}

async fn poll_or_spawn<T: Send + 'static>(mut work: BoxFuture<'static, Result<T>>) -> Result<T> {
    if let Poll::Ready(done) = futures::poll!(&mut work) {
        return done;
    }
    let ended = tokio::spawn(work).await;
    ended.map_err(|why| {
        Error::unavailable(
            "writing the file was interrupted and may or may not have succeeded; read the \
             file before you try again",
        )
        .because(why)
        .outcome_unknown()
    })?
}

fn buffer_full(why: Error) -> Error {
    Error::limit(
        "the buffer for unflushed writes is full and could not be written back; flush some \
         open files",
    )
    .because(why)
}

/// Reads and concatenates the parts of a draft and of the stored content beneath it.
async fn read_parts(
    zone: &Arc<Shared>,
    record: &InodeRecord,
    reader: &ChunkReader,
    parts: Vec<Part>,
) -> Result<Bytes> {
    let mut pieces = Vec::with_capacity(parts.len());
    for part in parts {
        pieces.push(read_part(zone, record, reader, part).await?);
    }
    Ok(nexus_buffers::concat(&pieces))
}

async fn read_part(
    zone: &Arc<Shared>,
    record: &InodeRecord,
    reader: &ChunkReader,
    part: Part,
) -> Result<Bytes> {
    match part {
        Part::Written(bytes) => Ok(bytes),
        Part::Spilled(Spilled { chunk, range }) => {
            Ok(zone.content.blob(&chunk).await?.slice(range))
        }
        Part::Stored(range) => reader.read(&zone.content, record, range).await,
        Part::Zeros(count) => Ok(zeros(count)),
    }
}
