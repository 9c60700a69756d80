//! Writes agents' state to the real files without a keep, and takes it out again on request.
//!
//! Every step can be repeated, so a saving is recorded only when it is done.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use nexus_kernel::Result;

use super::plan::{Plan, Policy};
use super::{Conflict, steps};
use crate::agents::{Fate, REMOVES, REWRITES};
use crate::failure::Context;
use crate::file_state::{Body, FileState};
use crate::files::{contents, have_same_bytes, real};
use crate::journal::Record;
use crate::rules::agents::{Agent, Part};
use crate::rules::settings::Settings;
use crate::run::Run;
use crate::sqlite::rows::Merge;
use crate::stage::{Change, Entry, Set};

const TAKEN: &str = "the agent has given its folder to another project outside the run";
const CONTINUED: &str = "a conversation was also continued outside the run";

/// The changes of one saving, by what came of them.
#[derive(Default)]
struct Saving {
    /// The files that are still to be written.
    pending: Vec<Change>,
    done: Vec<Change>,
    refused: BTreeMap<PathBuf, String>,
    notices: Vec<String>,
}

impl Run {
    /// Saves the logins, conversations and caches of agents. No command may be running.
    ///
    /// # Errors
    ///
    /// Fails if a real file cannot be written, or a rule file is invalid.
    pub fn save_agent_state(&mut self) -> Result<()> {
        // Its agent has written the real files.
        if self.is_in_place() {
            return Ok(());
        }
        let (settings, stage) = (self.settings()?, &self.state.stage);
        let paths = stage.entries().map(|(path, _)| path);
        let units = paths.filter(|path| {
            stage.unit_of(path) == *path && self.deserved_fate(settings, path) == Fate::Saved
        });
        self.save(&units.cloned().collect::<Vec<_>>()).map(drop)
    }

    /// Saves these files and databases, and returns the paths that show the real files again.
    pub(crate) fn save(&mut self, units: &[PathBuf]) -> Result<Vec<PathBuf>> {
        if units.is_empty() {
            return Ok(Vec::new());
        }
        let (_turn, settings) = (self.wait_for_other_runs()?, Arc::clone(self.settings()?));
        let (stage, mut saving) = (&self.state.stage, Saving::default());
        let taken: Vec<_> = units
            .iter()
            .filter_map(|it| self.taken_directory(&settings, it))
            .collect();
        for unit in units {
            if taken.iter().any(|top| unit.starts_with(top)) {
                saving.refused.insert(unit.clone(), TAKEN.to_owned());
            } else if let Err(error) = self.prepare(&settings, unit, &mut saving) {
                saving.refused.insert(unit.clone(), error.to_string());
            }
        }
        let written = units.iter().filter(|it| !saving.refused.contains_key(*it));
        let above: BTreeSet<&Path> = written.flat_map(|it| it.ancestors()).collect();
        let above = above
            .into_iter()
            .filter_map(|path| Some(stage.get(path)?.change_at(path)));
        let directories: Vec<_> = above.filter(Change::creates_directory).collect();
        saving.pending.extend(directories.iter().cloned());
        self.write(&mut saving)?;

        let directories = directories.into_iter().map(|it| it.path);
        let mut released: Vec<_> = directories.filter(|it| real::is_directory(it)).collect();
        let (mut sets, mut agents) = (Vec::new(), BTreeSet::new());
        for (unit, (part, agent)) in units
            .iter()
            .filter_map(|it| Some((it, settings.state(it)?)))
        {
            match saving.refused.remove(unit).zip(stage.get(unit)) {
                Some((why, entry)) if part != Part::Cache => {
                    sets.push(Set::new(
                        unit,
                        Entry {
                            unsaved: Some(format!("not saved: {why}")),
                            ..entry.clone()
                        },
                    ));
                }
                _ => released.extend(stage.files_of(unit)),
            }
            if part == Part::Conversation && saving.done.iter().any(|it| it.path == *unit) {
                agents.insert(agent.name.clone());
            }
        }
        // Conversations can be resumed only if all of their files were saved.
        agents.retain(|_| sets.is_empty());
        sets.extend(released.iter().map(|path| Set(path.clone(), None)));
        self.record(Record::Saved {
            steps: saving.done,
            sets,
            agents,
        })?;
        for text in saving.notices {
            self.record(Record::Notice { text })?;
        }
        Ok(released)
    }

    /// Takes the conversations and caches that the run has saved out of the real files, and a login that did not
    /// exist before. Returns what has to stay.
    ///
    /// # Errors
    ///
    /// Fails if a real file cannot be read or written.
    pub fn withdraw_agent_state(&self) -> Result<Vec<Conflict>> {
        let (_turn, settings, mut saving) = (
            self.wait_for_other_runs()?,
            self.settings()?,
            Saving::default(),
        );
        for steps in self.state.saves.iter().rev() {
            for change in steps.iter().map(Change::reversed) {
                let is_database = change
                    .to
                    .as_ref()
                    .is_some_and(|it| self.contents.is_database(&change.path, it));
                match settings.state(&change.path) {
                    // The earlier token no longer works.
                    Some((Part::Login, _)) if change.to.is_some() => {}
                    Some((_, agent)) if is_database => {
                        let path = change.path.clone();
                        let merged = self
                            .open_merge(&change)
                            .and_then(|it| saving.merge(it, agent, change));
                        saving
                            .refused
                            .extend(merged.err().map(|why| (path, why.to_string())));
                    }
                    _ => saving.pending.push(change),
                }
            }
            self.write(&mut saving)?;
        }
        let refused = saving.refused.into_iter();
        Ok(refused
            .map(|(path, reason)| Conflict {
                path: self.shown(&path),
                reason,
            })
            .collect())
    }

    /// Returns the directory of a hidden file that both sides have created with different contents. Such a file says
    /// whose conversations the directory has.
    fn taken_directory<'a>(&self, settings: &Settings, path: &'a Path) -> Option<&'a Path> {
        settings
            .state(path)
            .filter(|(part, _)| *part == Part::Conversation)?;
        path.file_name()
            .filter(|name| name.as_encoded_bytes().starts_with(b"."))?;
        let own = self
            .state
            .stage
            .get(path)
            .filter(|it| it.before.is_none())?
            .now
            .as_ref()?;
        let is_same = self
            .contents
            .have_same_body(path, own, &real::thing(path).ok()??)
            .ok()?;
        path.parent().filter(|_| !is_same)
    }

    fn wait_for_other_runs(&self) -> Result<File> {
        let path = self.places.runs.join(".saving");
        let locked = File::create(&path).and_then(|file| file.lock().map(|()| file));
        locked.could_not("wait for other runs", &path)
    }

    fn prepare(&self, settings: &Settings, unit: &Path, saving: &mut Saving) -> io::Result<()> {
        let Some((entry, (part, agent))) = self.state.stage.get(unit).zip(settings.state(unit))
        else {
            return Ok(());
        };
        let change = if entry.database {
            self.folded(unit)?
        } else {
            entry.change_at(unit)
        };
        if !self.contents.matters(&change)? {
            return Ok(());
        }
        if entry.database {
            let merge = self.open_merge(&change)?;
            for table in &agent.conversation_tables {
                if merge.changes(table).map_err(io::Error::other)?.removes {
                    return Err(io::Error::other(REMOVES));
                }
            }
            for table in &agent.guarded_tables {
                let changes = merge.changes(table).map_err(io::Error::other)?;
                if changes.adds_or_updates || changes.removes {
                    saving.notices.push(format!(
                        "{} changed the table `{table}` in {}, which also applies outside the run",
                        agent.name,
                        self.shown(unit)
                    ));
                }
            }
            return saving.merge(merge, agent, change);
        }
        match part == Part::Conversation && Settings::is_history(unit) {
            true => saving.pending.extend(self.appended(change)?),
            false => saving.pending.push(change),
        }
        Ok(())
    }

    fn open_merge(&self, change: &Change) -> io::Result<Merge> {
        let file = |state: &FileState| -> io::Result<PathBuf> {
            let content = match (
                state.content(),
                self.contents.bytes_of(&change.path, state)?,
            ) {
                (Some(content), _) => content,
                (None, real) => self
                    .contents
                    .copy(&real.ok_or_else(|| io::Error::other(CONTINUED))?)?,
            };
            Ok(self.contents.path(content))
        };
        let old = change.from.as_ref().map(file).transpose()?;
        let new = file(change.to.as_ref().ok_or(io::ErrorKind::NotFound)?)?;
        let real = real::metadata(&change.path)?.map(|_| change.path.as_path());
        Merge::open(real, old.as_deref(), &new).map_err(io::Error::other)
    }

    /// Returns the change that appends the run's new lines to the real file, unless it has them.
    fn appended(&self, change: Change) -> io::Result<Option<Change>> {
        let (path, store) = (&change.path, &self.contents);
        if !self.only_appends(&change)? {
            return Err(io::Error::other(REWRITES));
        }
        let start = change.from.as_ref().map_or(Ok(0), |it| store.size_of(it))?;
        let (Some(found), Some(own)) = (
            real::thing(path)?,
            change.to.as_ref().and_then(FileState::content),
        ) else {
            return Ok(Some(change));
        };
        let from = |mut file: File, at: u64| file.seek(SeekFrom::Start(at)).map(|_| file);
        let (size, added) = (store.size_of(&found)?, store.metadata(own)?.len() - start);
        if size >= start + added
            && have_same_bytes(
                from(real::open(path)?, size - added)?,
                from(store.open(own)?, start)?,
            )?
        {
            return Ok(None);
        }
        // The lines of a list of prompts or titles are independent, unlike those of a conversation.
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if size > start && !name.contains("history") && !name.contains("index") {
            return Err(io::Error::other(CONTINUED));
        }
        let both = store.create_by(|file| {
            contents::copy(&real::open(path)?, file)?;
            io::copy(&mut from(store.open(own)?, start)?.take(added), file).map(drop)
        })?;
        Ok(Some(Change {
            to: Some(found.holding(Body::Staged(both))),
            from: Some(found),
            ..change
        }))
    }

    fn write(&self, saving: &mut Saving) -> Result<()> {
        let pending = saving.pending.drain(..).map(Into::into).collect();
        let mut plan = Plan::new(&self.contents, pending, &Policy::default())?;
        let name = format!("{}+state", self.name);
        self.back_up(&mut plan.steps)?;
        steps::clear_drafts(&name, &plan.steps);
        steps::take(&name, &self.contents, &plan.steps)
            .and_then(|refused| steps::require_all(&refused))
            .inspect_err(|_| steps::clear_drafts(&name, &plan.steps))?;
        saving.done.extend(plan.steps);
        saving.refused.extend(plan.conflicts);
        Ok(())
    }
}

impl Saving {
    /// Merges a database by rows. One that is new, or that the agent has upgraded, is written as a file.
    fn merge(&mut self, merge: Merge, agent: &Agent, change: Change) -> io::Result<()> {
        if !merge.is_possible().map_err(io::Error::other)? {
            self.pending.push(change);
        } else if merge
            .apply(&agent.conversation_tables)
            .map_err(io::Error::other)?
        {
            self.done.push(change);
        } else {
            return Err(io::Error::other(CONTINUED));
        }
        Ok(())
    }
}
