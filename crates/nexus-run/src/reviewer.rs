//! [`Reviewer`]: lists, compares, keeps and drops a run's changes file by file, for `nexus run review`.

use std::collections::{BTreeSet, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::PathBuf;

use nexus_kernel::{Error, Result};

use crate::diff::{FileDiff, sides};
use crate::dropping::{Dropped, check_not_empty, parents_of};
use crate::failure::Context;
use crate::file_state::{self, FileState, Stamp, is_directory};
use crate::git;
use crate::keep::{KeepOptions, OnConflict, Outcome};
use crate::paths::{AnyPath, readable};
use crate::requests::{Reply, Request};
use crate::review::{Filter, Review};
use crate::run::{Run, Selection};
use crate::runs::Runs;
use crate::stage::Change;
use crate::summary::Mark;

/// A review of one local run. It locks the run only during a keep or a drop.
pub struct Reviewer {
    runs: Runs,
    run: Run,
    /// The state of the journal just before `run` was read from it.
    stamp: Option<Stamp>,
    /// The staged paths by the names that are shown. Escaping can give two paths the same name.
    paths: HashMap<String, Vec<PathBuf>>,
}

/// The changed files of a run, without their diffs.
#[derive(Debug)]
pub struct Overview {
    /// The name of the run.
    pub name: String,
    /// An opaque value that changes whenever the run does.
    pub version: String,
    /// The project folder.
    pub folder: String,
    /// Whether a command is running in the run.
    pub running: bool,
    /// Whether the real files already have the changes.
    pub in_place: bool,
    /// Whether files may lack their last writes, because the machine stopped.
    pub may_be_torn: bool,
    /// The changed files and links, sorted by path.
    pub files: Vec<(Mark, String)>,
    /// Whether anything in the project has changed, including directories and the files that are not listed.
    pub changes_project: bool,
    /// The directories that `files` says nothing about: those that are empty, or have other permissions.
    pub directories: Vec<String>,
    /// The commits, the remarks and the omitted files. It has no diffs.
    pub review: Review,
}

impl Reviewer {
    /// Opens a run for review.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the run does not exist.
    pub fn open(runs: Runs, name: &str) -> Result<Self> {
        let run = runs.look(name)?;
        Ok(Self {
            runs,
            run,
            stamp: None,
            paths: HashMap::new(),
        })
    }

    /// Reads the run again if its journal has changed.
    fn refresh(&mut self) -> Result<()> {
        let journal = self.runs.journal(&self.run.name)?;
        let metadata = journal
            .metadata()
            .could_not("read the run's journal", &journal)?;
        let stamp = Some(Stamp::of(&metadata));
        if stamp != self.stamp {
            self.run = self.runs.look(&self.run.name)?;
            self.stamp = stamp;
            self.paths.clear();
            for (path, _) in self.run.state.stage.entries() {
                self.paths
                    .entry(self.run.shown(path))
                    .or_default()
                    .push(path.clone());
            }
        }
        Ok(())
    }

    /// Returns the staged path that is shown as `name`. Any other name is taken as a typed path.
    fn path_of(&self, name: &str) -> Result<PathBuf> {
        match self.paths.get(name).map(Vec::as_slice) {
            None => Ok(PathBuf::from(name)),
            Some([path]) => Ok(path.clone()),
            Some(_) => {
                let message = "several files with special characters are shown under this name; \
                     use `nexus run diff`, `keep` or `drop --path` for them";
                Err(Error::conflict(message).with("path", name))
            }
        }
    }

    /// Resolves names against the present state of the run.
    fn paths_of(&mut self, names: &[String]) -> Result<Vec<AnyPath>> {
        self.refresh()?;
        let paths = names.iter().map(|name| self.path_of(name).map(AnyPath));
        let paths = paths.collect::<Result<Vec<_>>>()?;
        check_not_empty(&paths).map(|()| paths)
    }

    fn ask(&self, request: Request, seen: Option<String>) -> Result<Reply> {
        let request = match seen {
            Some(version) => Request::IfUnchanged(version, Box::new(request)),
            None => request,
        };
        self.runs.ask(&self.run.name, &request)
    }

    /// Lists the files that `nexus run diff` shows, or with `all`, every changed file.
    ///
    /// # Errors
    ///
    /// Fails if the run or a changed file cannot be read.
    pub fn overview(&mut self, all: bool) -> Result<Overview> {
        if self.run.is_in_place() && self.runs.is_running(&self.run.name) {
            // Any request makes the run record what its command has done.
            self.ask(Request::Points, None)?;
        }
        self.refresh()?;
        let (run, everything) = (&self.run, Selection(BTreeSet::new()));
        let version = run.version()?;
        let (mut filter, mut files) = (Filter::new(run, &everything, all)?, Vec::new());
        let (changes, mut directories) = (
            run.effective_changes(run.state.stage.changes())?,
            Vec::new(),
        );
        let is_in_project = |it: &Change| it.path.starts_with(&run.state.project);
        let parents = parents_of(&changes.iter().map(|it| it.path.clone()).collect());
        for change in &changes {
            let modes =
                [&change.from, &change.to].map(|it| it.as_ref().and_then(FileState::git_mode));
            let mark = match modes {
                [None, None] => {
                    let is_implied = parents.contains(&change.path)
                        && (change.from.is_none() || change.to.is_none());
                    if !is_implied
                        && is_in_project(change)
                        && git::directory_of(&change.path).is_none()
                    {
                        directories.push(run.shown(&change.path));
                    }
                    continue;
                }
                [None, _] => Mark::Added,
                [_, None] => Mark::Deleted,
                _ => Mark::Modified,
            };
            if filter.shows(change) {
                files.push((mark, run.shown(&change.path)));
            }
        }
        let mut review = Review {
            omitted: filter.omitted()?,
            ..Review::default()
        };
        review.add_commits(run, "");
        Ok(Overview {
            name: run.name.clone(),
            version,
            folder: readable(&run.state.project),
            running: self.runs.is_running(&run.name),
            in_place: run.is_in_place(),
            may_be_torn: run.may_be_torn(),
            files,
            changes_project: changes.iter().any(is_in_project),
            directories,
            review,
        })
    }

    /// Compares one file of the overview. A change between a file and a link has two diffs.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if no such file is staged.
    pub fn diffs(&mut self, name: &str) -> Result<Vec<FileDiff>> {
        self.refresh()?;
        let (run, mut path) = (&self.run, self.path_of(name)?);
        if path.is_relative() {
            path = run.places.whole(&run.state.project, &path);
        }
        let change = match run
            .new_worktrees()
            .iter()
            .any(|(_, it)| path.starts_with(&it.work_tree))
        {
            true => run
                .effective_changes(run.state.stage.changes())?
                .into_iter()
                .find(|it| it.path == path),
            false => run
                .state
                .stage
                .get(&path)
                .map(|entry| entry.change_at(&path)),
        };
        let Some(change) = change.filter(Change::is_of_file) else {
            let message = "the run has no changes to this file; reload the list of changes";
            return Err(Error::not_found(message).with("path", name));
        };
        run.diffs(&path, sides(&run.contents, &change), false)
    }

    /// Keeps the changes at and below some paths. A directory that the run removed is removed together
    /// with its last file, because an overview lists no directories.
    ///
    /// # Errors
    ///
    /// Returns `Conflict` if the run no longer has the version `seen`, and the errors of [`Run::keep`].
    pub fn keep(
        &mut self,
        names: &[String],
        on_conflict: OnConflict,
        dry_run: bool,
        seen: Option<String>,
    ) -> Result<Outcome> {
        let (mut paths, run) = (self.paths_of(names)?, &self.run);
        let (selection, stage) = (run.selection(&paths)?, &run.state.stage);
        for above in parents_of(&selection.0) {
            let is_removed = stage.get(&above).is_some_and(|entry| entry.now.is_none())
                && stage.below(&above).all(|(path, entry)| {
                    is_directory(entry.before.as_ref()) || selection.has(path)
                });
            if is_removed {
                paths.push(AnyPath(above));
            }
        }
        let options = KeepOptions {
            paths,
            on_conflict,
            dry_run,
            ..KeepOptions::default()
        };
        match self.ask(Request::Keep(options), seen)? {
            Reply::Outcome(outcome) => Ok(outcome),
            other => Err(other.unexpected()),
        }
    }

    /// Discards the changes at and below some paths.
    ///
    /// # Errors
    ///
    /// Returns `Conflict` if the run no longer has the version `seen`, and `NotFound` if a path has no changes.
    pub fn drop_paths(&mut self, names: &[String], seen: Option<String>) -> Result<Dropped> {
        let paths = self.paths_of(names)?;
        match self.ask(Request::Drop(paths), seen)? {
            Reply::Dropped(dropped) => Ok(dropped),
            other => Err(other.unexpected()),
        }
    }
}

impl Run {
    /// Returns a value that changes with the run's work. The journal's stamp will not do, because a dry run and an
    /// idle agent write to the journal, and most writes to a file do not.
    pub(crate) fn version(&self) -> Result<String> {
        let (settings, mut hasher) = (self.settings()?, DefaultHasher::new());
        for (path, entry) in self
            .state
            .stage
            .entries()
            .filter(|it| self.fate(settings, it.0).is_reviewed())
        {
            // A review changes the times of git's objects, and their names stand for their content.
            let file = entry
                .now
                .as_ref()
                .filter(|_| !git::is_object(path))
                .and_then(|it| self.contents.metadata(it.content()?).ok());
            let written = file.map(|it| (it.len(), file_state::changed(&it)));
            (path, format!("{:?}", entry.now), written).hash(&mut hasher);
        }
        Ok(format!("{:x}", hasher.finish()))
    }
}
