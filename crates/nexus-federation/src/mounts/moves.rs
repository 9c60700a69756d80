//! What each zone answers about the files that move between zones. The asking zone checks the caller's
//! rights with ordinary requests. Paths are those of the whole tree, and names are qualified.

use std::collections::BTreeMap;

use nexus_api::ZONE_MOUNT;
use nexus_api::path::join;
use nexus_fs::across_zones::{MoveRecord, Stay};
use nexus_fs::{At, Ino};
use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::mounts::mapping::rebase;
use crate::mounts::names;
use crate::site::Site;
use crate::transport::calls::{Call, decode, encode};
use crate::transport::messages::MoveCall;
use crate::transport::sent::Proto;

/// An inode of some zone.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Described {
    pub zone: String,
    /// The path of the zone's root directory.
    pub top: String,
    pub stay: Stay,
    pub roles: Vec<String>,
}

impl Site {
    pub(crate) async fn ask_about_moves<T: DeserializeOwned>(
        &self,
        zone: &str,
        call: MoveCall,
    ) -> Result<T> {
        match zone == self.state.name {
            true => decode(self.answer_move_call(call).await?),
            false => self.call(zone, Call::Move(call)).await,
        }
    }

    fn top_in_tree(&self) -> String {
        self.state
            .parent()
            .map_or_else(|| "/".to_owned(), |it| it.full_path)
    }

    fn qualify(&self, actor: &mut String) {
        *actor = names::of_actor(actor, |id| names::abroad(&self.state.name, id));
    }
}

impl Site {
    /// Describes those of a zone's inodes that it still knows.
    #[compile_once]
    pub(crate) async fn describe_inodes(
        &self,
        zone: &str,
        inos: Vec<u64>,
    ) -> Result<Vec<Described>> {
        if inos.is_empty() {
            return Ok(Vec::new());
        }
        self.ask_about_moves(zone, MoveCall::Describe(inos)).await
    }

    /// Describes the inode at the other end of a move, unless its zone or its history is gone.
    #[compile_once]
    pub(crate) async fn other_end(&self, record: &MoveRecord) -> Result<Option<Described>> {
        Ok(self
            .other_ends(std::slice::from_ref(record))
            .await?
            .pop()
            .flatten())
    }

    /// Returns the [other end](Self::other_end) of each move, with one call to each zone.
    #[compile_once]
    pub(crate) async fn other_ends(
        &self,
        records: &[MoveRecord],
    ) -> Result<Vec<Option<Described>>> {
        let (mut wanted, mut found) = (BTreeMap::<String, Vec<u64>>::new(), BTreeMap::new());
        for record in records {
            wanted
                .entry(record.zone.clone())
                .or_default()
                .push(record.ino);
        }
        for (zone, inos) in wanted {
            if self.has_zone(&zone).await? {
                for end in self.describe_inodes(&zone, inos).await? {
                    found.insert((zone.clone(), end.stay.ino, end.stay.file), end);
                }
            }
        }
        let end_of = |it: &MoveRecord| found.get(&(it.zone.clone(), it.ino, it.file())).cloned();
        Ok(records.iter().map(end_of).collect())
    }

    #[compile_once]
    pub(crate) async fn answer_move_call(&self, call: MoveCall) -> Result<Value> {
        let (state, files) = (&self.state, self.state.files(&Context::system()));
        // Any site of a shared zone could forge the call.
        state.check_not_shared()?;
        match call {
            MoveCall::Describe(inos) => self.describe_own(inos).await.map(encode),
            MoveCall::CheckDirectory(inos) => {
                let references = state.references.all();
                if references.values().any(|it| inos.contains(&it.directory)) {
                    let message = "a directory that is mounted elsewhere cannot be renamed to another \
                                   zone; unmount it first";
                    return Err(Error::unsupported(message).with(ZONE_MOUNT, true));
                }
                files.check_may_leave(inos[0]).await.map(encode)
            }
            MoveCall::FindInUse(top, id) => self.find_in_use(top, id).await.map(encode),
            MoveCall::HasBarriers(path) => self.has_barriers(&path).await.map(encode),
            MoveCall::RolesInFork(at, follows) => {
                self.roles_in_fork(&at, follows).await.map(encode)
            }
            MoveCall::Reserve(count) => {
                let mut inos = Vec::new();
                for _ in 0..count {
                    inos.push(files.reserve_for_move().await?);
                }
                Ok(encode(inos))
            }
            MoveCall::SetRoles(inodes) => {
                for (ino, roles) in inodes {
                    state
                        .shares
                        .set_carried_roles(ino, &state.name, &roles)
                        .await?;
                }
                Ok(Value::Null)
            }
            MoveCall::MirrorRoles(from, ino, roles) => {
                self.mirror_roles(&from, ino, &roles).await.map(encode)
            }
            MoveCall::Changed(operations) => {
                let operations = Vec::from_iter(operations.into_iter().map(Revision));
                files.changed_across_zones(&operations).await.map(encode)
            }
            MoveCall::EndOf(revision) => files.end_of_revision(revision).await.map(encode),
            MoveCall::PathAt(ino, time) => files.path_at_time(ino, time).await.map(encode),
            MoveCall::Departures(ino) => files.departures_of(ino).await.map(encode),
            MoveCall::Since(path, time) => self
                .describe_own(files.moved_since(&path, time).await?)
                .await
                .map(encode),
            MoveCall::Versions {
                ino,
                at,
                below,
                limit,
            } => {
                let (mut saves, origin) = files
                    .earlier_versions(ino, Revision(at), below, limit)
                    .await?;
                let top = self.top_in_tree();
                for save in &mut saves {
                    self.qualify(&mut save.author);
                    save.merged_by.iter_mut().for_each(|it| self.qualify(it));
                    if let Some(path) = &mut save.path {
                        rebase(path, "/", &top);
                    }
                }
                Ok(encode((Proto(saves), origin)))
            }
        }
    }

    /// Returns the subzones at or below an inode, each with the path of its mount point.
    #[compile_once]
    async fn subzones_in(&self, top: u64) -> Result<Vec<(String, String)>> {
        let mut found = Vec::new();
        for mount in self.state.subzones() {
            let way = self.state.zone.places().way_to(mount.ino).await?;
            let path = way.filter(|it| it.1.contains(&top)).map(|it| it.0);
            found.extend(mount.label().zip(path));
        }
        Ok(found)
    }

    /// Looks into subzones too, because a client moves those by copying and removing their files.
    #[compile_once]
    async fn find_in_use(&self, top: u64, mover: Option<String>) -> Result<Option<String>> {
        for (zone, point) in self.subzones_in(top).await? {
            let call = Call::Move(MoveCall::FindInUse(Ino::ROOT.0, mover.clone()));
            if let Some(inside) = self.call::<Option<String>>(&zone, call).await? {
                let mut path = join(&point, inside.trim_start_matches('/'));
                rebase(&mut path, &self.state.mounted_directory(top).await?, "/");
                return Ok(Some(path));
            }
        }
        let files = self.state.files(&Context::system());
        files.find_in_use(top, mover.as_deref()).await
    }

    #[compile_once]
    async fn has_barriers(&self, path: &str) -> Result<bool> {
        let (state, files) = (&self.state, self.state.files(&Context::system()));
        let top = files.lstat(path, At::Latest).await?.ino.0;
        for (zone, _) in self.subzones_in(top).await? {
            let call = Call::Move(MoveCall::HasBarriers("/".to_owned()));
            if self.call::<bool>(&zone, call).await? {
                return Ok(true);
            }
        }
        state.shares.has_barriers(top).await
    }

    /// Passes an inode's roles along the splits that copied its history, away from the zone `from`.
    #[compile_once]
    async fn mirror_roles(&self, from: &str, ino: u64, roles: &[String]) -> Result<()> {
        let (state, files) = (&self.state, self.state.files(&Context::system()));
        let mut zones = Vec::from_iter(state.parent().map(|it| (it.zone, 0)));
        for mount in state.subzones() {
            zones.extend(mount.label().zip(mount.split.map(|it| it.former)));
        }
        if from != state.name {
            let Some(top) = zones.iter().find(|it| it.0 == from).map(|it| it.1) else {
                return Ok(());
            };
            if !files.is_left_behind(ino, top).await? {
                return Ok(());
            }
            match state
                .shares
                .set_carried_roles(ino, &state.name, roles)
                .await
            {
                // The file is open to everyone, in a way that this zone cannot write.
                Err(error) if error.kind() == Kind::Unsupported => {}
                set => set?,
            }
        }
        let tops = files.subzones_with_past(ino).await?;
        for (zone, top) in zones {
            if zone != from && (top == 0 || tops.contains(&top)) {
                let call = MoveCall::MirrorRoles(state.name.clone(), ino, roles.to_vec());
                self.call::<()>(&zone, Call::Move(call)).await?;
            }
        }
        Ok(())
    }

    #[compile_once]
    async fn describe_own(&self, inos: Vec<u64>) -> Result<Vec<Described>> {
        let (state, mut described) = (&self.state, Vec::new());
        let files = state.files(&Context::system());
        for ino in inos {
            let Some(mut stay) = files.stay_of(ino).await? else {
                continue;
            };
            let (zone, top) = (state.name.clone(), self.top_in_tree());
            rebase(&mut stay.path, "/", &top);
            self.qualify(&mut stay.owner);
            self.qualify(&mut stay.author);
            let roles = state
                .shares
                .roles_to_carry(ino, &|id| names::abroad(&zone, id))
                .await?;
            described.push(Described {
                zone,
                top,
                stay,
                roles,
            });
        }
        Ok(described)
    }
}
