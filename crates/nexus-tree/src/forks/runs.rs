//! Run forks: the forks that Nexus creates for its own use, recognised by [their
//! names](nexus_api::run_forks).
//!
//! A fork of a directory inherits the run forks inside it under new inode numbers. The inherited
//! directories are run forks too.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use nexus_kernel::{Kind, Result};
use nexus_service_api::RunForkPath;

use super::numbers::{is_forked, part_of};
use super::parts::{Part, PartRecord};
use crate::keys;
use crate::records;
use crate::tree::Tree;
use crate::types::{At, Ino};

/// The number of rows to read at a time.
const PAGE: usize = 500;
/// The maximum number of origins to look up for one path. Beyond this limit, the path's originals
/// are treated as unknown.
const ORIGINS_MAX: usize = 64;
/// The placeholder creator of a run fork whose originals are unknown, so that only administrators
/// can see it.
const NOBODY: &str = "(unknown)";

impl PartRecord {
    pub fn is_run_fork(&self) -> bool {
        nexus_api::run_forks::is_name(&self.name)
    }

    /// Returns whether this is the fork or a subfork of a proposal.
    pub fn is_proposal(&self) -> bool {
        self.parent == Ino::ROOT.0
            && nexus_api::proposal_paths::contains(&format!("/{}", self.name))
    }
}

#[nexus_macros::declare_send]
impl Tree {
    /// Returns whether the zone may have a run fork, now or in its history.
    pub fn has_run_forks(&self) -> bool {
        self.run_forks.load(Ordering::Acquire)
    }

    /// Returns whether the zone may have a proposal, now or in its history.
    pub fn has_proposals(&self) -> bool {
        self.proposals.load(Ordering::Acquire)
    }

    /// Notes a new fork. Call this before the commit that creates the fork becomes visible.
    pub fn expect_fork(&self, record: &PartRecord) {
        self.run_forks
            .fetch_or(record.is_run_fork(), Ordering::AcqRel);
        self.proposals
            .fetch_or(record.is_proposal(), Ordering::AcqRel);
    }

    /// Checks whether the store contains run forks and proposals. Call this before the zone serves any request.
    pub async fn look_for_run_forks(&self) -> Result<()> {
        let view = self.view(At::Latest).await?;
        let mut parts = view.scanner(keys::all_parts(), PAGE);
        while !self.has_proposals()
            && let Some(page) = parts.next_page().await?
        {
            for row in page {
                self.expect_fork(&records::decode(row.value.bytes)?);
            }
        }
        Ok(())
    }

    /// Returns the run fork whose top directory is this inode, if there is one.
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

    /// Returns the run forks on a path, which is given by its inodes.
    ///
    /// The origin of a run fork may itself be a directory in another run fork, which need not be on
    /// the path. The search then restarts from the root, along the path that the origin had when it
    /// was forked.
    pub async fn run_forks_on(&self, inodes: &[u64]) -> Result<Option<RunForkPath>> {
        let (mut originals, mut forks) = (Vec::with_capacity(inodes.len()), Vec::new());
        // `way` always ends with the inodes that `originals` still lacks.
        let mut way = inodes.to_vec();
        let (mut next, mut origins) = (0, 0);
        while let Some(&ino) = way.get(next) {
            let depth = originals.len();
            let Some(run) = self.run_fork_at(ino).await? else {
                if way.len() - next == inodes.len() - depth {
                    originals.push(ino);
                }
                next += 1;
                continue;
            };
            forks.push((depth, run.record.owner.clone()));
            self.unfork(&mut way[next..]).await?;
            if ino != run.root() || !self.may_be_below_run_fork(way[next]).await? {
                continue;
            }
            origins += 1;
            let above = Box::pin(self.way_to_origin(&run)).await?;
            let Some(above) = above.filter(|_| origins <= ORIGINS_MAX) else {
                forks.push((depth, NOBODY.to_owned()));
                originals.extend(&inodes[depth..]);
                break;
            };
            way.splice(..=next, above);
            next = 0;
        }
        Ok((!forks.is_empty()).then_some(RunForkPath { originals, forks }))
    }

    /// Returns whether an inode is inherited from a run fork, directly or through other forks, and
    /// is not its top directory.
    async fn may_be_below_run_fork(&self, mut ino: u64) -> Result<bool> {
        if self.run_fork_at(ino).await?.is_some() {
            return Ok(false);
        }
        while is_forked(ino)
            && let Some(part) = self.part(part_of(ino)).await?
        {
            if part.record.is_run_fork() {
                return Ok(true);
            }
            ino = part.source_of(ino);
        }
        Ok(false)
    }

    /// Returns the inodes from the root to a fork's origin at its base, or `None` if
    /// they are no longer known.
    async fn way_to_origin(&self, fork: &Part) -> Result<Option<Vec<u64>>> {
        let view = self.view(At::Latest).await?;
        let base = self.epoch(fork, None).await?.base;
        match view.as_of(base).path_of(fork.record.origin).await {
            Ok(found) => Ok(found.map(|(_, way)| way)),
            Err(error) if matches!(error.kind(), Kind::Unavailable | Kind::Corrupt) => Err(error),
            Err(_) => Ok(None),
        }
    }

    /// Replaces each inode that is in the same fork as the first inode with its counterpart in the
    /// fork's origin.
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
