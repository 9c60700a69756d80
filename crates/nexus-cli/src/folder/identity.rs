//! Tells a directory from another one with the same path, by its inode number on the node.
//!
//! Those numbers change in two cases that are not replacements. A proposal shows the tree with other
//! high bits, which are called the *part*, and a split gives its directory the number of a mount point.

use std::collections::BTreeSet;

use futures::{StreamExt, stream};
use nexus_client::{At, Result, Stat};
use nexus_types::Ino;

use super::plan::{Action, Step};
use super::state::{Parts, Revisions, State, zone_of};
use super::tree::{DIRECTORY, Listing, below, upwards};
use super::{Folder, is_fatal};

/// The bits of an inode number that every fork keeps. See `docs/internals/forks.md`.
const LOW_BITS: u64 = (1 << Ino::PART_SHIFT) - 1;
const IN_FLIGHT: usize = 32;

pub(super) const fn part_of(ino: u64) -> u64 {
    ino & !LOW_BITS
}

/// Returns what is stored of the cloned directory itself.
pub(super) const fn mark_of(top: &Stat) -> (i64, u64) {
    (top.created.0, top.ino & LOW_BITS)
}

/// Gives the entries the inode numbers that they have in a new listing, unless they were replaced.
pub(super) fn renumber(state: &mut State, listing: &Listing, zones: &Revisions, parts: &Parts) {
    if state.parts == *parts {
        return;
    }
    for (path, entry) in &mut state.tree {
        let old = state.parts.get(zone_of(&state.revisions, path));
        let Some((&old, &new)) = old.zip(parts.get(zone_of(zones, path))) else {
            continue;
        };
        for number in [&mut entry.ino, &mut entry.origin] {
            if *number != 0 && part_of(*number) == old {
                *number = new | (*number & LOW_BITS);
            }
        }
    }
    for point in zones.keys() {
        if is_split(state, listing, point)
            && let Some(entry) = state.tree.get_mut(point)
        {
            entry.origin = listing[point].ino;
        }
    }
}

/// Returns whether a mount point is new, and leads to the directory that was in its place.
fn is_split(state: &State, listing: &Listing, point: &str) -> bool {
    let Some((old, new)) = state.tree.get(point).zip(listing.get(point)) else {
        return false;
    };
    let inside = || {
        let all = state.tree.range(below(point));
        all.filter(|(_, entry)| entry.remote.is_some())
    };
    // All directories of one commit have the same time, so their entries must tell them apart.
    !state.revisions.contains_key(point)
        && (old.origin, old.created) == (old.ino, new.created)
        && (inside().next().is_none()
            || inside()
                .any(|(path, entry)| listing.get(path).is_some_and(|it| it.ino == entry.ino)))
}

impl Folder {
    /// Returns whether the node still has the directories that the steps concern. A comparison does not
    /// show that a directory was replaced.
    pub(super) async fn has_same_directories(&self, steps: &[Step]) -> Result<bool> {
        if steps.is_empty() {
            return Ok(true);
        }
        let mut paths: BTreeSet<&str> = BTreeSet::new();
        for step in steps {
            paths.extend(upwards(&step.path));
            if let Action::Move(from) = &step.action {
                paths.extend(upwards(from));
            }
        }
        paths.retain(|path| {
            let entry = self.state.tree.get(*path);
            entry.is_some_and(|it| it.base == DIRECTORY && it.remote == DIRECTORY)
        });
        paths.insert("");
        let answers = stream::iter(paths).map(|path| self.is_same_directory(path));
        let mut answers = answers.buffer_unordered(IN_FLIGHT);
        while let Some(answer) = answers.next().await {
            match answer {
                Ok(true) => {}
                Err(error) if is_fatal(&error) => return Err(error),
                _ => return Ok(false),
            }
        }
        Ok(true)
    }

    async fn is_same_directory(&self, path: &str) -> Result<bool> {
        if path.is_empty() {
            let top = self
                .client
                .stat(&self.state.directory, At::latest())
                .await?;
            return Ok(mark_of(&top) == self.state.identity.1);
        }
        let now = self.client.lstat(&self.on_node(path), At::latest()).await?;
        Ok(self
            .state
            .tree
            .get(path)
            .is_some_and(|it| it.ino == now.ino))
    }
}
