//! Finds the conflicts that block an undo, and decides which of them the caller's options override.

use std::collections::{BTreeMap, BTreeSet};

use nexus_kernel::Revision;

use super::OnConflict;
use super::classify::{Classified, Classifier};
use super::rows::Rows;
use crate::history::identity::Name;

/// The causes of the conflicts of each inode, whether or not they are overridden.
pub(super) type Conflicts = BTreeMap<u64, BTreeSet<Cause>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Cause {
    /// The later operation that depends on the undone change.
    pub by: Option<Revision>,
    pub can_force: bool,
    /// Whether the cause is that retention has collected the earlier state, instead of a later
    /// operation.
    pub collected: bool,
    /// Whether the cause is that content would gain readers.
    pub exposes: bool,
    pub loses: LostWork,
    pub message: Option<&'static str>,
}

/// The foreign work that would be lost if a conflict were overridden.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LostWork {
    /// Nothing would be lost, because the foreign operations only moved or removed an entry.
    Nothing,
    /// The foreign changes to this inode would be lost.
    Inode(u64),
    /// The foreign entries in this directory would be lost.
    Below(u64),
}

impl Cause {
    const COLLECTED: Self = Self {
        by: None,
        can_force: false,
        collected: true,
        exposes: false,
        loses: LostWork::Nothing,
        message: None,
    };

    pub(super) const fn work(by: Option<Revision>, can_force: bool, loses: LostWork) -> Self {
        Self {
            by,
            can_force,
            collected: false,
            exposes: false,
            loses,
            message: None,
        }
    }

    pub(super) const fn explained(
        by: Option<Revision>,
        can_force: bool,
        message: &'static str,
    ) -> Self {
        Self {
            message: Some(message),
            ..Self::work(by, can_force, LostWork::Nothing)
        }
    }

    pub(super) const fn exposure(
        by: Option<Revision>,
        can_force: bool,
        message: &'static str,
    ) -> Self {
        Self {
            exposes: true,
            ..Self::explained(by, can_force, message)
        }
    }
}

/// How the caller wants conflicts to be handled.
pub(super) struct ConflictPolicy {
    pub on_conflict: OnConflict,
    /// The inodes at the paths that the caller chose to discard.
    pub discarded: BTreeSet<u64>,
}

impl ConflictPolicy {
    pub(super) fn forces(&self) -> bool {
        self.on_conflict == OnConflict::Force
    }

    /// Returns whether to override an inode's conflicts when that loses no foreign work.
    pub(super) fn is_chosen(&self, ino: u64) -> bool {
        self.forces() || self.discarded.contains(&ino)
    }

    /// Returns whether a change is undone despite a conflict. Foreign work is never lost unless the
    /// caller listed its path to be discarded.
    pub(super) fn overrules(&self, ino: u64, cause: &Cause) -> bool {
        cause.can_force
            && match cause.loses {
                LostWork::Nothing => self.is_chosen(ino),
                LostWork::Inode(of) => self.discarded.contains(&of),
                LostWork::Below(_) => false,
            }
    }
}

/// Returns the files that have later foreign writes, each with the operations responsible. Also
/// returns the names that foreign writes have given to another inode, each with that inode.
pub(super) fn row_conflicts<F: Fn(Revision) -> bool>(
    classifier: &Classifier<'_, F>,
    classified: &Classified,
    rows: &Rows,
) -> (Conflicts, Vec<(Name, u64)>) {
    let (mut conflicts, mut taken) = (Conflicts::new(), Vec::new());
    let mut add = |ino: u64, by: &[Revision], loses: LostWork| {
        let by = by.iter().map(|by| Cause::work(Some(*by), true, loses));
        conflicts.entry(ino).or_default().extend(by);
    };
    let gaining = gaining(classified, rows);
    for (name, standing) in &classified.names {
        let (timeline, by) = (&rows.names[name], standing.conflicts());
        let values = timeline.writes.iter().filter_map(|(_, value)| *value);
        let Some(dentry) = timeline.before.into_iter().chain(values).next() else {
            continue;
        };
        // A name that a foreign write has removed again causes no conflict, unless that write gave
        // the file another name.
        let is_back = standing.before() == Some(timeline.now());
        if !by.is_empty() && (!is_back || gaining.contains(&dentry.ino)) {
            let loses = match classifier.named_by_others(timeline) {
                Some(there) if !is_back && !classified.is_ours_alone(there.ino) => {
                    taken.push((name.clone(), there.ino));
                    LostWork::Inode(there.ino)
                }
                _ => LostWork::Nothing,
            };
            add(dentry.ino, by, loses);
        }
    }
    for (ino, inode) in &classified.inodes {
        let loses = match classifier.has_stayed(&rows.inodes[ino]) {
            true => LostWork::Inode(*ino),
            // A foreign write has deleted the file.
            false => LostWork::Nothing,
        };
        add(*ino, &inode.values_of_others(), loses);
        add(*ino, &inode.namings, LostWork::Nothing);
    }
    for (ino, instead, by) in &classified.displaced {
        add(*ino, by, LostWork::Inode(*instead));
    }
    for (ino, there) in displaced(classified, rows) {
        let merged = classified.inodes[&there].merged.as_ref();
        let by = merged.map_or(&[][..], |merged| &merged.by);
        add(ino, by, LostWork::Inode(there));
    }
    conflicts.retain(|_, causes| !causes.is_empty());
    let inodes = classified.inodes.iter();
    for (ino, _) in inodes.filter(|(_, inode)| inode.is_collected()) {
        conflicts.insert(*ino, BTreeSet::from([Cause::COLLECTED]));
    }
    (conflicts, taken)
}

/// Returns the inodes that cannot get their name back, each with the file of ours that keeps the
/// name because it contains foreign writes.
pub(super) fn displaced(classified: &Classified, rows: &Rows) -> Vec<(u64, u64)> {
    let names = classified.names.iter();
    let displaced = names.filter_map(|(name, standing)| {
        let (was, there) = ((*standing.before()?)?.ino, (*rows.names[name].now())?.ino);
        let stays = classified.inodes.get(&there);
        let stays = stays.is_some_and(|inode| inode.is_made && !inode.goes());
        (stays && was != there).then_some((was, there))
    });
    displaced.collect()
}

/// Returns the inodes that the undo would give a name that they do not have now.
fn gaining(classified: &Classified, rows: &Rows) -> BTreeSet<u64> {
    let names = classified.names.iter();
    let wanted = names.filter_map(|(name, standing)| {
        let before = standing.before()?;
        let is_change = before != rows.names[name].now();
        before.filter(|_| is_change).map(|dentry| dentry.ino)
    });
    wanted.collect()
}
