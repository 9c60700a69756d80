//! Forks and merges of directories that contain subzones.
//!
//! Each subzone forks its own root into a hidden **subfork**, which is mounted on the mount point that
//! the fork has inherited. Nothing is copied, and the roles on the originals apply in it, as in any run
//! fork. A subfork is named after the reference of its mount, and is removed with it.

use std::collections::BTreeSet;
use std::sync::Arc;

use nexus_api::crossing::{Outward, Rewriter};
use nexus_api::path::is_within;
use nexus_api::proposal_paths::{self, SUBFORK_MARK};
use nexus_api::run_forks::{SUBFORK, subfork_of, subfork_path};
use nexus_api::{Changed, MakeFork, Merge, MergeReport, ask};
use nexus_fs::{ForkOptions, Ino, MountPoint, RemoveOptions};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::guest::mount_ended;
use nexus_service_api::{Context, Principal, Revocation};
use serde_json::Value;

use crate::mounts::mapping::{Mapping, Side};
use crate::mounts::names;
use crate::mounts::reviewing::{Part, selection_in, subfork_call};
use crate::mounts::space::Point;
use crate::records::{MountRecord, Reference, ReferenceKind};
use crate::site::Site;
use crate::state::Federation;
use crate::transport::calls::{Call, encode};
use crate::transport::messages::{ForkCall, SubforkMerge};
use crate::transport::sent::{Proto, SentContext};

const LOSES_ROLES: &str = "nothing was merged, because the fork removes a path that has roles or a \
    restriction, and may have moved it to another zone, where it would arrive without them; if it was \
    moved, undo that in the fork, merge, and then move the original with `nexus mv`; if it was deleted, \
    delete the original too, and merge again";

impl MountRecord {
    /// Returns whether the mount is the part of a fork that is stored in a subzone.
    pub(crate) fn is_subfork(&self) -> bool {
        self.reference.starts_with(SUBFORK) && self.directory == subfork_path(&self.reference)
    }

    /// Returns whether the mount is a subfork of a proposal.
    pub(crate) fn is_of_proposal(&self) -> bool {
        self.is_subfork() && proposal_paths::contains(&self.directory)
    }

    pub(crate) fn can_be_forked(&self) -> bool {
        self.is_subzone() || self.is_subfork()
    }
}

/// Returns what translates the paths of a mounted zone into paths below `outer`.
pub(super) fn mapping(mount: &MountRecord, outer: &str) -> Arc<dyn Rewriter> {
    Arc::new(Mapping {
        outer: outer.to_owned(),
        inner: mount.directory.clone(),
        side: Side::MountPoint {
            target: mount.label(),
            ino: None,
        },
        _keeps: None,
    })
}

#[compile_once]
impl Federation {
    /// Returns the subzone that a mount is, or that stores it as a subfork.
    pub(crate) fn subzone_behind(&self, mount: &Arc<MountRecord>) -> Option<Arc<MountRecord>> {
        match mount.is_subfork() {
            true => self
                .subzones()
                .into_iter()
                .find(|it| it.target == mount.target),
            false => mount.is_subzone().then(|| Arc::clone(mount)),
        }
    }

    /// Returns whether the caller's role at the location of a fork allows changes in its subfork.
    pub(crate) async fn may_change_subfork(&self, who: &Principal, point: u64) -> Result<bool> {
        // The subzone enforces the key's prefix, which may lie below the mount point.
        let who = Context::new(Arc::new(Principal {
            prefix: None,
            ..who.clone()
        }));
        self.files(&who).may_change_fork(Ino(point)).await
    }

    /// Removes the subfork of a reference, if it has one.
    pub(crate) async fn remove_subfork(&self, reference: &str) -> Result<()> {
        let is_foreign = self
            .references
            .get(reference)
            .is_some_and(|it| !matches!(it.kind, ReferenceKind::Local));
        if is_foreign || !reference.starts_with(SUBFORK) {
            return Ok(());
        }
        self.remove_fork(&subfork_path(reference)).await
    }

    pub(crate) async fn remove_fork(&self, path: &str) -> Result<()> {
        let options = RemoveOptions {
            recursive: true,
            ..RemoveOptions::default()
        };
        match self.files(&Context::system()).remove(path, options).await {
            Err(error) if error.kind() != Kind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}

#[compile_once]
impl Site {
    pub(crate) async fn answer_fork_call(&self, call: ForkCall) -> Result<Value> {
        self.state.check_not_shared()?;
        match call {
            ForkCall::Create { id, origin } => self.make_subfork(&id, &origin).await.map(encode),
            ForkCall::Merge(merge) => self.merge_as_guest(*merge).await.map(Proto).map(encode),
            ForkCall::Review(review) => self.review_as_guest(*review).await.map(Proto).map(encode),
            ForkCall::HasUndone(commit) => {
                let files = self.state.files(&Context::system());
                let is_undone = files.has_undone_merge(commit).await?
                    || self.is_undone_in(self.state.subzones(), commit).await?;
                Ok(encode(is_undone))
            }
            ForkCall::IsUnchanged(id) => self.is_unchanged(&subfork_path(&id)).await.map(encode),
            ForkCall::LastMerges(id) => self.last_merges(&subfork_path(&id)).await.map(encode),
            ForkCall::RolesAbove(id) => self.roles_at_subfork(&id).await.map(encode),
            ForkCall::Whole(id) => {
                let mounts = self.state.mounts.all();
                let point = mounts.values().find(|it| it.reference == id);
                match point {
                    Some(point) => self.whole_fork(Ino(point.ino)).await.map(encode),
                    None => Ok(Value::Null),
                }
            }
        }
    }

    /// Returns the path in the tree of the fork that has an inode, in itself or in a subfork, and whether it
    /// is a run fork.
    pub(crate) async fn whole_fork(&self, ino: Ino) -> Result<Option<(String, bool)>> {
        let (state, files) = (&self.state, self.state.files(&Context::system()));
        let Some((path, is_run)) = files.fork_of_inode(ino).await? else {
            return Ok(None);
        };
        if let Some(reference) = subfork_of(&path).and_then(|id| state.references.get(id))
            && let Some(parent) = &reference.holder
        {
            let call = Call::Fork(ForkCall::Whole(reference.id.clone()));
            return self.try_call(parent, call).await.map(Option::flatten);
        }
        let path = state.shares.placement().in_tree(&path).into_owned();
        Ok(Some((path, is_run)))
    }

    /// Forks a directory of this zone and the subzones in it. After a failure, the fork is removed.
    pub(crate) async fn fork_with_subzones(
        &self,
        who: &Context,
        request: MakeFork,
    ) -> Result<Changed> {
        let (state, files) = (&self.state, self.state.files(who));
        let _busy = state.mark_busy();
        let points = files.mounts_to_fork(&request.from).await?;
        let mut mounts: Vec<_> = points
            .iter()
            .filter_map(|it| state.mount(it.ino.0))
            .collect();
        mounts.retain(|it| it.can_be_forked());
        let options = ForkOptions {
            parents: request.parents,
            durability: request.durability,
        };
        // A proposal reads through the mounts that it cannot fork.
        let is_proposal = proposal_paths::contains(&request.to);
        let inodes = match proposal_paths::ordinary(&request.to) {
            "/" => points.iter().map(|it| it.ino).collect(),
            _ => mounts.iter().map(|it| Ino(it.ino)).collect(),
        };
        let made = files
            .fork_with_mounts(&request.from, &request.to, options, inodes)
            .await?;
        let root = made.stat.as_ref().map(|stat| stat.ino);
        for origin in &mounts {
            if let Err(error) = self.mount_subfork(who, root, origin, is_proposal).await {
                let error = mapping(origin, &request.from).error(error);
                if state.remove_fork(&request.to).await.is_err() {
                    return Err(error.with("incomplete_fork", true).outcome_unknown());
                }
                self.release_removed_mounts().await;
                return Err(error);
            }
        }
        Ok(made.into())
    }

    async fn mount_subfork(
        &self,
        who: &Context,
        fork: Option<Ino>,
        origin: &MountRecord,
        is_proposal: bool,
    ) -> Result<()> {
        let (state, fork) = (&self.state, fork.ok_or_else(mount_ended)?);
        let point = state
            .files(who)
            .inode_in_fork(fork, Ino(origin.ino))
            .await?;
        let mark = if is_proposal { SUBFORK_MARK } else { "" };
        let id = [SUBFORK, mark, &state.random()[mark.len()..]].concat();
        let mount = MountRecord {
            ino: point.ok_or_else(mount_ended)?.0,
            reference: id.clone(),
            directory: subfork_path(&id),
            created_by: who.principal.actor(),
            split: None,
            relaxed_writes: Arc::default(),
            handed_down: Arc::default(),
            ..origin.clone()
        };
        let _in_progress = state.begin(mount.ino);
        state.add_mount(&Context::system(), mount).await?;
        let zone = origin.label().ok_or_else(mount_ended)?;
        let origin = origin.reference.clone();
        self.call(&zone, Call::Fork(ForkCall::Create { id, origin }))
            .await
    }

    async fn make_subfork(&self, id: &str, origin: &str) -> Result<()> {
        let (state, system) = (&self.state, Context::system());
        let origin = state.references.get(origin).ok_or_else(mount_ended)?;
        let (from, to) = (
            state.mounted_directory(origin.directory).await?,
            subfork_path(id),
        );
        let made = self
            .fork_with_subzones(&system, ask!(MakeFork { from, to }))
            .await?;
        let reference = Reference {
            id: id.to_owned(),
            directory: made.stat.ok_or_else(mount_ended)?.ino,
            revocation: Revocation::default(),
            ..Reference::clone(&origin)
        };
        state
            .references
            .put(&system, id, || Ok(reference))
            .await
            .map(drop)
    }

    /// Refuses a fork whose last merge preceded a split and was undone in the new zone. This zone would not
    /// know that those changes are to be merged again.
    pub(crate) async fn check_last_merge(&self, who: &Context, request: &Merge) -> Result<()> {
        let (files, mut subzones) = (self.state.files(who), self.state.subzones());
        if subzones.is_empty() {
            return Ok(());
        }
        let (commit, points) = match files.last_merge(&request.fork, request.into.clone()).await {
            Ok(Some(last)) => last,
            Err(error) if error.kind() == Kind::Unavailable => return Err(error),
            // The merge itself reports a bad request, or passes it on to another zone.
            _ => return Ok(()),
        };
        subzones.retain(|it| points.contains(&it.ino));
        match self.is_undone_in(subzones, commit).await? {
            true => Err(Error::conflict(
                "the fork's last merge was undone in a directory that has since become a zone, and cannot \
                 be repeated there, so nothing was merged; undo that undo, or copy the files with `nexus cp`",
            )),
            false => Ok(()),
        }
    }

    async fn is_undone_in(&self, subzones: Vec<Arc<MountRecord>>, commit: u64) -> Result<bool> {
        for mount in subzones {
            let call = Call::Fork(ForkCall::HasUndone(commit));
            if mount.split.as_ref().is_some_and(|it| commit <= it.revision)
                && let Some(zone) = mount.label()
                && self.try_call::<bool>(&zone, call).await? == Some(true)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Merges a fork and its subforks, unless a dry run finds a conflict in any of their zones. With
    /// `is_private`, the caller has reviewed a fork that they cannot open.
    pub(crate) async fn merge_with_subzones(
        &self,
        who: &Context,
        mut request: Merge,
        is_private: bool,
    ) -> Result<MergeReport> {
        let system = self.state.files(&Context::system());
        if system.mounts_to_fork(&request.fork).await?.is_empty() {
            let files = self.state.files(who);
            let report = files.merge_without_mounts(&request, is_private).await?;
            return Ok(report.into());
        }
        if !who.fences.is_empty() {
            return Err(Error::unsupported(
                "a lock fences only changes in its own zone, and this fork has files in several; merge \
                 without the fence",
            ));
        }
        Box::pin(self.add_digests(who, &mut request, is_private)).await?;
        let report = self
            .merge_each_zone(who, dry(&request), false, is_private)
            .await?;
        if request.dry_run || report.conflicts.iter().any(|it| !it.resolved) {
            return Ok(report);
        }
        if may_contain_move(&report) {
            self.merge_each_zone(who, dry(&request), true, is_private)
                .await?;
        }
        self.merge_each_zone(who, request, false, is_private).await
    }

    /// Merges the subforks first, because the fork may move their targets. With `keeps_roles`, a dry run
    /// fails if it would remove an entry that has roles.
    async fn merge_each_zone(
        &self,
        who: &Context,
        mut request: Merge,
        keeps_roles: bool,
        is_private: bool,
    ) -> Result<MergeReport> {
        let subforks = self.subforks_to_merge(who, &request, is_private).await?;
        let moves = match request.only.is_some() && !subforks.is_empty() {
            true => self.moves_of(who, &request, &subforks, is_private).await?,
            false => Vec::new(),
        };
        let mut parts: Vec<MergeReport> = Vec::new();
        for part in &subforks {
            let mut there = part.take_request(&mut request);
            there.only = selection_in(part, &moves, &mut request.only)?;
            let merged = self
                .merge_subfork(who, part, there, keeps_roles, is_private)
                .await;
            let merged = merged.map_err(|error| failed_after(&parts, error))?;
            parts.push(merged);
        }
        let files = self.state.files(who);
        let merged = files.merge_without_mounts(&request, is_private).await;
        let mut report: MergeReport = merged.map_err(|error| failed_after(&parts, error))?.into();
        if !(request.dry_run || report.applied) {
            let error =
                Error::conflict("another writer caused a conflict during the merge; try again");
            return Err(failed_after(&parts, error));
        }
        if keeps_roles {
            self.check_keeps_roles(&report).await?;
        }
        for part in parts {
            report.changes.extend(part.changes);
            report.conflicts.extend(part.conflicts);
            report.backups.extend(part.backups);
            report.copied_links.extend(part.copied_links);
            report.new_readers.extend(part.new_readers);
        }
        report.changes.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(report)
    }

    /// Refuses a planned merge in this zone if the fork has removed an entry that has roles in the target.
    async fn check_keeps_roles(&self, plan: &MergeReport) -> Result<()> {
        let (state, removed) = (&self.state, removed_paths(plan));
        if removed.is_empty() {
            return Ok(());
        }
        let (files, mut seen) = (state.files(&Context::system()), BTreeSet::new());
        let fork = files.stat(&plan.fork, nexus_fs::At::Latest).await?.ino;
        let top = files.stat(&plan.into, nexus_fs::At::Latest).await?.ino;
        for path in removed {
            let entry = files.lstat(&path, nexus_fs::At::Latest).await?.ino;
            let way = state.zone.places().way_to(entry.0).await?;
            let mut chain = way.unwrap_or_default().1;
            // A removed directory is not in the plan if the target has changed something in it.
            while let Some(ino) = chain.pop() {
                if ino == top.0 || !seen.insert(ino) {
                    break;
                }
                if self.loses_roles(fork, Ino(ino)).await? {
                    return Err(Error::conflict(LOSES_ROLES).with("path", path));
                }
            }
        }
        Ok(())
    }

    /// Returns whether an inode of a merge's target has roles, and is missing from the fork.
    async fn loses_roles(&self, fork: Ino, ino: Ino) -> Result<bool> {
        let (state, files) = (&self.state, self.state.files(&Context::system()));
        // The target may be a fork too.
        let mut inodes = vec![ino];
        inodes.extend(files.inode_in_origin(ino).await?);
        let mut has_roles = false;
        for inode in inodes {
            if let Some(copy) = files.inode_in_fork(fork, inode).await?
                && state.path_of(copy.0).await?.is_some()
            {
                return Ok(false);
            }
            let roles = state
                .shares
                .roles_to_carry(inode.0, &|id| names::abroad(&state.name, id))
                .await?;
            has_roles |= !roles.is_empty();
        }
        Ok(has_roles)
    }

    pub(crate) async fn merge_here(&self, who: &Context, request: &Merge) -> Result<MergeReport> {
        let files = self.state.files(who);
        files
            .merge_without_mounts(request, false)
            .await
            .map(Into::into)
    }

    /// Returns each subfork of a fork, and the mount point that it is merged into.
    pub(super) async fn subforks_to_merge(
        &self,
        who: &Context,
        request: &Merge,
        is_private: bool,
    ) -> Result<Vec<Part>> {
        let system = Context::system();
        let who = if is_private { &system } else { who };
        let (state, files) = (&self.state, self.state.files(who));
        let (points, mut pairs) = (files.mounts_to_fork(&request.fork).await?, Vec::new());
        if points.is_empty() {
            return Ok(pairs);
        }
        let mut probe = dry(request);
        (probe.resolutions, probe.reviewed, probe.only) = (Vec::new(), None, None);
        let sides = self.merge_here(who, &probe).await?;
        let mut targets = files.mounts_to_fork(&sides.into).await?;
        targets.retain(|it| !is_within(&it.path, &sides.fork));
        let into = files.stat(&sides.into, nexus_fs::At::Latest).await?.ino;
        for point in points {
            let origin = files.inode_in_origin(point.ino).await?.unwrap_or(point.ino);
            let sibling = files.inode_in_fork(into, origin).await?;
            let is_target = |it: &&MountPoint| it.ino == origin || Some(it.ino) == sibling;
            let pair = targets.iter().find(is_target).and_then(|target| {
                let target = Point {
                    path: target.path.clone(),
                    mount: state.mount(target.ino.0)?,
                    site: Arc::new(self.clone()),
                };
                let subfork = state.mount(point.ino.0)?;
                Some(Part { subfork, target })
            });
            pairs.push(pair.ok_or_else(|| {
                Error::conflict(
                    "the fork contains a zone that is not mounted in the target, so nothing was \
                     merged; see `nexus zones mounts`, and copy the changed files",
                )
            })?);
        }
        Ok(pairs)
    }

    async fn merge_subfork(
        &self,
        who: &Context,
        part: &Part,
        request: Merge,
        keeps_roles: bool,
        is_private: bool,
    ) -> Result<MergeReport> {
        let (mut merge, refusal) = subfork_call(who, part, request, is_private).await?;
        merge.keeps_roles = keeps_roles;
        merge.request.0.dry_run |= refusal.is_some();
        let zone = part.subfork.label().ok_or_else(mount_ended)?;
        let merged = self
            .call::<Proto<MergeReport>>(&zone, Call::Fork(ForkCall::Merge(merge)))
            .await;
        let mapping = mapping(&part.target.mount, &part.target.path);
        match (merged, refusal) {
            (Ok(Proto(report)), Some(_)) if is_empty(&report) => Ok(report),
            (_, Some(refusal)) => Err(refusal),
            (merged, None) => {
                let Proto(mut report) = merged.map_err(|error| mapping.error(error))?;
                report.outward(&mapping)?;
                Ok(report)
            }
        }
    }

    /// Admits the guest of a call to a subfork and its target together, and returns it with its request.
    pub(super) async fn admit_to_both<R>(&self, call: SubforkMerge<R>) -> Result<(Context, R)> {
        let (SentContext(mut who), Proto(request)) = (call.who, call.request);
        let into = self
            .state
            .references
            .get(&call.into)
            .ok_or_else(mount_ended)?;
        let both = Reference {
            id: format!("{}+{}", call.fork, call.into),
            directory: Ino::ROOT.0,
            ..Reference::clone(&into)
        };
        call.claim.admit(&self.state, &both, &mut who).await?;
        Ok((who, request))
    }

    async fn merge_as_guest(&self, merge: SubforkMerge<Merge>) -> Result<MergeReport> {
        let (keeps_roles, is_private) = (merge.keeps_roles, merge.is_private);
        let (who, mut request) = self.admit_to_both(merge).await?;
        // A later `sync` would not know of this commit.
        request.durability = nexus_kernel::Durability::Sync;
        self.check_last_merge(&who, &request).await?;
        match self
            .merge_each_zone(&who, request.clone(), keeps_roles, is_private)
            .await
        {
            // The caller needs no role in a subzone in which the fork changes nothing.
            Err(error) if matches!(error.kind(), Kind::PermissionDenied | Kind::NotFound) => {
                match self
                    .merge_each_zone(&Context::system(), dry(&request), false, false)
                    .await
                {
                    Ok(it) if is_empty(&it) => Ok(it),
                    _ => Err(error),
                }
            }
            merged => merged,
        }
    }
}

fn is_empty(report: &MergeReport) -> bool {
    report.changes.is_empty() && report.conflicts.is_empty() && report.backups.is_empty()
}

/// Adds to the error of one zone that others have already committed their parts of the merge, if any has.
fn failed_after(parts: &[MergeReport], error: Error) -> Error {
    if !parts.iter().any(|it| it.applied && !is_empty(it)) {
        return error;
    }
    let hint = "this concerns one zone, and others have been merged; merge again for the rest";
    error.with("hint", hint).outcome_unknown()
}

/// Returns the paths of the target that the fork has removed, even if a conflict keeps them.
fn removed_paths(plan: &MergeReport) -> Vec<String> {
    let removed = plan.changes.iter().filter(|it| it.kind == "removed");
    let kept = plan.conflicts.iter().filter(|it| it.kind == "changed");
    let paths = removed.map(|it| it.path.clone());
    paths.chain(kept.map(|it| it.path.clone())).collect()
}

/// Returns whether a merge both removes and writes. A move between the zones of a fork is a copy and a
/// removal, often made by a client, and nothing records that the two belong together.
fn may_contain_move(plan: &MergeReport) -> bool {
    let mut kinds = plan.changes.iter().map(|it| it.kind.as_str());
    kinds.any(|it| matches!(it, "added" | "taken" | "merged" | "marked"))
        && !removed_paths(plan).is_empty()
}

fn dry(request: &Merge) -> Merge {
    let mut request = request.clone();
    request.dry_run = true;
    request
}
