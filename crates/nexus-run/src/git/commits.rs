//! Lists the commits that exist only in a run.

use std::path::Path;

use nexus_kernel::Result;

use super::layout;
use super::scratch::Scratch;
use crate::failure::Context;
use crate::file_state::is_directory;
use crate::paths::parent;
use crate::run::Run;

impl Run {
    /// Returns a line with the short name and the subject of each commit that exists only in this
    /// run, oldest first. That includes stashes, and the unpushed commits of repositories that the run
    /// created in the project.
    ///
    /// # Errors
    ///
    /// Fails if git is missing, or cannot read a repository.
    pub fn commits(&self) -> Result<Vec<String>> {
        let stage = &self.state.stage;
        let created = stage.below(&self.state.project).filter(|(path, entry)| {
            path.ends_with(".git") && entry.before.is_none() && is_directory(entry.now.as_ref())
        });
        let created = created.map(|(path, _)| (path.as_path(), parent(path)));
        let pinned = stage.pins().map(|(path, pin)| {
            let mut tops = pin.checkouts.iter().map(|it| it.work_tree.as_path());
            let project = tops.clone().find(|top| *top == self.state.project);
            (path, project.or_else(|| tops.next()).unwrap_or(path))
        });
        let mut all = Vec::new();
        for (repository, top) in pinned.chain(created) {
            let place = (top != self.state.project).then(|| format!(" (in {})", self.shown(top)));
            let commits = self.commits_in(repository)?;
            all.extend(
                commits
                    .lines()
                    .map(|line| format!("{line}{}", place.as_deref().unwrap_or_default())),
            );
        }
        Ok(all)
    }

    fn commits_in(&self, repository: &Path) -> Result<String> {
        let (pinned, own) = (self.pinned_state(repository), self.own_state(repository));
        if !own.contains_key(Path::new("HEAD")) || self.is_same_state(repository, &pinned, &own)? {
            return Ok(String::new());
        }
        let scratch = Scratch::new(self, repository)?;
        let own = scratch.copy("own", &own)?;
        let fetched = own
            .refs()?
            .into_iter()
            .filter(|(name, _)| name.starts_with("refs/remotes/"));
        let mut known: Vec<String> = fetched.map(|(_, object)| object).collect();
        let real = layout::real_state(repository).could_not("read a git repository", repository)?;
        for (name, files) in [("pinned", pinned), ("real", real)] {
            if files.contains_key(Path::new("HEAD")) {
                known.extend(scratch.copy(name, &files)?.tips()?);
            }
        }
        let options = [
            "--ignore-missing",
            "--reverse",
            "--pretty=oneline",
            "--abbrev-commit",
        ];
        own.walk(&options, &own.tips()?, &known)
    }
}
