//! Decides what a keep does with the `HEAD`, the index and the files of each checkout.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use nexus_kernel::{Error, Result};

use super::refs::RefMerge;
use super::{Fetched, Sides, index, uncommitted};
use crate::failure::Context;
use crate::git::layout::{Checkout, StateFiles, is_capitals};
use crate::git::scratch::{Git, Head};

/// The entries of a git directory that show that a merge, rebase or the like has not finished.
const OPERATIONS: [&str; 6] = [
    "MERGE_HEAD",
    "CHERRY_PICK_HEAD",
    "REVERT_HEAD",
    "rebase-merge",
    "rebase-apply",
    "sequencer",
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    /// `HEAD` stays, and the run's files and staged changes are merged.
    Merge,
    /// The checkout moves to the run's `HEAD`, and the files and staged changes are merged.
    Follow,
    /// The checkout stays as it is, and the run's work becomes a branch.
    SetAside,
}

pub(super) struct CheckoutMerge<'a> {
    sides: &'a Sides<'a>,
    checkout: &'a Checkout,
    /// The checkout in the pinned state, in the run, in the real state and in the result.
    states: [Git; 4],
    own_head: Head,
    real_head: Head,
    as_branch: bool,
    way: Way,
}

fn is_busy(git: &Git) -> bool {
    OPERATIONS
        .iter()
        .any(|name| git.directory.join(name).exists())
}

/// Chooses between following the run and setting its work aside, and notes the branches that stay.
pub(super) fn decide(
    sides: &Sides<'_>,
    checkouts: &mut [CheckoutMerge<'_>],
    refs: &mut RefMerge<'_>,
) -> Result<()> {
    loop {
        let following = checkouts.iter().filter(|it| it.way == Way::Follow);
        let following: Vec<_> = following.map(|it| it.states[2].directory.clone()).collect();
        refs.fixed.clear();
        let linked = fs::read_dir(sides.real.directory.join("worktrees"))
            .into_iter()
            .flatten()
            .flatten();
        let linked = linked.filter_map(|entry| sides.real.checkout(&entry.path()));
        let main = checkouts
            .iter()
            .filter(|it| it.checkout.git_dir == Path::new(""));
        for git in linked.chain(main.map(|it| it.states[2].clone())) {
            if !following.contains(&git.directory) {
                refs.fixed.extend(git.head()?.branch);
                let rebased = ["rebase-merge", "rebase-apply"]
                    .map(|it| fs::read_to_string(git.directory.join(it).join("head-name")));
                refs.fixed.extend(
                    rebased
                        .into_iter()
                        .flatten()
                        .map(|name| name.trim().to_owned()),
                );
            }
        }
        let mut has_changed = false;
        for checkout in checkouts.iter_mut().filter(|it| it.way == Way::Follow) {
            if let Some(branch) = &checkout.own_head.branch
                && (refs.fixed.contains(branch) || !refs.will_match(branch)?)
            {
                (checkout.way, has_changed) = (Way::SetAside, true);
            }
        }
        if !has_changed {
            return Ok(());
        }
    }
}

/// Adds and removes the linked working trees that the run has.
pub(super) fn merge_linked(
    sides: &Sides<'_>,
    [pinned, own]: [&StateFiles; 2],
    refs: &RefMerge<'_>,
) -> Result<()> {
    let is_linked = |path: &&PathBuf| path.parent() == Some(Path::new("worktrees"));
    for git_dir in pinned
        .keys()
        .chain(own.keys())
        .filter(is_linked)
        .collect::<BTreeSet<_>>()
    {
        let refused = |what: &str, advice: &str| {
            let name = crate::paths::readable(git_dir.strip_prefix("worktrees").unwrap_or(git_dir));
            Err(Error::conflict(format!(
                "the run has {what} the worktree {name}, {advice}"
            )))
        };
        match [&sides.pinned, &sides.own, &sides.real].map(|git| git.checkout(git_dir)) {
            [None, Some(new), real] => {
                let branch = new.head()?.branch.map(|name| {
                    Ok::<_, Error>(refs.will_match(&name)? && !refs.fixed.contains(&name))
                });
                if real.is_some() || branch.transpose()? == Some(false) {
                    return refused(
                        "added",
                        "and its name or branch is in use outside; run `git worktree remove` on one side",
                    );
                }
                for (path, state) in own.iter().filter(|(path, _)| path.starts_with(git_dir)) {
                    sides.scratch.write(&sides.result, path, state)?;
                }
            }
            [Some(old), None, Some(real)] => {
                if (old.head()?, old.index()?) != (real.head()?, real.index()?) {
                    return refused(
                        "removed",
                        "which has changed outside; remove it there too, or keep other paths only",
                    );
                }
                let directory = sides.result.directory.join(git_dir);
                fs::remove_dir_all(&directory).could_not("remove a directory", &directory)?;
            }
            _ => {}
        }
    }
    Ok(())
}

impl<'a> CheckoutMerge<'a> {
    /// Returns `None` if the run has removed the checkout.
    pub(super) fn new(
        sides: &'a Sides<'a>,
        checkout: &'a Checkout,
        as_branch: bool,
    ) -> Result<Option<Self>> {
        let of = |git: &Git| git.checkout(&checkout.git_dir);
        // A worktree that the run has added is compared with the main one.
        let pinned = of(&sides.pinned).or_else(|| as_branch.then(|| sides.pinned.clone()));
        let (Some(pinned), Some(own)) = (pinned, of(&sides.own)) else {
            return Ok(None);
        };
        let (pinned_head, own_head) = (pinned.head()?, own.head()?);
        // The work in a checkout that was removed outside the run can still become a branch.
        let (real, is_removed) =
            of(&sides.real).map_or_else(|| (pinned.clone(), true), |real| (real, false));
        let (result, real_head) = (
            of(&sides.result).unwrap_or_else(|| sides.result.clone()),
            real.head()?,
        );
        let has_real_moved = real_head != pinned_head || is_busy(&real) != is_busy(&pinned);
        let way = match () {
            () if as_branch || is_removed => Way::SetAside,
            () if own_head == pinned_head || own_head == real_head => Way::Merge,
            () if has_real_moved => Way::SetAside,
            () => Way::Follow,
        };
        if is_busy(&own) && !is_busy(&pinned) && (has_real_moved || way == Way::SetAside) {
            let name = &sides.scratch.run.name;
            return Err(Error::conflict(format!(
                "a merge or rebase is in progress in the run; finish or abort it in `nexus run shell {name}`"
            )));
        }
        let states = [pinned, own, real, result];
        Ok(Some(Self {
            sides,
            checkout,
            states,
            own_head,
            real_head,
            as_branch,
            way,
        }))
    }

    pub(super) fn branch_set_aside(&self) -> Option<&str> {
        self.own_head
            .branch
            .as_deref()
            .filter(|_| self.way == Way::SetAside)
    }

    pub(super) fn merge(
        &self,
        files: [&StateFiles; 2],
        refs: &mut RefMerge<'_>,
        fetched: &mut Fetched,
    ) -> Result<()> {
        let result = &self.states[3];
        match (self.way, &self.own_head.branch, &self.own_head.commit) {
            (Way::SetAside, ..) => return self.set_aside(refs, fetched),
            (Way::Follow, Some(branch), _) if self.own_head.branch != self.real_head.branch => {
                result.text(&["symbolic-ref", "-m", &refs.message, "HEAD", branch], "")?;
            }
            (Way::Follow, None, Some(commit)) => {
                result.text(
                    &[
                        "update-ref",
                        "--no-deref",
                        "-m",
                        &refs.message,
                        "HEAD",
                        commit,
                    ],
                    "",
                )?;
            }
            _ => {}
        }
        if self.way == Way::Follow || self.own_head == self.real_head {
            self.take_operation(files)?;
        }
        let git_dir = &self.checkout.git_dir;
        index::merge(
            self.sides,
            (git_dir, &self.states),
            files[1],
            self.way == Way::Follow,
        )
    }

    /// Takes over the run's changes to files such as `MERGE_HEAD` and `rebase-merge/`.
    fn take_operation(&self, [pinned, own]: [&StateFiles; 2]) -> Result<()> {
        let belongs = |path: &Path| {
            let name = path
                .strip_prefix(&self.checkout.git_dir)
                .ok()
                .and_then(|it| it.iter().next()?.to_str());
            name.is_some_and(|name| {
                name != "HEAD" && is_capitals(name) || OPERATIONS.contains(&name)
            })
        };
        for (path, state) in pinned
            .iter()
            .rev()
            .filter(|(path, _)| belongs(path) && !own.contains_key(*path))
        {
            let file = self.sides.result.directory.join(path);
            let removed = if state.is_directory() {
                fs::remove_dir_all(&file)
            } else {
                fs::remove_file(&file)
            };
            crate::files::real::present(removed).could_not("remove a file", &file)?;
        }
        for (path, state) in own.iter().filter(|(path, _)| belongs(path)) {
            if pinned
                .get(path)
                .is_none_or(|old| old.content() != state.content())
            {
                self.sides.scratch.write(&self.sides.result, path, state)?;
            }
        }
        Ok(())
    }

    /// Puts the run's commits, and its uncommitted work as a last commit, on a branch.
    fn set_aside(&self, refs: &mut RefMerge<'_>, fetched: &mut Fetched) -> Result<()> {
        let ([pinned, own, ..], run) = (&self.states, self.sides.scratch.run);
        let top = &self.checkout.work_tree;
        fetched.set_aside.push(top.clone());
        let mut files = uncommitted::files(run, top, &mut fetched.committed)?;
        let is_new = self.sides.pinned.checkout(&self.checkout.git_dir).is_none();
        // A file that the run checked out and then removed has left no entry.
        if let Some(head) = self
            .own_head
            .commit
            .as_ref()
            .filter(|_| is_new && !own.is_sparse())
        {
            let tracked = own.files(head, Path::new(""))?.into_keys();
            files.extend(
                tracked
                    .filter(|path| run.state.stage.get(&top.join(path)).is_none())
                    .map(|path| (path, None)),
            );
        }
        if files.is_empty() && self.own_head == pinned.head()? {
            return Ok(());
        }
        let (tip, filtered) = uncommitted::commit(
            self.sides.scratch,
            own,
            self.own_head.commit.as_deref(),
            &files,
        )?;
        for path in filtered.iter().map(|path| top.join(path)) {
            path.ancestors()
                .for_each(|above| _ = fetched.committed.remove(above));
            fetched.notes.push(format!(
                "{} needs a git filter, so what is uncommitted of it is not on the branch",
                run.shown(&path)
            ));
        }
        let Some(tip) = tip else { return Ok(()) };
        if let Some(commit) = &self.real_head.commit
            && own.is_ancestor(&tip, commit)?
        {
            fetched.notes.push(
                "your checkout already has the run's commits, so its files stay as they are; \
                 `git status` shows where they differ"
                    .to_owned(),
            );
            return Ok(());
        }
        let has_tip = |name: &&String| !self.as_branch && refs.value(name) == Some(&tip);
        let branch = match self.own_head.branch.as_ref().filter(has_tip) {
            Some(name) => name.trim_start_matches("refs/heads/").to_owned(),
            None => refs.label_branch(&tip)?,
        };
        let place =
            (*top != run.state.project && !is_new).then(|| format!(" -C {}", run.shown(top)));
        let why = if self.as_branch {
            ""
        } else {
            "your checkout has moved on, so its files stay as they are; "
        };
        fetched.notes.push(format!(
            "{why}the run's work is on the branch {branch}; merge it with: git{} merge {branch}",
            place.unwrap_or_default()
        ));
        fetched.branches.push(branch);
        Ok(())
    }
}
