//! Checks that an undo plan produces a valid tree: every name is in an existing directory, no
//! directory is its own ancestor, and no directory is removed with contents that must be kept.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use nexus_kernel::{Guard, Result, Revision};
use nexus_tree::mounts::Authors;

use super::classify::Classified;
use super::conflicts::{Cause, LostWork};
use super::exclusions::Exclusions;
use super::places::{DirectoryLocation, DirectoryPaths};
use super::plan::{Moves, Plan};
use super::rows::Rows;
use crate::history::identity::Name;
use crate::keys;
use crate::records::{DentryRecord, InodeRecord};
use crate::session::Session;
use crate::steps::{KEYS_MAX, LINKS_MAX};
use crate::tx::Tx;

/// The maximum number of individual guards on the rows of removed trees. Beyond it, the commit
/// requires that nothing at all has changed in the meantime.
const TREE_ROWS_MAX: usize = 50_000;

/// The reason why the plan for an inode cannot be carried out.
pub(super) struct Problem {
    pub ino: u64,
    pub cause: Cause,
}

impl Problem {
    fn new(ino: u64, by: Option<Revision>, can_force: bool) -> Self {
        let cause = Cause::work(by, can_force, LostWork::Nothing);
        Self { ino, cause }
    }

    fn unforceable(ino: u64, by: Option<Revision>) -> Self {
        Self::new(ino, by, false)
    }
}

pub(super) struct TreeCheck<'s, 't> {
    pub session: &'s Session,
    pub tx: &'s Tx<'t>,
    pub rows: &'s Rows,
    pub classified: &'s Classified,
    pub staying: &'s Exclusions<'s>,
    pub plan: &'s Plan,
    pub authors: &'s Authors,
    /// Inodes that must be left unchanged.
    pub hidden: &'s BTreeMap<u64, Revision>,
    /// Inodes that we copied or brought back with a directory, and deleted with it.
    pub brought: &'s BTreeSet<u64>,
    /// Inodes whose foreign changes may be discarded.
    pub discarded: &'s BTreeSet<u64>,
    /// Whether this is a restore that undoes every change since a point.
    pub is_restore: bool,
    pub ours: &'s (dyn Fn(Revision) -> bool + Sync),
}

/// The result of checking a plan.
#[derive(Default)]
pub(super) struct Findings {
    pub problems: Vec<Problem>,
    /// Directories of ours that are kept because they contain foreign entries.
    pub shared: Vec<u64>,
    /// The directories that planned names lack.
    pub missing: Vec<u64>,
    /// Guards that the trees being removed are unchanged since they were examined.
    pub guards: Vec<Guard>,
    /// Whether the individual guards are replaced by one guard that no operation has been committed
    /// since.
    pub whole: bool,
}

impl Findings {
    /// Switches to the single zone-wide guard when there are too many individual guards.
    pub(super) fn bound(&mut self) {
        self.whole |= self.guards.len() > TREE_ROWS_MAX;
        if self.whole {
            self.guards.clear();
        }
    }
}

impl TreeCheck<'_, '_> {
    pub(super) async fn check(&self) -> Result<Findings> {
        let view = self.tx.view();
        let (mut now, mut after) = (
            DirectoryPaths::now(view),
            DirectoryPaths::after(view, self.plan),
        );
        let newest = self.tx.tree().revision().await?;
        let mut findings = Findings::default();
        for (name, dentry) in &self.plan.names {
            if let Some(dentry) = dentry {
                let problem = self.of_name(name, *dentry, &mut after).await?;
                findings.missing.extend(problem.as_ref().map(|_| name.0));
                findings.problems.extend(problem);
            }
        }
        let kept_away = self.kept_away();
        for (ino, moves) in &self.plan.moves {
            if moves.is_removal() && kept_away.contains(ino) {
                findings.problems.push(Problem::unforceable(*ino, None));
            } else if moves.is_removal() {
                let problem = self.of_removal(*ino, moves, &mut now, &mut findings);
                let problem = problem.await?;
                findings.problems.extend(problem);
            } else {
                let problem = self.of_gain(*ino, moves, &mut now, &mut after).await?;
                findings.problems.extend(problem);
            }
        }
        for ino in self.plan.moves.keys().chain(self.plan.inodes.keys()) {
            let hidden = self.hidden.get(ino);
            let problem = hidden.map(|by| Problem::unforceable(*ino, Some(*by)));
            findings.problems.extend(problem);
        }
        for ino in self.plan.inodes.keys() {
            let problem = self.of_inode(*ino, &mut now, &mut after).await?;
            findings.problems.extend(problem);
        }
        for (ino, changed) in &self.plan.inodes {
            let problem = self.of_metadata(*ino, &changed.metadata).await?;
            findings.problems.extend(problem);
        }
        let exposures = Box::pin(self.exposures(&mut now, &mut after)).await?;
        findings.problems.extend(exposures);
        findings.bound();
        if findings.whole {
            let later = keys::log_between(newest, Revision(u64::MAX - 1));
            findings.guards = vec![Guard::RangeEmpty(later)];
        }
        Ok(findings)
    }

    /// Returns the inodes that had a name before and will not get it back. They must keep their
    /// current name.
    fn kept_away(&self) -> BTreeSet<u64> {
        let names = self.classified.names.iter();
        let kept_away = names.filter_map(|(name, standing)| {
            let was = (*standing.before()?)?;
            let is = match self.plan.names.get(name) {
                Some(then) => *then,
                None => *self.rows.names[name].now(),
            };
            (is.map(|dentry| dentry.ino) != Some(was.ino)).then_some(was.ino)
        });
        kept_away.collect()
    }

    /// Checks that a planned name has a parent directory.
    async fn of_name(
        &self,
        name: &Name,
        dentry: DentryRecord,
        after: &mut DirectoryPaths<'_>,
    ) -> Result<Option<Problem>> {
        let parent = name.0;
        let by = match after.directory(parent).await? {
            DirectoryLocation::InTree(_) => return Ok(None),
            DirectoryLocation::Circle(by) => Some(by),
            DirectoryLocation::Gone => {
                match self.plan.removal_with(parent, self.tx.view()).await? {
                    // An older entry that was in a directory of ours still needs that directory.
                    Some(top) if self.was_there(dentry.ino) && !self.was_there(top) => {
                        return Ok(Some(Problem::unforceable(top, None)));
                    }
                    Some(_) => return Ok(None),
                    None => match self.tx.view().removal_of(parent).await? {
                        // We copied the entry with its directory, and deleted that directory.
                        Some(by)
                            if (self.ours)(by)
                                && self.is_from_us(parent)
                                && self.is_from_us(dentry.ino) =>
                        {
                            return Ok(None);
                        }
                        by => by,
                    },
                }
            }
        };
        let mut problem = Problem::unforceable(dentry.ino, by);
        let directory = self.tx.view().last_state(parent).await?;
        if directory.is_some_and(|it| it.departure(parent).is_some()) {
            problem.cause.message = Some(
                "the directory to which this would return has moved to another zone; move it back and \
                 repeat the command, or copy the earlier state with `nexus cp -r --at`",
            );
        }
        Ok(Some(problem))
    }

    /// Returns whether an inode is older than the operations being undone, even if it is in a
    /// deleted tree.
    fn was_there(&self, ino: u64) -> bool {
        let rows = self.rows.inodes.get(&ino);
        let oldest = rows.map(|rows| rows.inherited.first().map_or(&rows.states, |(_, it)| it));
        let before = oldest.and_then(|states| states.first());
        before.is_some_and(|state| !(self.ours)(state.since))
    }

    /// A rebuilt inode looks older than the operations, even if they put it in the tree.
    fn is_from_us(&self, ino: u64) -> bool {
        self.brought.contains(&ino) || !self.was_there(ino)
    }

    /// Checks that an inode that gains a name exists or can be revived. An inode that a foreign
    /// write deleted together with its directory is not revived merely by gaining a name.
    async fn of_gain(
        &self,
        ino: u64,
        moves: &Moves,
        now: &mut DirectoryPaths<'_>,
        after: &mut DirectoryPaths<'_>,
    ) -> Result<Option<Problem>> {
        let Some((record, _)) = self.tx.stored_inode(ino) else {
            let comes_back = self.plan.inodes.get(&ino);
            let comes_back = comes_back.is_some_and(|plan| plan.contents.is_some());
            if comes_back || self.was_only_purged(ino).await? {
                return Ok(None);
            }
            let by = self.tx.view().removal_of(ino).await?;
            let rows = self.rows.inodes.get(&ino);
            let can_force = rows.is_some_and(|rows| rows.to_revive().is_some());
            return Ok(Some(Problem::new(ino, by, can_force)));
        };
        if record.is_dir()
            && let Some(by) = self.second_name(ino, record).await?
        {
            return Ok(Some(Problem::unforceable(ino, Some(by))));
        }
        let links = (record.links as usize + moves.gained.len()).saturating_sub(moves.lost.len());
        if links > LINKS_MAX as usize {
            return Ok(Some(Problem::unforceable(ino, None)));
        }
        let mut deleted_in = None;
        for (parent, _) in &moves.lost {
            let is_there = now.directory(*parent).await?.found().is_some()
                || after.directory(*parent).await?.found().is_some();
            if is_there {
                return Ok(None);
            }
            deleted_in = Some(*parent);
        }
        let Some(parent) = deleted_in else {
            return Ok(None);
        };
        let by = self.tx.view().removal_of(parent).await?;
        let can_force = true;
        Ok(Some(Problem::new(ino, by, can_force)))
    }

    /// Returns the revision that gave a directory a name that the plan would leave in place. A
    /// directory can have only one name.
    async fn second_name(&self, ino: u64, record: &InodeRecord) -> Result<Option<Revision>> {
        let name = (record.parent, record.name.clone());
        if self.plan.names.contains_key(&name) {
            return Ok(None);
        }
        let dentry = self.tx.view().dentry(name.0, &name.1).await?;
        Ok(dentry
            .filter(|(dentry, _)| dentry.ino == ino)
            .map(|(_, since)| since))
    }

    /// Returns whether an inode is gone only because its last name was purged, and that name did
    /// not come from the operations being undone.
    async fn was_only_purged(&self, ino: u64) -> Result<bool> {
        let names = |dentry: &DentryRecord| dentry.ino == ino;
        let given = self.rows.names.values().any(|row| {
            let ours = row
                .writes
                .iter()
                .rfind(|(revision, _)| (self.ours)(*revision));
            ours.is_some_and(|(_, value)| value.as_ref().is_some_and(names))
                && !row.now().as_ref().is_some_and(names)
        });
        let states = self.rows.inodes.get(&ino).map(|rows| &rows.states);
        let end = states.and_then(|states| states.last()?.end);
        let Some(end) = end.filter(|_| !given) else {
            return Ok(false);
        };
        Ok(self.tx.view().get(&keys::log(end)).await?.is_none())
    }

    /// Checks that a changed inode is in the tree, or is removed with a directory that the plan
    /// removes.
    async fn of_inode(
        &self,
        ino: u64,
        now: &mut DirectoryPaths<'_>,
        after: &mut DirectoryPaths<'_>,
    ) -> Result<Option<Problem>> {
        let is_moved = self.plan.moves.contains_key(&ino);
        if is_moved || after.file(ino).await?.is_some() {
            return Ok(None);
        }
        if now.file(ino).await?.is_some() {
            return Ok(None);
        }
        let by = self.tx.view().removal_of(ino).await?;
        Ok(Some(Problem::unforceable(ino, by)))
    }

    /// Checks that a file would not exceed the limit on metadata keys.
    async fn of_metadata(
        &self,
        ino: u64,
        changed: &[(String, Option<Bytes>)],
    ) -> Result<Option<Problem>> {
        if changed.iter().all(|(_, value)| value.is_none()) {
            return Ok(None);
        }
        let there = self.tx.view().metadata_of(ino).await?;
        let mut keys: BTreeSet<&str> = there.keys().map(String::as_str).collect();
        for (key, value) in changed {
            match value {
                Some(_) => keys.insert(key),
                None => keys.remove(&key[..]),
            };
        }
        Ok((keys.len() > KEYS_MAX).then(|| Problem::unforceable(ino, None)))
    }
}
