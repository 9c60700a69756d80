//! Removes erased and unused contents from the index and from the store of parsed texts and vectors.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use nexus_fs::{Erased, ProgressEdits};
use nexus_index::{Ids, Rows};
use nexus_kernel::{Durability, Error, Result, Revision};
use nexus_macros::compile_once;
use tokio::time::{Instant, sleep};

use super::catalog::INODE;
use super::{Index, Key, WaitPolicy};
use crate::Knowledge;

/// The zone's record of its last erasure. The operation log shows an erasure as the deletion of one
/// path, so an index that was closed at the time, perhaps on another node, learns of it here.
const LAST_ERASURE: &str = "search/erased";
const SWEEP_EVERY_NS: i64 = 24 * 3_600 * 1_000_000_000;
const LOOK_EVERY: Duration = Duration::from_secs(60);
/// Unused texts are kept for an undo or a search of the past, up to this many and a tenth of all.
const UNUSED_MAX: u64 = 256;
const CONTENTS_PAGE: usize = 1_000;

#[compile_once]
impl Knowledge {
    /// Drops the index entries, parsed texts and vectors of erased files, and of all other contents
    /// that no longer belong to any file.
    ///
    /// # Errors
    ///
    /// `Unavailable` if the store cannot be written, or if the index does not catch up.
    pub async fn erase(&self, erased: &Erased) -> Result<()> {
        let started = self.start_if_stored().await;
        self.index.forget(erased).await.and(started)?;
        // Sweep everything, because the hashes of versions that retention or an interrupted erasure
        // removed are no longer known.
        match self.index.is_started() {
            true => self.index.sweep(true).await,
            false => Ok(()),
        }
    }

    /// Starts the index if anything of it is stored, so that an erasure reaches that.
    pub(crate) async fn start_if_stored(&self) -> Result<()> {
        let (index, store) = (&self.index, &self.index.texts.store);
        if index.is_started()
            || index.storage.exists()
            || store.is_in_use() && !store.contents("", 1).await?.is_empty()
        {
            self.start()?;
            index
                .wait(Instant::now() + WaitPolicy::MOST, |it| {
                    it.is_loaded || it.catalog_problem.is_some()
                })
                .await;
        }
        Ok(())
    }
}

impl Index {
    fn is_started(&self) -> bool {
        self.state.borrow().began.is_some()
    }

    #[compile_once]
    pub(super) async fn last_erasure(&self) -> Result<Revision> {
        let record = self.journal.get(LAST_ERASURE).await?.unwrap_or_default();
        Ok(Revision(
            record.first_chunk().copied().map_or(0, u64::from_be_bytes),
        ))
    }

    /// Removes every trace of erased files.
    #[compile_once]
    pub(crate) async fn forget(self: &Arc<Self>, erased: &Erased) -> Result<()> {
        let mut edits = ProgressEdits::default();
        edits.put(
            LAST_ERASURE,
            erased.revision.0.to_be_bytes().to_vec().into(),
        );
        let noted = self.journal.commit(edits, Durability::Sync).await;
        if !self.is_started() {
            return self.texts.forget(&erased.contents).await.and(noted);
        }
        self.wait_for_revision(erased.revision, Instant::now() + WaitPolicy::MOST)
            .await;
        let keys: Arc<[_]> = erased
            .contents
            .iter()
            .map(|etag| Key::Content(*etag).bytes())
            .collect();
        let purged = self
            .purge(Some(keys), erased.inodes.iter().map(|ino| ino.0).collect())
            .await;
        let stored = {
            let _alone = self.storing_vectors.write().await;
            let stored = self.texts.forget(&erased.contents).await;
            // A copy that is left gets its vectors again.
            purged
                .map(|ids| self.update_vectors(|it| it.stored -= ids))
                .and(stored)
        };
        if stored.is_ok() {
            self.update(|state| state.erased = state.erased.max(erased.revision));
        }
        self.save().await.and(stored).and(noted)?;
        match self.state.borrow().position {
            Some(_) => Ok(()),
            None => Err(Error::unavailable(
                "the search index cannot be opened; see the node's log for the cause",
            )),
        }
    }

    /// Drops the files that have one of `inodes` and one of the `contents`, and all unused texts. Then
    /// rewrites the segments that had those contents, or all. Returns the ids of the contents.
    #[compile_once]
    async fn purge(
        self: &Arc<Self>,
        contents: Option<Arc<[Vec<u8>]>>,
        inodes: HashSet<u64>,
    ) -> Result<Ids> {
        let _writing = (
            self.writing_catalog.lock().await,
            self.writing_texts.lock().await,
        );
        let purged = self.blocking(move |index| {
            let (state, keys) = (index.checked(false), contents.as_deref());
            let found = |table: &Rows| {
                keys.unwrap_or_default()
                    .iter()
                    .map(|key| table.with(key))
                    .collect::<Result<_>>()
                    .map(Rows::union)
            };
            let gone = Vec::from_iter(
                found(&state.catalog)?
                    .entries()
                    .filter(|it| inodes.contains(&it.number(INODE))),
            );
            let catalog = index
                .storage
                .purge(&state.catalog.without(&Rows::from_entries(&gone)), keys)?;
            let texts = index
                .storage
                .purge(&state.texts.with_ids(&catalog.ids())?, keys)?;
            Ok((found(&state.texts)?.ids(), texts.ids(), catalog, texts))
        });
        let (ids, kept, catalog, texts) = purged.await?;
        self.update(|state| {
            (state.catalog, state.texts, state.pasts) = (catalog, texts, Vec::new());
            Arc::make_mut(&mut state.vectors).stored &= kept;
        });
        Ok(ids)
    }

    #[compile_once]
    pub(super) async fn drop_unused_if_many(self: &Arc<Self>) -> Result<()> {
        let allowed = match self.storage.check_room() {
            Ok(()) => UNUSED_MAX + self.state.borrow().texts.len() / 10,
            Err(_) => 0,
        };
        self.drop_unused(allowed).await
    }

    /// Drops the texts that belong to no file, if there are more than `allowed`.
    async fn drop_unused(self: &Arc<Self>, allowed: u64) -> Result<()> {
        let _writing = self.writing_texts.lock().await;
        let kept = self.blocking(move |index| {
            let state = index.checked(false);
            if state.position.is_none()
                || state.texts.ids().difference_len(&state.used()) <= allowed
            {
                return Ok(None);
            }
            index
                .storage
                .compact(state.texts.with_ids(&state.used())?)
                .map(|texts| Some((texts.ids(), texts)))
        });
        if let Some((ids, texts)) = kept.await? {
            self.update(|state| {
                state.texts = texts;
                Arc::make_mut(&mut state.vectors).stored &= ids;
            });
        }
        Ok(())
    }

    /// Once a day, verifies the files of the index and removes unused data.
    #[compile_once]
    pub(super) async fn keep_sweeping(self: Arc<Self>) {
        let mut changed = self.changed.subscribe();
        while self.state.borrow().position.is_none() {
            _ = changed.changed().await;
        }
        loop {
            let swept = self.state.borrow().swept;
            if !(0..SWEEP_EVERY_NS).contains(&self.files.now().0.saturating_sub(swept))
                && let Err(error) = self.sweep(false).await
            {
                tracing::warn!(%error, "cannot remove unused data from the search index");
                sleep(10 * LOOK_EVERY).await;
            }
            sleep(LOOK_EVERY).await;
        }
    }

    #[compile_once]
    async fn sweep(self: &Arc<Self>, after_erasure: bool) -> Result<()> {
        let (erased, store) = (self.last_erasure().await?, &self.texts.store);
        let known = self
            .blocking(|index| Ok(index.checked(true).erased))
            .await?;
        self.wait_for_revision(erased, Instant::now() + WaitPolicy::MOST)
            .await;
        if self.state.borrow().revision() < Some(erased) {
            return Err(Error::unavailable(
                "the search index has not caught up; see the node's log for the cause",
            ));
        }
        match after_erasure || known < erased {
            true => drop(self.purge(None, HashSet::new()).await?),
            false => self.drop_unused(0).await?,
        }
        let mut after = String::new();
        while store.is_in_use()
            && let contents = store.contents(&after, CONTENTS_PAGE).await?
            && let Some(last) = contents.last()
        {
            after.clone_from(last);
            let _alone = self.storing_vectors.write().await;
            let unused = self
                .blocking(move |index| index.unused_among(contents))
                .await?;
            if !unused.is_empty() {
                store.erase(unused).await?;
            }
        }
        self.update(|state| {
            (state.erased, state.swept) = (state.erased.max(erased), self.files.now().0);
        });
        self.save().await
    }

    fn unused_among(&self, contents: Vec<String>) -> Result<Vec<String>> {
        let (state, mut unused) = (self.checked(false), Vec::new());
        for content in contents {
            if let Ok(key) = content.parse().map(|etag| Key::Content(etag).bytes())
                && state.texts.with(&key)?.is_empty()
                && state.catalog.with(&key)?.is_empty()
            {
                unused.push(content);
            }
        }
        Ok(unused)
    }
}
