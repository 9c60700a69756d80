//! Checkpoints, which write the blobs in a sealed segment of the write-ahead log to their own
//! files.
//!
//! A checkpoint replays one segment. It can be interrupted at any point and restarted from the
//! beginning, because:
//!
//! * a segment is durable before any of it is applied;
//! * only the last change to each key is applied, so a second replay restores no stale content;
//! * segments are applied in order, and each is durably removed from the log before the next
//!   starts.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IoSlice};
use std::ops::ControlFlow;
use std::sync::Arc;

use nexus_kernel::{ObjectKey, Timestamp};

use crate::core::Core;
use crate::disk::{Access, Disk, DiskFile, FilesystemSync, parent};
use crate::error::{Failure, Result};
use crate::layout;
use crate::overlay::Entry;
use crate::record::{Logged, Op, scan};
use crate::segments::{Sealed, Segment, unless_missing};

/// Runs the checkpoints that are due. Returns `Break` once the backlog is closed.
pub(crate) fn run(core: &Core) -> ControlFlow<()> {
    while let Some(sealed) = core.backlog.next_due()? {
        let ended = checkpoint(core, &sealed);
        if let Err(failure) = &ended {
            let number = sealed.segment.number;
            tracing::warn!(
                ?failure,
                number,
                "a checkpoint failed; the data is still in the write-ahead log"
            );
        }
        drop(sealed);
        if core.backlog.is_idle() {
            // Spares only make bursts of writes faster, and a node may have many idle zones.
            core.segments.lock().give_back_spares();
        }
        core.backlog.ended(ended);
    }
    ControlFlow::Continue(())
}

/// Writes the blobs of a segment to files, and removes the segment from the log.
pub(crate) fn checkpoint(core: &Core, sealed: &Sealed) -> Result<()> {
    let (segment, end) = (&sealed.segment, sealed.end);
    let scan = scan(&*segment.file, segment.number)?;
    if (scan.end, scan.damaged) != (end, sealed.damaged) {
        let (number, found, damaged) = (segment.number, scan.end, scan.damaged);
        return Err(Failure::corrupt(format!(
            "segment {number} of the write-ahead log ends at byte {found}, but {end} \
             bytes were written; damaged blobs: {damaged}"
        )));
    }
    let mut replay = Replay::of(core, segment)?;
    let last = last_changes(&*core.disk, &scan.changes)?;
    let _turn = core.room.admit_checkpoint(replay.bytes_of(last.values()))?;
    for logged in last.values() {
        replay.apply(logged)?;
    }
    replay.flush()?;
    for key in last.keys() {
        core.overlay.write().forget(key, segment.number);
    }
    // The backlog and the caller hold one reference each. Any other belongs to a reader.
    let idle = Arc::strong_count(segment) <= 2;
    core.segments.lock().retire(segment, idle)?;
    core.counters.checkpoints.add(1);
    Ok(())
}

/// Returns the last change to each key, and removes the staged files of superseded changes.
fn last_changes<'a>(
    disk: &dyn Disk,
    changes: &'a [Logged],
) -> io::Result<BTreeMap<&'a ObjectKey, &'a Logged>> {
    let mut last = BTreeMap::new();
    for logged in changes {
        let earlier = last.insert(&logged.key, logged);
        if let Some(Op::Place { id, .. }) = earlier.map(|earlier| earlier.op) {
            unless_missing(disk.remove(&layout::staged(id)))?;
        }
    }
    Ok(last)
}

/// The state of the checkpoint of one segment.
struct Replay<'a> {
    core: &'a Core,
    segment: &'a Segment,
    listener: Box<dyn FilesystemSync>,
    /// The files and directories to flush individually, when `syncfs` does not report every
    /// write-back error.
    files: Vec<Arc<dyn DiskFile>>,
    dirs: BTreeSet<String>,
}

impl<'a> Replay<'a> {
    fn of(core: &'a Core, segment: &'a Segment) -> io::Result<Self> {
        Ok(Self {
            core,
            segment,
            listener: core.disk.filesystem_sync()?,
            files: Vec::new(),
            dirs: BTreeSet::new(),
        })
    }

    /// Returns the total size of the files that these changes will create.
    fn bytes_of<'l>(&self, changes: impl Iterator<Item = &'l &'l Logged>) -> u64 {
        let sizes = changes.map(|logged| match logged.op {
            Op::Put { size, .. } if !self.is_gone(&logged.key) => u64::from(size),
            _ => 0,
        });
        sizes.sum()
    }

    /// Returns whether the blob was deleted, in this segment or a later one. No file is written for
    /// a deleted blob, because a full disk may have no space until the later segments are applied.
    fn is_gone(&self, key: &ObjectKey) -> bool {
        let overlay = self.core.overlay.read();
        matches!(overlay.get(key), Some(Entry::Deleted { .. }))
    }

    fn apply(&mut self, logged: &Logged) -> Result<()> {
        let disk = &*self.core.disk;
        let path = layout::blob(&logged.key);
        match logged.op {
            op if self.is_gone(&logged.key) => {
                if let Op::Place { id, .. } = op {
                    unless_missing(disk.remove(&layout::staged(id)))?;
                }
                unless_missing(disk.remove(&path))?;
            }
            Op::Put { at, size } => {
                let bytes = self.segment.file.read_at(at, size as usize)?;
                if bytes.len() != size as usize {
                    let detail =
                        format!("segment {} is truncated at byte {at}", self.segment.number);
                    return Err(Failure::corrupt(detail));
                }
                let file = write_blob(self.core, &path, &bytes, logged.modified)?;
                self.note_file(file)?;
            }
            // If the staged file is missing, an earlier attempt has moved it.
            Op::Place { id, .. } => {
                let staged = layout::staged(id);
                let dated = disk.open(&staged, Access::ReadWrite);
                let moved = dated
                    .and_then(|file| file.date(logged.modified))
                    .and_then(|()| with_dirs(disk, &path, || disk.rename(&staged, &path)));
                unless_missing(moved)?;
            }
            Op::Delete => unless_missing(disk.remove(&path))?,
        }
        self.note_dirs(&path);
        Ok(())
    }

    fn note_file(&mut self, file: Arc<dyn DiskFile>) -> Result<()> {
        /// The maximum number of files that are kept open for a flush.
        const FILES_MAX: usize = 256;
        if !self.listener.reports_all_errors() {
            self.files.push(file);
            if self.files.len() >= FILES_MAX {
                self.flush()?;
            }
        }
        Ok(())
    }

    /// Records all ancestors of `path` for flushing, because any of them may be new.
    fn note_dirs(&mut self, path: &str) {
        if !self.listener.reports_all_errors() {
            let ends = path.match_indices('/').map(|(at, _)| at);
            self.dirs.extend(ends.map(|end| path[..end].to_owned()));
        }
    }

    /// Makes the changes applied so far durable. After a failure, the next attempt writes new
    /// files, because flushing these again would falsely report success.
    fn flush(&mut self) -> Result<()> {
        self.listener.sync_all()?;
        let dirs = std::mem::take(&mut self.dirs);
        let dirs: Vec<&str> = dirs.iter().map(String::as_str).collect();
        let answers = self
            .core
            .disk
            .sync_each(&std::mem::take(&mut self.files), &dirs);
        Ok(answers.into_iter().collect::<io::Result<()>>()?)
    }
}

/// Writes the file of a blob. A new file is written in place: the overlay hides it until the
/// checkpoint ends, and the next attempt replaces a partly written one.
fn write_blob(
    core: &Core,
    path: &str,
    bytes: &[u8],
    modified: Timestamp,
) -> Result<Arc<dyn DiskFile>> {
    let disk = &*core.disk;
    match with_dirs(disk, path, || disk.create(path)) {
        Err(cause) if cause.kind() == io::ErrorKind::AlreadyExists => {
            core.replace(path, |file| Ok(write_file(file, bytes, modified)?))
        }
        file => {
            let file = file?;
            write_file(&*file, bytes, modified)?;
            Ok(file)
        }
    }
}

fn write_file(file: &dyn DiskFile, bytes: &[u8], modified: Timestamp) -> io::Result<()> {
    file.write_at(&mut [IoSlice::new(bytes)], 0)?;
    file.date(modified)
}

/// Runs a file operation. If a parent directory is missing, creates it and tries again.
fn with_dirs<T>(disk: &dyn Disk, path: &str, attempt: impl Fn() -> io::Result<T>) -> io::Result<T> {
    match attempt() {
        Err(cause) if cause.kind() == io::ErrorKind::NotFound => {
            create_dirs(disk, parent(path))?;
            attempt()
        }
        done => done,
    }
}

fn create_dirs(disk: &dyn Disk, dir: &str) -> io::Result<()> {
    let ends = dir.match_indices('/').map(|(at, _)| at);
    ends.chain([dir.len()])
        .try_for_each(|end| disk.create_dir(&dir[..end]))
}
