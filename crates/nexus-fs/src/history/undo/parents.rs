//! Finds a place for entries whose directory has been deleted and does not return by itself.
//!
//! If another directory has its name now, that one is its *heir*, and receives the entries. Otherwise
//! the directory is revived, with only the entries that return.

use std::collections::{BTreeMap, BTreeSet};

use nexus_kernel::{Kind, Result, Revision};
use nexus_service_api::Target;
use nexus_service_api::helpers::none_if;

use super::places::DirectoryPaths;
use super::rows::{Rows, read_inode, read_metadata, read_name};
use super::timeline::{IMPLIED, RETURN, Timeline};
use super::work::{FinalPlan, Work};
use crate::history::fork::is_forked;
use crate::history::identity::{Directories, Name, before};
use crate::path::DEPTH_MAX;
use crate::records::{DentryRecord, kind_code};
use crate::tx::Tx;
use crate::types::FileKind;

#[derive(Clone, Default)]
pub(super) struct Parents {
    /// The heir of each deleted directory, and the heir's name.
    heirs: BTreeMap<u64, (u64, Name)>,
    /// The name of each directory to revive, and the revision that deleted it.
    revived: BTreeMap<u64, (Name, Revision)>,
    /// Directories that are not heirs, because more people can read them.
    pub too_open: BTreeSet<u64>,
}

impl Parents {
    fn concerns(&self, directory: u64) -> bool {
        self.heirs.contains_key(&directory) || self.revived.contains_key(&directory)
    }

    pub(super) fn deleted(&self) -> Vec<u64> {
        self.heirs
            .keys()
            .chain(self.revived.keys())
            .copied()
            .collect()
    }

    /// Returns a directory, and those of which it is the heir.
    pub(super) fn generations(&self, directory: u64) -> Vec<u64> {
        let earlier = self
            .heirs
            .iter()
            .filter(|(_, (heir, _))| *heir == directory);
        earlier
            .map(|(deleted, _)| *deleted)
            .chain([directory])
            .collect()
    }

    fn len(&self) -> usize {
        self.heirs.len() + self.revived.len() + self.too_open.len()
    }

    /// Changes the rows as if each heir had always been there, and as if the selected operations had
    /// deleted the directories to revive.
    pub(super) async fn apply(&self, tx: &mut Tx<'_>, rows: &mut Rows) -> Result<()> {
        if self.len() == 0 {
            return Ok(());
        }
        // The youngest directory comes first, so that each history is put before the later ones.
        let inherited = rows
            .names
            .extract_if(.., |name, _| self.heirs.contains_key(&name.0));
        let inherited =
            Vec::from_iter(inherited.map(|((dir, name), row)| ((self.heirs[&dir].0, name), row)));
        let names = inherited
            .iter()
            .map(|(name, _)| name)
            .chain(self.revived.values().map(|(name, _)| name));
        let names = Vec::from_iter(names.cloned());
        tx.preload(self.revived.keys().copied(), names).await?;
        for (name, mut row) in inherited.into_iter().rev() {
            let first = row.writes.first().map_or(RETURN, |(first, _)| *first);
            let later = match rows.names.remove(&name) {
                Some(later) => later,
                None => read_name(tx, &name, first).await?,
            };
            tx.preload(later.now().map(|entry| entry.ino), []).await?;
            row.writes.push((RETURN, later.before));
            row.writes.extend(later.writes);
            rows.names.insert(name, row);
        }
        for row in rows.names.values_mut() {
            *row = row.part(|entry| Some(*entry).filter(|it| !self.concerns(it.ino)));
        }
        for (deleted, (heir, name)) in &self.heirs {
            rows.inodes.remove(deleted);
            if rows
                .inodes
                .get(heir)
                .is_none_or(|it| it.timeline.before.is_none())
            {
                rows.inodes.remove(heir);
                rows.names.remove(name);
            }
        }
        for (ino, (name, removal)) in &self.revived {
            let mut history = read_inode(tx, *ino, *removal, None).await?;
            if history.is_there() {
                continue;
            }
            (history.metadata, _) = read_metadata(tx.view(), *ino, *removal, None).await?;
            history.timeline.writes = vec![(IMPLIED, None)];
            for row in history.metadata.values_mut() {
                row.writes = vec![(IMPLIED, None)];
            }
            let now = tx
                .stored_name(name)
                .map(|(entry, since)| (*since, Some(*entry)));
            let row = Timeline {
                before: Some(DentryRecord::new(*ino, kind_code(FileKind::Directory))),
                writes: [(IMPLIED, None)].into_iter().chain(now).collect(),
            };
            rows.inodes.insert(*ino, history);
            rows.names.insert(name.clone(), row);
        }
        Ok(())
    }
}

/// A search for the directories that would remove conflicts from a plan.
struct Search<'s, 't> {
    work: &'s Work<'s>,
    tx: &'s Tx<'t>,
    planned: &'s FinalPlan,
    now: DirectoryPaths<'s>,
    after: DirectoryPaths<'s>,
    directories: Directories<'s>,
    found: Parents,
}

impl Work<'_> {
    /// Returns the parents for the next attempt, if it can do better than this plan.
    pub(super) async fn better_parents(
        &self,
        tx: &Tx<'_>,
        rows: &Rows,
        planned: &FinalPlan,
    ) -> Result<Option<Parents>> {
        let mut search = Search {
            work: self,
            tx,
            planned,
            now: DirectoryPaths::now(tx.view()),
            after: DirectoryPaths::after(tx.view(), &planned.plan),
            directories: Directories::new(tx.view(), self.ours.first()),
            found: self.parents.clone(),
        };
        let mut directories = planned.missing.clone();
        for ((parent, _), row) in rows.names.iter().filter(|_| !planned.conflicts.is_empty()) {
            if row
                .inos()
                .iter()
                .any(|ino| planned.conflicts.contains_key(ino))
            {
                directories.insert(*parent);
                directories.extend(row.before.filter(DentryRecord::is_dir).map(|it| it.ino));
            }
        }
        for directory in directories {
            none_if(Kind::NotFound, search.place(directory).await)?;
        }
        Ok(Some(search.found).filter(|found| found.len() > self.parents.len()))
    }
}

impl Search<'_, '_> {
    /// Finds a place for a directory and for its deleted ancestors, or for none of them.
    async fn place(&mut self, directory: u64) -> Result<()> {
        let view = self.tx.view();
        let (mut here, mut way) = (directory, Vec::new());
        while !self.found.concerns(here) && self.after.directory(here).await?.found().is_none() {
            // Reviving the directory in its last place would hide this conflict from the caller.
            let causes = self.planned.conflicts.get(&here);
            if causes.into_iter().flatten().any(|cause| cause.exposes) {
                return Ok(());
            }
            // The entries that a fork inherits cannot be purged, so they would all return.
            let stays = self.now.directory(here).await?.found().is_some()
                || is_forked(here) && view.inode(here).await?.is_some();
            let deleted = view
                .last_state(here)
                .await?
                .zip(view.removal_of(here).await?);
            let Some((state, removal)) = deleted.filter(|_| !stays && way.len() < DEPTH_MAX) else {
                return Ok(());
            };
            let has_left = state.departure(here).is_some() && !self.work.ours.contains(removal);
            let moved = has_left.then(|| state.file_id(here));
            way.push((here, state.name, removal, moved));
            here = state.parent;
        }
        here = self.found.heirs.get(&here).map_or(here, |(heir, _)| *heir);
        let mut more = Parents::default();
        for (deleted, name, removal, moved) in way.into_iter().rev() {
            let name = (here, name);
            let occupant = self.occupant(&name).await?;
            // A directory that has moved to another zone still exists, so it is its only heir.
            if moved.is_some() {
                let Some(heir) = occupant else { return Ok(()) };
                let state = view.last_state(heir.ino).await?;
                if state.map(|it| it.file_id(heir.ino)) != moved {
                    return Ok(());
                }
            }
            match occupant {
                Some(heir) if self.may_inherit(deleted, removal, heir).await? => {
                    more.heirs.insert(deleted, (heir.ino, name));
                    here = heir.ino;
                }
                // Whoever deletes a directory with its contents also means what is missing from it.
                None if self.planned.missing.contains(&directory)
                    && (self.work.ours.contains(removal)
                        || view.as_of(removal).inode(deleted).await?.is_none()) =>
                {
                    more.revived.insert(deleted, (name, removal));
                    here = deleted;
                }
                _ => return Ok(()),
            }
        }
        self.found.heirs.extend(more.heirs);
        self.found.revived.extend(more.revived);
        Ok(())
    }

    /// Returns the entry that has a name after the plan.
    async fn occupant(&mut self, name: &Name) -> Result<Option<DentryRecord>> {
        if let Some((ino, _)) = self
            .found
            .revived
            .iter()
            .find(|(_, (taken, _))| taken == name)
        {
            return Ok(Some(DentryRecord::new(
                *ino,
                kind_code(FileKind::Directory),
            )));
        }
        if self.after.directory(name.0).await?.found().is_none() {
            return Ok(None);
        }
        match self.planned.plan.names.get(name) {
            Some(planned) => Ok(*planned),
            None => Ok(self
                .tx
                .view()
                .dentry(name.0, &name.1)
                .await?
                .map(|(entry, _)| entry)),
        }
    }

    /// Repositories and zones are never mixed, and no file returns to where more people can read it.
    async fn may_inherit(
        &mut self,
        deleted: u64,
        removal: Revision,
        heir: DentryRecord,
    ) -> Result<bool> {
        let was = self
            .tx
            .view()
            .as_of(before(removal))
            .path_of(deleted)
            .await?;
        let is = self.after.directory(heir.ino).await?;
        let Some((was, is)) = was.as_ref().zip(is.found()) else {
            return Ok(false);
        };
        if heir.kind != kind_code(FileKind::Directory)
            || self.tx.tree().mounts.is_subzone(deleted)
            || self.directories.around(deleted).await?.repository == Some(deleted)
        {
            return Ok(false);
        }
        let [from, to] = [was, is].map(|(path, inodes)| Target { path, inodes });
        let warnings = self
            .tx
            .tree()
            .authorizer
            .warn_of_new_readers(from, to, false)
            .await;
        self.found
            .too_open
            .extend(warnings.first().map(|_| heir.ino));
        Ok(warnings.is_empty())
    }
}
