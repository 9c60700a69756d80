//! Removes erased and unused contents from the index and from the store of parsed texts and vectors.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use nexus_fs::{Erased, ProgressEdits};
use nexus_index::{Ids, Rows};
use nexus_kernel::{Durability, Error, Result, Revision};
use nexus_macros::compile_once;
use tokio::sync::MutexGuard;
use tokio::time::{Instant, sleep};

use super::catalog::INODE;
use super::content::{Content, LENGTH};
use super::{Index, Key, WaitPolicy};
use crate::Knowledge;

/// The zone's record of its last erasure. The operation log shows an erasure as the deletion of one
/// path, so an index that was closed at the time, perhaps on another node, learns of it here.
const LAST_ERASURE: &str = "search/erased";
const SWEEP_EVERY_NS: i64 = 24 * 3_600 * 1_000_000_000;
const LOOK_EVERY: Duration = Duration::from_secs(5 * 60);
/// Unused texts are kept for an undo or a search of the past, up to this many terms and a tenth of all.
const UNUSED_MAX: u64 = 250_000;
/// A row counts as this many terms beside its own.
const ROW_TERMS: u64 = 100;
const CONTENTS_PAGE: usize = 1_000;

/// An erasure that the zone has a record of. If it is not finished, the next sweep makes up for that.
pub(crate) struct Erasing<'i> {
    /// The record before it, and its own.
    records: Result<[Revision; 2]>,
    _alone: MutexGuard<'i, ()>,
}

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
        // Everything is swept, because the hashes of versions that retention or an interrupted erasure
        // removed are no longer known.
        self.index
            .forget(erased, self.index.begin_erasure().await, true)
            .await
            .and(started)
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

    pub(crate) async fn begin_erasure(&self) -> Erasing<'_> {
        let _alone = self.erasing.lock().await;
        let records = async {
            let (before, now, mut edits) = (
                self.last_erasure().await?,
                self.files.revision().await?,
                ProgressEdits::default(),
            );
            edits.put(LAST_ERASURE, now.0.to_be_bytes().to_vec().into());
            self.journal
                .commit(edits, Durability::Sync)
                .await
                .map(|()| [before, now])
        };
        Erasing {
            records: records.await,
            _alone,
        }
    }

    /// Removes every trace of erased files, and with `sweeps`, of all that belongs to no file.
    pub(crate) async fn forget(
        self: &Arc<Self>,
        erased: &Erased,
        erasing: Erasing<'_>,
        sweeps: bool,
    ) -> Result<()> {
        if !self.is_started() {
            return self
                .texts
                .forget(&erased.contents)
                .await
                .and(erasing.records.map(drop));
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
            self.drop_cached_vectors();
            // A copy that is left gets its vectors again.
            purged
                .map(|ids| self.update_vectors(|it| it.stored -= ids))
                .and(stored)
        };
        match stored.and(erasing.records) {
            Ok([before, own])
                if !sweeps
                    && self.state.borrow().erased >= before
                    && self.state.borrow().position.is_some() =>
            {
                self.update(|state| state.erased = own);
                self.save().await
            }
            Ok(_) => self.sweep(true).await,
            Err(error) => {
                self.update(|state| state.swept = 0);
                self.save().await.and(Err(error))
            }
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
            let ids = found(&state.texts)?.ids();
            // Searches of the past keep the texts that cannot have been erased.
            let used = catalog.ids() | keys.map(|_| state.used() - &ids).unwrap_or_default();
            let texts = index.storage.purge(&state.texts.with_ids(&used)?, keys)?;
            let is_unaffected = |past: Arc<(Rows, Revision)>| {
                keys.is_some() && found(&past.0).is_ok_and(|it| it.is_empty())
            };
            let pasts = state
                .pasts
                .iter()
                .filter(|it| !it.upgrade().is_some_and(is_unaffected));
            Ok((
                ids,
                texts.ids(),
                catalog,
                texts,
                Vec::from_iter(pasts.cloned()),
            ))
        });
        let (ids, kept, catalog, texts, ended) = purged.await?;
        self.update(|state| {
            (state.catalog, state.texts) = (catalog, texts);
            state
                .pasts
                .retain(|past| !ended.iter().any(|it| it.ptr_eq(past)));
            Arc::make_mut(&mut state.vectors).stored &= kept;
        });
        Ok(ids)
    }

    /// Drops the texts that belong to no file, if they are many, if space is short, or `always`.
    #[compile_once]
    pub(super) async fn drop_unused(self: &Arc<Self>, always: bool) -> Result<()> {
        let writing = self.writing_texts.lock().await;
        let kept = self.blocking(move |index| {
            let (state, size) = (index.checked(false), |it: &Rows| {
                it.sum(LENGTH) + ROW_TERMS * it.len()
            });
            let unused = state.texts.with_ids(&(state.texts.ids() - state.used()))?;
            let is_due = always
                || index.storage.check_room().is_err()
                || size(&unused) > UNUSED_MAX + size(&state.texts) / 10;
            if state.position.is_none() || unused.is_empty() || !is_due {
                return Ok(None);
            }
            index
                .storage
                .compact(state.texts.without(&unused))
                .map(|texts| Some((texts.ids(), texts, unused)))
        });
        let Some((ids, texts, mut unused)) = kept.await? else {
            return Ok(());
        };
        self.update(|state| {
            state.texts = texts;
            Arc::make_mut(&mut state.vectors).stored &= ids;
        });
        drop(writing);
        // The vectors of a slow model are worth keeping until the next sweep.
        let model = self
            .dependencies
            .meanings
            .as_ref()
            .and_then(|it| it.opened());
        while model.is_some_and(|it| it.is_quick()) && !unused.is_empty() {
            let next = self.blocking(move |_| {
                let page = Vec::from_iter(unused.entries().take(CONTENTS_PAGE));
                let contents = page.iter().map(|it| Ok(Content::of(it)?.etag.to_string()));
                Ok((
                    contents.collect::<Result<_>>()?,
                    unused.without(&Rows::from_entries(&page)),
                ))
            });
            let contents;
            (contents, unused) = next.await?;
            self.erase_if_unused(contents).await?;
        }
        Ok(())
    }

    async fn erase_if_unused(self: &Arc<Self>, contents: Vec<String>) -> Result<()> {
        let _alone = self.storing_vectors.write().await;
        match self
            .blocking(move |index| index.unused_among(contents))
            .await?
        {
            unused if unused.is_empty() => Ok(()),
            unused => self.texts.store.erase(unused).await,
        }
    }

    /// Once a day, verifies the files of the index and removes unused data.
    #[compile_once]
    pub(super) async fn keep_sweeping(self: Arc<Self>) {
        let mut changed = self.changed.subscribe();
        while self.state.borrow().position.is_none() {
            _ = changed.changed().await;
        }
        loop {
            let alone = self.erasing.lock().await;
            let since = self.files.now().0.saturating_sub(self.state.borrow().swept);
            if !(0..SWEEP_EVERY_NS).contains(&since)
                && let Err(error) = self.sweep(false).await
            {
                tracing::warn!(%error, "cannot remove unused data from the search index");
            }
            drop(alone);
            sleep(LOOK_EVERY).await;
        }
    }

    /// The caller must hold the lock `erasing`.
    #[compile_once]
    async fn sweep(self: &Arc<Self>, after_erasure: bool) -> Result<()> {
        let (erased, store) = (self.last_erasure().await?, &self.texts.store);
        let checked = self.blocking(|index| {
            let state = index.checked(true);
            Ok((
                state.is_loaded,
                state.erased.max(state.loaded_at),
                state.rewritten,
            ))
        });
        let (true, listed, rewritten) = checked.await? else {
            return Err(Error::unavailable(
                "the search index cannot be opened; see the node's log for the cause",
            ));
        };
        // Loading has already listed the zone if an earlier erasure required that.
        self.catch_up(after_erasure || listed < erased).await?;
        match after_erasure || rewritten < erased {
            true => drop(self.purge(None, HashSet::new()).await?),
            false => self.drop_unused(true).await?,
        }
        let mut after = String::new();
        while store.is_in_use()
            && let contents = store.contents(&after, CONTENTS_PAGE).await?
            && let Some(last) = contents.last()
        {
            after.clone_from(last);
            self.erase_if_unused(contents).await?;
        }
        self.update(|it| {
            (it.erased, it.rewritten, it.swept) = (erased, erased, self.files.now().0);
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
