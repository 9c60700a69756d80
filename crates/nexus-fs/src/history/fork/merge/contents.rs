//! Merges the content of one file when a fork is merged.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Durability, Result};

use super::change::{Planner, TargetEntry};
use super::in_place::InPlaceAction;
use super::new_entry::{Source, target_of};
use super::text::{MERGE_TEXT_BYTES_MAX, Merged, as_text, merge};
use super::{MergeChangeKind, MergeConflictKind, MergeStrategy};
use crate::content::Stored;
use crate::records::InodeRecord;
use crate::types::FileKind;

/// A cache of merged texts, keyed by their paths and the etags of their three inputs, so that a retry
/// after a lost race does not merge them again. `None` records a conflict.
#[derive(Default)]
pub(super) struct Texts(HashMap<(String, [Bytes; 3]), Option<Text>>);

#[derive(Clone)]
struct Text {
    /// The stored result, or `None` in a dry run.
    content: Option<Arc<Stored>>,
    is_marked: bool,
}

impl Planner<'_, '_> {
    /// Plans replacing the target's content with the fork's.
    pub(super) fn take_content(
        &mut self,
        path: &str,
        source: u64,
        theirs: &InodeRecord,
        ours: &TargetEntry,
    ) -> Result<()> {
        self.plan.note(MergeChangeKind::Taken, ours.path.clone());
        if theirs.file_kind() == FileKind::Symlink {
            let leads = InPlaceAction::Relink(target_of(theirs));
            self.plan.does(ours.path.clone(), leads);
            return Ok(());
        }
        self.write(path, source, Stored::shared(theirs)?.into(), ours);
        Ok(())
    }

    fn write(&mut self, path: &str, ino: u64, content: Arc<Stored>, ours: &TargetEntry) {
        let path = path.to_owned();
        let source = Source { ino, path };
        let write = InPlaceAction::Write { content, source };
        self.plan.does(ours.path.clone(), write);
    }

    /// Plans the content of a file that both sides have changed or created.
    pub(super) async fn merge_content(
        &mut self,
        path: &str,
        before: Option<&InodeRecord>,
        source: u64,
        theirs: &InodeRecord,
        ours: &TargetEntry,
    ) -> Result<()> {
        let resolution = self.resolutions.get(&ours.path).copied();
        let text = self
            .merged_text(&ours.path, before, theirs, &ours.record)
            .await?;
        let Some(text) = text.filter(|text| !text.is_marked || resolution.is_none()) else {
            if let Some(given) = resolution.and_then(|one| one.content.clone()) {
                self.plan.mark(ours.path.clone());
                self.plan.note(MergeChangeKind::Merged, ours.path.clone());
                let content = self.stored(given).await?;
                if let Some(content) = content {
                    self.write(path, source, content, ours);
                }
                return Ok(());
            }
            let kind = match before {
                Some(_) => MergeConflictKind::Content,
                None => MergeConflictKind::Added,
            };
            if self.conflict(kind, ours.path.clone()) {
                self.take_content(path, source, theirs, ours)?;
            }
            return Ok(());
        };
        if text.is_marked {
            self.plan.mark(ours.path.clone());
        }
        let kind = match text.is_marked {
            true => MergeChangeKind::Marked,
            false => MergeChangeKind::Merged,
        };
        self.plan.note(kind, ours.path.clone());
        if let Some(content) = text.content {
            self.write(path, source, content, ours);
        }
        Ok(())
    }

    /// Returns the three-way merge of the texts, if it is clean or the strategy accepts conflict
    /// markers.
    async fn merged_text(
        &mut self,
        path: &str,
        before: Option<&InodeRecord>,
        theirs: &InodeRecord,
        ours: &InodeRecord,
    ) -> Result<Option<Text>> {
        let before_etag = before.map(|before| before.etag.clone());
        let versions = [
            before_etag.unwrap_or_default(),
            theirs.etag.clone(),
            ours.etag.clone(),
        ];
        let key = (path.to_owned(), versions);
        if let Some(known) = self.texts.0.get(&key) {
            return Ok(known.clone());
        }
        let merged = self.merge_texts(path, before, theirs, ours).await?;
        let text = match merged {
            Some(Merged::Clean(text)) => Some((text, false)),
            Some(Merged::Marked(text)) if self.strategy == MergeStrategy::Markers => {
                Some((text, true))
            }
            _ => None,
        };
        let text = match text {
            Some((text, is_marked)) => Some(Text {
                content: self.stored(text).await?,
                is_marked,
            }),
            None => None,
        };
        self.texts.0.insert(key, text.clone());
        Ok(text)
    }

    async fn stored(&self, text: String) -> Result<Option<Arc<Stored>>> {
        if self.dry_run {
            return Ok(None);
        }
        let store = &self.tx.tree().content;
        // The content must be durable no later than the commit that refers to it.
        let content = store.store(text.into(), Durability::Sync).await?;
        Ok(Some(Arc::new(content)))
    }

    /// Merges the three contents as text. Returns `None` if one of them is not text or is too long,
    /// or if they differ too much.
    async fn merge_texts(
        &self,
        path: &str,
        before: Option<&InodeRecord>,
        theirs: &InodeRecord,
        ours: &InodeRecord,
    ) -> Result<Option<Merged>> {
        let base = match before {
            Some(before) => self.text(before).await?,
            None => Some(String::new()),
        };
        let (theirs, ours) = (self.text(theirs).await?, self.text(ours).await?);
        match (base, ours, theirs) {
            (Some(base), Some(ours), Some(theirs)) => merge(path, [base, ours, theirs]).await,
            _ => Ok(None),
        }
    }

    async fn text(&self, record: &InodeRecord) -> Result<Option<String>> {
        if record.file_kind() != FileKind::File || record.size > MERGE_TEXT_BYTES_MAX {
            return Ok(None);
        }
        let bytes = self.tx.tree().content.bytes(record, 0..record.size).await?;
        Ok(as_text(&bytes))
    }
}
