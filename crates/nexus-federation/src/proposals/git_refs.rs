//! Keeps the commits that an acceptance would leave unreachable. A merge treats git's references as
//! files, so only one side's commit stays on a branch that both sides have moved.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use nexus_api::path::is_within;
use nexus_api::proposal_paths::fork_path;
use nexus_api::{
    AcceptProposal, MergeChoice, MergeReport, MergeStrategy, Precondition, StatPath, WriteOptions,
    ask,
};
use nexus_dispatch::requests::{Body, OpenFile, ReadFile, ReadOptions, WriteFile};
use nexus_kernel::{Error, Kind, Result};
use nexus_service_api::Context;

use crate::mounts::router::Router;
use crate::site::Site;

const PACKED: &str = "packed-refs";
/// The maximum number of references that may conflict in one acceptance.
const CONTESTED_MAX: usize = 100;

/// A reference that has a conflict, and different commits on the two sides.
pub(super) struct Contested {
    /// The git directory.
    git: String,
    /// The full name, such as `refs/heads/main`.
    name: String,
    /// The file that has the conflict.
    file: String,
    /// The commits of the shared tree and of the proposal, unless that side has deleted the reference.
    commits: [Option<String>; 2],
}

impl Contested {
    /// Returns the warning of a review.
    fn warning(&self) -> String {
        let [ours, theirs] = self.commits.each_ref().map(|commit| match commit {
            Some(commit) => format!("`{}`", keeper(commit)),
            None => "deleted".to_owned(),
        });
        format!(
            "Both sides have changed {} in the git directory {}, and only one can stay there. Accepting \
             keeps the other under a new name (the shared tree's: {ours}; the proposal's: {theirs}). To \
             join them afterwards, commit the working files and run `git merge` with that name.",
            self.name, self.git
        )
    }
}

/// Returns the name of the branch or tag that keeps a commit.
fn keeper(commit: &str) -> String {
    format!("nexus/{}", &commit[..12])
}

fn as_hash(text: &str) -> Option<String> {
    let is_hash = matches!(text.len(), 40 | 64) && text.bytes().all(|it| it.is_ascii_hexdigit());
    is_hash.then(|| text.to_owned())
}

/// Splits the path of what may be a file of references into its git directory and its name in there.
/// The directory is empty for the root.
fn candidates(path: &str) -> Vec<(&str, &str)> {
    let cuts = path.match_indices('/');
    cuts.map(|(at, _)| (&path[..at], &path[at + 1..]))
        .filter(|(_, name)| matches!(*name, "HEAD" | PACKED) || name.starts_with("refs/"))
        .collect()
}

/// Git too passes over a name that is missing or is of the wrong type.
fn if_present<T>(result: Result<T>) -> Result<Option<T>> {
    let failures = [
        Kind::Unavailable,
        Kind::Corrupt,
        Kind::Unauthenticated,
        Kind::LimitExceeded,
    ];
    match result {
        Err(error) if !failures.contains(&error.kind()) => Ok(None),
        result => result.map(Some),
    }
}

/// Returns the warnings of a review.
pub(super) fn warnings(contested: &[Contested]) -> Vec<String> {
    let shown = contested.iter().take(CONTESTED_MAX);
    shown.map(Contested::warning).collect()
}

/// Refuses an acceptance after which the losing commits could not be kept whole.
pub(super) fn check_can_keep(
    contested: &[Contested],
    conflicts: &[String],
    it: &AcceptProposal,
) -> Result<()> {
    let is_chosen = |path: &str| {
        let only = it.only.as_ref();
        only.is_none_or(|only| only.iter().any(|entry| is_within(path, &entry.path)))
    };
    let choice = |path: &str| {
        let resolution = it.resolutions.iter().find(|one| one.path == path);
        resolution.map(|one| one.take)
    };
    let chosen = contested.iter().filter(|one| is_chosen(&one.file));
    for (index, one) in chosen.enumerate() {
        if index == CONTESTED_MAX {
            return Err(Error::limit(
                "nothing was accepted, because both sides have changed more than 100 git references; \
                 accept the files outside the git directory, or send the proposal back",
            ));
        }
        if it.strategy == MergeStrategy::Markers && choice(&one.file).is_none() {
            return Err(Error::conflict(
                "nothing was accepted, because git cannot read a reference with conflict markers; use \
                 the strategy `ours` or `theirs`",
            )
            .with("path", &one.file));
        }
        let objects = format!("{}/objects", one.git);
        let is_dropped = |path: &&String| match choice(path) {
            Some(take) => take != MergeChoice::Fork,
            None => it.strategy == MergeStrategy::Ours,
        };
        let mut in_store = conflicts.iter().filter(|path| is_within(path, &objects));
        if let Some(path) = in_store.find(is_dropped) {
            return Err(Error::conflict(
                "nothing was accepted, because the proposal's commits would lose a git object; take \
                 the proposal's side, which keeps the commits of both",
            )
            .with("path", path));
        }
    }
    Ok(())
}

impl Site {
    /// Returns the git references among the paths at which a proposal has conflicts.
    pub(super) async fn contested_refs(
        &self,
        who: &Context,
        id: &str,
        conflicts: &[String],
    ) -> Result<Vec<Contested>> {
        let author = Self::entering(&Context::system(), id);
        let mut found: Vec<Contested> = Vec::new();
        let mut known = BTreeSet::new();
        for file in conflicts {
            for (git, name) in candidates(file) {
                let in_fork = format!("{}{git}", fork_path(id));
                if !self.is_git_directory(who, git).await?
                    || !self.is_git_directory(&author, &in_fork).await?
                {
                    continue;
                }
                let ours = self.packed_refs(who, git).await?;
                let theirs = self.packed_refs(&author, &in_fork).await?;
                let mut names = BTreeSet::from([name.to_owned()]);
                if name == PACKED {
                    names = ours.keys().chain(theirs.keys()).cloned().collect();
                    names.retain(|it| ours.get(it) != theirs.get(it));
                }
                for name in names {
                    // The next fetch restores these.
                    if name.starts_with("refs/remotes/") || !known.insert(format!("{git}/{name}")) {
                        continue;
                    }
                    let shared = self.commit_at(who, git, &name, &ours).await?;
                    let proposed = self.commit_at(&author, &in_fork, &name, &theirs).await?;
                    if shared != proposed {
                        found.push(Contested {
                            git: git.to_owned(),
                            name,
                            file: file.clone(),
                            commits: [shared, proposed],
                        });
                    }
                }
            }
        }
        Ok(found)
    }

    /// Returns a warning for each conflict at a git directory itself, which a merge reports after `git gc`.
    pub(super) async fn repack_warnings(
        &self,
        who: &Context,
        conflicts: &[String],
    ) -> Result<Vec<String>> {
        let mut warnings = Vec::new();
        for git in conflicts {
            if self
                .is_git_directory(who, git.trim_end_matches('/'))
                .await?
            {
                warnings.push(format!(
                    "One side has repacked or pruned the git directory {git} while the other changed a \
                     reference, or the proposal has removed it. Only the strategy `ours` accepts that: \
                     the shared tree keeps its references and, unless the proposal has removed the \
                     directory, the proposal's commits get names under `nexus/`. Afterwards, run \
                     `git fsck`, and delete such a name if it needs an object that was pruned."
                ));
            }
        }
        Ok(warnings)
    }

    /// Gives each commit that a merge has displaced a branch or a tag. Returns what to tell the reviewer.
    pub(super) async fn keep_displaced(
        &self,
        who: &Context,
        contested: &[Contested],
        report: &MergeReport,
    ) -> Vec<String> {
        let mut told = Vec::new();
        for one in contested {
            let mut resolved = report.conflicts.iter().filter(|it| it.resolved);
            if !resolved.any(|it| is_within(&one.file, &it.path)) {
                continue;
            }
            let (git, name) = (&one.git, &one.name);
            // If the winner cannot be read, both commits are kept.
            let packed = self.packed_refs(who, git).await.unwrap_or_default();
            let winner = self
                .commit_at(who, git, name, &packed)
                .await
                .unwrap_or_default();
            for (side, commit) in ["shared tree", "proposal"].into_iter().zip(&one.commits) {
                let Some(commit) = commit else { continue };
                if winner.as_ref() == Some(commit) {
                    continue;
                }
                let keeper = keeper(commit);
                let outcome = match self.write_keeper(who, one, commit).await {
                    Ok(()) => format!("It is kept as `{keeper}`."),
                    Err(error) => format!(
                        "It could not be given a name ({}), so run `git branch {keeper} {commit}` now.",
                        error.message()
                    ),
                };
                told.push(format!(
                    "In the git directory {git}, {name} is not at the {side}'s commit. {outcome} To \
                     join the two, commit the working files and run `git merge {keeper}`."
                ));
            }
        }
        told
    }

    async fn write_keeper(&self, who: &Context, one: &Contested, commit: &str) -> Result<()> {
        // A tag may name something other than a commit, which a branch may not.
        let kind = match one.name.starts_with("refs/tags/") {
            true => "tags",
            false => "heads",
        };
        let path = format!("{}/refs/{kind}/{}", one.git, keeper(commit));
        let text = format!("{commit}\n");
        if self.git_text(who, path.clone()).await?.as_ref() == Some(&text) {
            return Ok(());
        }
        let options = WriteOptions {
            precondition: Precondition::Absent,
            parents: true,
            ..WriteOptions::default()
        };
        let (router, body) = (
            Router::new(Arc::new(self.clone())),
            Body::Whole(text.into()),
        );
        router
            .call(
                who,
                WriteFile {
                    path,
                    body,
                    options,
                },
            )
            .await
            .map(drop)
    }

    async fn is_git_directory(&self, who: &Context, git: &str) -> Result<bool> {
        let router = Router::new(Arc::new(self.clone()));
        for name in ["HEAD", "objects", "refs"] {
            let path = format!("{git}/{name}");
            if if_present(router.call(who, ask!(StatPath { path })).await)?.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn git_text(&self, who: &Context, path: String) -> Result<Option<String>> {
        let (router, options) = (Router::new(Arc::new(self.clone())), ReadOptions::default());
        let read = router.call(who, ReadFile(OpenFile { path, options })).await;
        Ok(if_present(read)?.map(|it| String::from_utf8_lossy(&it.bytes).into_owned()))
    }

    async fn packed_refs(&self, who: &Context, git: &str) -> Result<BTreeMap<String, String>> {
        let text = self
            .git_text(who, format!("{git}/{PACKED}"))
            .await?
            .unwrap_or_default();
        let mut refs = BTreeMap::new();
        for (hash, name) in text.lines().filter_map(|line| line.split_once(' ')) {
            if name.starts_with("refs/") && !name.contains("..") {
                refs.extend(as_hash(hash).map(|hash| (name.to_owned(), hash)));
            }
        }
        Ok(refs)
    }

    /// A reference's own file overrides its line in `packed-refs`.
    async fn commit_at(
        &self,
        who: &Context,
        git: &str,
        name: &str,
        packed: &BTreeMap<String, String>,
    ) -> Result<Option<String>> {
        Ok(match self.git_text(who, format!("{git}/{name}")).await? {
            Some(text) => as_hash(text.trim()),
            None => packed.get(name).cloned(),
        })
    }
}
