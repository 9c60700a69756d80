//! Rewrites the paths and names in each type of response that comes back through a mount.

use std::sync::Arc;

use futures::stream::{self, BoxStream, StreamExt};
use nexus_api::*;
use nexus_dispatch::requests::{Content, Feed, FileBytes, Raw};
use nexus_kernel::Result;
use nexus_types::objects;

use crate::mounts::feeds;
use crate::mounts::mapping::{Mapping, Side};

/// A response, or a part of one, that contains paths or names.
pub(crate) trait Outward {
    fn outward(&mut self, mapping: &Arc<Mapping>) -> Result<()>;
}

/// A field that holds any number of texts.
trait Texts {
    fn texts(&mut self) -> &mut [String];
}

impl Texts for String {
    fn texts(&mut self) -> &mut [String] {
        std::slice::from_mut(self)
    }
}

impl Texts for Option<String> {
    fn texts(&mut self) -> &mut [String] {
        self.as_mut_slice()
    }
}

impl Texts for Vec<String> {
    fn texts(&mut self) -> &mut [String] {
        self
    }
}

/// Implements [`Outward`] for structs. Each field is marked as holding a `path`, a `name`, a lock's
/// `resource`, a `diff`, the directory that is closed to `guests`, or another
/// `part` of a response. A `private` field is cleared for peers. An optional path that is `inside` is
/// cleared if it lies outside the mounted directory. A `zone` is a path that an earlier release leaves
/// empty for `/`.
macro_rules! outward {
    ($($type:ty { $($kind:ident $field:ident),* })*) => {$(
        impl Outward for $type {
            fn outward(&mut self, _mapping: &Arc<Mapping>) -> Result<()> {
                $(outward!(@$kind _mapping self.$field);)*
                Ok(())
            }
        }
    )*};
    (@path $mapping:ident $field:expr) => {
        $field.texts().iter_mut().try_for_each(|path| $mapping.path(path))?
    };
    (@inside $mapping:ident $field:expr) => {
        if let Some(path) = &mut $field && !$mapping.try_path(path)? {
            $field = None;
        }
    };
    (@zone $mapping:ident $field:expr) => {
        match $field.is_empty() {
            true => $field.clone_from(&$mapping.outer),
            false => $mapping.path(&mut $field)?,
        }
    };
    (@name $mapping:ident $field:expr) => {
        $field.texts().iter_mut().for_each(|name| $mapping.name(name))
    };
    (@resource $mapping:ident $field:expr) => { $mapping.resource(&mut $field) };
    (@diff $mapping:ident $field:expr) => { $mapping.diff(&mut $field) };
    (@guests $mapping:ident $field:expr) => { $mapping.restriction(&mut $field)? };
    (@part $mapping:ident $field:expr) => { $field.outward($mapping)? };
    (@private $mapping:ident $field:expr) => {
        if $mapping.is_for_peer() {
            $field.clear();
        }
    };
}

outward! {
    Stat { name owner }
    DirEntry { path path, part stat }
    EntryPage { part entries, path unreachable }
    Usage {}
    QuotaUse { path path }
    Duplicates { path paths }
    GrepMatch { path path }
    Metadata {}
    Tags {}
    Changed { part stat, private warnings }
    MergedWrite { part changed }
    BatchChanged { part changes }
    Edited { diff diff, part stat }
    FileBytes { part stat }
    Version { name author }
    Save { name author, inside path }
    ConflictPage { part conflicts }
    SiteConflict { path path, name author, name winner_author }
    ActivityPage { part sessions }
    SessionSummary { name actor, name other_actors, name on_behalf_of, path directory, path paths }
    SessionReview { part summary, part files }
    ChangedFile { path path, path old_path }
    LastChange { path path, name actor, name on_behalf_of }
    CurrentRevision {}
    Replicated {}
    FileDiff { diff text, part old, part new }
    TreeDiffPage { part changes }
    TreeChange { path path, path old_path, part old, part new }
    LineagePage { part file, part entries }
    LineageFile { path path, path path_now }
    LineageEntry { part source, part file, name actor }
    UndoReport {
        part effects, part conflicts, part merged, path kept, part remaining, path backups,
        name actors, part mounts, zone zone_path
    }
    UndoRemainder { inside path }
    UndoJob { part job, part report }
    Job { name started_by }
    UndoEffect { path path, path from }
    UndoConflict { path path, name actor }
    UndoMerged { path path }
    MountUndo { path path }
    EndedLease { name holder }
    Lease { resource resource, path path, name holder, name on_behalf_of }
    LockWaiter { name holder, name on_behalf_of }
    LockState { resource resource, path path, part leases, part waiters }
    LockPage { part locks }
    Forced { part leases }
    Task { path queue, name submitter, name worker }
    SubmittedTasks {}
    TakenTask { part task }
    CompletedTask { part task, part changes }
    TaskPage { part queue, part tasks }
    TaskQueue { path path, name creator, name submitters, name workers }
    TaskQueuePage { part queues }
    Sharing { path path, guests restricted_at, part grants, part hard_links }
    HardLinkAccess { path path, part grants }
    Grant { path path, name subject }
    Verdict {}
    SearchAnswer { part hits }
    Hit { path path, path copies }
    SearchStatus { part unreadable, part incomplete }
    Unreadable { path path }
    FileText {}
    MemorySource { name by }
    () {}
    objects::Object { name owner }
    objects::OpenedObject { part object }
    objects::UploadName {}
    objects::Multipart {}
    objects::Part {}
    u64 {}
    crate::transactions::Destination {}
}

/// Implements [`Outward`] for the two types of log record. A change from before the mounted
/// directory was moved has a path outside it, and is left out.
macro_rules! records {
    ($($type:ty),*) => {$(
        impl Outward for $type {
            fn outward(&mut self, mapping: &Arc<Mapping>) -> Result<()> {
                outward!(@name mapping self.actor);
                outward!(@name mapping self.on_behalf_of);
                for mut change in std::mem::take(&mut self.changes) {
                    if let Some(old) = &mut change.old_path && !mapping.try_path(old)? {
                        change.old_path = None;
                    }
                    if mapping.try_path(&mut change.path)? {
                        change.lease.outward(mapping)?;
                        self.changes.push(change);
                    }
                }
                Ok(())
            }
        }
    )*};
}

records!(Record, nexus_types::Record);

impl Outward for objects::ObjectPage {
    fn outward(&mut self, mapping: &Arc<Mapping>) -> Result<()> {
        self.entries
            .iter_mut()
            .try_for_each(|entry| entry.1.outward(mapping))
    }
}

impl Outward for objects::DeletedObjects {
    fn outward(&mut self, mapping: &Arc<Mapping>) -> Result<()> {
        let results = std::mem::take(&mut self.0).into_iter();
        self.0 = results
            .map(|it| it.map_err(|error| mapping.error(error)))
            .collect();
        Ok(())
    }
}

/// Both sides of a mount drop what may not cross it. Notes are bounded, because models read them.
impl Outward for Recollection {
    fn outward(&mut self, mapping: &Arc<Mapping>) -> Result<()> {
        const NOTES_MAX: usize = 20;
        const NOTE_BYTES_MAX: usize = 500;
        for mut memory in std::mem::take(&mut self.memories) {
            if memory.scope == MemoryScope::Global
                && memory.state == MemoryState::Active
                && mapping.try_path(&mut memory.path)?
            {
                memory
                    .superseded_by
                    .take_if(|path| !mapping.try_path(path).unwrap_or(false));
                memory.sources.outward(mapping)?;
                memory.mount = None;
                self.memories.push(memory);
            }
        }
        self.missing.truncate(NOTES_MAX);
        for note in &mut self.missing {
            if let Some((before, after)) = note.split_once(mapping.inner.as_str()) {
                *note = format!("{before}/{}", after.strip_prefix('/').unwrap_or(after));
            }
            note.truncate(note.floor_char_boundary(NOTE_BYTES_MAX));
        }
        Ok(())
    }
}

impl Outward for DeletionPage {
    fn outward(&mut self, mapping: &Arc<Mapping>) -> Result<()> {
        for mut deletion in std::mem::take(&mut self.deletions) {
            if mapping.try_path(&mut deletion.path)? {
                mapping.name(&mut deletion.actor);
                self.deletions.push(deletion);
            }
        }
        Ok(())
    }
}

impl Outward for LogPage {
    fn outward(&mut self, mapping: &Arc<Mapping>) -> Result<()> {
        self.records.outward(mapping)?;
        self.records.retain(|record| !record.changes.is_empty());
        Ok(())
    }
}

impl Outward for LineageSource {
    fn outward(&mut self, mapping: &Arc<Mapping>) -> Result<()> {
        match self {
            Self::File(file) => file.outward(mapping),
            Self::External(_) => Ok(()),
        }
    }
}

impl Outward for ZoneMount {
    fn outward(&mut self, mapping: &Arc<Mapping>) -> Result<()> {
        outward!(@private mapping self.source);
        if let Side::MountPoint { ino: Some(ino), .. } = mapping.side {
            self.via.insert(0, ino);
        }
        mapping.path(&mut self.path)
    }
}

impl Outward for Content {
    fn outward(&mut self, mapping: &Arc<Mapping>) -> Result<()> {
        let body = std::mem::replace(&mut self.body, Box::pin(stream::empty()));
        let kept = Arc::clone(mapping);
        self.body = Box::pin(body.map(move |piece| piece.map_err(|error| kept.error(error))));
        self.stat.outward(mapping)
    }
}

impl Outward for Box<dyn Feed> {
    fn outward(&mut self, mapping: &Arc<Mapping>) -> Result<()> {
        let mapping = Arc::clone(mapping);
        feeds::rewrite(self, move |record| record.outward(&mapping));
        Ok(())
    }
}

/// The messages of FUSE mounts hold inode numbers and single names, but no paths.
impl<M> Outward for Raw<M> {
    fn outward(&mut self, _: &Arc<Mapping>) -> Result<()> {
        Ok(())
    }
}

impl<T: Outward + Send + 'static> Outward for BoxStream<'static, Result<T>> {
    fn outward(&mut self, mapping: &Arc<Mapping>) -> Result<()> {
        let items = std::mem::replace(self, stream::pending().boxed());
        let mapping = Arc::clone(mapping);
        let rewrite = move |item: Result<T>| {
            let mut item = item.map_err(|error| mapping.error(error))?;
            item.outward(&mapping).map(|()| item)
        };
        *self = items.map(rewrite).boxed();
        Ok(())
    }
}

impl<T: Outward> Outward for Option<T> {
    fn outward(&mut self, mapping: &Arc<Mapping>) -> Result<()> {
        self.as_mut().map_or(Ok(()), |part| part.outward(mapping))
    }
}

impl<T: Outward> Outward for Vec<T> {
    fn outward(&mut self, mapping: &Arc<Mapping>) -> Result<()> {
        self.iter_mut().try_for_each(|part| part.outward(mapping))
    }
}

impl<T: Outward, U: Outward> Outward for (T, U) {
    fn outward(&mut self, mapping: &Arc<Mapping>) -> Result<()> {
        self.0.outward(mapping)?;
        self.1.outward(mapping)
    }
}
