//! Plans how a merge applies each addition, removal or modification in the fork to the target.

use nexus_api::MergeChoice;
use nexus_kernel::Result;

use super::apply::{Addition, Destination, Placement};
use super::contents::Texts;
use super::in_place::InPlaceAction;
use super::names::RemovedDirectory;
use super::new_entry::NewEntry;
use super::originals::Originals;
use super::places::{DirectoryRef, Location, TargetDirectories, name_in_fork, path_in_target};
use super::plan::Plan;
use super::resolutions::Resolutions;
use super::sides::Sides;
use super::{MergeChangeKind, MergeConflict, MergeConflictKind, MergeStrategy};
use crate::history::diff_tree::{TreeChange, TreeChangeKind};
use crate::path;
use crate::records::{InodeRecord, unreadable};
use crate::resolve::End;
use crate::tx::Tx;
use crate::types::{SpecialFile, Stat};
use crate::view::View;

pub(super) struct Planner<'p, 'a> {
    pub tx: &'p mut Tx<'a>,
    pub sides: &'p Sides<'a>,
    pub places: TargetDirectories,
    pub originals: Originals,
    pub strategy: MergeStrategy,
    pub resolutions: &'p Resolutions<'p>,
    pub dry_run: bool,
    /// The size of the merged texts that a dry run has kept.
    pub kept_bytes: usize,
    pub texts: &'p mut Texts,
    /// The object stores of the git directories that have a [conflict](super::repositories).
    pub object_stores: Vec<String>,
    pub plan: Plan,
}

/// A file or directory of the target.
pub(super) struct TargetEntry {
    pub path: String,
    pub ino: u64,
    pub record: InodeRecord,
}

impl Planner<'_, '_> {
    /// Discards the plan built so far.
    pub(super) fn begin(&mut self) {
        self.places = TargetDirectories::default();
        self.plan = Plan::default();
    }

    pub(super) async fn removed(&mut self, change: &TreeChange) -> Result<()> {
        let Some(old) = &change.old else {
            return Ok(());
        };
        let Some(ours) = self.find(change, old).await? else {
            if self.sides.has_left_zone(old.ino.0).await? {
                self.conflict(MergeConflictKind::Renamed, self.path_by_name(&change.path));
            }
            return Ok(());
        };
        if ours.record.file_kind() != old.kind {
            self.conflict(MergeConflictKind::Kind, ours.path);
            return Ok(());
        }
        if self.is_changed(old, &ours).await?
            && !self.conflict(MergeConflictKind::Changed, ours.path.clone())
        {
            return Ok(());
        }
        let TargetEntry { path, ino, .. } = ours;
        if old.is_dir() {
            self.plan.going.push(RemovedDirectory {
                path,
                ino,
                cause: old.ino.0,
            });
            return Ok(());
        }
        self.plan.freed.insert(path.clone());
        self.plan.note(MergeChangeKind::Removed, path.clone());
        self.plan.does(path, InPlaceAction::Remove);
        Ok(())
    }

    /// Returns whether the target has changed a file's content, attributes or metadata. A move does
    /// not count.
    pub(super) async fn is_changed(&self, old: &Stat, ours: &TargetEntry) -> Result<bool> {
        let facts = |of: &InodeRecord| (of.etag.clone(), of.special, of.mode, of.uid, of.gid);
        let before = record_in(self.sides.before_of(old.ino.0), old).await?;
        if facts(&before) != facts(&ours.record) || !self.sides.kept_for(old.ino.0).is_empty() {
            return Ok(true);
        }
        let before = self
            .sides
            .before_of(old.ino.0)
            .metadata_of(old.ino.0)
            .await?;
        Ok(before != self.tx.view().metadata_of(ours.ino).await?)
    }

    pub(super) async fn added(&mut self, change: &TreeChange) -> Result<()> {
        let Some(new) = &change.new else {
            return Ok(());
        };
        self.plan.causes.current = Some(new.ino.0);
        let path = &change.path;
        let Some(spot) = self.spot(self.sides.theirs(), path, new.ino.0).await? else {
            // The parent directory no longer exists in the target.
            return self.add_again(path, new).await;
        };
        let theirs = record_in(self.sides.theirs(), new).await?;
        let taken = spot.found.filter(|_| !self.is_free(&spot));
        let Some(taken) = taken else {
            if self.replace_backed_up(path, new, &spot).await? {
                return Ok(());
            }
            return self.place_new(path, spot, new.ino.0, &theirs).await;
        };
        let ours = self.ours(spot.path(), taken.ino).await?;
        if ours.record.file_kind() != new.kind || ours.record.special != theirs.special {
            self.conflict(MergeConflictKind::Kind, ours.path);
            return Ok(());
        }
        if !new.is_dir() && ours.record.etag != theirs.etag {
            self.merge_content(path, None, new.ino.0, &theirs, &ours)
                .await?;
        }
        self.merge_metadata(None, new.ino.0, &ours).await
    }

    /// Plans the creation of a file, link or directory that is new in the fork.
    async fn place_new(
        &mut self,
        path: &str,
        at: Location,
        ino: u64,
        theirs: &InodeRecord,
    ) -> Result<()> {
        if !self.places.is_made(ino) && !self.plan.taken.take(&at) {
            self.conflict(MergeConflictKind::Kind, at.path());
            return Ok(());
        }
        self.plan.note(MergeChangeKind::Added, at.path());
        let made = NewEntry::of(self.sides.theirs(), path, ino, theirs).await?;
        if theirs.is_dir() {
            self.places.made(ino, &at);
            self.plan.placements.push(Placement::Make { ino, made, at });
        } else {
            if theirs.links > 1 {
                self.plan.links.insert(at.path());
            }
            let at = Destination::Location(at);
            self.plan.additions.push(Addition { at, made });
        }
        Ok(())
    }

    /// Handles a file that the fork changed, when the target has removed the file or its directory.
    /// If the fork wins the conflict, the file is created again at the path that it has in the
    /// fork.
    pub(super) async fn add_again(&mut self, path: &str, new: &Stat) -> Result<()> {
        let target = self.path_by_name(path);
        // Whatever has this path before the merge is not in the way in a new directory.
        if !new.is_dir()
            && let Some(at) = self.spot(self.sides.theirs(), path, new.ino.0).await?
            && matches!(at.directory.is, DirectoryRef::New(_))
        {
            if self.conflict(MergeConflictKind::Removed, target) {
                let theirs = record_in(self.sides.theirs(), new).await?;
                self.place_new(path, at, new.ino.0, &theirs).await?;
            }
            return Ok(());
        }
        if Box::pin(self.misses_restriction(path, new)).await? {
            return Ok(());
        }
        let place = self.tx.resolve(&target, false).await?;
        let free = match place.end {
            End::Missing(_) => true,
            End::Found(_) => self.plan.freed.contains(&target),
            End::Blocked | End::Circle | End::Mount => false,
        };
        if !free || !place.links.is_empty() || self.plan.taken.contains(&target) {
            // Another entry now occupies the path.
            self.conflict(MergeConflictKind::Kind, target);
            return Ok(());
        }
        if self.conflict(MergeConflictKind::Removed, target.clone()) {
            let theirs = record_in(self.sides.theirs(), new).await?;
            let made = NewEntry::of(self.sides.theirs(), path, new.ino.0, &theirs).await?;
            self.plan.note(MergeChangeKind::Added, target.clone());
            self.plan.taken.take_path(target.clone());
            if !new.is_dir() && new.links > 1 {
                self.plan.links.insert(target.clone());
            }
            let at = Destination::Path(target);
            self.plan.additions.push(Addition { at, made });
        }
        Ok(())
    }

    pub(super) async fn modified(&mut self, change: &TreeChange) -> Result<()> {
        let (Some(old), Some(new)) = (&change.old, &change.new) else {
            return Ok(());
        };
        let path = &change.path;
        match self.find(change, old).await? {
            Some(ours) => self.take_changes((path, old, new), &ours).await,
            None => self.add_again(path, new).await,
        }
    }

    /// Plans merging the changes of a file or directory into its counterpart in the target.
    pub(super) async fn take_changes(
        &mut self,
        (path, old, new): (&str, &Stat, &Stat),
        ours: &TargetEntry,
    ) -> Result<()> {
        if new.kind != old.kind || ours.record.file_kind() != new.kind {
            self.conflict(MergeConflictKind::Kind, ours.path.clone());
            return Ok(());
        }
        if old.ino != new.ino && !new.is_dir() && new.links > 1 {
            self.plan.links.insert(ours.path.clone());
        }
        if SpecialFile::of_mode(ours.record.special) != new.special {
            return self.replace_special((path, old, new), ours).await;
        }
        if old.ino != new.ino && !old.is_dir() && old.links.max(ours.record.links) > 1 {
            return self.replace_link((path, old, new), ours).await;
        }
        if !self.plan.decided.insert(ours.ino) {
            // The file was already handled under another of its names.
            return Ok(());
        }
        self.merge_in_place((path, old, new), ours).await
    }

    /// Handles a name at which only one side has a pipe, or a socket. An inode never changes its
    /// type, so the fork's replaces the target's, unless the target has changed too.
    async fn replace_special(
        &mut self,
        (path, old, new): (&str, &Stat, &Stat),
        ours: &TargetEntry,
    ) -> Result<()> {
        if self.is_changed(old, ours).await? {
            self.conflict(MergeConflictKind::Kind, ours.path.clone());
            return Ok(());
        }
        let theirs = record_in(self.sides.theirs(), new).await?;
        let made = NewEntry::of(self.sides.theirs(), path, new.ino.0, &theirs).await?;
        self.plan.note(MergeChangeKind::Taken, ours.path.clone());
        self.plan
            .does(ours.path.clone(), InPlaceAction::Replace(Box::new(made)));
        Ok(())
    }

    /// Plans the changes to the content, attributes and metadata of an entry of the target.
    pub(super) async fn merge_in_place(
        &mut self,
        (path, old, new): (&str, &Stat, &Stat),
        ours: &TargetEntry,
    ) -> Result<()> {
        let before = record_in(self.sides.before_of(old.ino.0), old).await?;
        let theirs = record_in(self.sides.theirs(), new).await?;
        if theirs.etag != before.etag && theirs.etag != ours.record.etag {
            let ino = new.ino.0;
            let ancestor = Box::pin(self.sides.ancestor(old.ino.0, &before)).await?;
            let common = ancestor.as_ref().map(|it| &it.etag);
            if common == Some(&ours.record.etag) {
                self.take_content(path, ino, &theirs, ours)?;
            } else if common != Some(&theirs.etag) {
                self.merge_content(path, ancestor.as_ref(), ino, &theirs, ours)
                    .await?;
            }
        }
        self.merge_attributes(old.ino.0, &before, &theirs, ours);
        self.merge_metadata(Some(old.ino.0), new.ino.0, ours).await
    }

    pub(super) fn conflict(&mut self, kind: MergeConflictKind, path: String) -> bool {
        if kind == MergeConflictKind::Removed && self.is_needed_object(&path) {
            return true;
        }
        let strategy = self.strategy_at(&path);
        self.plan.conflict(strategy, kind, path)
    }

    /// Records a conflict that only keeping the target resolves, whatever its kind.
    pub(super) fn conflict_for_target(
        &mut self,
        kind: MergeConflictKind,
        path: String,
        cause: u64,
    ) {
        let resolved = self.strategy_at(&path) == MergeStrategy::Ours;
        self.plan.causes.current = Some(cause);
        self.plan.add_conflict(MergeConflict {
            kind,
            path,
            resolved,
        });
    }

    pub(super) fn strategy_at(&self, path: &str) -> MergeStrategy {
        match self.resolutions.get(path).map(|one| one.take) {
            Some(MergeChoice::Into) => MergeStrategy::Ours,
            Some(MergeChoice::Fork) => MergeStrategy::Theirs,
            Some(MergeChoice::Content) | None => self.strategy,
        }
    }

    /// Finds the entry of the target to which a change of `old` applies. No entry is matched with
    /// two different inodes of the fork.
    pub(super) async fn find(
        &mut self,
        change: &TreeChange,
        old: &Stat,
    ) -> Result<Option<TargetEntry>> {
        self.plan.causes.current = Some(change.stat().ino.0);
        let Some((path, ino)) = self.candidate(change, old).await? else {
            return Ok(None);
        };
        if *self.plan.matched.entry(path.clone()).or_insert(old.ino.0) != old.ino.0 {
            return Ok(None);
        }
        self.ours(path, ino).await.map(Some)
    }

    /// Chooses between the counterpart of `old`, wherever it is, and whatever has its name now.
    async fn candidate(
        &mut self,
        change: &TreeChange,
        old: &Stat,
    ) -> Result<Option<(String, u64)>> {
        let path = change.old_path.as_deref().unwrap_or(&change.path);
        let spot = self
            .spot(self.sides.before_of(old.ino.0), path, old.ino.0)
            .await?;
        let counterpart = self.sides.counterpart(old.ino.0).await?;
        let named = match spot.and_then(|spot| Some((spot.path(), spot.found?.ino))) {
            Some(named) if Some(named.1) == counterpart => return Ok(Some(named)),
            // An inode that the fork had at another path is matched through that path instead.
            Some(named) if !self.sides.is_counterpart(&named.0, named.1).await? => Some(named),
            _ => None,
        };
        // At another path, the counterpart may be a hard link that this change does not concern.
        let keeps_inode = change.new.as_ref().is_some_and(|new| new.ino == old.ino);
        if !old.is_dir() && old.links > 1 && (named.is_some() || !keeps_inode) {
            return Ok(named);
        }
        let moved = match counterpart {
            Some(ino) => path_in_target(self.tx, self.sides, ino).await?,
            None => None,
        };
        // A move in the fork applies to the backup too, because the fork may have made the same one.
        let follows_saves = moved.is_none() || change.kind != TreeChangeKind::Renamed;
        if let Some(ino) = counterpart.filter(|_| follows_saves && old.links == 1)
            && let Some(saved) = self.saved_in_target(ino, moved.as_deref()).await?
        {
            return Ok(Some(saved));
        }
        Ok(moved.zip(counterpart).or(named))
    }

    async fn ours(&mut self, path: String, ino: u64) -> Result<TargetEntry> {
        let record = self.tx.inode(ino).await?.cloned();
        let record = record.ok_or_else(|| unreadable("inode of a name"))?;
        self.plan.concerns(ino);
        Ok(TargetEntry { path, ino, record })
    }

    /// Returns the location in the target that corresponds to a name in one state of the fork.
    pub(super) async fn spot(
        &mut self,
        fork: View<'_>,
        path: &str,
        ino: u64,
    ) -> Result<Option<Location>> {
        let Some((parent, name)) = name_in_fork(self.sides, &fork, path, ino).await? else {
            return Ok(None);
        };
        if ino == self.sides.root() {
            return self.top().await;
        }
        self.places.spot(self.tx, self.sides, (parent, &name)).await
    }

    /// Returns the location of the target directory itself, which a merge can modify but never
    /// moves.
    async fn top(&mut self) -> Result<Option<Location>> {
        let place = self.tx.resolve(&self.sides.target.path, false).await?;
        let Some((parent, name)) = Tx::name_of(&place) else {
            return Ok(None);
        };
        let (directory, _) = path::split(&place.path).expect("the path is not the root");
        Ok(Some(Location {
            directory: super::places::Directory {
                path: directory.to_owned(),
                is: DirectoryRef::There(parent),
            },
            name: name.to_owned(),
            found: Some(place.found()?),
        }))
    }

    /// Returns the path in the target that corresponds to a path in the fork, assuming that nothing
    /// has moved in the target.
    pub(super) fn path_by_name(&self, path: &str) -> String {
        let rest = path.strip_prefix(&self.sides.fork_path).unwrap_or(path);
        format!("{}{rest}", self.sides.target.path.trim_end_matches('/'))
    }
}

async fn record_in(fork: View<'_>, stat: &Stat) -> Result<InodeRecord> {
    let found = fork.inode(stat.ino.0).await?;
    found
        .map(|inode| inode.record.clone())
        .ok_or_else(|| unreadable("inode of a name"))
}
