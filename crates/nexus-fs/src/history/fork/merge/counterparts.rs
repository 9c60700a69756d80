//! Finds the inode of the target that stands for an inode of the fork.
//!
//! The number of an inherited inode identifies its counterpart. Any other entry arrived in the
//! target with an earlier merge, and its counterpart is whatever had its name right after that
//! merge. This includes an inherited entry that was removed in one merge and restored in another.
//! An entry that replaced another one in the fork takes over its counterpart, even a moved one.
//! A merge copies each new hard link, so a file with several names is traced by one of those names.

use nexus_kernel::{Result, Revision};

use super::history::is_collected;
use super::sides::Sides;
use crate::forks::part_of;
use crate::forks::pins::PastMerge;
use crate::history::identity::Identity;
use crate::path;
use crate::records::{DentryRecord, unreadable};

/// One component of a path below the root of the fork.
#[derive(Clone)]
struct Component {
    name: String,
    entry: DentryRecord,
    /// The revision at which the entry got this name.
    since: Revision,
}

/// An earlier merge of an entry that had replaced another one in the fork.
struct Replacement {
    commit: Revision,
    /// The directory of the target that stood for the entry's parent.
    directory: Option<u64>,
    name: String,
    /// The inode that had this name in `directory` after the merge.
    named: Option<u64>,
}

#[nexus_macros::declare_send]
impl Sides<'_> {
    /// Returns the counterpart of an inode in the fork's base. It may no longer exist.
    pub(super) async fn counterpart(&self, ino: u64) -> Result<Option<u64>> {
        if let Some(ours) = self.history.counterpart_of(ino) {
            return Ok(Some(ours));
        }
        if self.history.merges.is_empty() || ino == self.root() {
            return self.inherited(ino).await;
        }
        match self.trace(ino).await {
            Err(error) if is_collected(&error) => self.inherited(ino).await,
            traced => traced,
        }
    }

    /// Returns whether the target's inode at `path` is the counterpart of an entry in the fork's base.
    pub(super) async fn is_counterpart(&self, path: &str, ino: u64) -> Result<bool> {
        if self.history.is_counterpart(ino) || self.heir(ino).await?.is_some() {
            return Ok(true);
        }
        match self.was_merged_at_other_path(path, ino).await {
            Err(error) if is_collected(&error) => Ok(false),
            found => found,
        }
    }

    /// Returns whether an earlier merge made an inode a counterpart while it had another path.
    async fn was_merged_at_other_path(&self, path: &str, ino: u64) -> Result<bool> {
        for merge in self.history.merges.iter().rev() {
            let view = self.at(Revision(merge.commit));
            let Some((then, chain)) = view.path_within(ino, self.target.ino).await? else {
                break;
            };
            if then == path {
                continue;
            }
            // Follow that path in the fork. The target may have moved the inherited directories.
            let mut found = None;
            for (directory, name) in names_below(self.target.ino, &then, chain) {
                if let Some(parent) = self.heir(directory).await?.or(found) {
                    found = view.dentry(parent, name).await?.map(|(entry, _)| entry.ino);
                }
            }
            if let Some(found) = found
                && self.counterpart(found).await? == Some(ino)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the entry of the fork's base that was inherited from this inode of the target.
    async fn heir(&self, ino: u64) -> Result<Option<u64>> {
        if ino == self.target.ino {
            return Ok(Some(self.root()));
        }
        let source = match &self.target.sibling {
            Some(_) => match self.view.tree.part(part_of(ino)).await? {
                Some(part) => part.source_of(ino),
                None => return Ok(None),
            },
            None => ino,
        };
        let Some(shown) = self.part.shown(source) else {
            return Ok(None);
        };
        let Some(mut path) = self.path_at(self.history.base, shown).await? else {
            return Ok(None);
        };
        match self.until_arrival(&mut path, &self.history.merges).await {
            Err(error) if is_collected(&error) => Ok(Some(shown)),
            merges => Ok(merges?.is_empty().then_some(shown)),
        }
    }

    /// Returns the source of an inode, or what a sibling fork has inherited from that source.
    async fn inherited(&self, ino: u64) -> Result<Option<u64>> {
        if ino == self.root() {
            return Ok(Some(self.target.ino));
        }
        let part = self.view.tree.part(part_of(ino)).await?;
        let Some(part) = part.filter(|part| part.fork() == self.part.fork()) else {
            return Ok(None);
        };
        let source = part.source_of(ino);
        Ok(match &self.target.sibling {
            Some(sibling) => sibling.shown(source),
            None => Some(source),
        })
    }

    async fn trace(&self, ino: u64) -> Result<Option<u64>> {
        let mut replacements = Vec::new();
        let mut found = match self.trace_back(ino, &mut replacements).await {
            Err(error) if is_collected(&error) && !replacements.is_empty() => None,
            oldest => oldest?,
        };
        for replacement in replacements.iter().rev() {
            let successor = match found {
                Some(previous) => match self.successor(replacement, previous).await {
                    Err(error) if is_collected(&error) => None,
                    successor => successor?,
                },
                None => None,
            };
            found = successor.or(replacement.named).or(found);
        }
        Ok(found)
    }

    /// Goes back through the entries that `ino` has replaced until it finds one whose counterpart is
    /// clear, and returns that counterpart. Lists the merges on the way, newest first.
    async fn trace_back(
        &self,
        mut ino: u64,
        replacements: &mut Vec<Replacement>,
    ) -> Result<Option<u64>> {
        let (mut at, mut merges) = (self.history.base, &self.history.merges[..]);
        while let Some(mut path) = self.path_at(at, ino).await? {
            merges = self.until_arrival(&mut path, merges).await?;
            let ([earlier @ .., arrival], [above @ .., last]) = (merges, &path[..]) else {
                return self.inherited(ino).await;
            };
            let commit = Revision(arrival.commit);
            let directory = self.directory_on_arrival(above.to_vec(), merges).await?;
            let mut named = None;
            if let Some(directory) = directory
                && let Some(found) = self.same_kind_at(commit, directory, last).await?
                && self.heir(found).await?.is_none()
            {
                // This keeps the common case cheap, however often the fork has replaced the file.
                if self.has_same_content(commit, ino, found).await? {
                    return Ok(Some(found));
                }
                named = Some(found);
            }
            let Some(replaced) = self.replaced_by(&path, arrival).await? else {
                return Ok(named);
            };
            replacements.push(Replacement {
                commit,
                directory,
                name: last.name.clone(),
                named,
            });
            (ino, at, merges) = (replaced, Revision(arrival.base), earlier);
        }
        Ok(None)
    }

    /// Returns the entry of the fork that a merge saw replaced by the one at `path`.
    async fn replaced_by(&self, path: &[Component], merge: &PastMerge) -> Result<Option<u64>> {
        let (base, commit) = (Revision(merge.base), Revision(merge.commit));
        let mut ino = self.root();
        for component in path {
            match self.same_kind_at(base, ino, component).await? {
                Some(old) if old == component.entry.ino => ino = old,
                Some(old) if !self.contains(commit, old).await? => ino = old,
                _ => return Ok(None),
            }
        }
        // A merge matches a replaced hard link by its name alone.
        let old = self.at(base).inode(ino).await?;
        let is_followed = old.is_some_and(|old| old.record.is_dir() || old.record.links == 1);
        Ok(is_followed.then_some(ino))
    }

    /// Returns the inode that held the result of a merge into the counterpart `previous`, if that was
    /// still in the target. It is another inode for a link, or if `previous` had become a backup.
    async fn successor(&self, merge: &Replacement, previous: u64) -> Result<Option<u64>> {
        let (before, after) = (self.at(Revision(merge.commit.0 - 1)), self.at(merge.commit));
        let Some((path, chain)) = before.path_within(previous, self.target.ino).await? else {
            return Ok(None);
        };
        let Some((mut parent, mut name)) = names_below(self.target.ino, &path, chain).pop() else {
            return Ok(None);
        };
        let directory = merge.directory.unwrap_or(parent);
        if let Some((named, _)) = before.dentry(directory, &merge.name).await? {
            let inode = after.inode(previous).await?;
            let is_untouched = inode.is_some_and(|inode| inode.revision < merge.commit);
            let span = [self.epoch.base, Revision(merge.commit.0 - 1)];
            let saves = Identity::new(self.session)
                .successors(previous, span)
                .await?;
            let was_backup = is_untouched && saves.last().is_some_and(|it| it.new == named.ino);
            if was_backup || named.ino == previous {
                (parent, name) = (directory, &merge.name);
            }
        }
        let found = after.dentry(parent, name).await?;
        Ok(found.map(|(entry, _)| entry.ino))
    }

    async fn has_same_content(&self, revision: Revision, a: u64, b: u64) -> Result<bool> {
        let view = self.at(revision);
        let both = view.inode(a).await?.zip(view.inode(b).await?);
        Ok(both.is_some_and(|(a, b)| a.record.etag == b.record.etag))
    }

    /// Returns the merges up to the one with which the entry at `path` arrived, and sets `path` to
    /// its path in that merge. The result is empty if the entry is older than all of `merges`.
    async fn until_arrival<'m>(
        &self,
        path: &mut Vec<Component>,
        mut merges: &'m [PastMerge],
    ) -> Result<&'m [PastMerge]> {
        while let [earlier @ .., merge] = merges {
            let base = Revision(merge.base);
            if path.iter().any(|component| component.since > base) {
                // `merges` is a prefix of the history, and each merge starts where the previous one ended.
                let next = self.history.merges.get(merges.len());
                let merged = next.map_or(self.history.base, |next| Revision(next.base));
                match self.path_before(path, [base, merged]).await? {
                    Some(before) => *path = before,
                    None => break,
                }
            }
            merges = earlier;
        }
        Ok(merges)
    }

    /// Returns the path at `base` of the entry that has `path` at `merged`. A new name of a hard-linked
    /// file has none, because the file's other names may have other counterparts.
    async fn path_before(
        &self,
        path: &[Component],
        [base, merged]: [Revision; 2],
    ) -> Result<Option<Vec<Component>>> {
        let ino = self.inode_at_end(path);
        let is_linked = self.is_linked(base, ino).await? || self.is_linked(merged, ino).await?;
        let Some((last, above)) = path.split_last().filter(|_| is_linked) else {
            return self.path_at(base, ino).await;
        };
        let parent = self.inode_at_end(above);
        let Some(mut before) = self.path_at(base, parent).await? else {
            return Ok(None);
        };
        let found = self.at(base).dentry(parent, &last.name).await?;
        let Some((entry, since)) = found.filter(|(entry, _)| entry.ino == ino) else {
            return Ok(None);
        };
        let name = last.name.clone();
        before.push(Component { name, entry, since });
        Ok(Some(before))
    }

    async fn is_linked(&self, revision: Revision, ino: u64) -> Result<bool> {
        let inode = self.at(revision).inode(ino).await?;
        Ok(inode.is_some_and(|inode| !inode.record.is_dir() && inode.record.links > 1))
    }

    /// Returns the directory of the target that stood for `path` in the last of `merges`.
    async fn directory_on_arrival(
        &self,
        mut path: Vec<Component>,
        mut merges: &[PastMerge],
    ) -> Result<Option<u64>> {
        // Walk up to an inherited directory, then back down in the target.
        let mut arrivals = Vec::new();
        merges = self.until_arrival(&mut path, merges).await?;
        while let Some(merge) = merges.last()
            && let Some(component) = path.pop()
        {
            arrivals.push((Revision(merge.commit), component));
            merges = self.until_arrival(&mut path, merges).await?;
        }
        let mut found = self.inherited(self.inode_at_end(&path)).await?;
        while let (Some(parent), Some((commit, component))) = (found, arrivals.pop()) {
            found = self.same_kind_at(commit, parent, &component).await?;
        }
        Ok(found)
    }

    /// Returns the inode in a directory that had the name and file type of `like`.
    async fn same_kind_at(
        &self,
        revision: Revision,
        directory: u64,
        like: &Component,
    ) -> Result<Option<u64>> {
        let found = self.at(revision).dentry(directory, &like.name).await?;
        Ok(found.and_then(|(found, _)| (found.kind == like.entry.kind).then_some(found.ino)))
    }

    async fn path_at(&self, revision: Revision, ino: u64) -> Result<Option<Vec<Component>>> {
        let view = self.at(revision);
        let Some((path, chain)) = view.path_within(ino, self.root()).await? else {
            return Ok(None);
        };
        let names = names_below(self.root(), &path, chain);
        let mut components = Vec::with_capacity(names.len());
        for (parent, name) in names {
            let found = view.dentry(parent, name).await?;
            let (entry, since) = found.ok_or_else(|| unreadable("name of an inode"))?;
            components.push(Component {
                name: name.to_owned(),
                entry,
                since,
            });
        }
        Ok(Some(components))
    }

    fn inode_at_end(&self, path: &[Component]) -> u64 {
        path.last().map_or(self.root(), |last| last.entry.ino)
    }
}

/// Returns the names of a path below the directory `top`, each with its parent.
fn names_below(top: u64, path: &str, chain: Vec<u64>) -> Vec<(u64, &str)> {
    std::iter::zip(chain, path::names(path))
        .skip_while(|(parent, _)| *parent != top)
        .collect()
}
