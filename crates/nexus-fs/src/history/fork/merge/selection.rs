//! Decides which of a fork's changes a merge takes, and which result it must have.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use nexus_api::SelectedEntry;
use nexus_kernel::{Error, Result};

use super::MERGE_CHANGES_MAX;
use super::apply::above;
use super::entries::Entry;
use super::needs::{self, Groups};
use super::pending::is_silent;
use super::places::{DirectoryRef, TargetDirectories};
use super::plan::Causes;
use super::rehearsal::{Rehearsal, named};
use super::sides::{Sides, reaches_hidden};
use crate::forks::pins::TakenInode;
use crate::history::diff_tree::TreeChange;
use crate::path;
use crate::tx::Tx;

/// Each of the fork's changes can remove one entry and add another.
const SELECTED_MAX: usize = 2 * MERGE_CHANGES_MAX;

pub(super) struct Selection {
    pub changes: Vec<TreeChange>,
    /// Whether nothing remains to be merged afterwards.
    pub is_whole: bool,
    pub expected: Option<Expected>,
}

/// The result that a merge must have.
pub(super) struct Expected {
    /// The paths of the chosen entries, by digest.
    chosen: HashMap<String, String>,
    /// The paths of all entries that the caller may read.
    readable: HashSet<String>,
}

impl Selection {
    /// Takes all changes, whatever their result.
    pub(super) fn unreviewed(changes: Vec<TreeChange>) -> Self {
        Self {
            changes,
            is_whole: true,
            expected: None,
        }
    }

    /// Takes the entries in `only`, or else all of them.
    pub(super) async fn of(
        sides: &Sides<'_>,
        rehearsal: Rehearsal,
        only: Option<&[SelectedEntry]>,
    ) -> Result<Self> {
        let readable = rehearsal.visible().map(|it| it.path.clone()).collect();
        let Rehearsal {
            mut changes,
            entries,
            ..
        } = rehearsal;
        let mut chosen: BTreeSet<usize> = (0..entries.len()).collect();
        let mut is_whole = true;
        if let Some(only) = only {
            let mut groups = Groups::of(sides, &changes, &entries).await?;
            chosen = matching(&entries, only)?;
            add_needed(
                sides,
                &entries,
                &needs::of(&entries, &mut groups),
                &mut chosen,
            )?;
            is_whole = !chosen.is_empty() && chosen.len() == entries.len();
            if !is_whole {
                let causes = chosen.iter().flat_map(|index| &entries[*index].causes);
                let wanted: HashSet<u64> = causes.map(|cause| groups.find(*cause)).collect();
                changes =
                    with_directories(changes, |it| wanted.contains(&groups.find(it.stat().ino.0)));
            }
        }
        if chosen.iter().any(|index| entries[*index].is_hidden) {
            return Err(reaches_hidden(sides));
        }
        let chosen = chosen.into_iter().map(|index| &entries[index]);
        let chosen = chosen
            .map(|it| (it.digest.clone(), it.path.clone()))
            .collect();
        Ok(Self {
            changes,
            is_whole,
            expected: Some(Expected { chosen, readable }),
        })
    }

    /// Returns whether the caller has chosen no entry at all.
    pub(super) fn is_empty(&self) -> bool {
        !self.is_whole
            && self
                .expected
                .as_ref()
                .is_some_and(|it| it.chosen.is_empty())
    }

    /// Notes the counterparts of the silently replaced directories, which no plan concerns.
    pub(super) async fn find_silent(
        &self,
        tx: &mut Tx<'_>,
        sides: &Sides<'_>,
        causes: &mut Causes,
    ) -> Result<()> {
        let mut places = TargetDirectories::default();
        for change in &self.changes {
            let ino = change.stat().ino.0;
            if is_silent(change)
                && change.stat().is_dir()
                && let Some(directory) = places.directory(tx, sides, ino).await?
                && let DirectoryRef::There(ours) = directory.is
            {
                causes.of_inodes.push((ino, ours));
            }
        }
        Ok(())
    }

    /// Returns the inodes whose changes were merged.
    pub(super) fn taken(&self, causes: &Causes) -> Vec<TakenInode> {
        let counterparts: HashMap<u64, u64> = causes.of_inodes.iter().copied().collect();
        let mut taken = BTreeMap::new();
        for change in &self.changes {
            if let Some(old) = &change.old {
                taken.entry(old.ino.0).or_insert(0);
            }
            if let Some(new) = &change.new {
                // The names of a hard link may have different counterparts.
                let ours = counterparts
                    .get(&new.ino.0)
                    .filter(|_| new.is_dir() || new.links == 1);
                taken.insert(new.ino.0, ours.copied().unwrap_or(0));
            }
        }
        let taken = taken.into_iter();
        taken
            .map(|(ino, counterpart)| TakenInode { ino, counterpart })
            .collect()
    }
}

impl Expected {
    /// Checks that a transaction changes exactly the chosen entries, as the rehearsal showed them.
    pub(super) fn check(&self, entries: &[Entry]) -> Result<()> {
        let found: HashSet<&String> = entries.iter().map(|it| &it.digest).collect();
        let missing = self
            .chosen
            .iter()
            .filter(|(digest, _)| !found.contains(digest));
        let further = entries
            .iter()
            .filter(|it| !self.chosen.contains_key(&it.digest));
        let paths = missing
            .map(|(_, path)| path)
            .chain(further.map(|it| &it.path));
        let mut paths: Vec<&str> = paths.map(String::as_str).collect();
        if paths.is_empty() {
            return Ok(());
        }
        paths.retain(|path| self.readable.contains(*path));
        Err(Error::conflict(
            "these entries would not have the reviewed result, so nothing was merged; review the merge \
             again, and choose them together with the entries around them",
        )
        .with("needs", named(paths)))
    }
}

/// Returns the positions of the entries that the caller has chosen.
fn matching(entries: &[Entry], only: &[SelectedEntry]) -> Result<BTreeSet<usize>> {
    if only.len() > SELECTED_MAX {
        return Err(Error::limit(
            "a merge takes at most 20000 chosen entries; choose their directories",
        )
        .with("entries", only.len()));
    }
    let (mut by_digest, mut by_path) = (HashMap::new(), HashMap::<&str, Vec<usize>>::new());
    for (index, entry) in entries.iter().enumerate().filter(|(_, it)| !it.is_hidden) {
        by_digest.insert((entry.path.as_str(), entry.digest.as_str()), index);
        for path in entry.enclosing_paths() {
            by_path.entry(path).or_default().push(index);
        }
    }
    let (mut chosen, mut changed, mut gone) = (BTreeSet::new(), Vec::new(), Vec::new());
    for one in only {
        let path = path::normalize(&one.path)?;
        let exact = one
            .digest
            .as_deref()
            .map(|digest| by_digest.get(&(path, digest)));
        match (by_path.get_mut(path), exact) {
            (None, _) => gone.push(path),
            (Some(_), Some(None)) => changed.push(path),
            (Some(_), Some(Some(index))) => _ = chosen.insert(*index),
            (Some(all), None) => chosen.extend(std::mem::take(all)),
        }
    }
    let (message, paths) = match (changed.is_empty(), gone.is_empty()) {
        (true, true) => return Ok(chosen),
        (false, _) => (
            "these entries have changed since the review, in the fork or the target",
            changed,
        ),
        (true, false) => ("the fork has no unmerged change at these paths", gone),
    };
    let message = format!("{message}, so nothing was merged; review it again");
    Err(Error::conflict(message).with("changed", named(paths)))
}

/// Adds the new directories above the chosen entries, and refuses if they need anything else.
fn add_needed(
    sides: &Sides<'_>,
    entries: &[Entry],
    needs: &[BTreeSet<usize>],
    chosen: &mut BTreeSet<usize>,
) -> Result<()> {
    let (mut all, mut work) = (chosen.clone(), Vec::from_iter(chosen.iter().copied()));
    while let Some(index) = work.pop() {
        work.extend(needs[index].iter().copied().filter(|it| all.insert(*it)));
    }
    let states = all
        .iter()
        .filter_map(|index| entries[*index].after.as_ref());
    let parents: HashSet<u64> = states.map(|it| it.name.0).collect();
    let mut missing = Vec::new();
    for entry in all.difference(chosen).map(|index| &entries[*index]) {
        let is_parent = entry
            .after
            .as_ref()
            .is_some_and(|it| parents.contains(&it.ino));
        if entry.is_hidden {
            return Err(reaches_hidden(sides));
        }
        if entry.before.is_some() || !is_parent {
            missing.push(entry.path.as_str());
        }
    }
    if !missing.is_empty() {
        return Err(Error::conflict(
            "the chosen entries cannot be merged without others, so nothing was merged; choose those too",
        )
        .with("needs", named(missing)));
    }
    *chosen = all;
    Ok(())
}

/// Keeps the wanted changes, and those that brought the inodes of their directories into the fork. Later
/// merges could not follow a directory that they do not know.
fn with_directories(
    changes: Vec<TreeChange>,
    is_wanted: impl FnMut(&TreeChange) -> bool,
) -> Vec<TreeChange> {
    let wanted: Vec<bool> = changes.iter().map(is_wanted).collect();
    let mut directories = HashSet::new();
    for (change, is_wanted) in changes.iter().zip(&wanted) {
        if *is_wanted && change.new.is_some() {
            directories.extend(above(&change.path).skip(1).map(str::to_owned));
        }
    }
    let has_arrived = |it: &TreeChange| {
        let [old, new] = [&it.old, &it.new].map(|stat| stat.as_ref().map(|stat| stat.ino));
        new.is_some() && new != old && directories.contains(&it.path)
    };
    let all = changes.into_iter().zip(wanted);
    all.filter_map(|(it, is_wanted)| (is_wanted || has_arrived(&it)).then_some(it))
        .collect()
}
