//! Recognises the versions of a file at another site of an eventual zone, whose inodes differ.
//!
//! A version has the same modification time at every site. With a path, that time identifies it even
//! after its file was deleted, and says nothing about its content.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use nexus_kernel::{Result, Revision};

use super::finding::{states, unless_collected};
use super::{PAGE, copies};
use crate::records::InodeRecord;
use crate::types::{FileKind, Ino};
use crate::view::View;

/// The search for the former paths of a directory ends after this many paths or steps.
const PATHS_MAX: usize = 32;
const STEPS_MAX: usize = 8_192;

/// The hash of a path, and a modification time.
pub(super) type Mark = (u64, i64);

/// Pairs of an inode and a further modification time. The loser of a conflict is stored with the time
/// of its arrival, so only the synchronisation knows the time that it has elsewhere.
pub(super) type Losers = BTreeSet<(u64, i64)>;

pub(super) fn hash_of(path: &str) -> u64 {
    let mut start = [0; 8];
    start.copy_from_slice(&blake3::hash(path.as_bytes()).as_bytes()[..8]);
    u64::from_be_bytes(start)
}

/// What a search of all files has found.
#[derive(Default)]
pub(super) struct Survey {
    pub marks: BTreeMap<u64, BTreeSet<Mark>>,
    /// Those of the files that have ever been in the tree.
    pub named: BTreeSet<u64>,
    /// Pairs of a file and the one that replaced it.
    successors: BTreeSet<(u64, u64)>,
}

impl Survey {
    /// Returns the files that continue the versions of a file, up to any of `ends`.
    pub(super) fn later_than(&self, ino: u64, ends: &BTreeSet<u64>) -> BTreeSet<u64> {
        let (mut later, mut pending) = (BTreeSet::new(), vec![ino]);
        while let Some(ino) = pending.pop() {
            for (_, next) in self.successors.range((ino, 0)..=(ino, u64::MAX)) {
                if later.insert(*next) && !ends.contains(next) {
                    pending.push(*next);
                }
            }
        }
        later
    }
}

/// Computes marks, and remembers the paths of the directories on the way.
pub(super) struct Marker<'a> {
    view: View<'a>,
    losers: &'a Losers,
    paths: HashMap<u64, Vec<String>>,
}

impl<'a> Marker<'a> {
    pub(super) fn new(view: View<'a>, losers: &'a Losers) -> Self {
        Self {
            view,
            losers,
            paths: HashMap::new(),
        }
    }

    /// Returns the states of an inode, oldest first. One that a fork inherits has none of its own.
    async fn states_of(&self, ino: u64) -> Result<Vec<InodeRecord>> {
        let mut all = states(self.view, ino).await?;
        if all.is_empty() {
            let shown = unless_collected(self.view.shown_inode(ino).await)?;
            all.extend(shown.map(|it| it.record.clone()));
        }
        Ok(all)
    }

    /// Returns the paths that a directory has had, newest first, in any combination with the renames
    /// above it. Another site may have seen only some of those. The root's path is empty.
    pub(super) async fn paths_of(&mut self, directory: u64) -> Result<Vec<String>> {
        if let Some(known) = self.paths.get(&directory) {
            return Ok(known.clone());
        }
        let (mut paths, mut pending) = (Vec::new(), vec![(directory, Vec::new(), String::new())]);
        for _ in 0..STEPS_MAX {
            let Some((here, mut visited, below)) = pending.pop() else {
                break;
            };
            if here == Ino::ROOT.0 {
                paths.push(below);
            } else if paths.len() < PATHS_MAX && !visited.contains(&here) {
                visited.push(here);
                let mut states = self.states_of(here).await?;
                states.dedup_by(|one, other| one.parent == other.parent && one.name == other.name);
                for state in states {
                    let path = format!("/{}{below}", state.name);
                    pending.push((state.parent, visited.clone(), path));
                }
            }
        }
        self.paths.insert(directory, paths.clone());
        Ok(paths)
    }

    fn times_of(&self, ino: u64, state: &InodeRecord) -> Vec<i64> {
        let further = self.losers.range((ino, i64::MIN)..=(ino, i64::MAX));
        // A collected state has no times.
        let own = (state.created != 0).then_some(state.modified);
        further.map(|it| it.1).chain(own).collect()
    }

    async fn marks_at(&mut self, parent: u64, name: &str, times: &[i64]) -> Result<Vec<Mark>> {
        let mut marks = Vec::new();
        for directory in self.paths_of(parent).await? {
            let path = hash_of(&format!("{directory}/{name}"));
            marks.extend(times.iter().map(|time| (path, *time)));
        }
        Ok(marks)
    }

    /// Returns the marks of all versions of a file under all its names, and adds those to `names`.
    pub(super) async fn marks_of(
        &mut self,
        ino: u64,
        names: &mut BTreeSet<String>,
    ) -> Result<Vec<Mark>> {
        let (states, mut places) = (self.states_of(ino).await?, BTreeSet::new());
        let (mut times, mut marks) = (Vec::new(), Vec::new());
        for state in &states {
            times.extend(self.times_of(ino, state));
            places.insert((state.parent, state.name.clone()));
        }
        times.dedup();
        if let Some(last) = states.last().filter(|it| it.links > 1) {
            places.extend(unless_collected(self.view.names_of(ino, last).await)?);
        }
        for (parent, name) in places {
            marks.extend(self.marks_at(parent, &name, &times).await?);
            names.insert(name);
        }
        Ok(marks)
    }

    /// Marks the states from before `end` that have one of some names or times. This reads every inode
    /// of the zone.
    pub(super) async fn survey(
        &mut self,
        names: &BTreeSet<String>,
        times: &BTreeSet<i64>,
        end: Revision,
    ) -> Result<Survey> {
        let (view, mut survey) = (self.view, Survey::default());
        for (range, is_past) in copies::all_states() {
            let mut rows = view.scanner(range, PAGE);
            while let Some(row) = rows.next_row().await? {
                let Some((ino, since, state)) = copies::state_in(row, is_past)? else {
                    continue;
                };
                if since >= end || state.file_kind() != FileKind::File {
                    continue;
                }
                let replaced = state.follows.map(|it| (it.ino, ino));
                survey.successors.extend(replaced);
                let own = self.times_of(ino, &state);
                if names.contains(&state.name) || own.iter().any(|it| times.contains(it)) {
                    let marks = self.marks_at(state.parent, &state.name, &own).await?;
                    survey.marks.entry(ino).or_default().extend(marks);
                    survey.named.extend((state.links > 0).then_some(ino));
                }
            }
        }
        Ok(survey)
    }
}
