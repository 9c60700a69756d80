//! Deals with local changes to what the node has renamed, removed or replaced.
//!
//! Roles belong to a directory, and not to its path. Changes therefore follow a rename, unless more people
//! could then read them. For the same reason, they go neither into a directory that is created again nor into
//! a replacement.

use std::collections::{HashMap, HashSet};
use std::fs;

use nexus_api::{GetSharing, Sharing, ask};
use nexus_client::{Kind, Result};

use super::disk::{changed_meanwhile, on_disk};
use super::plan::{Action, Plan, Step};
use super::renamed::Waiting;
use super::state::zone_of;
use super::tree::{
    DIRECTORY, Entry, Item, Side, Tree, ancestors, below, is_in_skipped, move_subtree, name,
    parent, upwards,
};
use super::{Direction, Folder, Options, is_fatal};

const GONE: &str = "the node has removed or moved this directory, so your changes in it are not sent; \
                    move them elsewhere, or add --recreate-directories to create it again, without \
                    its roles and restriction";
const REPLACED: &str = "the node has another directory of this name now, so your changes in it are \
                        not sent; move them elsewhere, or check who has access to the new one and add \
                        --recreate-directories";

/// Takes out the steps for the local changes in lost directories, and reports those as conflicts.
fn hold_back(tree: &Tree, plan: &mut Plan) {
    if plan.steps.is_empty() {
        return;
    }
    let mut lost: HashSet<&str> = HashSet::new();
    for (path, entry) in tree {
        if entry.is_lost() && (entry.local == DIRECTORY || entry.is_replaced()) {
            lost.insert(path);
        }
    }
    if lost.is_empty() {
        return;
    }
    let mut held: HashSet<&str> = HashSet::new();
    plan.steps.retain(|step| {
        let entry = &tree[&step.path];
        if step.side == Side::Folder && (entry.local.is_none() || entry.local == entry.base) {
            return true;
        }
        let outermost = upwards(&step.path).filter_map(|it| lost.get(it)).last();
        held.extend(outermost.copied());
        outermost.is_none()
    });
    plan.conflicts
        .retain(|path, _| !upwards(path).any(|it| held.contains(it)));
    for path in held {
        let is_replaced = tree[path].is_replaced();
        let why = if is_replaced { REPLACED } else { GONE };
        plan.conflicts.insert(path.to_owned(), why);
    }
}

/// Returns whether the folder has something that the node lacks at this path.
fn differs(entry: &Entry) -> bool {
    entry.local.is_some() && entry.local != entry.remote
}

/// Returns whether the node no longer has what the folder and the base have.
fn has_left(entry: &Entry) -> bool {
    (entry.remote.is_none() || entry.is_replaced()) && is_alike(entry.base, entry.local)
}

fn is_alike(a: Option<Item>, b: Option<Item>) -> bool {
    matches!(
        (a, b),
        (Some(Item::Directory), Some(Item::Directory))
            | (Some(Item::File { .. }), Some(Item::File { .. }))
    )
}

impl Folder {
    /// Adapts the tree and its plan to the directories that the node has lost. Returns whether a local
    /// directory still stands for one that was replaced.
    pub(super) fn settle(&mut self, plan: &mut Plan, waiting: &Waiting, options: &Options) -> bool {
        let replaced = self.state.tree.iter().filter(|(_, it)| it.is_replaced());
        let replaced: Vec<String> = replaced.map(|(path, _)| path.clone()).collect();
        let is_changed = !replaced.is_empty();
        let sends_anyway = options.recreates_directories && options.direction != Direction::Pull;
        let mut kept: HashSet<String> = HashSet::new();
        for path in replaced {
            // The base must keep what a waiting rename is recognised by.
            if !waiting.is_empty() || (!self.prepare_replacement(&path) && !sends_anyway) {
                kept.insert(path);
            }
        }
        for (path, entry) in &mut self.state.tree {
            let stays = entry.origin == entry.ino
                || entry.remote.is_none()
                || (entry.base == DIRECTORY && entry.remote != DIRECTORY)
                || kept.contains(path)
                || (differs(entry) && ancestors(path).any(|it| kept.contains(it)));
            if !stays {
                entry.origin = entry.ino;
                self.is_dirty = true;
            }
        }
        if is_changed {
            *plan = self.plan();
        }
        self.leave_out(waiting, plan);
        if !options.recreates_directories {
            hold_back(&self.state.tree, plan);
        }
        !kept.is_empty()
    }

    /// Forgets the local deletions in a replaced directory, because they were meant for the old one.
    /// Returns whether the folder has nothing left that the new one lacks.
    fn prepare_replacement(&mut self, top: &str) -> bool {
        let tree = &mut self.state.tree;
        if is_in_skipped(tree, top) {
            return false;
        }
        let (mut is_in_step, mut comes_back) = (true, false);
        let mut visit = |entry: &mut Entry| {
            is_in_step &= !differs(entry);
            if entry.local.is_none() && entry.base.take().is_some() {
                comes_back |= entry.remote.is_some();
                self.is_dirty = true;
            }
        };
        visit(tree.entry(top.to_owned()).or_default());
        for (_, entry) in tree.range_mut(below(top)) {
            visit(entry);
        }
        if comes_back {
            self.report.warnings.insert(format!(
                "the node has replaced the directory {top}, so your deletions there are not sent"
            ));
        }
        is_in_step
    }

    /// Renames what has local changes and was renamed on the node, except in the directories that the user
    /// has `renamed`. Returns whether there was any.
    pub(super) async fn follow_renames(&mut self, renamed: &HashSet<&str>) -> Result<bool> {
        let mut has_moved = false;
        for (from, to) in self.renamed_on_node() {
            let waits = upwards(&from)
                .chain(upwards(&to))
                .any(|it| renamed.contains(it));
            if waits || !self.can_follow(&from, &to) {
                continue;
            }
            // What does not follow becomes a conflict at the old path.
            if self.gains_readers(&from, &to).await? {
                self.report.warnings.insert(format!(
                    "the node has moved {from} to {to}, where more people may read it, so your changes \
                     do not follow; move them there yourself if that is intended"
                ));
            } else if self.rename_here(&from, &to).is_ok() {
                self.record_rename(from, to);
                has_moved = true;
            }
        }
        Ok(has_moved)
    }

    /// Returns whether a rename on the node has given an entry more readers, or may have.
    async fn gains_readers(&self, from: &str, to: &str) -> Result<bool> {
        if parent(from) == parent(to) {
            return Ok(false);
        }
        let [before, after, own] = [parent(from), parent(to), to].map(|it| self.rules_for(it));
        match futures::future::try_join3(before, after, own).await {
            // The roles above a restricted directory do not apply in it.
            Ok((before, after, own)) => Ok(own.restricted_at.as_ref() != Some(&own.path)
                && !before.new_readers(&after).is_empty()),
            Err(error) if is_fatal(&error) => Err(error),
            Err(_) => Ok(true),
        }
    }

    /// Returns the access rules of a path on the node, or of the nearest directory above it that exists.
    async fn rules_for(&self, mut path: &str) -> Result<Sharing> {
        loop {
            let request = ask!(GetSharing {
                path: self.on_node(path)
            });
            match self.client.call(request).await {
                Err(error) if error.kind() == Kind::NotFound && !path.is_empty() => {
                    path = parent(path);
                }
                rules => return rules,
            }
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
            if let Some(&to) = arrived.get(&(zone_of(zones, from), entry.origin)) {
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
            tree.get(above)
                .is_none_or(|it| it.local.is_none() || (it.local == DIRECTORY && !it.is_replaced()))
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
        move_subtree(tree, &from, &to, Some(Side::Folder));
        let step = Step {
            side: Side::Folder,
            action: Action::Move(from),
            path: to,
        };
        self.report.change(&step, &tree[&step.path]);
        self.is_dirty = true;
    }
}
