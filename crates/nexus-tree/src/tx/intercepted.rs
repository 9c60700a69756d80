//! Passes a transaction's changes to the zone's interceptor. Changes from every front end pass
//! through here.

use std::collections::HashSet;

use bytes::Bytes;
use nexus_api::proposal_paths;
use nexus_kernel::{Durability, Error, Result};

use super::Tx;
use crate::caller::{ContentRead, ReadKind};
use crate::intercept::{Intent, Interceptor};
use crate::log::{ChangeKind, Record};
use crate::path;
use crate::records::{ChangeRecord, place};
use crate::resolve::ResolvedPath;
use crate::types::objects::{DESCRIPTION_KEY, carry_description};

impl Tx<'_> {
    /// [Admits](crate::caller::Caller::admit_read) a step that makes contents readable at another path.
    #[nexus_macros::compile_once]
    pub async fn admit_transfer(
        &mut self,
        kind: ReadKind,
        from: &ResolvedPath<'_>,
        to: &ResolvedPath<'_>,
    ) -> Result<()> {
        let caller = self.caller;
        if !caller.are_reads_observed() {
            return Ok(());
        }
        let source = from.found()?;
        if kind.keeps_inode() {
            // A directory takes its own rule along, and replaces whatever is at the target.
            let above = &to.chain[..to.chain.len() - usize::from(to.found().is_ok())];
            let log = &caller.tree.reads;
            if log.rule_on(&from.chain) == log.rule_on(&[above, &[source.ino]].concat()) {
                return Ok(());
            }
        }
        let file = match source.is_dir() {
            true => None,
            false => self.inode(source.ino).await?.cloned(),
        };
        let moved = self.inodes.iter().filter_map(|(ino, slot)| {
            let ((before, _), now) = (slot.base.as_ref()?, slot.now.as_ref()?);
            (now.is_dir() && before.parent != now.parent).then_some(*ino)
        });
        let moved: Vec<u64> = if source.is_dir() {
            moved.collect()
        } else {
            Vec::new()
        };
        let read = ContentRead {
            file: file.as_ref(),
            to: Some(&to.path),
            moved: &moved,
            ..ContentRead::of_tree(kind, &from.path, &from.chain)
        };
        caller.admit_read(read).await
    }

    /// Calls the interceptor before the commit. Returns the operations to report to it after the
    /// commit.
    pub(super) async fn intercept(
        &mut self,
        interceptor: &dyn Interceptor,
        durability: Durability,
    ) -> Result<Vec<Intent>> {
        let mut intents = Vec::new();
        if matches!(self.operation, Some((Record::SPLIT, _))) {
            return Ok(intents);
        }
        // The set of logged inodes is built only if a file is replaced.
        let mut on_record = None;
        for at in 0..self.changes.len() {
            let Some(mut intent) = self.intent_of(&self.changes[at]) else {
                continue;
            };
            if let Some(removal) = self.removal_by(&self.changes[at], &mut on_record) {
                if interceptor.has_a_say(&removal) {
                    interceptor.before(removal.clone()).await?;
                }
                intents.push(removal);
            }
            if interceptor.has_a_say(&intent) {
                let mut asked = intent.clone();
                asked.call.content = self.content_of(at).await?;
                if let Some(content) = interceptor.before(asked).await? {
                    intent.call.size = content.len() as u64;
                    self.rewrite(at, content, durability).await?;
                }
            }
            intents.push(intent);
        }
        // A proposed change has not happened yet.
        if self
            .changes
            .iter()
            .all(|it| proposal_paths::contains(&it.path))
        {
            intents.clear();
        }
        Ok(intents)
    }

    fn intent_of(&self, change: &ChangeRecord) -> Option<Intent> {
        use ChangeKind::*;
        let kind = ChangeKind::of_code(change.kind)?;
        let action = match kind {
            FileWrite | SymlinkCreate => "write",
            FileDelete | DirDelete => "delete",
            DirCreate | DirRestore => "mkdir",
            FileCopy | DirCopy | LinkCreate => "copy",
            FileRename | DirRename => "rename",
            _ => return None,
        };
        let mut intent = self.caller.intent(action, &change.path, change.size);
        let old_path = change.old_path.as_deref().map(proposal_paths::ordinary);
        intent.call.old_path = old_path.map(str::to_owned);
        intent.is_of_a_tree = kind.is_of_a_tree();
        Some(intent)
    }

    /// Returns a delete operation for a file that a move or copy overwrites. The log has no change
    /// for that file.
    fn removal_by(
        &self,
        change: &ChangeRecord,
        on_record: &mut Option<HashSet<u64>>,
    ) -> Option<Intent> {
        change.old_path.as_ref()?;
        let name = (change.parent, path::split(&change.path)?.1.to_owned());
        let replaced = self.stored_name(&name)?.0.ino;
        let size = self
            .stored_inode(replaced)
            .map_or(0, |(record, _)| record.size);
        let on_record =
            on_record.get_or_insert_with(|| self.changes.iter().map(|other| other.ino).collect());
        (!on_record.contains(&replaced)).then(|| self.caller.intent("delete", &change.path, size))
    }

    /// Returns the content of a write. Returns `None` for a content larger than one blob, and for
    /// content that the same commit replaces.
    async fn content_of(&self, at: usize) -> Result<Option<Bytes>> {
        let (change, store) = (&self.changes[at], &self.tree().content);
        let record = self.loaded_inode(change.ino).filter(|record| {
            let is_small = match record.place {
                place::DELTA => record.size <= store.sizes.whole_bytes_max as u64,
                place => [place::INLINE, place::BLOB].contains(&place),
            };
            change.kind == ChangeKind::FileWrite.code() && record.etag == change.etag && is_small
        });
        let Some(record) = record else {
            return Ok(None);
        };
        let written = self.deltas.get(&record.inline);
        match written.filter(|_| record.place == place::DELTA) {
            Some((delta, _)) => store.bytes_of_delta(delta).await.map(Some),
            None => store.bytes(record, 0..record.size).await.map(Some),
        }
    }

    async fn rewrite(&mut self, at: usize, content: Bytes, durability: Durability) -> Result<()> {
        let ChangeRecord {
            ino, path, etag, ..
        } = self.changes[at].clone();
        let is_copied =
            |other: &ChangeRecord| other.kind == ChangeKind::FileCopy.code() && other.etag == etag;
        if !self.may_be_rewritten || self.changes.iter().any(is_copied) {
            let message = "a hook tried to rewrite the content, which is not possible in a mount, a \
                 merge, an undo, or a batch that copies the file; write the file by its path";
            return Err(Error::denied(message).with("path", path));
        }
        let stored = self.tree().content.store(content, durability).await?;
        let mut record = self.inode_mut(ino).await?.clone();
        if let Some(old) = record.content_etag()?
            && let Some(description) = self.metadata(ino, DESCRIPTION_KEY).await?
            && let Some(carried) = carry_description(description, old, stored.etag)
        {
            self.set_metadata(ino, DESCRIPTION_KEY, Some(carried))
                .await?;
        }
        self.place_content(&stored, &mut record).await?;
        for later in self.changes[at..]
            .iter_mut()
            .filter(|change| change.ino == ino)
        {
            (later.etag, later.size) = (record.etag.clone(), record.size);
        }
        *self.inode_mut(ino).await? = record;
        Ok(())
    }
}
