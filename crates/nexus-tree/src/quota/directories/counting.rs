//! Counts the files and bytes below a directory.

use std::collections::BTreeSet;
use std::sync::Arc;

use nexus_api::Quota;
use nexus_kernel::{Freshness, Result};

use super::Turn;
use crate::forks::{Part, WHITEOUT, part_of};
use crate::keys;
use crate::quota::{Load, Meter};
use crate::records::{self, InodeRecord};
use crate::tree::Tree;
use crate::types::{At, Ino};

/// The number of names that are counted at a time.
const PAGE: usize = 500;

impl Tree {
    /// Forgets what the proposal with this fork has added to directories with a quota.
    pub fn forget_proposed_load(&self, fork: u64) {
        let mut proposed = self.quotas.directories.proposed.lock();
        proposed.retain(|(of, _), _| *of != fork);
    }
}

#[nexus_macros::compile_once]
impl Tree {
    /// Applies a quota to a directory until the zone is closed. A quota without limits removes it.
    pub async fn limit_directory(&self, dir: u64, quota: Quota) -> Result<()> {
        let quotas = &self.quotas.directories;
        let turn = quotas.turn().await;
        if quota == Quota::default() {
            quotas.change(|marks| _ = marks.meters.remove(&dir));
            return Ok(());
        }
        if let Some(meter) = quotas.marks().meters.get(&dir) {
            meter.set_quota(quota);
            return Ok(());
        }
        turn.freeze([dir].into()).await;
        let held = self.load_of(dir).await?;
        let meter = Arc::new(Meter::of_directory(quota, held));
        quotas.change(|marks| _ = marks.meters.insert(dir, meter));
        Ok(())
    }

    /// Counts all directories with a quota again, after a commit that had no reservation.
    pub async fn recount_directories(&self) -> Result<()> {
        let turn = self.quotas.directories.turn().await;
        self.recount(&turn, self.limited_directories()).await
    }

    /// Counts the directories with a quota below the root of a fork again. An update charges only that
    /// root and the directories above it.
    pub async fn recount_inside(&self, fork: &Part) -> Result<()> {
        let marks = self.quotas.directories.marks();
        // A frozen directory may be about to get its quota.
        let mut dirs = Vec::from_iter(marks.meters.keys().chain(&marks.frozen).copied());
        dirs.retain(|dir| fork.is_with(part_of(*dir)) && *dir != fork.root());
        if dirs.is_empty() {
            return Ok(());
        }
        let turn = self.quotas.directories.turn().await;
        self.recount(&turn, dirs).await
    }

    async fn recount(&self, turn: &Turn<'_>, dirs: Vec<u64>) -> Result<()> {
        let marks = self.quotas.directories.marks();
        for dir in dirs {
            if let Some(meter) = marks.meters.get(&dir) {
                turn.freeze([dir].into()).await;
                let held = self.load_of(dir).await?;
                meter.state.lock().held = held;
            }
        }
        Ok(())
    }

    async fn load_of(&self, dir: u64) -> Result<Load> {
        let none = BTreeSet::new();
        match dir == Ino::ROOT.0 {
            true => Load::of_zone(&*self.metastore).await,
            false => self.load_below(dir, &none, &none).await,
        }
    }

    /// Returns the directories that have a quota of files or bytes, including deleted ones.
    pub fn limited_directories(&self) -> Vec<u64> {
        Vec::from_iter(self.quotas.directories.marks().meters.keys().copied())
    }

    /// Counts the inodes below a directory, except for the given single inodes and whole subtrees.
    pub(crate) async fn load_below(
        &self,
        top: u64,
        inodes: &BTreeSet<u64>,
        subtrees: &BTreeSet<u64>,
    ) -> Result<Load> {
        let (view, mut load) = (self.view(At::Latest).await?, Load::default());
        let mut pending: Vec<(u64, Option<String>)> = vec![(top, None)];
        while let Some((dir, after)) = pending.pop() {
            let (mut children, last) = view.stored_children(dir, after.as_deref(), PAGE).await?;
            pending.extend(last.map(|last| (dir, Some(last))));
            children.retain(|child| !subtrees.contains(&child.dentry.ino));
            let inos = Vec::from_iter(children.iter().map(|child| child.dentry.ino));
            let records = self.inode_rows(&inos).await?;
            for (child, record) in children.iter().zip(records) {
                if child.dentry.is_dir() {
                    pending.push((child.dentry.ino, None));
                }
                if !inodes.contains(&child.dentry.ino) {
                    let primary = record.filter(|it| it.parent == dir && it.name == child.name);
                    load += Load::of(primary.as_ref());
                }
            }
            tokio::task::consume_budget().await;
        }
        Ok(load)
    }

    /// Reads inodes past the cache. An inode that a fork only inherits has no row.
    pub(crate) async fn inode_rows(&self, inos: &[u64]) -> Result<Vec<Option<InodeRecord>>> {
        if inos.is_empty() {
            return Ok(Vec::new());
        }
        let keys = Vec::from_iter(inos.iter().copied().map(keys::inode));
        let rows = self.metastore.get_many(&keys, Freshness::Linearizable);
        let records = rows.await?.into_iter().map(|row| {
            let row = row.filter(|row| row.bytes != WHITEOUT);
            row.map(|row| records::decode(row.bytes)).transpose()
        });
        records.collect()
    }
}
