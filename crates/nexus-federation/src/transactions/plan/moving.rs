//! Plans what a move records, and what it carries between the zones of one tree.
//!
//! Roles are not rows of the transaction. They are stored first, for inode numbers that are reserved in
//! the new zone, so that a restricted directory is never open there.

use std::time::Duration;

use nexus_api::path::{below, join};
use nexus_api::{Rights, StatPath, ask};
use nexus_fs::across_zones::{MAY_RESTART, Move, MoveRecord};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_service_api::helpers::none_if;
use tokio::time::sleep;

use super::{Plan, Source, refusal};
use crate::mounts::names;
use crate::mounts::router::Router;
use crate::site::Site;
use crate::transactions::Destination;
use crate::transport::messages::MoveCall;

/// The maximum number of entries in a directory that is renamed to another zone.
const ENTRIES_MAX: usize = 1_000;
/// The first and the longest pause for a file in use. A mount reports a `close` after it has returned.
const FIRST_PAUSE: Duration = Duration::from_millis(8);
const PAUSE_MAX: Duration = Duration::from_millis(512);

/// The roles of the entries that one step moves.
pub(in crate::transactions) struct Carried {
    /// The old zone and the new one.
    zones: [String; 2],
    /// Each entry's inode in both, and its roles.
    entries: Vec<([u64; 2], Vec<String>)>,
}

impl Carried {
    /// Stores the roles in the new zone, or takes them back.
    #[compile_once]
    pub(in crate::transactions) async fn store(&self, site: &Site, are_given: bool) -> Result<()> {
        let mut roles = Vec::new();
        for ([_, new], held) in &self.entries {
            if !held.is_empty() {
                roles.push((*new, if are_given { held.clone() } else { Vec::new() }));
            }
        }
        self.set(site, roles).await
    }

    /// Carries over the roles that were changed during the move.
    #[compile_once]
    pub(in crate::transactions) async fn finish(&self, site: &Site) -> Result<()> {
        let (old, mut changed) = (
            Vec::from_iter(self.entries.iter().map(|it| it.0[0])),
            Vec::new(),
        );
        for last in site.describe_inodes(&self.zones[0], old).await? {
            let entry = self
                .entries
                .iter()
                .find(|it| it.0[0] == last.stay.ino && it.1 != last.roles);
            changed.extend(entry.map(|it| (it.0[1], last.roles)));
        }
        self.set(site, changed).await
    }

    #[compile_once]
    async fn set(&self, site: &Site, roles: Vec<(u64, Vec<String>)>) -> Result<()> {
        if roles.is_empty() {
            return Ok(());
        }
        site.ask_about_moves(&self.zones[1], MoveCall::SetRoles(roles))
            .await
    }
}

impl Router {
    /// Reads everything below a directory, each directory before its entries.
    #[compile_once]
    pub(super) async fn read_entries(
        &self,
        who: &Context,
        top: &Source,
        plan: &mut Plan,
    ) -> Result<Vec<Source>> {
        let too_many = || {
            refusal(
                "a directory with more than 1000 entries cannot be renamed to another zone; move its \
                 entries in parts",
            )
        };
        let (from, entries) = self
            .whole_tree(who, &top.from, ENTRIES_MAX)
            .await?
            .ok_or_else(too_many)?;
        let mut sources = Vec::new();
        for entry in entries {
            let rest = below(&entry.path, &from).unwrap_or(entry.name());
            let mut source = Source::between(join(&top.from, rest), join(&top.to, rest));
            self.read_source(who, &mut source, super::Way::InTree, plan)
                .await?;
            sources.push(source);
        }
        Ok(sources)
    }

    /// Refuses to move a file away from its locks or its writers. A mount reopens its own files after its
    /// own rename. This error takes the place of a `failure` upon which a client would copy and remove.
    #[compile_once]
    pub(super) async fn check_not_in_use(
        &self,
        who: &Context,
        old: &Destination,
        top: &Source,
        failure: Option<&Error>,
    ) -> Result<()> {
        let mover = match failure.map(Error::kind) {
            _ if who.principal.rights == Rights::ReadOnly => return Ok(()),
            None => who.request_id.as_deref(),
            Some(Kind::Unsupported | Kind::LimitExceeded) => None,
            Some(_) => return Ok(()),
        };
        let Some(stat) = &top.stat else {
            return Ok(());
        };
        self.await_unused(who, (&old.zone, stat.ino), &top.from, mover)
            .await
    }

    /// Fails if something at or below an inode stays in use, other than by the mount with the id `mover`.
    #[compile_once]
    pub(crate) async fn await_unused(
        &self,
        who: &Context,
        inode: (&str, u64),
        top: &str,
        mover: Option<&str>,
    ) -> Result<()> {
        let (site, mut pause) = (self.space.site(), FIRST_PAUSE);
        let path = loop {
            let call = MoveCall::FindInUse(inode.1, mover.map(str::to_owned));
            let found = site.ask_about_moves::<Option<String>>(inode.0, call).await;
            match none_if(Kind::NotFound, found)?.flatten() {
                None => return Ok(()),
                Some(inside) if pause > PAUSE_MAX => {
                    break [top.trim_end_matches('/'), &inside].concat();
                }
                Some(_) => sleep(pause).await,
            }
            pause *= 2;
        };
        let seen = self.call(who, ask!(StatPath { path: path.clone() })).await;
        let message = "a file that is locked or open for writing cannot move to another zone; release \
                       the lock or stop the program that uses the file, and try again";
        let error = Error::conflict(message).with("busy", true);
        Err(if seen.is_ok() {
            error.with("path", path)
        } else {
            error
        })
    }

    /// Adds the records for both halves of each move.
    #[compile_once]
    pub(super) async fn record_moves(
        &self,
        who: &Context,
        ends: [&Destination; 2],
        sources: &mut [Source],
        plan: &mut Plan,
    ) -> Result<()> {
        let (site, [old, new]) = (self.space.site(), ends);
        let in_tree = old.tree() == new.tree();
        // The zones will refuse a key that cannot write.
        if who.principal.rights == Rights::ReadOnly
            || !in_tree && site.node.has_older_member(crate::Feature::Subzones).await
        {
            return Ok(());
        }
        let stats = Vec::from_iter(sources.iter().filter_map(|it| it.stat.clone()));
        let inos = Vec::from_iter(stats.iter().map(|it| it.ino));
        if stats[0].is_dir() {
            site.ask_about_moves::<()>(&old.zone, MoveCall::CheckDirectory(inos.clone()))
                .await?;
        }
        let described = site.describe_inodes(&old.zone, inos).await?;
        if described.len() < stats.len() {
            let message = "a file was removed while it was being moved to another zone; try again";
            return Err(Error::conflict(message).with(MAY_RESTART, true));
        }
        let reserved: Vec<u64> = match in_tree {
            true => {
                site.ask_about_moves(&new.zone, MoveCall::Reserve(stats.len()))
                    .await?
            }
            false => vec![0],
        };
        let mut entries = Vec::new();
        for (((source, stat), it), of) in sources.iter_mut().zip(stats).zip(described).zip(reserved)
        {
            let record = |of, other: &Destination, ino| MoveRecord {
                of,
                zone: other.zone.clone(),
                ino,
                revision: stat.revision.0,
                time: 0,
                first_ino: it.stay.file.0,
                first_created: it.stay.file.1,
                in_tree,
            };
            source.leaves = in_tree.then(|| Move {
                record: record(stat.ino, new, of),
                ..Move::default()
            });
            source.arrives = Some(Move {
                record: record(of, old, stat.ino),
                is_dir: stat.is_dir(),
                target: stat.target.clone(),
                version: stat.version,
                owner: names::actor_in(&new.zone, &it.stay.owner),
                author: names::actor_in(&new.zone, &it.stay.author),
                created: stat.created.0,
                accessed: stat.accessed.0,
                has_roles: in_tree && !it.roles.is_empty(),
            });
            entries.push(([stat.ino, of], it.roles));
        }
        let zones = [old.zone.clone(), new.zone.clone()];
        plan.carried
            .extend(in_tree.then_some(Carried { zones, entries }));
        Ok(())
    }
}
