//! The plan of an undo: the names and inodes that it changes.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use nexus_kernel::{Result, Revision};

use super::classify::{Classified, ClassifiedInode};
use super::exclusions::Exclusions;
use super::places::DirectoryPaths;
use super::rows::Rows;
use super::timeline::WriteStatus;
use super::values::{Attributes, Contents, Merged};
use crate::history::identity::Name;
use crate::keys;
use crate::path::DEPTH_MAX;
use crate::records::DentryRecord;
use crate::tx::Tx;
use crate::view::View;

/// The maximum number of a file's names that are examined.
const PAGE: usize = 1_000;

/// The names that change, with their new entries, and the changes to inodes.
#[derive(Default)]
pub(super) struct Plan {
    pub names: BTreeMap<Name, Option<DentryRecord>>,
    pub moves: BTreeMap<u64, Moves>,
    pub inodes: BTreeMap<u64, InodePlan>,
}

/// The names that an inode loses and gains.
#[derive(Default)]
pub(super) struct Moves {
    pub lost: Vec<Name>,
    pub gained: Vec<Name>,
}

impl Moves {
    pub(super) fn is_removal(&self) -> bool {
        self.gained.is_empty()
    }
}

/// The changes to an inode other than its names.
#[derive(Default)]
pub(super) struct InodePlan {
    pub contents: Option<NewContents>,
    pub attributes: Option<Attributes>,
    pub modified: Option<i64>,
    pub metadata: Vec<(String, Option<Bytes>)>,
}

/// The content that a file receives.
pub(super) enum NewContents {
    /// The content that the file had before.
    Back(Contents),
    /// The current text without our lines.
    Merged(Merged),
}

impl NewContents {
    fn of(inode: &ClassifiedInode) -> Option<Self> {
        match &inode.merged {
            Some(merged) => Some(Self::Merged(merged.clone())).filter(|_| !merged.is_now),
            None => inode.contents.known_before().flatten().map(Self::Back),
        }
    }
}

impl InodePlan {
    pub(super) fn is_nothing(&self) -> bool {
        self.contents.is_none()
            && self.attributes.is_none()
            && self.modified.is_none()
            && self.metadata.is_empty()
    }
}

impl Plan {
    /// Plans to revert every classified row, except those that are excluded.
    pub(super) fn new(classified: &Classified, rows: &Rows, staying: &Exclusions<'_>) -> Self {
        let mut plan = Self::default();
        for (name, standing) in &classified.names {
            let Some(before) = standing.before() else {
                continue;
            };
            let row = &rows.names[name];
            // Inodes that had the name only in between are irrelevant.
            let mut of = [*before, *row.now()].into_iter().flatten();
            let keeps = row.now().is_some_and(|now| staying.is_named(now.ino));
            let keeps = keeps || staying.is_taken(name);
            if !keeps && !of.any(|dentry| staying.is_together(dentry.ino)) {
                let then = before.filter(|before| !staying.is_named(before.ino));
                plan.rename(name, *row.now(), then);
            }
        }
        for (ino, inode) in &classified.inodes {
            let is_kept_away = staying.is_named(*ino) && !rows.inodes[ino].is_there();
            if inode.goes() || is_kept_away || staying.is_whole(*ino) {
                continue;
            }
            let metadata = inode.metadata.iter();
            let metadata = metadata
                .filter_map(|(key, standing)| Some((key.clone(), standing.known_before()?)));
            let returns = plan.moves.get(ino).is_some_and(|moves| !moves.is_removal());
            let purged = inode.purged_metadata.iter().filter(|_| returns);
            let changed = InodePlan {
                contents: NewContents::of(inode),
                attributes: inode.attributes.known_before().flatten(),
                modified: inode.modified,
                metadata: metadata.chain(purged.cloned()).collect(),
            };
            if !changed.is_nothing() {
                plan.inodes.insert(*ino, changed);
            }
        }
        plan
    }

    pub(super) fn rename(
        &mut self,
        name: &Name,
        now: Option<DentryRecord>,
        then: Option<DentryRecord>,
    ) {
        if now.map(|dentry| dentry.ino) == then.map(|dentry| dentry.ino) {
            return;
        }
        self.names.insert(name.clone(), then);
        if let Some(now) = now {
            self.moves
                .entry(now.ino)
                .or_default()
                .lost
                .push(name.clone());
        }
        if let Some(then) = then {
            let moves = self.moves.entry(then.ino).or_default();
            moves.gained.push(name.clone());
        }
    }

    /// Returns the directory that the plan removes, if that is `dir` or one of its ancestors.
    pub(super) async fn removal_with(&self, dir: u64, view: View<'_>) -> Result<Option<u64>> {
        let mut here = dir;
        for _ in 0..DEPTH_MAX {
            here = match self.moves.get(&here) {
                Some(moves) if moves.is_removal() => return Ok(Some(here)),
                Some(moves) => moves.gained[0].0,
                None => match view.inode(here).await? {
                    Some(inode) if inode.record.parent != here => inode.record.parent,
                    _ => break,
                },
            };
        }
        Ok(None)
    }

    /// Drops the changes inside directories that are being removed or are already deleted. Such a
    /// directory is removed with its contents as they are, and is restored that way if this undo is
    /// undone. This does not apply in an attached store, which has to be notified of each name.
    pub(super) async fn without_removed_directories(self, tx: &Tx<'_>) -> Result<Self> {
        let mut after = DirectoryPaths::after(tx.view(), &self);
        let mut going = BTreeSet::new();
        for (parent, _) in self.names.keys() {
            if after.directory(*parent).await?.found().is_some() {
                continue;
            }
            let in_store = tx
                .tree()
                .external()
                .is_some_and(|stores| stores.holds(*parent));
            if !in_store || self.removal_with(*parent, tx.view()).await?.is_none() {
                going.insert(*parent);
            }
        }
        let mut rest = Self::default();
        for (ino, moves) in &self.moves {
            let stays = |name: &&Name| !going.contains(&name.0);
            let gained: Vec<Name> = moves.gained.iter().filter(stays).cloned().collect();
            let lost = moves.lost.iter();
            let lost = lost.filter(|name| !gained.is_empty() || stays(name));
            let lost: Vec<Name> = lost.cloned().collect();
            for name in &lost {
                let then = self.names[name].filter(|_| !going.contains(&name.0));
                rest.names.insert(name.clone(), then);
            }
            for name in &gained {
                rest.names.insert(name.clone(), self.names[name]);
            }
            if !gained.is_empty() || !lost.is_empty() {
                rest.moves.insert(*ino, Moves { lost, gained });
            }
        }
        for ino in self.inodes.keys() {
            let gains = rest.moves.get(ino).is_some_and(|moves| !moves.is_removal());
            let links = tx
                .stored_inode(*ino)
                .map_or(0, |(record, _)| record.links as usize);
            let stays = match self.moves.get(ino) {
                Some(moves) if !moves.is_removal() || moves.lost.len() >= links => false,
                // The inode is changed only if it keeps a name in the tree.
                _ => after.file(*ino).await?.is_some(),
            };
            if gains || stays {
                rest.inodes.insert(*ino, InodePlan::default());
            }
        }
        for (ino, changed) in self.inodes {
            if let Some(kept) = rest.inodes.get_mut(&ino) {
                *kept = changed;
            }
        }
        Ok(rest)
    }

    /// Removes the name that a foreign rename gave a file, when the conflict is overridden and the
    /// file gets its old name back.
    pub(super) async fn take_other_names(
        &mut self,
        tx: &Tx<'_>,
        (rows, classified): (&Rows, &Classified),
        is_overruled: impl Fn(u64) -> bool,
    ) -> Result<()> {
        for (name, standing) in &classified.names {
            let WriteStatus::Touched { first, by, .. } = standing else {
                continue;
            };
            let by = classified.taken_back.get(name).unwrap_or(by);
            let now = rows.names[name].now().map(|dentry| dentry.ino);
            let values = rows.names[name]
                .writes
                .iter()
                .filter(|(r, _)| !by.contains(r));
            let ours = values.filter_map(|(_, value)| *value).next_back();
            let is_elsewhere = |dentry: &DentryRecord| Some(dentry.ino) != now;
            let ours = ours.filter(|dentry| !by.is_empty() && is_elsewhere(dentry));
            let is_moved = |dentry: &DentryRecord| {
                let moves = self.moves.get(&dentry.ino);
                let gains = moves.is_some_and(|moves| !moves.gained.is_empty());
                gains
                    || classified
                        .inodes
                        .get(&dentry.ino)
                        .is_some_and(ClassifiedInode::goes)
            };
            let ours = ours.filter(is_moved);
            let Some(ours) = ours.filter(|dentry| is_overruled(dentry.ino)) else {
                continue;
            };
            if let Some(other) = self.name_since(tx, ours.ino, *first).await? {
                self.rename(&other, Some(ours), None);
            }
        }
        Ok(())
    }

    /// Returns a name that an inode has gained after `first` and that the plan does not cover.
    async fn name_since(&self, tx: &Tx<'_>, ino: u64, first: Revision) -> Result<Option<Name>> {
        let Some((record, _)) = tx.stored_inode(ino) else {
            return Ok(None);
        };
        let mut names = vec![(record.parent, record.name.clone())];
        let page = tx.view().scan(keys::extra_names(ino), PAGE).await?;
        let others = page
            .entries
            .iter()
            .filter_map(|entry| keys::parse_extra_name(&entry.key));
        names.extend(others.map(|(parent, name)| (parent, name.to_owned())));
        for name in names {
            let dentry = tx.view().dentry(name.0, &name.1).await?;
            let is_newer = dentry.is_some_and(|(dentry, since)| dentry.ino == ino && since > first);
            if is_newer && !self.names.contains_key(&name) {
                return Ok(Some(name));
            }
        }
        Ok(None)
    }
}
