//! Run forks: the forks that Nexus makes for itself, recognised by [their names](nexus_api::run_forks).
//!
//! A fork of a directory shows the run forks inside it under new inode numbers. Those are run forks too.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use nexus_kernel::Result;
use nexus_service_api::RunForkPath;

use super::numbers::{is_forked, part_of};
use super::parts::{Part, PartRecord};
use crate::keys;
use crate::records;
use crate::tree::Tree;
use crate::types::At;
use crate::view::next_key;

/// Rows read at a time.
const PAGE: usize = 500;

impl PartRecord {
    pub fn is_run_fork(&self) -> bool {
        nexus_api::run_forks::is_name(&self.name)
    }
}

impl Tree {
    /// Whether the zone may have a run fork, now or in its history.
    pub fn has_run_forks(&self) -> bool {
        self.run_forks.load(Ordering::Acquire)
    }

    /// To be called before the commit that makes a fork becomes visible.
    pub fn expect_fork(&self, record: &PartRecord) {
        self.run_forks
            .fetch_or(record.is_run_fork(), Ordering::AcqRel);
    }

    /// Finds out whether a run fork is stored. To be called before the zone serves anybody.
    pub async fn look_for_run_forks(&self) -> Result<()> {
        let view = self.view(At::Latest).await?;
        let mut range = keys::all_parts();
        loop {
            let page = view.scan(range.clone(), PAGE).await?;
            for row in page.entries {
                range.start = next_key(&row.key);
                self.expect_fork(&records::decode(row.value.bytes)?);
            }
            if !page.more || self.has_run_forks() {
                return Ok(());
            }
        }
    }

    /// The run fork that has this inode as its top directory, if there is one.
    pub async fn run_fork_at(&self, mut ino: u64) -> Result<Option<Arc<Part>>> {
        while is_forked(ino)
            && self.has_run_forks()
            && let Some(part) = self.part(part_of(ino)).await?
        {
            if ino == part.root() {
                return Ok(Some(part).filter(|part| part.record.is_run_fork()));
            }
            ino = part.source_of(ino);
        }
        Ok(None)
    }

    /// The run forks on a path, given by its inodes.
    pub async fn run_forks_on(&self, inodes: &[u64]) -> Result<Option<RunForkPath>> {
        let (mut originals, mut forks) = (inodes.to_vec(), Vec::new());
        for depth in 0..originals.len() {
            while let Some(run) = self.run_fork_at(originals[depth]).await? {
                forks.push((depth, run.record.owner.clone()));
                self.unfork(&mut originals[depth..]).await?;
            }
        }
        Ok((!forks.is_empty()).then_some(RunForkPath { originals, forks }))
    }

    /// Replaces the inodes that are in the same fork as the first one by those of that fork's origin.
    async fn unfork(&self, inodes: &mut [u64]) -> Result<()> {
        let top = part_of(inodes[0]);
        for ino in inodes.iter_mut().filter(|ino| is_forked(**ino)) {
            let part = self.part(part_of(*ino)).await?;
            if let Some(part) = part.filter(|part| part.is_with(top)) {
                *ino = part.source_of(*ino);
            }
        }
        Ok(())
    }
}
