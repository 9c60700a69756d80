//! Decides which of a run's files git ignores, from the `.gitignore` files as the run sees them.

use std::collections::{HashMap, HashSet};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use ignore::gitignore::{Gitignore, GitignoreBuilder};
use nexus_kernel::{Error, Result};

use super::layout::Repository;
use super::scratch::Scratch;
use crate::files::real;
use crate::paths::parent;
use crate::run::Run;

pub(crate) struct Ignored<'a> {
    run: &'a Run,
    global: Gitignore,
    worktrees: Vec<PathBuf>,
    /// The patterns of each directory, and whether it is the top of a working tree.
    directories: HashMap<PathBuf, (Gitignore, bool)>,
    /// For each directory, the outermost ignored directory that it is or lies in.
    trees: HashMap<PathBuf, Option<PathBuf>>,
    /// The files that git tracks in pinned repositories. They are read on first use.
    tracked: Option<Result<HashSet<PathBuf>>>,
}

impl<'a> Ignored<'a> {
    pub(crate) fn new(run: &'a Run) -> Self {
        Self {
            run,
            global: GitignoreBuilder::new(&run.state.project).build_global().0,
            worktrees: run.other_worktrees(),
            directories: HashMap::new(),
            trees: HashMap::new(),
            tracked: None,
        }
    }

    /// Returns the outermost ignored directory that contains a path, or the path itself if only it
    /// is ignored. A file that git tracks is never ignored.
    pub(crate) fn tree_of(&mut self, path: &Path, is_directory: bool) -> Result<Option<PathBuf>> {
        let tree = self.outermost(path, is_directory);
        Ok(if tree.is_some() && self.is_tracked(path)? {
            None
        } else {
            tree
        })
    }

    pub(crate) fn is_tracked(&mut self, path: &Path) -> Result<bool> {
        match self.tracked.get_or_insert_with(|| self.run.tracked_files()) {
            Ok(tracked) => Ok(tracked.contains(path)),
            Err(error) => Err(Error::new(error.kind(), error.message().to_owned())),
        }
    }

    /// Works like [`tree_of`](Self::tree_of), but does not ask git whether it tracks the path.
    pub(crate) fn outermost(&mut self, path: &Path, is_directory: bool) -> Option<PathBuf> {
        if self.is_top(path, is_directory) {
            return None;
        }
        let above = parent(path);
        if !self.trees.contains_key(above) {
            let tree = self.outermost(above, true);
            self.trees.insert(above.to_owned(), tree);
        }
        let inherited = self.trees[above].clone();
        inherited.or_else(|| self.matches(path, is_directory).then(|| path.to_owned()))
    }

    /// Returns whether no pattern above a directory applies inside it.
    fn is_top(&mut self, path: &Path, is_directory: bool) -> bool {
        let is_outermost = path.parent().is_none()
            || path == self.run.state.project
            || self.worktrees.iter().any(|top| top == path);
        is_outermost || is_directory && self.patterns(path).1
    }

    fn matches(&mut self, path: &Path, is_directory: bool) -> bool {
        for directory in parent(path).ancestors() {
            let found = self.patterns(directory).0.matched(path, is_directory);
            if !found.is_none() {
                return found.is_ignore();
            }
            if self.is_top(directory, true) {
                break;
            }
        }
        self.global.matched(path, is_directory).is_ignore()
    }

    fn patterns(&mut self, directory: &Path) -> &(Gitignore, bool) {
        let run = self.run;
        self.directories
            .entry(directory.to_owned())
            .or_insert_with(|| {
                let (mut patterns, repository) =
                    (GitignoreBuilder::new(directory), Repository::at(directory));
                // Only the real list counts, because a change to it would hide files without showing in a diff.
                let exclude = repository
                    .as_ref()
                    .map(|it| it.directory.join("info/exclude"));
                exclude.map(|exclude| patterns.add(exclude));
                let file = directory.join(".gitignore");
                let state = match run.state.stage.get(&file) {
                    Some(entry) => entry.now.clone(),
                    None => real::thing(&file).unwrap_or_default(),
                };
                let text = state.and_then(|state| run.contents.text_of(&file, &state).ok()?);
                for line in text
                    .unwrap_or_default()
                    .trim_start_matches('\u{feff}')
                    .lines()
                {
                    // Git also skips a pattern that is not valid.
                    let _ = patterns.add_line(None, line);
                }
                (
                    patterns.build().unwrap_or_else(|_| Gitignore::empty()),
                    repository.is_some(),
                )
            })
    }
}

impl Run {
    fn tracked_files(&self) -> Result<HashSet<PathBuf>> {
        let (mut tracked, new) = (HashSet::new(), self.new_worktrees());
        for (repository, pin) in self.state.stage.pins() {
            let scratch = Scratch::new(self, repository)?;
            for (name, files) in [
                ("pinned", self.pinned_state(repository)),
                ("own", self.own_state(repository)),
            ] {
                let git = scratch.copy(name, &files)?;
                for checkout in pin
                    .checkouts
                    .iter()
                    .chain(new.iter().filter(|it| it.0 == repository).map(|it| &it.1))
                {
                    let listed = git
                        .checkout(&checkout.git_dir)
                        .map(|git| git.bytes(&["ls-files", "-z", "-v"], b""))
                        .transpose()?
                        .unwrap_or_default();
                    // The other tags mark `skip-worktree` and `assume-unchanged`, whose edits git passes over.
                    let paths = listed
                        .split(|byte| *byte == 0)
                        .filter_map(|line| line.strip_prefix(b"H ").or(line.strip_prefix(b"M ")));
                    tracked
                        .extend(paths.map(|path| checkout.work_tree.join(OsStr::from_bytes(path))));
                }
            }
        }
        Ok(tracked)
    }
}
