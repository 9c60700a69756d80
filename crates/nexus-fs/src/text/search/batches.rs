//! Reads files ahead of the search, in batches of bounded size.

use std::collections::VecDeque;
use std::iter::Peekable;
use std::sync::Arc;

use async_stream::try_stream;
use bytes::Bytes;
use futures::stream::{self, BoxStream, Stream, StreamExt, TryStreamExt};
use nexus_kernel::{Error, Result};
use nexus_resources::memory::{self, Growing};
use nexus_service_api::Action;
use nexus_text::HEAD_BYTES;

use super::GrepQuery;
use super::lines::{Batch, Piece, Plan};
use super::missed::SkippedFiles;
use super::recoder::Recoder;
use super::select::{Readable, Selection, single_file};
use super::window::Window;
use crate::cache::CachedInode;
use crate::caller::{ContentRead, ReadKind};
use crate::path;
use crate::records::InodeRecord;
use crate::session::Session;
use crate::text::encoding::{is_plain_utf8, setting_of};
use crate::text::pattern::PathPattern;
use crate::types::Ino;
use crate::view::View;

/// A batch is full when it has this many bytes, or `BATCH_FILES` pieces.
const BATCH_BYTES: usize = 4 << 20;
const BATCH_FILES: usize = 256;
/// Files larger than this are searched as streams.
const SMALL_BYTES_MAX: u64 = 1 << 20;
/// The number of small files read concurrently.
const READ_AHEAD: usize = 16;
/// The memory for the batches that are being read and searched, if lines are of a usual length.
pub(super) const WORKING_BYTES: u64 = 6 * BATCH_BYTES as u64;
/// The maximum size of a line, and of a file in a multi-line search. It also limits how many bytes
/// a multi-line search reads ahead.
pub(super) const HELD_BYTES_MAX: usize = 64 << 20;

/// Streams the contents of all files to search, in order. Unreadable files are recorded in
/// `missed`. The caller must keep `reserved` until it has searched the last batch.
pub(super) fn batches(
    session: Session,
    plan: Arc<Plan>,
    query: GrepQuery,
    missed: Arc<SkippedFiles>,
    reserved: Growing,
) -> BoxStream<'static, Result<Batch>> {
    Box::pin(try_stream! {
        let mut pieces = Box::pin(pieces(session, plan, query, missed, reserved));
        let (mut batch, mut bytes) = (VecDeque::new(), 0);
        while let Some(piece) = pieces.try_next().await? {
            bytes += piece.bytes.len();
            batch.push_back(piece);
            if bytes >= BATCH_BYTES || batch.len() >= BATCH_FILES {
                bytes = 0;
                yield std::mem::take(&mut batch);
            }
        }
        yield batch;
    })
}

fn pieces(
    session: Session,
    plan: Arc<Plan>,
    query: GrepQuery,
    missed: Arc<SkippedFiles>,
    reserved: Growing,
) -> impl Stream<Item = Result<Piece>> {
    try_stream! {
        let view = session.view(query.at.clone()).await?;
        let reader = Reader {
            session: &session,
            view,
            plan: &plan,
            bytes_max: query.file_bytes_max,
            missed: &missed,
            reserved: &reserved,
        };
        let from = path::normalize(&query.path)?;
        if let Some(file) = single_file(&session, &view, from).await? {
            let mut pieces = Box::pin(reader.read(vec![file]));
            while let Some(piece) = pieces.try_next().await? {
                yield piece;
            }
            return;
        }
        let pattern = match &query.file_pattern {
            Some(glob) => {
                let pattern = session.pattern(glob, from, PathPattern::for_names, &query.at);
                Some(pattern.await?.with_trees())
            }
            None => None,
        };
        let Some(mut found) = Selection::begin(&session, view, from, query.ignore).await? else {
            return;
        };
        if let Some(pattern) = &pattern {
            found.prune_by(pattern);
        }
        loop {
            let wanted = |path: &str| pattern.as_ref().is_none_or(|pattern| pattern.matches(path));
            let files = found.next_readable(wanted).await?;
            if files.is_empty() {
                missed.outages.lock().merge(found.finish());
                return;
            }
            let mut pieces = Box::pin(reader.read(files));
            while let Some(piece) = pieces.try_next().await? {
                yield piece;
            }
        }
    }
}

struct Reader<'a> {
    session: &'a Session,
    view: View<'a>,
    plan: &'a Plan,
    bytes_max: u64,
    missed: &'a SkippedFiles,
    reserved: &'a Growing,
}

struct File {
    path: Arc<str>,
    chain: Vec<u64>,
    ino: u64,
    inode: Arc<CachedInode>,
}

impl<'a> Reader<'a> {
    /// Streams the pieces of these files, in order.
    fn read(&'a self, mut entries: Vec<Readable>) -> impl Stream<Item = Result<Piece>> + 'a {
        try_stream! {
            let inodes = self.inodes(&mut entries).await?;
            // A file that was deleted meanwhile has no inode.
            let files = entries.into_iter().zip(inodes).filter_map(|((entry, chain), inode)| {
                let inode = inode.filter(|inode| (1..=self.bytes_max).contains(&inode.record.size))?;
                Some(File { path: entry.path.into(), chain, ino: entry.ino.0, inode })
            });
            let mut files = files.peekable();
            while files.peek().is_some() {
                let files = fitting(&mut files, HELD_BYTES_MAX as u64, |file| self.held_bytes(file));
                let size: u64 = files.iter().map(|file| file.inode.record.size).sum();
                let whole: u64 = files.iter().map(|file| self.held_bytes(file)).sum();
                self.reserve(size.next_power_of_two().min(WORKING_BYTES) + whole.min(HELD_BYTES_MAX as u64)).await?;
                let mut read = stream::iter(files).map(|file| self.open(file)).buffered(READ_AHEAD);
                while let Some(pieces) = read.next().await {
                    let mut pieces = pieces?;
                    while let Some(piece) = pieces.try_next().await? {
                        yield piece;
                    }
                }
            }
        }
    }

    /// Raises the search's reservation to `bytes`.
    async fn reserve(&self, bytes: u64) -> Result<()> {
        self.reserved.raise(bytes, memory::reserve).await
    }

    async fn inodes(&self, entries: &mut [Readable]) -> Result<Vec<Option<Arc<CachedInode>>>> {
        let inos: Vec<u64> = entries.iter().map(|(entry, _)| entry.ino.0).collect();
        if let Ok(mut inodes) = self.view.inodes(&inos).await {
            self.follow_updates(entries, &mut inodes).await?;
            return Ok(inodes);
        }
        let mut inodes = Vec::with_capacity(entries.len());
        for (entry, _) in &*entries {
            let inode = self.view.inode(entry.ino.0).await;
            inodes.push(inode.or_else(|error| self.missed.note(&entry.path, error))?);
        }
        Ok(inodes)
    }

    /// Fills in the files to which an update of their fork has given other inodes since they were listed.
    async fn follow_updates(
        &self,
        entries: &mut [Readable],
        inodes: &mut [Option<Arc<CachedInode>>],
    ) -> Result<()> {
        for ((entry, chain), inode) in entries.iter_mut().zip(inodes) {
            if inode.is_some() {
                continue;
            }
            let now = self
                .session
                .renumbered(self.view, Action::Read, entry)
                .await?;
            if let Some(now) = now {
                (entry.ino, *chain, *inode) = (Ino(now.ino), now.chain, Some(now.inode));
            }
        }
        Ok(())
    }

    /// Returns how many bytes of a file count against the read-ahead limit of a multi-line search.
    fn held_bytes(&self, file: &File) -> u64 {
        if self.plan.multi_line {
            file.inode.record.size
        } else {
            0
        }
    }

    /// Returns a file's pieces: one piece that is already loaded, or a stream for a large file.
    async fn open(&'a self, file: File) -> Result<BoxStream<'a, Result<Piece>>> {
        if self.missed.skips(&file.path, &file.inode.record) {
            return Ok(Box::pin(stream::empty()));
        }
        let read =
            ContentRead::of_file(ReadKind::Grep, &file.path, &file.chain, &file.inode.record);
        let admitted = self
            .session
            .caller
            .admit_read(read.in_past(self.view.at.is_some()))
            .await;
        if let Err(refusal) = admitted {
            self.missed.note::<()>(&file.path, refusal)?;
            return Ok(Box::pin(stream::empty()));
        }
        if file.inode.record.size > SMALL_BYTES_MAX && !self.plan.multi_line {
            return Ok(self.stream(file));
        }
        let (path, inode) = (Arc::clone(&file.path), Arc::clone(&file.inode));
        let pieces = self.whole(file).await;
        let pieces =
            pieces.or_else(|error| self.missed.note_content(&path, &inode.record, error))?;
        Ok(Box::pin(stream::iter(pieces.into_iter().flatten().map(Ok))))
    }

    /// Returns the piece that stands for a file if it is a document, and the piece with all its
    /// bytes if they are to be searched.
    async fn whole(&self, mut file: File) -> Result<[Option<Piece>; 2]> {
        let Some(bytes) = self.content(&mut file).await? else {
            return Ok([None, None]);
        };
        let document = self.document(&file, &bytes);
        if document.is_some() && self.plan.documents.are_read {
            return Ok([document, None]);
        }
        if is_plain_utf8(&bytes).await? {
            return Ok([document, Some(Piece::whole(file.path, bytes, self.plan))]);
        }
        let setting = Box::pin(setting_of(&self.view, file.ino)).await?;
        let mut recoder = Recoder::new(&bytes, setting);
        let piece = Piece::whole(file.path, recoder.bytes(bytes, true), self.plan);
        Ok([document, Some(recoder.piece(piece))])
    }

    /// Returns the piece that stands for a file, if its start shows that it is a document.
    fn document(&self, file: &File, start: &[u8]) -> Option<Piece> {
        let is_document = self.plan.documents.include(&file.path, start);
        is_document.then(|| Piece::document(Arc::clone(&file.path), self.plan))
    }

    /// Reads a whole file, or returns `None` if it was deleted meanwhile.
    async fn content(&self, file: &mut File) -> Result<Option<Bytes>> {
        loop {
            let record = &file.inode.record;
            if record.size > HELD_BYTES_MAX as u64 {
                return Err(Error::limit(
                    "the file is too large for a multi-line search; exclude it with a \
                     file pattern, or search line by line",
                )
                .with("bytes_max", HELD_BYTES_MAX));
            }
            match self
                .session
                .zone
                .tree
                .content
                .bytes(record, 0..record.size)
                .await
            {
                Ok(bytes) => return Ok(Some(bytes)),
                Err(error) => match self.newer(file).await? {
                    None => return Ok(None),
                    Some(inode) if inode.record.etag == record.etag => return Err(error),
                    Some(inode) => file.inode = inode,
                },
            }
        }
    }

    /// Reads the inode again after its content could not be read. A write may have replaced the
    /// content, and the old content may have been removed.
    async fn newer(&self, file: &File) -> Result<Option<Arc<CachedInode>>> {
        View {
            fresh: true,
            overlay: None,
            ..self.view
        }
        .inode(file.ino)
        .await
    }

    /// Streams a large file, up to the first point at which it cannot be read or searched.
    fn stream(&'a self, file: File) -> BoxStream<'a, Result<Piece>> {
        Box::pin(try_stream! {
            let mut pieces = Box::pin(self.windows(&file));
            while let Some(piece) = pieces.next().await {
                match piece {
                    Ok(piece) => yield piece,
                    Err(error) => self.missed.note_content(&file.path, &file.inode.record, error)?,
                }
            }
        })
    }

    fn windows(&'a self, file: &'a File) -> impl Stream<Item = Result<Piece>> + 'a {
        try_stream! {
            let record: &InodeRecord = &file.inode.record;
            let mut body = self.session.zone.tree.content.stream(record, 0..record.size).await?.fuse();
            let mut start = body.try_next().await?.unwrap_or_default();
            while start.len() < HEAD_BYTES {
                match body.try_next().await? {
                    Some(more) => start = Bytes::from([&start[..], &more[..]].concat()),
                    None => break,
                }
            }
            if let Some(document) = self.document(file, &start) {
                yield document;
                if self.plan.documents.are_read {
                    return;
                }
            }
            let setting = setting_of(&self.view, file.ino).await?;
            let mut recoder = Recoder::new(&start, setting);
            let mut window = Window::new(Arc::clone(&file.path), self.plan, BATCH_BYTES);
            let mut next = Some(start);
            while let Some(bytes) = next {
                if let Some(piece) = window.push(&recoder.bytes(bytes, false))? {
                    yield recoder.piece(piece);
                }
                if window.held_bytes() > BATCH_BYTES {
                    // A very long line is held whole, and then copied into a piece.
                    self.reserve(2 * record.size.min(HELD_BYTES_MAX as u64)).await?;
                }
                if window.is_enough() {
                    return;
                }
                next = body.try_next().await?;
            }
            if let Some(piece) = window.push(&recoder.bytes(Bytes::new(), true))? {
                yield recoder.piece(piece);
            }
            yield recoder.piece(window.last());
        }
    }
}

/// Takes the next items that fit in `bytes_max` together, but always at least one.
fn fitting<T>(
    items: &mut Peekable<impl Iterator<Item = T>>,
    bytes_max: u64,
    bytes: impl Fn(&T) -> u64,
) -> Vec<T> {
    let mut fitting = Vec::new();
    let mut left = bytes_max;
    while let Some(item) = items.next_if(|item| fitting.is_empty() || bytes(item) <= left) {
        left = left.saturating_sub(bytes(&item));
        fitting.push(item);
    }
    fitting
}

#[cfg(test)]
mod tests;
