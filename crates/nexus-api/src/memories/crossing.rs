//! Rewrites the responses about memories that come back through a mount.

use std::sync::Arc;

use nexus_kernel::Result;

use super::{
    Consolidation, Forgotten, Memory, MemoryChange, MemoryDirectories, MemoryEntity, MemoryGraph,
    MemoryGroup, Recollection, Remembered, ToldRelation,
};
use crate::crossing::{Outward, Rewriter};

crate::outward! {
    Memory { path path, inside superseded_by, inside mount, part sources }
    Remembered { part memory }
    Forgotten { path path, path related }
    MemoryGroup { part memories, part changes }
    MemoryChange { path superseded, part by }
    MemoryGraph { part entities, part relations }
    MemoryEntity { path memories }
    ToldRelation { path memory }
}

impl Outward for Recollection {
    fn outward(&mut self, mapping: &Arc<dyn Rewriter>) -> Result<()> {
        rewrite_notes(&mut self.missing, mapping.inner());
        self.memories.outward(mapping)
    }
}

impl Outward for Consolidation {
    fn outward(&mut self, mapping: &Arc<dyn Rewriter>) -> Result<()> {
        rewrite_notes(&mut self.missing, mapping.inner());
        self.groups.outward(mapping)
    }
}

impl Outward for MemoryDirectories {
    fn outward(&mut self, mapping: &Arc<dyn Rewriter>) -> Result<()> {
        for mut directory in std::mem::take(&mut self.directories) {
            if mapping.try_path(&mut directory.path)? {
                self.directories.push(directory);
            }
        }
        Ok(())
    }
}

/// Removes the path of the mounted directory. Notes are bounded, because models read them.
fn rewrite_notes(notes: &mut Vec<String>, mounted: &str) {
    const NOTES_MAX: usize = 20;
    const NOTE_BYTES_MAX: usize = 500;
    notes.truncate(NOTES_MAX);
    for note in notes {
        if let Some((before, after)) = note.split_once(mounted) {
            *note = format!("{before}/{}", after.strip_prefix('/').unwrap_or(after));
        }
        note.truncate(note.floor_char_boundary(NOTE_BYTES_MAX));
    }
}
