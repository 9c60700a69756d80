//! Applies the plan of a merge to the target, ordering the steps so that each name is free when it
//! is needed.

use std::collections::{HashMap, HashSet};

use nexus_kernel::{Error, Result};

use super::names::RemovedDirectory;
use super::new_entry::{Created, NewEntry};
use super::places::{Directory, DirectoryRef, Location};
use super::plan::{Causes, Plan};
use crate::path::{self, is_within};
use crate::steps::{Step, is_empty};
use crate::tx::Tx;
use crate::types::{MoveOptions, RemoveOptions, Replace};

/// A new directory or a move, which needs a free name in the target.
pub(super) enum Placement {
    /// Creates a directory that corresponds to the fork's directory `ino`.
    Make {
        ino: u64,
        made: NewEntry,
        at: Location,
    },
    /// Moves the entry that was at `from` before the merge.
    Move { from: String, to: Location },
}

/// A new file or link, or an entry whose directory is missing from the target. It is created after
/// all directories are in place.
pub(super) struct Addition {
    pub at: Destination,
    pub made: NewEntry,
}

pub(super) enum Destination {
    Location(Location),
    /// A path whose missing parent directories are created too.
    Path(String),
}

/// The directories created and the moves made since the merge started.
#[derive(Default)]
struct Moves {
    made: HashMap<u64, String>,
    moved: Vec<(String, String)>,
    /// The entries that were moved to a temporary name, by their paths before the merge.
    aside: HashSet<String>,
    created: Vec<Created>,
}

impl Plan {
    /// Applies the whole plan, and returns whether there was anything to do, and the causes of what was done.
    /// In-place changes come first. Directories are removed once they are empty.
    pub(super) async fn apply(mut self, tx: &mut Tx<'_>, top: &str) -> Result<(bool, Causes)> {
        let mut any = !(self.in_place_changes.is_empty()
            && self.placements.is_empty()
            && self.additions.is_empty());
        let mut moves = Moves::default();
        for deed in self.in_place_changes {
            moves.created.extend(deed.apply(tx).await?);
        }
        // Separate the directories whose names other entries are waiting for.
        let (wanted, rest): (Vec<RemovedDirectory>, Vec<RemovedDirectory>) =
            { self.emptied.drain(..) }
                .partition(|going| above(&going.path).any(|path| self.taken.contains(path)));
        any |= !wanted.is_empty();
        let left = moves.place_all(tx, self.placements, wanted, top).await?;
        for Addition { at, made } in self.additions {
            let created = match at {
                Destination::Path(path) => made.make_with_parents(tx, path).await?,
                Destination::Location(spot) => {
                    let path = moves
                        .path_of(&spot)
                        .expect("the parent directory has been created");
                    made.make(tx, path).await?
                }
            };
            moves.created.push(created);
        }
        for directory in left.iter().chain(&rest) {
            any |= remove_if_empty(tx, directory.ino, moves.now(&directory.path)).await?;
        }
        self.causes.of_inodes.extend(moves.created);
        Ok((any, self.causes))
    }
}

/// Returns a path and the paths of its ancestors.
pub(super) fn above(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(path), |path| {
        path::split(path).map(|(directory, _)| directory)
    })
}

impl Moves {
    /// Applies each placement as soon as its name is free and its parent directory exists. Removes
    /// the directories in `going`, innermost first, as soon as they are empty. Returns the
    /// directories that are still not empty.
    async fn place_all(
        &mut self,
        tx: &mut Tx<'_>,
        mut rest: Vec<Placement>,
        mut going: Vec<RemovedDirectory>,
        top: &str,
    ) -> Result<Vec<RemovedDirectory>> {
        loop {
            tx.caller.check_may_continue()?;
            let before = rest.len() + going.len();
            let mut full = Vec::new();
            for directory in going {
                if !remove_if_empty(tx, directory.ino, self.now(&directory.path)).await? {
                    full.push(directory);
                }
            }
            going = full;
            let mut waiting = Vec::new();
            for placement in rest {
                waiting.extend(self.place(tx, placement).await?);
            }
            rest = waiting;
            if rest.len() + going.len() < before {
                continue;
            }
            if rest.is_empty() {
                return Ok(going);
            }
            self.move_to_temporary_name(tx, &rest, top).await?;
        }
    }

    /// Applies a placement, or returns it if it has to wait.
    async fn place(&mut self, tx: &mut Tx<'_>, placement: Placement) -> Result<Option<Placement>> {
        let (Placement::Make { at, .. } | Placement::Move { to: at, .. }) = &placement;
        let Some(to) = self.path_of(at) else {
            return Ok(Some(placement));
        };
        if tx.resolve(&to, false).await?.found().is_ok() {
            return Ok(Some(placement));
        }
        match placement {
            Placement::Make { ino, made, .. } => {
                self.created.push(made.make(tx, to.clone()).await?);
                self.made.insert(ino, to);
            }
            Placement::Move { ref from, .. } => {
                let from = self.now(from);
                if is_within(&to, &from) {
                    // The destination directory is still inside the directory being moved.
                    return Ok(Some(placement));
                }
                self.rename(tx, from, to).await?;
            }
        }
        Ok(None)
    }

    /// Breaks a cycle of moves by giving one waiting entry a temporary name, so that another entry
    /// can take its old name.
    async fn move_to_temporary_name(
        &mut self,
        tx: &mut Tx<'_>,
        waiting: &[Placement],
        top: &str,
    ) -> Result<()> {
        let from = waiting.iter().find_map(|placement| match placement {
            Placement::Move { from, .. } if !self.aside.contains(from) => Some(from.clone()),
            _ => None,
        });
        let from = from.ok_or_else(|| {
            Error::conflict(
                "the merge cannot order the renames of files that depend on each other; \
                 rename one of them in the target first",
            )
        })?;
        let mut number = 0;
        let aside = loop {
            let aside = path::join(top, &format!(".merging-{number}"));
            if tx.resolve(&aside, false).await?.found().is_err() {
                break aside;
            }
            number += 1;
        };
        let now = self.now(&from);
        self.aside.insert(from);
        self.rename(tx, now, aside).await
    }

    async fn rename(&mut self, tx: &mut Tx<'_>, from: String, to: String) -> Result<()> {
        let step = Step::Rename {
            from: from.clone(),
            to: to.clone(),
            options: MoveOptions {
                replace: Replace::Refuse,
                ..MoveOptions::default()
            },
        };
        step.apply(tx).await?;
        for path in self.made.values_mut() {
            *path = moved(path, &from, &to);
        }
        self.moved.push((from, to));
        Ok(())
    }

    /// Returns the current path of a directory entry, or `None` if its directory has not been
    /// created yet.
    fn path_of(&self, spot: &Location) -> Option<String> {
        let Directory { path, is } = &spot.directory;
        let directory = match is {
            DirectoryRef::There(_) => self.now(path),
            DirectoryRef::New(ino) => self.made.get(ino)?.clone(),
        };
        Some(path::join(&directory, &spot.name))
    }

    /// Returns the current path of the entry that was at `path` before the merge.
    fn now(&self, path: &str) -> String {
        let moves = self.moved.iter();
        moves.fold(path.to_owned(), |path, (from, to)| moved(&path, from, to))
    }
}

/// Returns what `path` becomes when `from` is moved to `to`.
fn moved(path: &str, from: &str, to: &str) -> String {
    match is_within(path, from) {
        true => format!("{to}{}", &path[from.len()..]),
        false => path.to_owned(),
    }
}

/// Removes the directory `ino` if it is at `path` and is empty. Returns whether it was removed.
async fn remove_if_empty(tx: &mut Tx<'_>, ino: u64, path: String) -> Result<bool> {
    let place = tx.resolve(&path, false).await?;
    if !place.found().is_ok_and(|dentry| dentry.ino == ino) || !is_empty(tx, ino).await? {
        return Ok(false);
    }
    let step = Step::Remove {
        path: path.clone(),
        options: RemoveOptions::default(),
        only_directory: true,
    };
    step.apply(tx).await?;
    Ok(true)
}
