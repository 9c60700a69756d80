//! Finds the files that a run has moved. The stage has a move as a removal and a creation, so keeping the first and
//! dropping the second would lose the file.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::PathBuf;

use nexus_kernel::{Error, Result};

use crate::failure::Context;
use crate::file_state::FileState;
use crate::git;
use crate::journal::{self, Action, Record};
use crate::paths::{moved, quoted, subtree};
use crate::run::{Run, Selection};
use crate::stage::Entry;

/// The original path of each moved entry, by its present path.
type Moves = BTreeMap<PathBuf, PathBuf>;

impl Run {
    /// Refuses a selection that has the removal of a moved file without its new path, unless it names that very file.
    pub(crate) fn check_whole_moves(&self, selection: &Selection) -> Result<()> {
        if selection.0.is_empty() {
            return Ok(());
        }
        let is_torn = |(to, from): &(PathBuf, PathBuf)| {
            let is_file = |it: &Entry| it.change_at(from).is_of_file();
            selection.has(from)
                && !selection.0.contains(from)
                && !selection.has(to)
                && git::directory_of(from).is_none()
                && self.state.stage.get(from).is_some_and(is_file)
        };
        let Some((to, from)) = self.moves()?.into_iter().find(is_torn) else {
            return Ok(());
        };
        let [from, to] = [from, to].map(|path| quoted(&self.shown(&path)));
        Err(Error::invalid(format!(
            "the run moved {from} to {to}, so keeping only these paths would delete it; add {to} to keep the \
             move, or {from} to delete the file"
        )))
    }

    /// Returns the former paths of the entries that the run has moved to one of `paths`.
    pub(crate) fn origins_of(&self, paths: &BTreeSet<PathBuf>) -> Result<Vec<PathBuf>> {
        let mut moves = self.moves()?;
        moves.retain(|to, _| paths.contains(to));
        Ok(moves.into_values().collect())
    }

    /// Returns the real entries that the run has removed and still has under another path.
    fn moves(&self) -> Result<Moves> {
        let stage = &self.state.stage;
        let removed = stage.entries().filter(|(_, entry)| entry.now.is_none());
        let removed =
            Vec::from_iter(removed.filter_map(|(path, it)| Some((path, it.before.as_ref()?))));
        let mut moves = match self.is_in_place() {
            _ if removed.is_empty() => Moves::new(),
            true => self.equal_entries(removed)?,
            false => self.renamed(&removed)?,
        };
        moves.retain(|to, _| stage.get(to).is_some_and(|it| it.now.is_some()));
        Ok(moves)
    }

    /// Follows removed entries through the renames in the journal.
    fn renamed(&self, removed: &[(&PathBuf, &FileState)]) -> Result<Moves> {
        let mut moves = Moves::from_iter(removed.iter().map(|it| (it.0.clone(), it.0.clone())));
        journal::read(self.journal().path(), |(_, record)| {
            if let Record::Changed {
                did: Action::Rename,
                path,
                to: Some(to),
                ..
            } = record
            {
                for old in Vec::from_iter(subtree(&moves, &path).map(|(old, _)| old.clone())) {
                    let origin = moves.remove(&old);
                    moves.extend(origin.map(|origin| (moved(&old, &path, &to.0), origin)));
                }
            }
            true
        })?;
        Ok(moves)
    }

    /// Finds removed entries again by their time and content, because a run in place sees no renames.
    fn equal_entries(&self, removed: Vec<(&PathBuf, &FileState)>) -> Result<Moves> {
        let (mut alike, mut moves) = (HashMap::<_, Vec<_>>::new(), Moves::new());
        let likeness = |it: &FileState| (it.kind(), it.modified, self.contents.size_of(it).ok());
        for (path, before) in removed {
            alike
                .entry(likeness(before))
                .or_default()
                .push((path, before));
        }
        for (path, entry) in self.state.stage.entries() {
            let Some(now) = &entry.now else { continue };
            let Some(origins) = alike.get_mut(&likeness(now)) else {
                continue;
            };
            let namesake = origins
                .iter()
                .position(|it| it.0.file_name() == path.file_name());
            for index in namesake.into_iter().chain(0..origins.len()) {
                let is_same = self.contents.have_same_body(path, origins[index].1, now);
                if is_same.could_not("compare a file", path)? {
                    moves.insert(path.clone(), origins.remove(index).0.clone());
                    break;
                }
            }
        }
        Ok(moves)
    }
}
