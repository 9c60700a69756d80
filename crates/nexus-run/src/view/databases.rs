//! Pins the SQLite databases that a command changes.

use std::io;
use std::path::Path;

use super::View;
use crate::files::real;
use crate::journal::Record;
use crate::sqlite;
use crate::stage::{Entry, Set};

impl View {
    /// Pins the database that a path belongs to. Call it before the path is changed.
    pub(super) fn pin_database_of(&mut self, path: &Path) -> io::Result<()> {
        let database = sqlite::database_of(path).unwrap_or(path);
        let sets = match self.run.state.stage.get(database) {
            Some(entry) if entry.database || database == path => return Ok(()),
            Some(entry) => {
                // SQLite creates the journal of a new database before it writes the header.
                let is_empty = entry
                    .now
                    .as_ref()
                    .is_some_and(|it| it.is_file() && self.run.contents.is_empty(it));
                if !(is_empty && self.real(path)?.is_none() || self.run.is_database(database)) {
                    return Ok(());
                }
                vec![Set::new(
                    database,
                    Entry {
                        database: true,
                        ..entry.clone()
                    },
                )]
            }
            None => self.copy_database(database, path)?,
        };
        for Set(path, _) in &sets {
            if let Some(ino) = self.nodes.at(path) {
                self.open.remove(&ino);
                self.resized.push(ino);
            }
        }
        match sets.is_empty() {
            true => Ok(()),
            false => self.run.append(Record::Pinned { sets }),
        }
    }

    fn copy_database(&self, database: &Path, changing: &Path) -> io::Result<Vec<Set>> {
        let is_real = |path: &Path| matches!(real::metadata(path), Ok(Some(_)));
        let is_database = self
            .real(database)?
            .is_some_and(|it| it.is_file() && sqlite::is_database(database, it.len()));
        // A database that is one file is removed or replaced like any other, without a copy.
        if !is_database
            || changing == database && !sqlite::files_of(database)[1..].iter().any(|it| is_real(it))
        {
            return Ok(Vec::new());
        }
        let (stage, mut sets) = (&self.run.state.stage, Vec::new());
        let is_mixed = sqlite::logs_of(database)
            .iter()
            .any(|log| stage.get(log).is_some());
        for (path, mut entry) in self.run.contents.copy_database(database)? {
            if let Some(found) = entry.before.as_ref().filter(|_| path == database) {
                // With a rollback journal, the transaction has already read its pages, without a lock outside the run.
                let is_outdated = changing == sqlite::logs_of(database)[1]
                    && self
                        .last_read(database)
                        .is_some_and(|it| Some(it) != found.stamp());
                entry.stale =
                    is_outdated || is_mixed && found.modified > self.run.state.looking_since;
                entry.database = true;
            }
            sets.extend(stage.get(&path).is_none().then(|| Set::new(&path, entry)));
        }
        Ok(sets)
    }
}
