//! Gives the zones below a directory their parts of its snapshot, and keeps those in step with it.
//!
//! A part has the snapshot's name, so a request at the snapshot crosses a mount unchanged. Parts are made
//! by the system, because a snapshot also covers the directories that its creator cannot see.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use nexus_api::path::is_within;
use nexus_api::{At, NewSnapshot, Right, Snapshot, ZONE_MOUNT};
use nexus_dispatch::crossing::promptly;
use nexus_fs::across_zones::MAY_RESTART;
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_service_api::guest::mount_ended;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::mounts::mapping::rebase;
use crate::mounts::names;
use crate::mounts::router::merging::is_closed;
use crate::mounts::space::{Point, Space};
use crate::records::Target;
use crate::site::Site;
use crate::transport::calls::{Call, encode, not_applied};
use crate::transport::claim::Claim;
use crate::transport::messages::{Covered, PartChange, SnapshotCall};
use crate::transport::sent::{Proto, SentContext};

/// The zones that a snapshot of a directory includes.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Coverage {
    /// A zone that is mounted twice has one entry.
    pub zones: BTreeMap<String, Covered>,
    /// The other mount points that the caller can see.
    pub left_out: Vec<String>,
}

#[compile_once]
impl Site {
    /// Finds the zones below a directory, and thereby opens them. Fails if one of them is down.
    pub(crate) async fn coverage(
        &self,
        who: Option<Context>,
        top: &str,
        cross_mounts: bool,
    ) -> Result<Coverage> {
        let (top, points) = self.below(&Context::system(), top, &At::latest()).await?;
        let mut calls = Vec::new();
        for point in &points {
            calls.push(self.cover_mount(who.clone(), point, cross_mounts));
        }
        let (found, mut whole) = (join_all(calls).await, Coverage::default());
        let own = whole.zones.entry(self.state.name.clone()).or_default();
        own.directories.insert(top);
        for part in found {
            let part = part?;
            whole.left_out.extend(part.left_out);
            for (zone, covered) in part.zones {
                let known = whole.zones.entry(zone).or_default();
                known.directories.extend(covered.directories);
                known.mounts.extend(covered.mounts);
            }
        }
        Ok(whole)
    }

    async fn cover_mount(
        &self,
        mut who: Option<Context>,
        point: &Point,
        cross_mounts: bool,
    ) -> Result<Coverage> {
        if let Some(caller) = &who
            && let Err(error) = self.point(caller, point.mount.ino).await
        {
            if !is_closed(&error) {
                return Err(error);
            }
            who = None;
        }
        let (is_border, is_visible) = (!point.mount.is_subzone(), who.is_some());
        let omitted = Coverage {
            left_out: Vec::from_iter(is_visible.then(|| point.path.clone())),
            ..Coverage::default()
        };
        let zone = match &point.mount.target {
            Target::Zone(zone) if !is_border || cross_mounts && is_visible => zone,
            _ => return Ok(omitted),
        };
        let covering = async {
            let mut guest = None;
            if let Some(who) = who {
                let claim = Claim::within_cluster(&who, point, Right::Change).await?;
                guest = Some((SentContext(who), Box::new(claim)));
            }
            let reference = point.mount.reference.clone();
            let call = SnapshotCall::Cover {
                reference,
                guest,
                is_border,
                cross_mounts,
            };
            self.call::<Coverage>(zone, Call::Snapshot(Box::new(call)))
                .await
        };
        match covering.await {
            Ok(mut found) => {
                found
                    .left_out
                    .retain_mut(|path| rebase(path, "/", &point.path));
                found
                    .zones
                    .entry(self.state.name.clone())
                    .or_default()
                    .mounts
                    .insert(point.mount.ino);
                Ok(found)
            }
            Err(error) if is_border && is_closed(&error) => Ok(omitted),
            Err(error) => {
                let message = "no snapshot was created, because a zone below the directory cannot take \
                     part; see `nexus zones mounts`, and try again";
                let error = Error::new(error.kind(), message).because(error);
                Err(if is_visible {
                    error.with(ZONE_MOUNT, &point.path)
                } else {
                    error
                })
            }
        }
    }

    /// Returns the included mount points of this paused zone. Fails if a split, a move or an undo has added
    /// a subzone since they were chosen.
    async fn confirm_covered(&self, covered: Covered) -> Result<Vec<u64>> {
        let mut others = self.state.subzones();
        others.retain(|it| !covered.mounts.contains(&it.ino));
        for other in others {
            if let Some(path) = self.state.path_of(other.ino).await?
                && covered.directories.iter().any(|top| is_within(&path, top))
            {
                let message = "no snapshot was created, because zones kept being split off or moved below \
                     the directory; try again";
                return Err(Error::conflict(message).with(MAY_RESTART, true));
            }
        }
        Ok(Vec::from_iter(covered.mounts))
    }

    /// Creates a snapshot and its parts at one cut. The snapshot comes first, so that deleting it
    /// removes whatever a crash has left.
    pub(crate) async fn snapshot_zones(
        &self,
        who: &Context,
        path: &str,
        new: NewSnapshot,
        mut coverage: Coverage,
    ) -> Result<Snapshot> {
        let (state, cut) = (&self.state, self.state.random());
        let _busy = state.mark_busy();
        let zones: BTreeSet<String> = coverage.zones.keys().cloned().collect();
        let own = coverage.zones.remove(&state.name).unwrap_or_default();
        let creating = async {
            let busy = self.begin_cut(&cut, &zones).await?;
            let (_hold, files) = (state.cut.take(&cut)?, state.files(who));
            let mounts = self.confirm_covered(own).await?;
            let created = files.create_snapshot_over(path, new, &mounts).await;
            created.map(|whole| (Snapshot::from(whole), busy))
        };
        let (whole, busy) = match creating.await {
            Ok(created) => created,
            Err(error) => {
                self.end_cut(&cut, &zones).await;
                return Err(error);
            }
        };
        let (mut urgent, mut others) = (Vec::new(), Vec::new());
        for (zone, covered) in &coverage.zones {
            let add = SnapshotCall::Add {
                cut: cut.clone(),
                whole: Proto(whole.clone()),
                zone: state.name.clone(),
                covered: covered.clone(),
            };
            let calls = if busy.contains(zone) {
                &mut urgent
            } else {
                &mut others
            };
            calls.push(self.send_to_part(zone.clone(), add));
        }
        let replies = [join_all(urgent).await, join_all(others).await];
        let added: Result<()> = replies.into_iter().flatten().collect();
        let Err(error) = added else { return Ok(whole) };
        let mut calls = Vec::new();
        for zone in coverage.zones.into_keys() {
            let delete = SnapshotCall::Change(Proto(whole.clone()), PartChange::Delete);
            calls.push(self.send_to_part(zone, delete));
        }
        join_all(calls).await;
        let system = state.files(&Context::system());
        Err(
            match system.discard_snapshot(&whole.name, whole.time).await {
                Ok(()) => not_applied(error),
                Err(_) => error
                    .with("incomplete_snapshot", &whole.name)
                    .outcome_unknown(),
            },
        )
    }

    /// Returns whether this zone, or a subzone that answers, has a snapshot of this name.
    pub(crate) async fn is_snapshot_name_taken(&self, name: &str) -> Result<bool> {
        let system = Context::system();
        match self.state.files(&system).snapshot(name).await {
            // A part has no directory, and may have outlived its snapshot.
            Ok(found) if found.directory.0 != 0 => return Ok(true),
            Err(error) if error.kind() != Kind::NotFound => return Err(error),
            _ => {}
        }
        let points = self.below(&system, "/", &At::latest()).await?.1;
        let mut calls = Vec::new();
        for point in &points {
            if let (Target::Zone(zone), true) = (&point.mount.target, point.mount.is_subzone()) {
                let call = Call::Snapshot(Box::new(SnapshotCall::IsNameTaken(name.to_owned())));
                calls.push(promptly(self.call::<bool>(zone, call)));
            }
        }
        let answers = join_all(calls).await;
        Ok(answers.iter().any(|it| matches!(it, Ok(true))))
    }

    /// Returns the zones that have parts of a snapshot, and are still mounted in this one.
    pub(crate) async fn zones_with_parts(&self, name: &str) -> Result<BTreeSet<String>> {
        let files = self.state.files(&Context::system());
        let Some(mounts) = files.snapshot_mounts(name).await? else {
            return Ok(BTreeSet::new());
        };
        // A split gives the subzone a part of every snapshot.
        let (made, mut zones) = (
            files.snapshot(name).await?.revision.0,
            self.state.subzones(),
        );
        zones.retain(|it| it.split.is_some_and(|split| made <= split.revision));
        zones.extend(mounts.iter().filter_map(|(ino, _)| self.state.mount(*ino)));
        Ok(zones.iter().filter_map(|it| it.label()).collect())
    }

    pub(crate) async fn change_parts(
        &self,
        zones: &BTreeSet<String>,
        whole: &Snapshot,
        change: PartChange,
    ) -> Result<()> {
        let mut calls = Vec::new();
        for zone in zones {
            let call = SnapshotCall::Change(Proto(whole.clone()), change);
            calls.push(self.send_to_part(zone.clone(), call));
        }
        join_all(calls).await.into_iter().collect()
    }

    async fn send_to_part(&self, zone: String, call: SnapshotCall) -> Result<()> {
        self.call(&zone, Call::Snapshot(Box::new(call))).await
    }

    pub(crate) async fn execute_snapshot_call(&self, call: SnapshotCall) -> Result<Value> {
        let (state, system) = (&self.state, self.state.files(&Context::system()));
        match call {
            SnapshotCall::Cover {
                reference,
                guest,
                is_border,
                cross_mounts,
            } => {
                let reference = state.references.get(&reference).ok_or_else(mount_ended)?;
                let (top, mut who) = (state.mounted_directory(reference.directory).await?, None);
                if let Some((SentContext(mut guest), claim)) = guest {
                    guest.fences.clear();
                    claim.admit(state, &reference, &mut guest).await?;
                    if is_border {
                        state
                            .files(&guest)
                            .check_snapshot(&top, NewSnapshot::default())
                            .await?;
                    }
                    who = Some(guest);
                }
                let mut found = self.coverage(who, &top, cross_mounts).await?;
                found.left_out.retain_mut(|path| rebase(path, &top, "/"));
                Ok(encode(found))
            }
            SnapshotCall::Add {
                cut,
                whole,
                zone,
                covered,
            } => {
                let hold = state.cut.take(&cut)?;
                let mounts = self.confirm_covered(covered).await?;
                let actor = names::of_actor(&whole.0.actor, |id| names::abroad(&zone, id));
                system
                    .add_snapshot_part(&whole.0, &zone, actor, mounts)
                    .await?;
                // Writers need not wait for the disk.
                drop(hold);
                system.sync().await.map(|_| Value::Null)
            }
            SnapshotCall::IsNameTaken(name) => self.is_snapshot_name_taken(&name).await.map(encode),
            SnapshotCall::Change(Proto(whole), change) => {
                let zones = self.zones_with_parts(&whole.name).await?;
                self.change_parts(&zones, &whole, change).await?;
                match change {
                    PartChange::Probe => {}
                    PartChange::Update => system.update_snapshot_part(&whole).await?,
                    PartChange::Delete => system.discard_snapshot(&whole.name, whole.time).await?,
                }
                Ok(Value::Null)
            }
        }
    }
}
