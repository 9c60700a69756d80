//! Keeps the view true when the stage changes under a running command: by going back, a keep or a drop.

use std::path::Path;

use nexus_kernel::Result;

use super::nodes::Ino;
use super::{Done, Repositories, View};
use crate::file_state::is_directory;
use crate::files::real;
use crate::journal::Record;
use crate::keep::Outcome;
use crate::requests::RequestHandler;
use crate::run::Run;
use crate::sqlite;
use crate::stage::Set;

impl View {
    /// Detaches the affected inodes from their paths. Open files keep their old content, and each
    /// path resolves to a new inode.
    pub(super) fn detach(&mut self, sets: &[Set]) {
        // A program that has a database open must not write its old log into the new state.
        let stage = &self.run.state.stage;
        let databases = sets
            .iter()
            .map(|set| stage.files_of(stage.unit_of(&set.0)))
            .filter(|it| it.len() > 1);
        let files: Vec<_> = databases.flatten().map(|path| Set(path, None)).collect();
        for Set(path, entry) in sets.iter().chain(&files) {
            let old = self.state_at(path).ok().flatten();
            let will_be_directory = match entry {
                Some(entry) => is_directory(entry.now.as_ref()),
                None => real::is_directory(path),
            };
            let stays = will_be_directory && is_directory(old.as_ref());
            self.outdate(path, !stays);
            if let Some(old) = old.filter(|_| !stays) {
                let orphan = self
                    .nodes
                    .unname(path, old)
                    .and_then(|ino| self.nodes.get_mut(ino).ok());
                orphan.into_iter().for_each(|node| node.is_reverted = true);
            }
        }
    }

    /// Tells the user of a write to a file that was reverted while it was open. A database refuses the write,
    /// because its program would take the transaction for committed.
    pub(super) fn check_not_reverted(&mut self, ino: Ino) -> Done<()> {
        let node = self.nodes.get(ino)?;
        if !node.is_reverted {
            return Ok(());
        }
        let (path, program) = (node.path(), self.callers.process().name);
        let is_database = sqlite::database_of(&path).is_some() || self.run.is_database(&path);
        let shown = self.run.shown(sqlite::database_of(&path).unwrap_or(&path));
        let text = format!(
            "{} had {shown} open when it was reverted, so its later writes are lost; restart it",
            program.escape_debug()
        );
        if self.callers.thread != 0 && !self.run.notices().contains(&text) {
            self.run.notice(text)?;
        }
        if is_database {
            Err(fuser::Errno::ESTALE.into())
        } else {
            Ok(())
        }
    }

    /// Lets the inode at a path go on with what the path shows now, so that open files stay in use.
    pub(super) fn follow(&mut self, path: &Path) {
        let (now, ino) = (self.state_at(path).ok().flatten(), self.nodes.at(path));
        let node = ino.and_then(|ino| self.nodes.get_mut(ino).ok());
        let was_directory = node.is_some_and(|node| {
            node.read = None;
            node.kind == fuser::FileType::Directory
        });
        self.kept.extend(
            now.as_ref()
                .and_then(|it| Some((path.to_owned(), it.stamp()?))),
        );
        let stays = ino.filter(|_| was_directory && is_directory(now.as_ref()));
        self.outdate(path, stays.is_none());
        // The directory may have become real. This cannot fail, because the inode exists.
        let _ = stays.map(|ino| self.watch(ino));
    }
}

impl RequestHandler for View {
    fn run(&mut self) -> &mut Run {
        &mut self.run
    }

    fn will_set(&mut self, sets: &[Set]) {
        self.repositories = Repositories::default();
        self.detach(sets);
    }

    fn freeze(&mut self) {
        self.freeze_work();
    }

    fn change_real_files(
        &mut self,
        work: impl FnOnce(&mut Run) -> Result<Outcome>,
    ) -> Result<Outcome> {
        self.fresh.clear();
        let (before, keeps) = (self.run.state.stage.clone(), self.run.state.keeps.len());
        let outcome = work(&mut self.run);
        self.repositories = Repositories::default();
        for Set(path, _) in self.run.state.stage.sets_to(&before) {
            let is_merged = outcome.as_ref().is_ok_and(|it| {
                it.merged
                    .iter()
                    .chain(&it.marked)
                    .any(|it| *it == self.run.shown(&path))
            });
            self.follow(&path);
            if is_merged {
                self.kept.remove(&path);
            }
        }
        // A run cannot go back past a keep, so the agent's next step needs a point after it.
        if self.run.state.keeps.len() > keeps && outcome.is_ok() {
            self.run.record(Record::Point {
                label: "after keeping".to_owned(),
            })?;
        }
        outcome
    }

    fn has_own_rule(&self, path: &Path) -> bool {
        self.verdict(path).from != self.run.places.config
    }
}
