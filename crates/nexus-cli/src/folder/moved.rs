//! Deals with local changes to what the node has renamed or removed.
//!
//! Roles belong to a directory, and not to its path. Changes therefore follow a rename, and a directory
//! that is gone is not created again, because the new one could be open to more people.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fs;

use nexus_client::Result;

use super::Folder;
use super::disk::{changed_meanwhile, on_disk};
use super::plan::{Action, Plan, Step};
use super::state::zone_of;
use super::tree::{Entry, Item, Side, Tree, ancestors, below, name, upwards};

const DIRECTORY: Option<Item> = Some(Item::Directory);
const GONE: &str = "the node has removed or moved this directory, so your changes in it are not sent; \
                    move them elsewhere, or add --recreate-directories to create it again, without \
                    its roles and restriction";

/// Takes out the steps that would create a directory again, or put something into it.
pub(super) fn hold_back(tree: &Tree, plan: &mut Plan) {
    let mut gone: HashSet<String> = HashSet::new();
    for step in plan.steps.iter().filter(|step| step.side == Side::Node) {
        let entry = &tree[&step.path];
        if entry.base == DIRECTORY && entry.local == DIRECTORY && entry.remote != DIRECTORY {
            gone.insert(step.path.clone());
        }
    }
    let is_held = |path: &str| upwards(path).any(|it| gone.contains(it));
    plan.steps
        .retain(|step| step.side == Side::Folder || !is_held(&step.path));
    plan.conflicts.retain(|path, _| !is_held(path));
    for path in &gone {
        if !ancestors(path).any(|above| gone.contains(above)) {
            plan.conflicts.insert(path.clone(), GONE);
        }
    }
}

/// Returns whether the node no longer has what the folder and the base have.
fn has_left(entry: &Entry) -> bool {
    entry.remote.is_none() && entry.ino != 0 && is_alike(entry.base, entry.local)
}

fn is_alike(a: Option<Item>, b: Option<Item>) -> bool {
    matches!(
        (a, b),
        (Some(Item::Directory), Some(Item::Directory))
            | (Some(Item::File { .. }), Some(Item::File { .. }))
    )
}

impl Folder {
    /// Returns the inode numbers of the directories that both sides have.
    pub(super) fn directory_inodes(&self) -> BTreeMap<String, u64> {
        let all = self.state.tree.iter();
        all.filter(|(_, entry)| entry.base == DIRECTORY && entry.remote == DIRECTORY)
            .map(|(path, entry)| (path.clone(), entry.ino))
            .collect()
    }

    /// Warns of new files for a directory in whose place the node now has another one.
    pub(super) fn warn_of_replaced(&mut self, before: &BTreeMap<String, u64>) {
        let tree = &self.state.tree;
        let is_new = |it: &Entry| it.local.is_some() && it.local != it.base && it.remote.is_none();
        for (path, ino) in before {
            let now = tree.get(path).filter(|it| it.remote == DIRECTORY);
            if now.is_some_and(|it| it.ino != *ino)
                && tree.range(below(path)).any(|(_, entry)| is_new(entry))
            {
                self.report.warnings.insert(format!(
                    "the node has replaced the directory {path}, and your new files go to the new \
                     one; check who has access to it"
                ));
            }
        }
    }

    /// Renames what has local changes and was renamed on the node. Returns whether there was any.
    pub(super) fn follow_renames(&mut self) -> bool {
        // The fork of a proposal is replaced at times, so its inode numbers prove nothing.
        if !self.state.proposal.is_empty() {
            return false;
        }
        let mut has_moved = false;
        loop {
            let mut goes_on = false;
            for (from, to) in self.renamed_on_node() {
                // If a rename fails, the plan reports a conflict at the old path.
                if self.can_follow(&from, &to) && self.rename_here(&from, &to).is_ok() {
                    self.record_rename(from, to);
                    goes_on = true;
                }
            }
            if !goes_on {
                return has_moved;
            }
            has_moved = true;
        }
    }

    /// Returns old and new paths with the same inode on the node, directories before their contents.
    fn renamed_on_node(&self) -> Vec<(String, String)> {
        let (tree, zones) = (&self.state.tree, &self.state.revisions);
        let mut arrived: HashMap<(&str, u64), &String> = HashMap::new();
        for (path, entry) in tree {
            if entry.base.is_none() && entry.local.is_none() && entry.remote.is_some() {
                arrived.insert((zone_of(zones, path), entry.ino), path);
            }
        }
        let mut pairs = Vec::new();
        for (from, entry) in tree.iter().filter(|(_, entry)| has_left(entry)) {
            if let Some(&to) = arrived.get(&(zone_of(zones, from), entry.ino)) {
                pairs.push((from.clone(), to.clone()));
            }
        }
        pairs
    }

    fn can_follow(&self, from: &str, to: &str) -> bool {
        let tree = &self.state.tree;
        let (old, new) = (&tree[from], &tree[to]);
        let inside = || tree.range(below(from)).map(|(_, entry)| entry);
        let rises = ancestors(to).count() < ancestors(from).count();
        // At the new path, a link could lead out of the folder, and a pattern could miss a secret.
        let must_stay = |entry: &Entry| match entry.local {
            Some(Item::Link(_)) => rises,
            local => matches!(local, Some(Item::Skipped(_))),
        };
        let is_inside = |path: &String| ancestors(path).any(|above| above == from);
        let is_passable = |above: &str| {
            let local = tree.get(above).and_then(|it| it.local);
            local.is_none() || local == DIRECTORY
        };
        has_left(old)
            && new.local.is_none()
            && is_alike(old.local, new.remote)
            && (old.local != old.base || inside().any(|it| it.local != it.base))
            && !inside().any(must_stay)
            && !self.report.ignored.iter().any(is_inside)
            && ancestors(to).all(is_passable)
            && upwards(to).all(|it| self.disk.filesystem.refusal(name(it)).is_none())
    }

    fn rename_here(&mut self, from: &str, to: &str) -> Result<()> {
        if self.disk.is_dry_run() {
            return Ok(());
        }
        let mut above: Vec<&str> = ancestors(to).collect();
        while let Some(path) = above.pop() {
            let entry = self.state.tree.entry(path.to_owned()).or_default();
            if entry.local.is_none() {
                let place = self.disk.change(path)?;
                fs::create_dir(&place).map_err(|error| on_disk(&place, &error))?;
                entry.local = DIRECTORY;
            }
        }
        let (old, new) = (self.disk.change(from)?, self.disk.change(to)?);
        if fs::symlink_metadata(&new).is_ok() {
            return Err(changed_meanwhile(&new));
        }
        fs::rename(&old, &new).map_err(|error| on_disk(&old, &error))
    }

    fn record_rename(&mut self, from: String, to: String) {
        let tree = &mut self.state.tree;
        let inside = tree.range(below(&from)).map(|(path, _)| path.clone());
        let paths: Vec<String> = inside.chain([from.clone()]).collect();
        for path in paths {
            let new = format!("{to}{}", &path[from.len()..]);
            let old = tree.entry(path).or_default();
            let (base, local, ino) = (old.base.take(), old.local, old.ino);
            old.set_unstamped(None);
            let entry = tree.entry(new).or_default();
            entry.base = base;
            entry.set_unstamped(local);
            if entry.remote.is_none() {
                // It may have been renamed once more.
                entry.ino = ino;
            }
        }
        let step = Step {
            side: Side::Folder,
            action: Action::Move(from),
            path: to,
        };
        self.report.change(&step, &tree[&step.path]);
        self.is_dirty = true;
    }
}
