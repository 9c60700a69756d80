//! Decides what a keep does with the `HEAD`, the index and the files of each checkout.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use nexus_kernel::{Error, Result};

use super::refs::RefMerge;
use super::{Fetched, Sides, uncommitted};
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

/// Adds the linked working trees that the run created.
pub(super) fn add_new(sides: &Sides<'_>, own: &StateFiles) -> Result<()> {
    for (path, state) in own.iter().filter(|(path, _)| path.starts_with("worktrees")) {
        let git_dir: std::path::PathBuf = path.iter().take(2).collect();
        if !sides.pinned.directory.join(&git_dir).exists()
            && !sides.real.directory.join(&git_dir).exists()
        {
            sides.scratch.write(&sides.result, path, state)?;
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
        let (Some(pinned), Some(own)) = (of(&sides.pinned), of(&sides.own)) else {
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
        self.merge_index(files[1])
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

    /// Applies the run's changes to the index. If both sides staged a file, the run's version wins only
    /// if `HEAD` follows the run, because the next commit would otherwise revert the other side's.
    fn merge_index(&self, own_files: &StateFiles) -> Result<()> {
        let [pinned, own, real, result] = &self.states;
        let (pinned, own, real) = (pinned.index()?, own.index()?, real.index()?);
        if own == pinned {
            return Ok(());
        }
        if real == pinned {
            // Copying the file also keeps the flags of a sparse checkout and of `git add -N`.
            let is_index = |path: &Path| {
                let stem = path.file_stem().unwrap_or_default();
                path.parent() == Some(&self.checkout.git_dir)
                    && (stem == "index" || stem == "sharedindex")
            };
            let mut files = own_files.iter().filter(|(path, _)| is_index(path));
            return files.try_for_each(|(path, state)| {
                self.sides.scratch.write(&self.sides.result, path, state)
            });
        }
        let removal = format!("0 {}\t", "0".repeat(result.empty_tree()?.len()));
        let (mut removals, mut additions) = (Vec::new(), Vec::new());
        for path in pinned.keys().chain(own.keys()).collect::<BTreeSet<_>>() {
            let [pinned, own, real] = [&pinned, &own, &real].map(|index| index.get(path));
            if own != pinned && own != real && (real == pinned || self.way == Way::Follow) {
                removals.extend([removal.as_bytes(), path, b"\0"].concat());
                additions.extend(own.into_iter().flatten());
            }
        }
        removals.append(&mut additions);
        result
            .bytes(&["update-index", "-z", "--index-info"], &removals)
            .map(drop)
    }

    /// Puts the run's commits, and its uncommitted work as a last commit, on a branch.
    fn set_aside(&self, refs: &mut RefMerge<'_>, fetched: &mut Fetched) -> Result<()> {
        let ([pinned, own, ..], run) = (&self.states, self.sides.scratch.run);
        let files = uncommitted::files(run, &self.checkout.work_tree, &mut fetched.committed)?;
        if files.is_empty() && self.own_head == pinned.head()? {
            return Ok(());
        }
        let Some(tip) = uncommitted::commit(
            self.sides.scratch,
            own,
            self.own_head.commit.as_deref(),
            &files,
        )?
        else {
            return Ok(());
        };
        if let Some(commit) = &self.real_head.commit
            && own.is_ancestor(&tip, commit)?
        {
            return Ok(());
        }
        let has_tip = |name: &&String| !self.as_branch && refs.value(name) == Some(&tip);
        let branch = match self.own_head.branch.as_ref().filter(has_tip) {
            Some(name) => name.trim_start_matches("refs/heads/").to_owned(),
            None => refs.label_branch(&tip)?,
        };
        let top = &self.checkout.work_tree;
        let place = (*top != run.state.project).then(|| format!(" in {}", run.shown(top)));
        let why = if self.as_branch {
            ""
        } else {
            "your checkout has moved on, so its files stay as they are; "
        };
        fetched.notes.push(format!(
            "{why}the run's work{} is on the branch {branch}; merge it with: git merge {branch}",
            place.unwrap_or_default()
        ));
        fetched.branches.push(branch);
        Ok(())
    }
}
