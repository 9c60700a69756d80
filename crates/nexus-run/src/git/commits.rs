//! Describes what a run has done in git: its commits, and how it has moved branches and checkouts.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use nexus_kernel::Result;

use super::layout::{self, Pin};
use super::scratch::{Git, Scratch};
use crate::failure::Context;
use crate::file_state::is_directory;
use crate::paths::{parent, readable};
use crate::run::Run;

/// The number of branches, tags or files that a report names.
const NAMES_SHOWN: usize = 20;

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
        let pinned = stage
            .pins()
            .map(|(path, pin)| (path, self.main_work_tree(pin).unwrap_or(path)));
        let mut all = Vec::new();
        for (repository, top) in pinned.chain(created) {
            let (commits, place) = (self.commits_in(repository)?, self.place(Some(top)));
            all.extend(commits.lines().map(|line| format!("{line}{place}")));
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
            // The real repository has the commits of a run in place.
            let is_own = name == "real" && self.is_in_place();
            if !is_own && files.contains_key(Path::new("HEAD")) {
                known.extend(scratch.copy(name, &files)?.tips()?);
            }
        }
        // A stash consists of several commits, which mean nothing to the user.
        let (stashes, mut tips) = (own.stashes()?, own.tips()?);
        for tip in tips
            .iter_mut()
            .filter(|tip| stashes.iter().any(|(stash, _)| stash == *tip))
        {
            tip.push('^');
        }
        let options = [
            "--ignore-missing",
            "--reverse",
            "--pretty=oneline",
            "--abbrev-commit",
        ];
        let mut lines = Vec::from_iter(
            own.walk(&options, &tips, &known)?
                .lines()
                .map(str::to_owned),
        );
        let new = stashes.iter().filter(|(stash, _)| !known.contains(stash));
        lines.extend(new.map(|(stash, message)| format!("{stash:.7} (stash) {message}")));
        Ok(lines.join("\n"))
    }

    /// Returns what a review says about the pinned repositories besides their commits.
    pub(crate) fn git_remarks(&self) -> Result<Vec<String>> {
        let mut remarks = Vec::new();
        for (repository, pin) in self.state.stage.pins() {
            let (pinned, own) = (self.pinned_state(repository), self.own_state(repository));
            if own.contains_key(Path::new("HEAD"))
                && !self.is_same_state(repository, &pinned, &own)?
            {
                let scratch = Scratch::new(self, repository)?;
                let (pinned, own) = (scratch.copy("pinned", &pinned)?, scratch.copy("own", &own)?);
                remarks.extend(self.describe_moves(pin, [&pinned, &own])?);
                remarks.extend(self.describe_untouched(pin, &own, &pinned.tips()?)?);
            }
        }
        Ok(remarks)
    }

    /// Returns the words that name a working tree, unless it is the project.
    fn place(&self, work_tree: Option<&Path>) -> String {
        let other = work_tree.filter(|top| *top != self.state.project);
        other
            .map(|top| format!(" (in {})", self.shown(top)))
            .unwrap_or_default()
    }

    /// Returns a line for each branch, tag and checkout that differs between two states.
    pub(super) fn describe_moves(&self, pin: &Pin, [from, to]: [&Git; 2]) -> Result<Vec<String>> {
        let (old, new, mut lines) = (from.refs()?, to.refs()?, Vec::new());
        let names: BTreeSet<_> = old
            .keys()
            .chain(new.keys())
            .filter(|name| old.get(*name) != new.get(*name))
            .collect();
        let place = self.place(self.main_work_tree(pin));
        for (kind, prefix) in [("branch", "refs/heads/"), ("tag", "refs/tags/")] {
            let mut changed = names
                .iter()
                .filter_map(|name| Some((*name, name.strip_prefix(prefix)?)));
            for (name, short) in changed.by_ref().take(NAMES_SHOWN) {
                let what = match (old.get(name), new.get(name)) {
                    (None, _) => "created".to_owned(),
                    (Some(old), None) => format!("deleted; it was at {old:.7}"),
                    (Some(old), Some(new)) => {
                        let counts = to.text(
                            &[
                                "rev-list",
                                "--count",
                                "--left-right",
                                &format!("{old}...{new}"),
                            ],
                            "",
                        )?;
                        match counts.split_once('\t').unwrap_or_default() {
                            ("0", "1") => "1 new commit".to_owned(),
                            ("0", added) => format!("{added} new commits"),
                            (dropped, added) => format!(
                                "rewritten from {old:.7}, with {dropped} commits less and {added} new"
                            ),
                        }
                    }
                };
                lines.push(format!("{kind} {short}: {what}{place}"));
            }
            lines.extend(
                Some(changed.count())
                    .filter(|more| *more > 0)
                    .map(|more| format!("{more} more of the {kind} names changed{place}")),
            );
        }
        for checkout in &pin.checkouts {
            let name = |git: &Git| {
                git.checkout(&checkout.git_dir)
                    .map(|git| git.head())
                    .transpose()
                    .map(|head| head.map(|it| it.name()))
            };
            if let (Some(old), Some(new)) = (name(from)?, name(to)?)
                && old != new
            {
                lines.push(format!(
                    "checkout: switched from {old} to {new}{}",
                    self.place(Some(&checkout.work_tree))
                ));
            }
        }
        Ok(lines)
    }

    fn main_work_tree<'a>(&self, pin: &'a Pin) -> Option<&'a Path> {
        let mut tops = pin.checkouts.iter().map(|it| it.work_tree.as_path());
        tops.clone()
            .find(|top| *top == self.state.project)
            .or_else(|| tops.next())
    }

    /// Warns if the run's commits contain files that the run has not written, which a diff of its files
    /// cannot show: the user's uncommitted changes, or the absence of hidden files.
    pub(super) fn describe_untouched(
        &self,
        pin: &Pin,
        own: &Git,
        known: &[String],
    ) -> Result<Option<String>> {
        let (mut tips, mut known) = (Vec::new(), known.to_vec());
        for (name, object) in own.refs()? {
            if name.starts_with("refs/remotes/") {
                &mut known
            } else {
                &mut tips
            }
            .push(object);
        }
        tips.extend(own.head()?.commit);
        let commits = own.walk(&["--ignore-missing", "--no-merges"], &tips, &known)? + "\n";
        let arguments = [
            "diff-tree",
            "--stdin",
            "-r",
            "-z",
            "--root",
            "--name-only",
            "--no-commit-id",
            "--ignore-submodules",
        ];
        let names = own.bytes(&arguments, commits.trim_start().as_bytes())?;
        let paths = names
            .split(|byte| *byte == 0)
            .filter(|name| !name.is_empty())
            .map(|name| Path::new(OsStr::from_bytes(name)));
        let new = self.new_worktrees();
        let is_touched = |path: &Path| {
            pin.checkouts
                .iter()
                .chain(new.iter().map(|it| &it.1))
                .any(|it| self.state.stage.get(&it.work_tree.join(path)).is_some())
        };
        // A file that the run created and removed again leaves no entry.
        let is_real = |path: &Path| {
            pin.checkouts
                .iter()
                .any(|it| it.work_tree.join(path).symlink_metadata().is_ok())
        };
        let untouched: BTreeSet<_> = paths
            .filter(|path| !is_touched(path) && is_real(path))
            .map(readable)
            .collect();
        let mut named: Vec<_> = untouched.iter().take(NAMES_SHOWN).cloned().collect();
        named.extend((untouched.len() > NAMES_SHOWN).then(|| "...".to_owned()));
        Ok((!named.is_empty()).then(|| {
            let place = self.place(self.main_work_tree(pin));
            format!(
                "warning: the run's commits also change files that it did not write{place}: {}",
                named.join(", ")
            )
        }))
    }
}
