//! SQLite databases in a run.
//!
//! Before a run first changes a database or its logs, it *pins* the database: it copies all of its files at one
//! moment, and no longer sees the real ones. The end of a command and a keep *fold* the logs into the database,
//! so that one file is compared and replaced.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::file_state::{Body, FileState};
use crate::files::contents::{self, Contents};
use crate::files::real;
use crate::journal::Record;
use crate::run::Run;
use crate::sqlite;
use crate::stage::{Change, Entry, Set};

/// How long pinning waits for a writer outside the run.
const LOCK_WAIT: Duration = Duration::from_secs(5);

impl Contents {
    pub(crate) fn is_database(&self, path: &Path, state: &FileState) -> bool {
        state.is_file()
            && matches!(self.bytes_of(path, state), Ok(Some(file)) if sqlite::has_header(&file))
    }

    /// Returns entries with copies of the real files of a database, in a state that a crash could have left.
    pub(crate) fn copy_database(&self, database: &Path) -> io::Result<Vec<(PathBuf, Entry)>> {
        let (paths, started) = (sqlite::files_of(database), Instant::now());
        let states = || {
            paths
                .each_ref()
                .map(|path| real::thing(path).ok()?.filter(FileState::is_file))
        };
        while started.elapsed() < LOCK_WAIT {
            let (locks, before, mut entries) = (sqlite::hold_still(database), states(), Vec::new());
            for (path, state) in paths.iter().zip(&before) {
                if let Some(state) = state {
                    entries.extend(self.hold(path, state)?.map(|entry| (path.clone(), entry)));
                }
            }
            let after = states();
            if after == before || locks.is_some() && after[0] == before[0] {
                return Ok(entries);
            }
            drop(locks);
            let copies = entries
                .iter()
                .filter_map(|(_, entry)| entry.now.as_ref()?.content());
            copies.for_each(|copy| self.remove(copy));
            std::thread::park_timeout(Duration::from_millis(10));
        }
        Err(rustix::io::Errno::BUSY.into())
    }

    /// Returns a database as one file. `state_of` gives the state of each of its files.
    pub(crate) fn fold(
        &self,
        database: &Path,
        state_of: impl Fn(&Path) -> Option<FileState>,
    ) -> io::Result<Option<FileState>> {
        let is_filled = |log: &PathBuf| state_of(log).is_some_and(|it| !self.is_empty(&it));
        let main = match state_of(database) {
            Some(main)
                if sqlite::logs_of(database).iter().any(is_filled)
                    && self.is_database(database, &main) =>
            {
                main
            }
            whole => return Ok(whole),
        };
        let scratch = tempfile::TempDir::new_in(self.folder())?;
        let copy = scratch.path().join("database");
        for (from, to) in sqlite::files_of(database)
            .iter()
            .zip(sqlite::files_of(&copy))
            .take(3)
        {
            if let Some(state) = state_of(from).filter(FileState::is_file) {
                let bytes = self.bytes_of(from, &state)?.ok_or(ErrorKind::NotFound)?;
                contents::copy(&bytes, &mut File::create(to)?)?;
            }
        }
        sqlite::recover(&copy, false)?;
        Ok(Some(main.holding(Body::Staged(
            self.rescue(&copy, &File::open(&copy)?)?,
        ))))
    }
}

impl Run {
    /// Returns whether a path is a database in the run, or was one when the run found it.
    pub(crate) fn is_database(&self, path: &Path) -> bool {
        let entry = self.state.stage.get(path);
        let mut states = entry.iter().flat_map(|it| it.now.iter().chain(&it.before));
        states.any(|it| self.contents.is_database(path, it))
            || real::open(path).is_ok_and(|it| sqlite::has_header(&it))
    }

    /// Returns the changes to a database and its logs as the change of one file.
    pub(crate) fn folded(&self, database: &Path) -> io::Result<Change> {
        let stage = &self.state.stage;
        // A run of format 2 or earlier may have staged a log alone.
        let unpinned = real::thing(database)?.filter(|_| stage.get(database).is_none());
        if unpinned
            .as_ref()
            .is_some_and(|it| it.modified > self.state.looking_since)
        {
            return Err(io::Error::other(
                "the run has only its log, and it was written outside the run",
            ));
        }
        let fold = |side: fn(&Entry) -> &Option<FileState>| {
            self.contents.fold(database, |path| match stage.get(path) {
                Some(entry) => side(entry).clone(),
                None => unpinned.clone().filter(|_| path == database),
            })
        };
        Ok(Change {
            path: database.to_owned(),
            from: fold(|it| &it.before)?,
            to: fold(|it| &it.now)?,
        })
    }

    /// Folds each pinned database, so that a review sees one file. One that commands have only read is unpinned, so
    /// that the next command sees the real one. No command may be running.
    pub(crate) fn settle_databases(&mut self) -> io::Result<()> {
        let (stage, mut sets, first) = (&self.state.stage, Vec::new(), self.contents.next());
        for (database, entry) in stage
            .entries()
            .filter(|(path, it)| it.database && self.is_database(path))
        {
            // A keep reports a database that cannot be folded.
            let Ok(change) = self.folded(database) else {
                continue;
            };
            let is_changed = self.contents.matters(&change)?;
            let folded = is_changed.then(|| Entry {
                before: change.from,
                now: change.to,
                ..entry.clone()
            });
            let all = sqlite::files_of(database)
                .into_iter()
                .zip([folded, None, None, None]);
            sets.extend(
                all.filter(|(path, entry)| stage.get(path) != entry.as_ref())
                    .map(|(path, entry)| Set(path, entry)),
            );
        }
        if sets.is_empty() {
            return Ok(());
        }
        self.contents.flush_from(first)?;
        self.append(Record::Pinned { sets })
    }
}
