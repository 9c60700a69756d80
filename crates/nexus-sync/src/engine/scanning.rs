//! Turns the commits that were made at this site into updates.

use std::collections::BTreeMap;

use nexus_kernel::Result;
use nexus_macros::declare_send;
use nexus_service_api::check_actor;
use nexus_tree::path;
use prost::Message;

use super::Engine;
use super::grouping::{Claim, Visited, visiting_order};
use crate::records::{DIRECTORY, FORMAT, Row, key_of, keys_in};
use crate::store::{Batch, LocalCommit, Observed, Touched};
use crate::units::Shape;
use crate::vector::Dot;

enum Work {
    Visit(Touched),
    /// Records that a directory has gone, after its entries.
    Replace(String, Option<Box<Observed>>),
}

#[declare_send]
impl Engine {
    /// Records the present files. They get one dot that is derived from the tree, so sites that start
    /// from identical copies have nothing to exchange.
    pub(crate) async fn import(&mut self) -> Result<()> {
        let (mut batch, revision) = (self.begin().await?, self.store.revision().await?);
        (batch.state.scanned, batch.state.held) = (revision, revision);
        self.flush(&mut batch).await?;
        let dot = self.dot_of_tree(revision).await?;
        batch.state.vector.add(dot);
        batch.state.horizon.add(dot);
        // The root of a site that joins must not outrank that of a zone with files.
        let time = 1 + i64::from(dot.is_some());
        let commit = LocalCommit {
            revision,
            time,
            touched: vec![Touched::tree("/")],
            ..LocalCommit::default()
        };
        self.observe(&mut batch, &commit, None, dot).await?;
        batch.state.format = FORMAT;
        self.commit(batch).await
    }

    /// Returns `None` for an empty tree. Its root is logged, so that a join makes nobody else compare.
    async fn dot_of_tree(&self, revision: u64) -> Result<Option<Dot>> {
        let (mut hasher, mut pending, mut count) =
            (blake3::Hasher::new(), vec![Touched::tree("/")], 0_u64);
        while let Some(at) = pending.pop() {
            let Some(seen) = self.store.look(&at, revision).await? else {
                continue;
            };
            count += 1;
            hasher.update(format!("{}\0{}\0", at.path, seen.roles.join("\n")).as_bytes());
            hasher.update(&seen.value.encode_length_delimited_to_vec());
            if seen.value.kind == DIRECTORY {
                pending.extend(self.store.list(&at.path, revision).await?);
            }
        }
        let mut origin = [0; 8];
        hasher.finalize_xof().fill(&mut origin);
        Ok((count > 1).then_some(Dot {
            origin: u64::from_be_bytes(origin),
            counter: 1,
        }))
    }

    /// Brings the rows up to the newest revision.
    pub(crate) async fn scan(&mut self) -> Result<()> {
        let newest = self.store.revision().await?;
        let is_recorded = self.state.renaming.is_none() && self.state.unrecorded.is_empty();
        if !self.is_stale && self.state.scanned >= newest && is_recorded {
            return Ok(());
        }
        match self.scan_log(newest).await {
            // History is missing, as after a repair.
            Err(error) if error.fact("oldest_readable").is_some() => self.rescan("/", newest).await,
            scanned => scanned,
        }
    }

    #[nexus_macros::compile_once]
    async fn scan_log(&mut self, newest: u64) -> Result<()> {
        self.recover_rename().await?;
        let mut batch = self.begin().await?;
        while batch.state.scanned < newest {
            let (commits, until) = self.store.commits(batch.state.scanned, newest).await?;
            for (at, commit) in commits.iter().enumerate() {
                self.observe(&mut batch, commit, commits.get(at + 1), None)
                    .await?;
                batch.state.scanned = commit.revision;
            }
            batch.state.scanned = until;
        }
        if !batch.state.unrecorded.is_empty() {
            let commit = LocalCommit {
                revision: batch.state.scanned,
                time: self.store.now(),
                ..LocalCommit::default()
            };
            self.observe(&mut batch, &commit, None, None).await?;
        } else if batch.rows.values().all(|slot| slot.new.is_none()) {
            self.state = batch.state;
            return Ok(());
        }
        self.commit(batch).await
    }

    /// Records the changes at and below a path that the operation log does not show.
    pub(crate) async fn refresh(&mut self, path: &str) -> Result<()> {
        self.scan().await?;
        self.rescan(path, self.state.scanned).await
    }

    async fn rescan(&mut self, path: &str, revision: u64) -> Result<()> {
        let mut batch = self.begin().await?;
        let (time, touched) = (self.store.now(), vec![Touched::tree(path)]);
        let commit = LocalCommit {
            revision,
            time,
            touched,
            ..LocalCommit::default()
        };
        self.observe(&mut batch, &commit, None, None).await?;
        (batch.state.scanned, batch.state.renaming) = (revision, None);
        self.commit(batch).await
    }

    /// Removes the losers with this content from a path.
    pub(crate) async fn dismiss(&mut self, path: &str, etag: &[u8]) -> Result<()> {
        self.scan().await?;
        let mut batch = self.begin().await?;
        let old = self.row(&mut batch, path).await?;
        let is_listed = old.losers().iter().any(|it| it.value.etag == etag);
        let Some(seen) = old.observed().filter(|_| is_listed) else {
            return Ok(());
        };
        let commit = LocalCommit {
            revision: batch.state.scanned,
            ..LocalCommit::default()
        };
        let dot = self.next_dot(&mut batch);
        let mut heads = old.written(seen, dot, self.store.now());
        heads.retain(|head| head.value.etag != etag);
        self.publish(
            &mut batch,
            &old,
            Row {
                heads,
                ..Row::empty(path)
            },
            dot,
            &commit,
        )
        .await?;
        self.commit(batch).await
    }

    pub(super) async fn flush(&mut self, batch: &mut Batch) -> Result<()> {
        self.commit(std::mem::take(batch)).await?;
        *batch = self.begin().await?;
        Ok(())
    }

    /// Makes the rows of the touched paths describe the tree. A directory is created before its entries,
    /// and removed after them. The work can be interrupted and repeated.
    #[nexus_macros::compile_once]
    pub(super) async fn observe(
        &mut self,
        batch: &mut Batch,
        commit: &LocalCommit,
        next: Option<&LocalCommit>,
        import: Option<Dot>,
    ) -> Result<()> {
        let unrecorded = batch.state.unrecorded.iter().map(|it| Touched::tree(it));
        let touched = commit.touched.iter().rev().cloned();
        let mut pending = Vec::from_iter(unrecorded.chain(touched).map(Work::Visit));
        let mut visited = Visited::before(commit, next);
        while let Some(work) = pending.pop() {
            if batch.is_full() {
                self.flush(batch).await?;
            }
            let found = match work {
                Work::Replace(path, seen) => Some((path, seen.map(|it| *it))),
                Work::Visit(at) => match self.claim(batch, &at.path, &mut visited).await? {
                    Claim::None => self.visit(batch, at, commit, &mut pending).await?,
                    Claim::Member => None,
                    Claim::Anchor(anchor) => {
                        pending.extend([at, Touched::tree(&anchor)].map(Work::Visit));
                        None
                    }
                },
            };
            let Some((path, seen)) = found else { continue };
            let old = self.row(batch, &path).await?;
            if commit.is_replayed && seen.is_none() {
                self.vouch_for(batch, &old, commit).await?;
            }
            let is_unit = self
                .observe_unit(batch, &old, seen.as_ref(), commit)
                .await?;
            if !is_unit && old.unit().is_some() {
                // What is left of the unit needs rows of its own.
                let tops = self.tops_of(Shape::of(&path), commit.revision).await?;
                for top in tops.into_iter().filter(|it| it.path != path) {
                    batch.state.unrecorded.push(top.path.clone());
                    pending.push(Work::Visit(top));
                }
            }
            match (import, seen) {
                (_, seen) if is_unit || old.describes(seen.as_ref()) => {}
                (Some(dot), Some(seen)) => batch.put(Row {
                    heads: old.written(seen, dot, commit.time),
                    ..Row::empty(&path)
                }),
                (_, seen) => self.record(batch, old, seen, commit).await?,
            }
            self.move_losers(batch, &path, commit).await?;
        }
        batch.state.unrecorded.clear();
        Ok(())
    }

    /// Adds the work below a path, and returns the path's state if it can be recorded now.
    async fn visit(
        &self,
        batch: &mut Batch,
        at: Touched,
        commit: &LocalCommit,
        pending: &mut Vec<Work>,
    ) -> Result<Option<(String, Option<Observed>)>> {
        if let Some((parent, _)) = path::split(&at.path)
            && !self.row(batch, parent).await?.is_directory()
        {
            pending.push(Work::Visit(Touched::tree(parent)));
            return Ok(None);
        }
        // The updates of a rename must be consecutive.
        let former = commit.plain_move_to(&at.path);
        pending.extend(former.map(|path| Work::Visit(Touched::tree(path))));
        let revision = commit.revision;
        let seen = self.store.look(&at, revision).await?;
        let was_directory = self.row(batch, &at.path).await?.is_directory();
        let is_directory = seen.as_ref().is_some_and(|it| it.value.kind == DIRECTORY);
        if was_directory == is_directory && !at.is_deep {
            return Ok(Some((at.path, seen)));
        }
        let mut entries = Vec::new();
        if was_directory {
            entries = self.recorded_in(batch, &at.path).await?;
        }
        if is_directory {
            entries.extend(self.store.list(&at.path, revision).await?);
        }
        let mut found = Some((at.path, seen));
        let last = found.take_if(|_| !is_directory);
        pending.extend(last.map(|(path, seen)| Work::Replace(path, seen.map(Box::new))));
        let entries: BTreeMap<_, _> = entries
            .into_iter()
            .map(|it| ((visiting_order(&it.path), it.path.clone()), it))
            .collect();
        pending.extend(entries.into_values().rev().map(Work::Visit));
        Ok(found)
    }

    /// Returns the entries of a directory that have rows.
    pub(super) async fn recorded_in(&self, batch: &Batch, directory: &str) -> Result<Vec<Touched>> {
        let mut entries: Vec<_> = batch
            .changed_in(directory)
            .iter()
            .map(|row| Touched::tree(&row.path))
            .collect();
        let (prefix, mut after) = (keys_in(directory), String::new());
        loop {
            let (rows, more) = self.store.rows(&prefix, &after).await?;
            entries.extend(rows.iter().map(|row| Touched::tree(&row.path)));
            match rows.last().filter(|_| more) {
                Some(last) => after = key_of(&last.path),
                None => return Ok(entries),
            }
        }
    }

    /// Stores a row that a local change has produced, and logs it.
    pub(super) async fn publish(
        &self,
        batch: &mut Batch,
        old: &Row,
        mut row: Row,
        dot: Dot,
        commit: &LocalCommit,
    ) -> Result<()> {
        row.context.add(old.context.dots().chain(old.dots()));
        let mut update = self.update_of(batch, &row, Some(dot)).await?;
        update.by = commit.by.clone();
        if let Some(version) = row.winner().filter(|it| it.dot == dot) {
            update.moved_from = commit.plain_move_to(&row.path).map(str::to_owned);
            if commit.is_replayed && check_actor(&version.author).is_ok() {
                update.by.actor.clone_from(&version.author);
            }
        }
        row.newest = self.log(batch, update, old, commit.revision);
        batch.put(row);
        Ok(())
    }
}
