//! Sends the renames of local directories, so that they keep their history, roles and restriction.
//!
//! A rename that cannot be sent becomes a new directory and a removal. If that could open files to more
//! people, it waits instead. Only `--recreate-directories` removes a restricted directory.

use std::collections::{HashMap, HashSet};

use futures::{StreamExt, TryStreamExt, stream};
use nexus_api::{GetSharing, ask};
use nexus_client::{Kind, Result};
use nexus_types::Etag;

use super::plan::{Action, Plan, Rename, directory_renames, ends, next_renames};
use super::state::zone_of;
use super::tree::{
    DIRECTORY, Item, Side, Tree, ancestors, is_in_lost, is_in_skipped, move_subtree, parent,
    upwards,
};
use super::{Direction, Folder, Options, is_fatal};

/// The origin of a directory that the user has renamed while the node has lost it. No inode has it.
const NOWHERE: u64 = u64::MAX;
const IN_FLIGHT: usize = 32;
const RESTRICTED: &str = "its access is restricted or cannot be checked, and its files may now be in \
                          a directory that is open to more people, so no directory is created, renamed \
                          or removed; restrict the new one on the node if necessary, and add \
                          --recreate-directories";
const STRANDED: &str = "you moved it into a directory that the node has removed or replaced, so no \
                        directory is created, renamed or removed; move it elsewhere, or add \
                        --recreate-directories";
const UNPULLED: &str = "changes in the directories that you have renamed or removed are not pulled \
                        until you push; run `nexus folder sync`";

/// The directories that the user has created, renamed or removed, if they must wait for a later pass.
#[derive(Default)]
pub(super) struct Waiting {
    tops: HashSet<String>,
    conflicts: Vec<(String, &'static str)>,
}

impl Waiting {
    pub(super) fn is_empty(&self) -> bool {
        self.tops.is_empty()
    }

    fn covers(&self, path: &str) -> bool {
        !self.is_empty() && upwards(path).any(|it| self.tops.contains(it))
    }
}

/// Returns the directories that only the base has, and those that only the folder has. The old and new
/// paths of renames are included if `with_renames` is set, and [possible renames](possible_renames) always.
fn gone_and_new(tree: &Tree, renames: &[Rename], with_renames: bool) -> [Vec<String>; 2] {
    let old_paths: HashSet<&str> = renames.iter().map(|it| it.0.as_str()).collect();
    let new_paths: HashSet<&str> = renames.iter().map(|it| it.1.as_str()).collect();
    let [mut gone, mut new] = possible_renames(tree, &old_paths);
    for (path, entry) in tree {
        let is_gone = match old_paths.contains(path.as_str()) {
            true => with_renames,
            false => {
                entry.base == DIRECTORY && entry.local != DIRECTORY && !is_in_skipped(tree, path)
            }
        };
        let is_new = match new_paths.contains(path.as_str()) {
            true => with_renames,
            false => {
                entry.local == DIRECTORY && entry.base != DIRECTORY && entry.remote != DIRECTORY
            }
        };
        gone.extend(is_gone.then(|| path.clone()));
        new.extend(is_new.then(|| path.clone()));
    }
    [gone, new]
}

/// Returns the directories of unknown identity that a file's content has left, and the outermost paths of
/// where it is now. In a copy of the folder, and on Windows, that is all that shows of a swap.
fn possible_renames(tree: &Tree, renamed: &HashSet<&str>) -> [Vec<String>; 2] {
    let content = |item: Option<Item>| item.and_then(Item::content);
    let changed = || {
        let all = tree.iter();
        all.filter(|(_, it)| content(it.local) != content(it.base))
    };
    let is_unknown = |path: &&str| {
        tree.get(*path).is_some_and(|it| {
            (it.base, it.local) == (DIRECTORY, DIRECTORY)
                && (it.base_id.is_none() || it.base_id != it.local_id)
                && !renamed.contains(*path)
        })
    };
    let mut left: HashMap<Etag, HashSet<&str>> = HashMap::new();
    for (path, entry) in changed() {
        // All empty files are equal.
        if let Some(etag) = content(entry.base).filter(|it| *it != Etag::of(it.algorithm, b"")) {
            let directories = ancestors(path).filter(is_unknown);
            left.entry(etag).or_default().extend(directories);
        }
    }
    let (mut gone, mut new) = (HashSet::<&str>::new(), HashSet::<&str>::new());
    for (path, entry) in changed().filter(|(_, it)| it.local != it.remote) {
        let sources = content(entry.local).and_then(|etag| left.get(&etag));
        for &from in sources.into_iter().flatten() {
            if !ancestors(path).any(|it| it == from) {
                gone.insert(from);
                new.extend(upwards(path).last());
            }
        }
    }
    [gone, new].map(|paths| paths.into_iter().map(str::to_owned).collect())
}

/// Returns whether the node still has the directory, and room for it. Unless `recreates` is set, it must
/// also still have those above the new path.
fn can_send(tree: &Tree, (from, to): &Rename, recreates: bool) -> bool {
    let remote = |path: &str| tree.get(path).and_then(|it| it.remote);
    !is_in_lost(tree, from)
        && (recreates || !is_in_lost(tree, to))
        && remote(to).is_none()
        && ancestors(to).all(|it| matches!(remote(it), None | Some(Item::Directory)))
}

/// Keeps lost directories lost under the names that the user has given them.
fn mark_lost(tree: &mut Tree, renames: Vec<Rename>) {
    for (from, _) in &renames {
        let old = tree.entry(from.clone()).or_default();
        (old.base_id, old.origin) = (None, NOWHERE);
    }
    for (_, to) in renames {
        let new = tree.entry(to).or_default();
        (new.base, new.base_id, new.origin) = (DIRECTORY, new.local_id, NOWHERE);
    }
}

impl Folder {
    /// Compares, and makes the renames of each side on the other. Returns the plan for the rest.
    pub(super) async fn rename_and_plan(&mut self, options: &Options) -> Result<(Plan, Waiting)> {
        let mut plan = self.compare(options).await?;
        let pushes = options.direction != Direction::Pull;
        let recreates = options.recreates_directories;
        let mut refused: HashSet<String> = HashSet::new();
        loop {
            let renames = directory_renames(&self.state.tree);
            if !self.adopt_renames(&renames) && !self.follow_renames(&ends(&renames)).await? {
                let tree = &self.state.tree;
                let moves = next_renames(tree, &renames, |it| {
                    pushes && !refused.contains(&it.1) && can_send(tree, it, recreates)
                });
                // This comes first, because a rename also creates the directories above its new path.
                let removes = pushes && moves.is_empty();
                let [gone, new] = gone_and_new(tree, &renames, removes);
                let mut restricted = match (recreates && !pushes) || (new.is_empty() && !removes) {
                    true => Vec::new(),
                    false => self.restricted(gone).await?,
                };
                if recreates {
                    self.warn_of_lost_restrictions(std::mem::take(&mut restricted));
                }
                if new.is_empty() && !restricted.is_empty() {
                    self.keep_directories(std::mem::take(&mut restricted));
                    plan = self.plan();
                }
                if moves.is_empty() || !restricted.is_empty() {
                    let waiting = self.leave_unsent(&mut plan, &renames, restricted, options);
                    return Ok((plan, waiting));
                }
                refused.extend(self.move_directories(moves).await?);
            }
            self.save()?;
            plan = self.compare_again(options).await?;
        }
    }

    /// Records the renames that the node has too, as after a kill. Returns whether there was any.
    fn adopt_renames(&mut self, renames: &[Rename]) -> bool {
        let (tree, zones) = (&self.state.tree, &self.state.revisions);
        let made = next_renames(tree, renames, |(from, to)| {
            tree[to].remote == DIRECTORY
                && tree[to].ino == tree[from].origin
                && zone_of(zones, from) == zone_of(zones, to)
        });
        for (from, to) in &made {
            move_subtree(&mut self.state.tree, from, to, None);
            self.is_dirty = true;
        }
        !made.is_empty()
    }

    /// Forgets that directories were removed, so that only their files go. If one were created again, as
    /// by `git checkout`, it would be open.
    fn keep_directories(&mut self, paths: Vec<String>) {
        for path in paths {
            self.report.warnings.insert(format!(
                "the directory {path} stays without its files, because its access is restricted or \
                 cannot be checked; `nexus rm -r` removes it"
            ));
            self.state.tree.entry(path).or_default().base = None;
        }
        self.is_dirty = true;
    }

    /// Names the restricted directories that `--recreate-directories` lets through.
    fn warn_of_lost_restrictions(&mut self, paths: Vec<String>) {
        for path in paths {
            self.report.warnings.insert(format!(
                "access to the directory {path} is restricted or cannot be checked, and \
                 --recreate-directories lets it be removed or replaced; check who can read its \
                 files in their new place, if they have one"
            ));
        }
    }

    /// Returns the restricted ones of the directories that are gone.
    async fn restricted(&self, mut gone: Vec<String>) -> Result<Vec<String>> {
        gone.retain(|path| !is_in_lost(&self.state.tree, path));
        let answers = stream::iter(gone).map(|path| self.if_restricted(path));
        let answers = answers.buffer_unordered(IN_FLIGHT);
        let found: Vec<Option<String>> = answers.try_collect().await?;
        Ok(found.into_iter().flatten().collect())
    }

    /// Returns the path, unless the node shows that neither it nor its original in a proposal or a run has
    /// a restriction or a denial of its own.
    async fn if_restricted(&self, path: String) -> Result<Option<String>> {
        let is_dry_run = self.disk.is_dry_run();
        let on_node = match is_dry_run {
            true => self.on_node(&self.report.path_before_push(&path)),
            false => self.on_node(&path),
        };
        let request = ask!(GetSharing {
            path: on_node,
            origin: true
        });
        let is_restricted = match self.client.call(request).await {
            // An earlier release does not answer for the original, and shows a run's fork as restricted.
            Ok(it) => {
                it.has_own_restriction()
                    || it.origin_restricted.unwrap_or(it.restricted_at.is_some())
            }
            Err(error) if is_fatal(&error) => return Err(error),
            Err(error) => !is_dry_run || error.kind() != Kind::NotFound,
        };
        Ok(is_restricted.then_some(path))
    }

    /// Decides whether the renames that were not sent wait. If not, the plan moves their files.
    fn leave_unsent(
        &mut self,
        plan: &mut Plan,
        renames: &[Rename],
        restricted: Vec<String>,
        options: &Options,
    ) -> Waiting {
        let tree = &self.state.tree;
        let (lost, others): (Vec<Rename>, Vec<Rename>) = renames
            .iter()
            .cloned()
            .partition(|it| is_in_lost(tree, &it.0));
        let new_paths = others.iter().map(|it| it.1.as_str());
        let stranded: HashSet<&str> = new_paths
            .filter(|it| !options.recreates_directories && is_in_lost(tree, it))
            .collect();
        let outermost = stranded.iter().filter(|it| !stranded.contains(parent(it)));
        let conflicts: Vec<(String, &'static str)> = outermost
            .map(|it| ((*it).to_owned(), STRANDED))
            .chain(restricted.into_iter().map(|it| (it, RESTRICTED)))
            .collect();
        // A pull would create the old directory again, and a later push would take that for a new one.
        if !conflicts.is_empty() || (options.direction == Direction::Pull && !others.is_empty()) {
            let paths = gone_and_new(tree, renames, true);
            let tops = paths.into_iter().flatten().collect();
            return Waiting { tops, conflicts };
        }
        if !lost.is_empty() {
            mark_lost(&mut self.state.tree, lost);
            self.is_dirty = true;
            *plan = self.plan();
        }
        Waiting::default()
    }

    /// Takes what waits out of a plan. All other local directories now stand for their paths.
    pub(super) fn leave_out(&mut self, waiting: &Waiting, plan: &mut Plan) {
        for (path, entry) in &mut self.state.tree {
            if entry.local == DIRECTORY && entry.base_id != entry.local_id && !waiting.covers(path)
            {
                entry.base_id = entry.local_id;
                self.is_dirty |= entry.base == DIRECTORY;
            }
        }
        let mut misses_changes = false;
        plan.steps.retain(|step| {
            let waits = waiting.covers(&step.path)
                || matches!(&step.action, Action::Move(from) if waiting.covers(from));
            misses_changes |= waits && step.side == Side::Folder;
            !waits
        });
        plan.agreed.retain(|path| !waiting.covers(path));
        plan.conflicts.retain(|path, _| !waiting.covers(path));
        plan.conflicts.extend(waiting.conflicts.iter().cloned());
        if misses_changes && waiting.conflicts.is_empty() {
            self.report.warnings.insert(UNPULLED.to_owned());
        }
    }
}
