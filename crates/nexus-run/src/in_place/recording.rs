//! [`Recorder`]: turns what a command does to the real files into changes of its run.

use std::collections::HashSet;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use nexus_kernel::Result;
use rustix::fs::FileType;

use super::NOT_PROTECTED;
use super::baseline::{self, Baseline, Update};
use super::confinement::repository_outside;
use super::manifest::{Item, Saved};
use super::moves::moves;
use super::scan::any_below;
use crate::failure::Context;
use crate::file_state::{self, Body, FileState, Stamp, is_directory};
use crate::files::access_lists::AccessLists;
use crate::files::real;
use crate::git::layout::{Pin, Repository};
use crate::journal::{Action, Process, Record};
use crate::paths::and_more;
use crate::requests::RequestHandler;
use crate::run::Run;
use crate::runs::Runs;
use crate::stage::{Change, Entry, Set};

/// The number of paths that one scan names for each kind of notice.
const PATHS_NAMED: usize = 5;
/// The exit status of a command that was killed.
pub(crate) const KILLED: u8 = 128 + libc::SIGKILL as u8;

const CHANGED: &str = "changed, and a drop cannot restore it";
const REMOVED: &str =
    "was removed, and a drop cannot restore it; if it was moved, keep its new path before you drop";
const MOVED_IN: &str = "seems to have been moved from an unprotected place, so a drop leaves it";
const OTHER_PERMISSIONS: &str =
    "has other permissions or owners now, and a drop cannot restore them";
const UNREADABLE: &str = "could not be listed, so the changes in it are unknown";

pub(crate) struct Recorder<'a> {
    pub(crate) run: &'a mut Run,
    baseline: Baseline,
    /// When a killed command was last known to be alive. Later changes may be the user's.
    last_alive: Option<i64>,
    /// The project folder itself before the command, if known. The baseline has only its contents.
    top: Option<FileState>,
}

impl<'a> Recorder<'a> {
    /// Saves the baseline for a command. The caller must hold the folder's lock.
    pub(crate) fn start(run: &'a mut Run) -> Result<Self> {
        let runs = Runs::new(run.places.clone());
        // A killed run needs the baseline as it left it. Taking that run records its changes.
        if let Some((owner, _)) = run.owner_of_baseline()
            && owner != run.name
            && runs.is_in_place(&owner)
        {
            runs.take(&owner)?;
        }
        let mut baseline = run.open_baseline()?;
        baseline.start(&run.name, &run.state.stage)?;
        let project = &run.state.project;
        Ok(Self {
            top: real::thing(project).could_not("inspect a directory", project)?,
            run,
            baseline,
            last_alive: None,
        })
    }

    /// Returns the files and directories that are not in the baseline, apart from the run's own.
    pub(crate) fn unprotected(&self) -> Vec<String> {
        let mut all = self.baseline.manifest.unprotected();
        all.retain(|(path, _)| self.run.state.stage.get(path).is_none());
        let shown = all.iter().map(|(path, stat)| {
            let ending = if stat.is_directory() { "/" } else { "" };
            self.run.shown(path) + ending
        });
        shown.collect()
    }

    /// Returns the file whose ctime says when the command was last alive. It also holds the baseline's lock.
    pub(crate) fn sign_of_life(&self) -> &File {
        &self.baseline.lock
    }

    pub(crate) fn touch(&self) {
        self.baseline.touch();
    }

    /// Records the last changes of a command that has ended, and calls `leave` to record that end.
    pub(crate) fn finish<T>(mut self, leave: impl FnOnce(&mut Run) -> Result<T>) -> Result<T> {
        self.rescan()?;
        let started = self.baseline.started;
        let is_recent = |found: &std::fs::Metadata| file_state::changed(found) >= started;
        let mut changed: Vec<PathBuf> = Vec::new();
        for (path, stat) in self.baseline.manifest.unprotected() {
            if stat.is_directory()
                && (path.symlink_metadata().is_ok_and(|it| is_recent(&it))
                    || any_below(&path, is_recent))
            {
                changed.push(path);
            }
        }
        let repository = repository_outside(&self.run.state.project);
        changed.extend(repository.filter(|it| any_below(it, is_recent)));
        self.warn(&changed, CHANGED)?;
        let (contents, project) = (&self.run.contents, self.run.state.project.clone());
        if let (Some(before), Ok(Some(now))) = (&self.top, real::thing(&project))
            && !contents
                .are_same(&project, Some(before), Some(&now))
                .could_not("inspect a directory", &project)?
        {
            self.warn(&[project], OTHER_PERMISSIONS)?;
        }
        let left = leave(self.run)?;
        self.baseline.release();
        Ok(left)
    }

    fn warn(&mut self, paths: &[PathBuf], what: &str) -> Result<()> {
        for (index, path) in paths.iter().take(PATHS_NAMED).enumerate() {
            let is_last = index + 1 == PATHS_NAMED;
            let more = and_more(if is_last {
                paths.len() - PATHS_NAMED
            } else {
                0
            });
            let text = format!("{NOT_PROTECTED}: {} {what}{more}", self.run.shown(path));
            self.run.record(Record::Notice { text })?;
        }
        Ok(())
    }

    /// Removes the updates that a drop could not or must not revert, and warns of them.
    fn leave_out_unprotected<'u>(&mut self, updates: &'u [Update]) -> Result<Vec<&'u Update>> {
        let (mut changed, mut removed, mut moved_in) = (Vec::new(), Vec::new(), Vec::new());
        let (baseline, mut rest) = (&self.baseline, Vec::new());
        let mut copied: Option<HashSet<u64>> = None;
        // Removing such a file would remove its only copy.
        let mut is_moved_in = |update: &Update| {
            update.found.is_some_and(|found| {
                let inodes = || -> HashSet<u64> {
                    let items = baseline.manifest.items();
                    let files = items.filter(|it| it.content().is_some());
                    files.map(|it| it.stat.ino).collect()
                };
                found.born.is_some_and(|born| born < baseline.started)
                    && !copied.get_or_insert_with(inodes).contains(&found.stat.ino)
            })
        };
        for update in updates {
            let path = update.path.clone();
            match &update.old {
                _ if self.run.state.stage.get(&path).is_some() => rest.push(update),
                Some(old) if !old.is_protected() && update.new.is_none() => removed.push(path),
                Some(old) if !old.is_protected() => changed.push(path),
                None if is_moved_in(update) => moved_in.push(path),
                _ => rest.push(update),
            }
        }
        self.warn(&changed, CHANGED)?;
        self.warn(&removed, REMOVED)?;
        self.warn(&moved_in, MOVED_IN)?;
        Ok(rest)
    }

    /// Returns the state that an item describes, with its copy linked into the run's store.
    fn state_of(&self, item: Option<&Item>) -> io::Result<Option<FileState>> {
        let Some(Item { stat, saved }) = item else {
            return Ok(None);
        };
        let body = match (saved, stat.kind()) {
            (Saved::Log, _) => return Ok(None),
            (Saved::File(copy, _), _) => {
                Body::Staged(self.run.contents.link(&self.baseline.copies.path(*copy))?)
            }
            (Saved::Link(target), _) => Body::Link(target.clone()),
            (_, FileType::RegularFile) => Body::Real {
                stamp: Stamp::new(stat.ino, stat.size, stat.modified),
                copy: None,
            },
            (_, FileType::Directory) => Body::Directory,
            (_, FileType::Fifo) => Body::Pipe,
            (_, FileType::Socket) => Body::Socket,
            _ => Body::Device,
        };
        Ok(Some(FileState {
            body,
            mode: stat.mode & 0o7777,
            uid: stat.uid,
            gid: stat.gid,
            modified: stat.modified,
            accessed: None,
            access_lists: match saved {
                Saved::Directory(lists) => Some(lists.clone()),
                Saved::File(_, list) => Some(Box::new(AccessLists {
                    access: list.to_vec(),
                    ..AccessLists::default()
                })),
                _ => None,
            },
        }))
    }

    /// Returns the entry that records an update, unless that changes nothing.
    fn entry_for(&self, update: &Update) -> io::Result<Option<Entry>> {
        let (contents, path) = (&self.run.contents, &update.path);
        let change = Change {
            path: path.clone(),
            from: self.state_of(update.old.as_ref())?,
            to: self.state_of(update.new.as_ref())?,
        };
        let (from, to) = (change.from.as_ref(), change.to.as_ref());
        let is_late = self
            .last_alive
            .zip(update.found.filter(|it| !it.stat.is_directory()))
            .is_some_and(|(alive, found)| found.stat.changed > alive);
        let known = self.run.state.stage.get(path);
        let entry = match known {
            _ if !contents.matters(&change)? => None,
            None => Some(Entry {
                stale: is_late,
                ..Entry::new(change.from.clone(), change.to.clone())
            }),
            Some(entry) if contents.are_same(path, entry.now.as_ref(), to)? => None,
            Some(entry) => {
                // Otherwise the user has changed the path between two commands.
                let is_continued = contents.are_same(path, entry.now.as_ref(), from)?;
                Some(Entry {
                    now: change.to.clone(),
                    stale: entry.stale || is_late || !is_continued,
                    ..entry.clone()
                })
            }
        };
        let unused = [
            from.filter(|_| entry.is_none() || known.is_some()),
            to.filter(|_| entry.is_none()),
        ];
        for content in unused.into_iter().flatten().filter_map(FileState::content) {
            contents.remove(content);
        }
        Ok(entry)
    }

    fn record(&mut self, updates: &[&Update]) -> Result<()> {
        let (first, mut records) = (self.run.contents.next(), Vec::new());
        for update in updates {
            let entry = self.entry_for(update);
            if let Some(entry) = entry.could_not("record a change", &update.path)? {
                records.push(Record::Changed {
                    by: Process {
                        pid: 0,
                        name: "command".to_owned(),
                    },
                    did: action(update),
                    path: update.path.clone(),
                    to: None,
                    sets: vec![Set::new(&update.path, entry)],
                });
            }
        }
        let moves = moves(&self.baseline, updates);
        let moves = moves.could_not("read a git repository", &self.run.state.project)?;
        if records.is_empty() && moves.is_empty() {
            return Ok(());
        }
        let run = &mut *self.run;
        let flushed = run.contents.flush_from(first);
        flushed.could_not("flush the run", run.contents.folder())?;
        for record in records {
            run.record(record)?;
        }
        for (top, moved) in moves {
            let entry = entry_or_real(run, &top);
            let mut entry = entry.could_not("inspect a directory", &top)?;
            entry.add_moves(moved);
            let sets = vec![Set::new(&top, entry)];
            run.record(Record::Pinned { sets })?;
        }
        if let Some(set) = pin(run, self.baseline.started) {
            run.record(Record::Pinned { sets: vec![set] })?;
        }
        let journal = run.journal();
        journal
            .flush()
            .could_not("write the run's journal", journal.path())
    }
}

impl RequestHandler for Recorder<'_> {
    fn run(&mut self) -> &mut Run {
        self.run
    }

    /// The baseline moves on only after the journal has the changes, so that a crash loses none.
    fn rescan(&mut self) -> Result<()> {
        let (updates, unreadable) = self.baseline.compare(None)?;
        self.warn(&unreadable, UNREADABLE)?;
        let protected = self.leave_out_unprotected(&updates)?;
        self.record(&protected)?;
        self.baseline.commit(updates)
    }
}

fn action(update: &Update) -> Action {
    match (&update.old, &update.new) {
        (_, None) => Action::Remove,
        (None, Some(new)) if new.stat.is_directory() => Action::Mkdir,
        (None, Some(_)) => Action::Create,
        (Some(old), Some(new)) if new.has_body_of(old) => Action::Chmod,
        _ => Action::Write,
    }
}

/// Returns the entry of a path, or else one that leaves the path as it is.
fn entry_or_real(run: &Run, path: &Path) -> io::Result<Entry> {
    match run.state.stage.get(path) {
        Some(entry) => Ok(entry.clone()),
        None => real::thing(path).map(|found| Entry::new(found.clone(), found)),
    }
}

/// Returns the update that marks the project's repository as pinned, so that a review lists the run's commits.
fn pin(run: &Run, time: i64) -> Option<Set> {
    let project: &Path = &run.state.project;
    let top = project.join(".git");
    let repository = Repository::at(project).filter(|it| it.directory == top)?;
    let mut entry = entry_or_real(run, &top).ok()?;
    if entry.pin.is_some() || !is_directory(entry.before.as_ref()) {
        return None;
    }
    let mut checkouts = repository.checkouts();
    checkouts.retain(|it| it.work_tree == project);
    entry.pin = Some(Box::new(Pin { time, checkouts }));
    Some(Set(top, Some(entry)))
}

impl Run {
    fn owner_of_baseline(&self) -> Option<(String, i64)> {
        baseline::owner_of(&baseline::folder_of(&self.places, &self.state.project))
    }

    fn open_baseline(&self) -> Result<Baseline> {
        let bytes_max = self.state.baseline_max.unwrap_or_default();
        Baseline::open(&self.places, &self.state.project, bytes_max)
    }

    /// Returns whether a command in place has started, and its changes may not all be recorded.
    pub(crate) fn has_unrecorded_changes(&self) -> bool {
        self.is_in_place() && self.state.entered.is_some()
    }

    /// Records what a command in place did before it was killed. The run must be locked.
    pub(crate) fn recover(&mut self) -> Result<()> {
        if !self.has_unrecorded_changes() {
            return Ok(());
        }
        if !real::is_directory(&self.state.project) {
            return Err(self.missing_project());
        }
        self.abandon_restoring()?;
        let owner = self.owner_of_baseline().filter(|it| it.0 == self.name);
        let baseline = owner.map(|_| self.open_baseline()).transpose()?;
        let leave = |run: &mut Run, text: String| -> Result<()> {
            run.record(Record::Notice { text })?;
            run.mark("interrupted")?;
            run.record_durably(Record::Left {
                status: Some(KILLED),
            })
        };
        let Some(baseline) = baseline.filter(|it| it.is_complete) else {
            let text = format!(
                "{NOT_PROTECTED}: the run was interrupted and its baseline is gone, so the changes \
                 since its last point are unknown"
            );
            return leave(self, text);
        };
        let text = match self.may_be_torn() {
            true => "the machine went down during this run, so files may be truncated",
            false => "the run was interrupted",
        };
        let text = format!("{text}; changes that you made afterwards are listed too");
        let recorder = Recorder {
            last_alive: Some(baseline.last_alive()?),
            top: None,
            baseline,
            run: self,
        };
        recorder.finish(|run| leave(run, text))
    }
}
