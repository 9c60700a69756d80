//! The discard list of an undo. Work by other operations is kept unless the caller lists its path.
//! This module resolves the listed paths, and reports the paths that could be listed.

use std::collections::{BTreeMap, BTreeSet};

use nexus_kernel::{Error, Result, Revision};
use nexus_service_api::Action;

use super::conflicts::{ConflictPolicy, Conflicts, LostWork};
use super::places::DirectoryPaths;
use super::structure::{Findings, TreeCheck};
use super::visibility::readable_path;
use crate::path;
use crate::resolve::End;
use crate::session::Session;
use crate::types::At;

/// The maximum number of paths that an undo reports as kept, and that it accepts to discard.
pub const UNDO_DISCARD_MAX: usize = 10_000;

/// Validates and normalises the paths to discard.
pub(super) fn normalized(paths: &[String]) -> Result<Vec<String>> {
    if paths.len() > UNDO_DISCARD_MAX {
        return Err(Error::limit(
            "at most 10000 paths can be discarded at once; undo the changes one directory \
             at a time",
        )
        .with("paths", paths.len()));
    }
    let paths = paths.iter().map(|named| path::normalize(named));
    paths.map(|path| path.map(str::to_owned)).collect()
}

impl Session {
    pub(super) async fn inodes_to_discard(&self, paths: &[String]) -> Result<BTreeSet<u64>> {
        let mut inodes = BTreeSet::new();
        for path in paths {
            let view = self.view(At::Latest).await?;
            let place = self.caller.resolve(&view, path, false).await?;
            self.caller.permit_at(Action::Delete, &place).await?;
            let End::Found(dentry) = place.end else {
                return Err(Error::not_found(
                    "a path to discard does not exist; a dry run lists the paths at which \
                     changes by others block the undo",
                )
                .with("path", path));
            };
            inodes.insert(dentry.ino);
        }
        Ok(inodes)
    }
}

impl TreeCheck<'_, '_> {
    /// Returns the paths at which foreign work is kept, and would be discarded if the caller listed
    /// them.
    pub(super) async fn paths_to_discard(
        &self,
        conflicts: &Conflicts,
        shared: &BTreeSet<u64>,
        choice: &ConflictPolicy,
    ) -> Result<Vec<String>> {
        let mut told = VisiblePaths {
            session: self.session,
            now: DirectoryPaths::now(self.tx.view()),
            inodes: BTreeMap::new(),
        };
        for (ino, causes) in conflicts {
            // Each foreign write is a separate cause, and several may put the same work at risk.
            let mut seen = BTreeSet::new();
            let open = causes
                .iter()
                .filter(|cause| cause.can_force && !choice.overrules(*ino, cause))
                .filter(|cause| seen.insert(cause.loses));
            for cause in open {
                match cause.loses {
                    LostWork::Nothing => {}
                    LostWork::Inode(of) => {
                        told.add(of).await?;
                        if of != *ino {
                            self.add_below(of, Revision::ZERO, &mut told).await?;
                        }
                    }
                    LostWork::Below(dir) => self.add_newer_below(dir, &mut told).await?,
                }
            }
        }
        for dir in shared {
            self.add_newer_below(*dir, &mut told).await?;
        }
        let paths: BTreeSet<String> = told.inodes.into_values().flatten().collect();
        Ok(paths.into_iter().collect())
    }

    /// Adds the foreign entries that were put in a directory after we created or named it.
    async fn add_newer_below(&self, dir: u64, told: &mut VisiblePaths<'_>) -> Result<()> {
        let made = self.made_where_it_is(dir).await?;
        self.add_below(dir, made, told).await
    }

    /// Adds the foreign entries in a directory.
    async fn add_below(&self, dir: u64, made: Revision, told: &mut VisiblePaths<'_>) -> Result<()> {
        let inode = self.tx.view().inode(dir).await?;
        if !inode.is_some_and(|inode| inode.record.is_dir()) {
            return Ok(());
        }
        let mut findings = Findings::default();
        let stays = self.stays_in(dir, made, UNDO_DISCARD_MAX, &mut findings);
        for stays in stays.await?.iter().filter(|stays| stays.is_theirs) {
            told.add(stays.ino).await?;
        }
        Ok(())
    }
}

/// Collects the paths of inodes, as far as the caller may read them.
struct VisiblePaths<'t> {
    session: &'t Session,
    now: DirectoryPaths<'t>,
    inodes: BTreeMap<u64, Option<String>>,
}

impl VisiblePaths<'_> {
    async fn add(&mut self, ino: u64) -> Result<()> {
        if self.inodes.contains_key(&ino) || self.inodes.len() >= UNDO_DISCARD_MAX {
            return Ok(());
        }
        let path = readable_path(self.session, ino, &mut self.now).await?;
        self.inodes.insert(ino, path);
        Ok(())
    }
}
