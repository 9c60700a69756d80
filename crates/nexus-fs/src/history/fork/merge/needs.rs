//! Finds the entries of a merge that cannot be merged without others.

use std::collections::{BTreeSet, HashMap};

use nexus_kernel::Result;
use nexus_text::sqlite::database_of;

use super::entries::{Entry, Name};
use super::sides::Sides;
use crate::history::diff_tree::TreeChange;
use crate::history::identity::Directories;

/// Disjoint sets of the fork's inodes whose changes are merged together: the states of one file, or a unit.
#[derive(Default)]
pub(super) struct Groups(HashMap<u64, u64>);

impl Groups {
    pub(super) async fn of(
        sides: &Sides<'_>,
        changes: &[TreeChange],
        entries: &[Entry],
    ) -> Result<Self> {
        let mut groups = Self::default();
        let mut directories = Directories::new(sides.view, sides.history.base.next());
        for change in changes {
            sides.session.caller.check_may_continue()?;
            let cause = change.stat().ino.0;
            for (is_old, stat) in [(true, &change.old), (false, &change.new)] {
                let Some(stat) = stat else { continue };
                let ino = stat.ino.0;
                groups.join(cause, ino);
                let fork = if is_old {
                    sides.before_of(ino)
                } else {
                    sides.theirs()
                };
                let directory = match stat.is_dir() {
                    true => Some(ino),
                    false => fork.inode(ino).await?.map(|it| it.record.parent),
                };
                if let Some(directory) = directory
                    && let Some(repository) = directories.around(directory).await?.repository
                {
                    groups.join(cause, repository);
                }
            }
        }
        groups.join_databases(changes);
        for pair in entries.iter().flat_map(|entry| entry.causes.windows(2)) {
            groups.join(pair[0], pair[1]);
        }
        Ok(groups)
    }

    fn join_databases(&mut self, changes: &[TreeChange]) {
        let mut names: Vec<(&str, u64)> = Vec::new();
        for change in changes {
            let paths = change.old_path.iter().chain([&change.path]);
            names.extend(paths.map(|path| (path.as_str(), change.stat().ino.0)));
        }
        let journals = names.iter().filter(|it| database_of(it.0) != it.0);
        let journals: HashMap<&str, u64> = journals.map(|it| (database_of(it.0), it.1)).collect();
        for (path, cause) in names {
            if let Some(journal) = journals.get(database_of(path)) {
                self.join(cause, *journal);
            }
        }
    }

    /// Returns the inode that stands for the group of `ino`.
    pub(super) fn find(&mut self, mut ino: u64) -> u64 {
        while let Some(next) = self.0.get(&ino).copied() {
            if let Some(further) = self.0.get(&next).copied() {
                self.0.insert(ino, further);
            }
            ino = next;
        }
        ino
    }

    fn join(&mut self, one: u64, other: u64) {
        let (one, other) = (self.find(one), self.find(other));
        if one != other {
            self.0.insert(one, other);
        }
    }
}

/// Returns the positions of the entries that each entry needs directly.
pub(super) fn of(entries: &[Entry], groups: &mut Groups) -> Vec<BTreeSet<usize>> {
    let mut placed: HashMap<u64, usize> = HashMap::new();
    let mut freed: HashMap<&Name, usize> = HashMap::new();
    let mut removed: HashMap<u64, usize> = HashMap::new();
    for (index, entry) in entries.iter().enumerate() {
        if let Some(after) = entry.after.as_ref().filter(|_| entry.is_placed()) {
            placed.insert(after.ino, index);
        }
        if let Some(before) = entry.before.as_ref().filter(|_| entry.is_displaced()) {
            freed.insert(&before.name, index);
            removed.extend(entry.after.is_none().then_some((before.ino, index)));
        }
    }
    let mut needs = vec![BTreeSet::new(); entries.len()];
    let mut first_of_group: HashMap<u64, usize> = HashMap::new();
    for (index, entry) in entries.iter().enumerate() {
        if let Some(after) = &entry.after {
            // Its directories must be where the review shows them, and its name must be free.
            let mut above = after.chain.iter().rev().skip(1);
            needs[index].extend(above.find_map(|ino| placed.get(ino).copied()));
            needs[index].extend(freed.get(&after.name).copied());
        }
        if let Some(before) = &entry.before
            && let Some(directory) = removed.get(&before.name.0)
        {
            needs[*directory].insert(index);
        }
        if let Some(cause) = entry.causes.first() {
            let first = *first_of_group.entry(groups.find(*cause)).or_insert(index);
            needs[index].insert(first);
            needs[first].insert(index);
        }
        needs[index].remove(&index);
    }
    needs
}
