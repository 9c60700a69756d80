//! Follows selected work from a fork into the directories that it was merged into.
//!
//! A merge is logged under the name of whoever merged. Its change to a file is selected too if only
//! the selected operations had changed that file in the fork.

use std::collections::{BTreeSet, HashSet};

use nexus_kernel::{Result, Revision};

use super::UndoWhat;
use super::collect::Collector;
use super::places::DirectoryPaths;
use super::remainder::Remains;
use super::visibility::readable_path;
use crate::forks::pins::MergedRecord;
use crate::history::activity::moved_from;
use crate::history::handover::Side;
use crate::history::log::{Change, ChangeKind, Heads, Record, Whole};
use crate::types::At;
use crate::{keys, path};

/// The number of rows read at a time.
const PAGE: usize = 100;

/// A merge of a fork.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Merge {
    commit: Revision,
    fork: u64,
    target: u64,
}

/// Paths that were changed, relative to the root of a fork. One that ends in `/` stands for a tree.
#[derive(Default)]
struct Changed(BTreeSet<String>);

impl Changed {
    fn add(&mut self, path: &str, change: &Change) {
        self.0.insert(path.to_owned());
        self.0
            .extend(change.kind.is_of_a_tree().then(|| format!("{path}/")));
    }

    fn covers(&self, path: &str) -> bool {
        self.0.contains(path)
            || path
                .match_indices('/')
                .any(|(at, _)| self.0.contains(&path[..=at]))
    }

    fn reaches(&self, tree: &str) -> bool {
        // `0` is the character after `/`.
        self.covers(tree)
            || self
                .0
                .range(format!("{tree}/")..format!("{tree}0"))
                .next()
                .is_some()
    }
}

/// Returns the source of a move, if it is below `root`, and then the same for the path of a change.
fn below<'c>(root: &str, change: &'c Change) -> Vec<&'c str> {
    let paths = moved_from(change).into_iter().chain([&*change.path]);
    let paths = paths.filter(|it| path::is_within(it, root));
    paths
        .map(|it| &it[root.trim_end_matches('/').len()..])
        .collect()
}

impl Collector<'_> {
    /// A revision names a commit and nothing more, so only sessions and actors are followed.
    pub(super) async fn note_forks(&mut self, record: &Record) -> Result<()> {
        if let UndoWhat::OfSession(_) | UndoWhat::OfActor { .. } = self.request.what {
            for change in record.changes.iter().filter(|it| !it.kind.leaves_files()) {
                if let Some(fork) = self.fork_of(change).await? {
                    self.in_forks
                        .entry(fork)
                        .or_default()
                        .insert(record.revision);
                }
            }
        }
        Ok(())
    }

    async fn fork_of(&mut self, change: &Change) -> Result<Option<u64>> {
        match (
            self.directories.around(change.parent.0).await?.fork,
            change.old_parent,
        ) {
            (None, Some(source)) => Ok(self.directories.around(source.0).await?.fork),
            (fork, _) => Ok(fork),
        }
    }

    pub(super) async fn add_merges(&mut self) -> Result<()> {
        let mut queue = BTreeSet::new();
        for fork in Vec::from_iter(self.in_forks.keys().copied()) {
            queue.extend(self.merges(fork).await?);
        }
        // The target of a merge can be in another fork, so the oldest merge is followed first.
        while let Some(merge @ Merge { commit, .. }) = queue.pop_first() {
            let is_undone = !self.session.marks([commit].iter()).await?.is_empty();
            if is_undone || self.selection.operations.contains(&commit) {
                continue;
            }
            for whole in self.session.some_records(&[commit]).await? {
                self.add_merge(whole.record, merge).await?;
            }
            if let Some(fork) = self.directories.around(merge.target).await?.fork {
                queue.extend(
                    self.merges(fork)
                        .await?
                        .into_iter()
                        .filter(|it| it.commit > commit),
                );
            }
        }
        self.forget_deleted_forks().await
    }

    /// Returns the merges of a fork that carried wanted operations.
    async fn merges(&mut self, fork: u64) -> Result<Vec<Merge>> {
        let (view, mut found) = (self.session.view(At::Latest).await?, Vec::new());
        let Some((part, ours)) = view.part(fork).await?.zip(self.in_forks.get(&fork)) else {
            return Ok(found);
        };
        let mut rows = view.scanner(keys::merges_of(part.fork()), PAGE);
        while let Some(row) = rows.next_row().await? {
            let target = keys::last_number(&row.key);
            let merged = MergedRecord::read(row.value)?;
            let whole = merged
                .recent
                .iter()
                .map(|it| (it.base, it.commit, it.is_empty));
            let partial = merged
                .partial
                .iter()
                .map(|it| (it.base, it.commit, it.is_empty));
            for (base, commit, _) in Vec::from_iter(whole.chain(partial).filter(|it| !it.2)) {
                let commit = Revision(commit);
                if ours
                    .range(Revision(base).next()..)
                    .next()
                    .is_some_and(|it| *it < commit)
                {
                    found.push(Merge {
                        commit,
                        fork,
                        target,
                    });
                }
            }
            // Only the latest merges are listed.
            let listed = merged.recent.first().map_or(merged.revision, |it| it.base);
            if ours
                .first()
                .is_some_and(|first| part.since < *first && first.0 <= listed)
            {
                let path =
                    readable_path(self.session, target, &mut DirectoryPaths::now(view)).await?;
                let scope = &self.request.scope;
                let path = path.filter(|it| scope.root_of(it).is_some() || scope.lies_below(it));
                self.selection
                    .remaining
                    .extend(path.map(|it| Remains::Merged.at(Some(it))));
            }
        }
        Ok(found)
    }

    async fn add_merge(&mut self, record: Record, merge: Merge) -> Result<()> {
        let [base, merged] = record.about[..] else {
            return Ok(());
        };
        let [ours, foreign] = self.changed_in(merge.fork, [base, merged]).await?;
        if ours.0.is_empty() {
            return Ok(());
        }
        let is_known = base >= self.session.zone.oldest_readable();
        let target = self.path_at(merge.target, merge.commit).await?;
        let (scope, mut selected) = (&self.request.scope, Vec::new());
        for change in &record.changes {
            let paths = below(&target, change);
            let [is_ours, is_foreign] =
                [&ours, &foreign].map(|set| paths.iter().any(|it| set.covers(it)));
            // A subzone has the merge, but not the work in the fork.
            let is_here = self.handovers.side(change, merge.commit).await? == Side::Here;
            if is_here && is_known && (foreign.0.is_empty() || is_ours && !is_foreign) {
                selected.push(change.clone());
                continue;
            }
            self.selection.partial.insert(merge.commit);
            let may_be_ours = (is_ours || !is_foreign) && change.kind != ChangeKind::DirCreate;
            if let Some(root) = scope.root_of(&change.path).filter(|_| may_be_ours) {
                match self.may_know(change, &change.path, merge.commit).await? {
                    true => self
                        .selection
                        .remaining
                        .insert(Remains::Merged.at(Some(change.path.clone()))),
                    false => self.hiding.insert(root),
                };
            }
        }
        self.note_forks(&record).await?;
        self.add_changes(&record, &selected).await.map(drop)
    }

    async fn path_at(&self, directory: u64, at: Revision) -> Result<String> {
        let then = self.session.view(At::Latest).await?.as_of(at);
        Ok(then
            .path_of(directory)
            .await?
            .map_or_else(|| "/".to_owned(), |(path, _)| path))
    }

    /// Returns what we, and what others, changed in a fork between two of its revisions.
    async fn changed_in(
        &mut self,
        fork: u64,
        [base, merged]: [Revision; 2],
    ) -> Result<[Changed; 2]> {
        let (mut heads, mut sides) = (Heads::oldest_first(base, merged), <[Changed; 2]>::default());
        while let Some(head) = heads.read(self.session).await? {
            let Some(Whole { record, .. }) = head.whole(&*self.session.zone.metastore).await?
            else {
                continue;
            };
            let is_ours = self.in_forks[&fork].contains(&record.revision);
            let is_mixed =
                record.operation.is_some() && self.selection.partial.contains(&record.revision);
            for change in &record.changes {
                if change.kind.leaves_files() || self.fork_of(change).await? != Some(fork) {
                    continue;
                }
                let paths = below(&self.path_at(fork, record.revision).await?, change);
                for (side, is_author) in sides.iter_mut().zip([is_ours, !is_ours || is_mixed]) {
                    // A move carries the other side's work along.
                    if is_author || matches!(paths[..], [from, _] if side.reaches(from)) {
                        paths.iter().for_each(|path| side.add(path, change));
                    }
                }
            }
        }
        Ok(sides)
    }

    /// Drops the changes in forks that somebody else has deleted, as is usual after a merge.
    async fn forget_deleted_forks(&mut self) -> Result<()> {
        let (view, mut deleted) = (self.session.view(At::Latest).await?, HashSet::new());
        for fork in self.in_forks.keys() {
            let removal = view.removal_of(*fork).await?;
            deleted.extend(
                removal
                    .filter(|by| !self.selection.operations.contains(by))
                    .map(|_| Some(*fork)),
            );
        }
        if deleted.is_empty() {
            return Ok(());
        }
        let mut outside = HashSet::new();
        for touch in &self.selection.touches {
            if !deleted.contains(&self.directories.around(touch.parent).await?.fork) {
                outside.insert(touch.ino);
            }
        }
        self.selection
            .touches
            .retain(|it| outside.contains(&it.ino));
        Ok(())
    }
}
