//! Selects what `nexus run diff` and `nexus run compare` show: the files of the project that git does
//! not ignore, and those of its other worktrees. Everything else is only named or counted.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use nexus_kernel::{Error, Result};
use serde::{Deserialize, Serialize};

use crate::diff::{FileDiff, Side, sides};
use crate::failure::Context;
use crate::git::{self, ignored::Ignored};
use crate::paths::AnyPath;
use crate::rules::settings::Settings;
use crate::run::{Run, Selection};
use crate::stage::Change;

/// What to include in a [`Review`].
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct DiffOptions {
    /// The paths to show. An empty list means all.
    pub paths: Vec<AnyPath>,
    /// Whether to show ignored files, git's own files and files outside the project too.
    pub all: bool,
    /// Whether the patches of binary files carry their content.
    pub binary: bool,
}

/// The differences between two states of the files.
#[derive(Debug, Default, Deserialize, Serialize)]
pub struct Review {
    /// The files that differ.
    pub files: Vec<FileDiff>,
    /// One line for each commit that was made, oldest first.
    pub commits: Vec<String>,
    /// The groups of changed files that are not shown.
    pub omitted: Vec<Omitted>,
    /// How branches and checkouts moved, warnings, and what git could not tell.
    pub remarks: Vec<String>,
}

/// A group of changed files that a review does not show.
#[derive(Debug, Deserialize, Serialize)]
pub struct Omitted {
    /// The directory or file, relative to the project or starting with `~`.
    pub path: String,
    /// The number of changed files.
    pub files: u64,
    /// Why they are not shown.
    pub reason: String,
}

/// Sorts changed paths into those that a review shows and those that it counts.
pub(crate) struct Filter<'a> {
    run: &'a Run,
    settings: &'a Settings,
    ignored: Ignored<'a>,
    worktrees: Vec<PathBuf>,
    selection: &'a Selection,
    all: bool,
    omitted: BTreeMap<(PathBuf, &'static str), u64>,
    /// The changes that are not shown, but get a warning.
    risky: Vec<Change>,
}

impl<'a> Filter<'a> {
    pub(crate) fn new(run: &'a Run, selection: &'a Selection, all: bool) -> Result<Self> {
        Ok(Self {
            run,
            settings: run.settings()?,
            worktrees: run.other_worktrees(),
            risky: Vec::new(),
            ignored: Ignored::new(run),
            selection,
            all,
            omitted: BTreeMap::new(),
        })
    }

    /// Returns whether a changed file is shown. If it is selected but not shown, it is counted.
    pub(crate) fn shows(&mut self, change: &Change) -> bool {
        let path = change.path.as_path();
        if !self.selection.has(path) || self.all {
            return self.selection.has(path);
        }
        let Some((group, reason)) = self.group_of(path) else {
            return true;
        };
        // Naming a path in a group asks for it. The project may itself be in the home folder.
        let is_named = |top: &PathBuf| {
            path.starts_with(top)
                && top.starts_with(&group)
                && *top != self.run.state.project
                && !self.worktrees.contains(top)
        };
        if self.selection.0.iter().any(is_named) {
            return true;
        }
        if self.run.warning(self.settings, change).is_some() {
            self.risky.push(change.clone());
        } else if !reason.is_empty() {
            *self.omitted.entry((group, reason)).or_default() += 1;
        }
        false
    }

    /// Returns the group that a file is counted in, and the reason. A group without a reason is not
    /// mentioned.
    fn group_of(&mut self, path: &Path) -> Option<(PathBuf, &'static str)> {
        let (project, home) = (&self.run.state.project, &self.run.places.home);
        let is_work = self
            .worktrees
            .iter()
            .chain([project])
            .any(|top| path.starts_with(top));
        let tree = is_work.then(|| self.ignored.tree_of(path, false));
        // If git cannot say what it tracks, the file is shown, and the list of commits has the reason.
        let tree = tree
            .and_then(|tree| tree.ok()?)
            .map(|tree| (tree, "ignored by git"));
        match git::directory_of(path) {
            Some(git)
                if tree
                    .as_ref()
                    .is_some_and(|(tree, _)| !tree.starts_with(git)) =>
            {
                tree
            }
            Some(git)
                if is_work
                    || self
                        .run
                        .state
                        .stage
                        .get(git)
                        .is_some_and(|it| it.pin.is_some()) =>
            {
                Some((git.to_owned(), ""))
            }
            _ if is_work => tree,
            _ if path.starts_with(home) => Some((home.clone(), "in the home folder")),
            _ => Some((path.iter().take(2).collect(), "outside the project")),
        }
    }

    pub(crate) fn omitted(self) -> Result<Vec<Omitted>> {
        let risky = self
            .run
            .warnings_of(&self.risky)?
            .into_iter()
            .map(|it| Omitted {
                path: self.run.shown(it.path),
                files: it.changes.len() as u64,
                reason: format!("{}; look at it before you keep", it.text),
            });
        let group = |((path, reason), files): ((PathBuf, &str), u64)| Omitted {
            path: self.run.shown(&path),
            files,
            reason: reason.to_owned(),
        };
        let (inside, outside): (Vec<_>, Vec<_>) = self
            .omitted
            .into_iter()
            .partition(|((path, _), _)| path.starts_with(&self.run.state.project));
        Ok(risky
            .chain(inside.into_iter().chain(outside).map(group))
            .collect())
    }
}

impl Run {
    pub(crate) fn review(&self, options: &DiffOptions) -> Result<Review> {
        let selection = self.selection(&options.paths)?;
        let (mut filter, mut review) = (
            Filter::new(self, &selection, options.all)?,
            Review::default(),
        );
        // The link of a new worktree stands for its creation.
        let selected = self
            .state
            .stage
            .changes()
            .filter(|change| selection.has(&change.path) || change.path.ends_with(".git"));
        for change in self.effective_changes(selected)? {
            if change.is_of_file() && filter.shows(&change) {
                review.files.extend(self.diffs(
                    &change.path,
                    sides(&self.contents, &change),
                    options.binary,
                )?);
            }
        }
        review.omitted = filter.omitted()?;
        if selection.has(&self.state.project) {
            review.add_commits(self, "");
        }
        Ok(review)
    }

    /// Returns the differences between the files of this run and those of another.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` unless both runs are of the same local project.
    pub fn compare(&self, other: &Self, options: &DiffOptions) -> Result<Review> {
        if self.state.project != other.state.project || self.fork().or(other.fork()).is_some() {
            return Err(Error::invalid(
                "only two runs of the same local folder can be compared; `nexus run list` shows their folders",
            ));
        }
        let whole = |path: &AnyPath| self.places.whole(&self.state.project, &path.0);
        let selection = Selection(options.paths.iter().map(whole).collect());
        let mut filters = [
            Filter::new(self, &selection, options.all)?,
            Filter::new(other, &selection, options.all)?,
        ];
        let (mut review, mut paths) = (Review::default(), BTreeSet::new());
        for run in [self, other] {
            paths.extend(
                run.effective_changes(run.state.stage.changes())?
                    .into_iter()
                    .map(|change| change.path),
            );
        }
        for path in paths {
            let entries = [self, other].map(|run| run.state.stage.get(&path));
            // A run that has not touched the file has it as the other run found it.
            let side = |run: usize| match (entries[run], entries[1 - run]) {
                (Some(own), _) => Side(&[self, other][run].contents, own.now.as_ref()),
                (None, found) => Side(
                    &[other, self][run].contents,
                    found.and_then(|it| it.before.as_ref()),
                ),
            };
            let filter = &mut filters[usize::from(entries[0].is_none())];
            if !side(0)
                .equals(side(1), &path)
                .could_not("compare a file", &path)?
                && entries
                    .iter()
                    .flatten()
                    .next()
                    .is_some_and(|it| filter.shows(&it.change_at(&path)))
            {
                review
                    .files
                    .extend(self.diffs(&path, [side(0), side(1)], options.binary)?);
            }
        }
        let [mut first, second] = filters;
        first.risky.extend(second.risky);
        for (group, files) in second.omitted {
            *first.omitted.entry(group).or_default() += files;
        }
        review.omitted = first.omitted()?;
        for run in [self, other] {
            review.add_commits(run, &format!("{}: ", run.name));
        }
        Ok(review)
    }

    pub(crate) fn diffs(
        &self,
        path: &Path,
        sides: [Side<'_>; 2],
        with_binary: bool,
    ) -> Result<Vec<FileDiff>> {
        let name = match (
            path.strip_prefix(&self.state.project),
            path.strip_prefix(&self.places.home),
        ) {
            (Ok(rest), _) => rest.to_owned(),
            (_, Ok(rest)) => Path::new("~").join(rest),
            _ => path.to_owned(),
        };
        FileDiff::between(path, &name, sides, with_binary).could_not("compare a file", path)
    }
}

impl Review {
    pub(crate) fn add_commits(&mut self, run: &Run, label: &str) {
        let labelled = |lines: Vec<String>| lines.into_iter().map(|line| format!("{label}{line}"));
        match run
            .commits()
            .and_then(|commits| Ok((commits, run.git_remarks()?)))
        {
            Ok((commits, remarks)) => {
                self.commits.extend(labelled(commits));
                self.remarks.extend(labelled(remarks));
            }
            Err(error) => self.remarks.push(error.to_string()),
        }
    }
}
