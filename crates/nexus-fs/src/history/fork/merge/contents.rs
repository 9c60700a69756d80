//! Merges the content of one file when a fork is merged.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Durability, Result};

use super::change::{Planner, TargetEntry};
use super::in_place::InPlaceAction;
use super::new_entry::{Source, target_of};
use super::text::{MERGE_TEXT_BYTES_MAX, Merged, merge};
use super::{MergeChangeKind, MergeConflictKind, MergeStrategy};
use crate::compute::compute;
use crate::content::{Placement, Stored};
use crate::etag::Etag;
use crate::history::authorship::author;
use crate::history::identity::{GIT_INDEX, INDEX_BYTES_MAX, merge_indexes, staged};
use crate::records::InodeRecord;
use crate::text::encoding::{encode_like, setting_of};
use crate::types::FileKind;

/// The bytes of merged texts that a dry run keeps in memory, for a review to show.
const KEPT_BYTES_MAX: usize = 16 << 20;

/// A cache of merged texts, keyed by their paths and the etags of their three inputs, so that a retry
/// after a lost race does not merge them again. `None` records a conflict.
#[derive(Default)]
pub(super) struct Texts(HashMap<(String, [Bytes; 3]), Option<Text>>);

impl Texts {
    /// Returns the merged texts by their etags.
    pub(super) fn by_etag(&self) -> HashMap<Vec<u8>, &Stored> {
        let contents = self.0.values().flatten().map(|text| &*text.content);
        contents
            .map(|it| (it.etag.to_bytes()[..].to_vec(), it))
            .collect()
    }
}

#[derive(Clone)]
struct Text {
    content: Arc<Stored>,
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
            let leads = InPlaceAction::Relink {
                target: target_of(theirs),
                origin: source,
            };
            self.plan.does(ours.path.clone(), leads);
            return Ok(());
        }
        self.write(
            (path, source),
            Stored::shared(theirs)?.into(),
            Some(theirs),
            ours,
        );
        Ok(())
    }

    /// Plans writing a content, which keeps the author of `theirs`, or else is the merger's.
    fn write(
        &mut self,
        (path, ino): (&str, u64),
        content: Arc<Stored>,
        theirs: Option<&InodeRecord>,
        ours: &TargetEntry,
    ) {
        let (path, author) = (path.to_owned(), theirs.map(|it| author(it).to_owned()));
        let source = Source { ino, path, author };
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
        if resolution.is_none_or(|it| it.content.is_none())
            && Box::pin(self.merge_index((path, source), before, theirs, ours)).await?
        {
            return Ok(());
        }
        let text = self
            .merged_text(&ours.path, before, theirs, &ours.record)
            .await?;
        let Some(text) = text.filter(|text| !text.is_marked || resolution.is_none()) else {
            if let Some(given) = resolution.and_then(|one| one.content.clone()) {
                self.plan.mark(ours.path.clone());
                self.plan.note(MergeChangeKind::Merged, ours.path.clone());
                let replaced = self.text(&ours.record).await?.unwrap_or_default();
                let other = self.text(theirs).await?.unwrap_or_default();
                let setting = setting_of(&self.tx.view(), ours.ino).await?;
                let encode = move || encode_like(&replaced, &other, setting.as_deref(), given);
                let given = compute(encode).await?;
                let given = given.map_err(|error| error.with("path", &ours.path))?;
                let content = self.stored(given).await?;
                self.write((path, source), content, None, ours);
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
        self.write((path, source), text.content, Some(theirs), ours);
        Ok(())
    }

    /// Plans a git index path by path, and returns whether the file is one that can be merged so. Even
    /// `git status` rewrites an index, and one that lacks a merged commit's changes makes the next commit revert them.
    async fn merge_index(
        &mut self,
        (path, source): (&str, u64),
        before: Option<&InodeRecord>,
        theirs: &InodeRecord,
        ours: &TargetEntry,
    ) -> Result<bool> {
        let is_index = ours.path.rsplit('/').next() == Some(GIT_INDEX);
        let Some(before) = before.filter(|_| is_index) else {
            return Ok(false);
        };
        let (records, mut indexes) = ([before, &ours.record, theirs], <[Bytes; 3]>::default());
        for (record, index) in records.into_iter().zip(&mut indexes) {
            *index = self
                .content(record, INDEX_BYTES_MAX)
                .await?
                .unwrap_or_default();
        }
        let strategy = self.strategy_at(&ours.path);
        let theirs_win = strategy == MergeStrategy::Theirs;
        let [_, our_index, their_index] = indexes.clone();
        let merge = move || merge_indexes(indexes.each_ref().map(|it| &it[..]), theirs_win);
        let Some((index, has_conflict)) = compute(merge).await? else {
            return Ok(false);
        };
        if has_conflict {
            self.conflict(MergeConflictKind::Content, ours.path.clone());
            if !theirs_win && strategy != MergeStrategy::Ours {
                return Ok(true);
            }
        }
        let entries = staged(&index);
        if entries == staged(&our_index) {
            return Ok(true);
        }
        if entries == staged(&their_index) {
            return self.take_content(path, source, theirs, ours).map(|()| true);
        }
        let content = self.stored(index.into()).await?;
        let key = (ours.path.clone(), records.map(|it| it.etag.clone()));
        let text = Text {
            content: Arc::clone(&content),
            is_marked: false,
        };
        self.texts.0.insert(key, Some(text));
        self.plan.note(MergeChangeKind::Merged, ours.path.clone());
        self.write((path, source), content, Some(theirs), ours);
        Ok(true)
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
                content: self.stored(text.into()).await?,
                is_marked,
            }),
            None => None,
        };
        self.texts.0.insert(key, text.clone());
        Ok(text)
    }

    /// Stores a text. A dry run only pretends to, and leaves the bytes out once it has kept too many.
    async fn stored(&mut self, text: Bytes) -> Result<Arc<Stored>> {
        let store = &self.tx.tree().content;
        if !self.dry_run {
            // The content must be durable no later than the commit that refers to it.
            return Ok(Arc::new(store.store(text, Durability::Sync).await?));
        }
        let mut content = store.nothing();
        (content.etag, content.size) = (Etag::of(store.algorithm(), &text), text.len() as u64);
        if self.kept_bytes + text.len() <= KEPT_BYTES_MAX {
            self.kept_bytes += text.len();
            content.placement = Placement::Inline(text);
        }
        Ok(Arc::new(content))
    }

    /// Merges the three contents as text. Returns `None` if one of them is not text or is too long,
    /// or if they differ too much.
    async fn merge_texts(
        &self,
        path: &str,
        before: Option<&InodeRecord>,
        theirs: &InodeRecord,
        ours: &InodeRecord,
    ) -> Result<Option<Merged<Vec<u8>>>> {
        let base = match before {
            Some(before) => self.text(before).await?,
            None => Some(Bytes::new()),
        };
        let (theirs, ours) = (self.text(theirs).await?, self.text(ours).await?);
        match (base, ours, theirs) {
            (Some(base), Some(ours), Some(theirs)) => merge(path, [base, ours, theirs]).await,
            _ => Ok(None),
        }
    }

    /// Returns the content of a file that is small enough to merge.
    async fn text(&self, record: &InodeRecord) -> Result<Option<Bytes>> {
        self.content(record, MERGE_TEXT_BYTES_MAX).await
    }

    async fn content(&self, record: &InodeRecord, bytes_max: u64) -> Result<Option<Bytes>> {
        if record.file_kind() != FileKind::File || record.size > bytes_max {
            return Ok(None);
        }
        let bytes = self.tx.tree().content.bytes(record, 0..record.size).await?;
        Ok(Some(bytes))
    }
}
