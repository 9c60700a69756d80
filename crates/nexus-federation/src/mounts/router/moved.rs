//! Follows the records of moves between the zones of one tree. Only the tree's top zone does that,
//! because it has a path for both ends of every move.

use nexus_api::{Changed, Rename, Replace, Stat, StatPath, UndoEffect, UndoKind, UndoReport, ask};
use nexus_dispatch::Caller;
use nexus_fs::across_zones::MoveRecord;
use nexus_kernel::{Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::Router;
use super::merging::is_closed;
use crate::transactions::{Destination, LocateZones};
use crate::transport::messages::MoveCall;

mod blame;
mod restoring;
mod undoing;
mod versions;

/// The maximum number of one file's moves that are followed.
const MOVES_MAX: usize = 1_000;

/// Reports a rename instead of what each zone would do at its end of a move.
fn report_rename(report: &mut UndoReport, from: &str, to: &str) {
    report
        .effects
        .retain(|it| !(it.path == from && it.kind == UndoKind::Remove || it.path == to));
    report.diffs.retain(|it| it.path != from && it.path != to);
    report.effects.push(UndoEffect {
        path: to.to_owned(),
        kind: UndoKind::RenameBack,
        from: Some(from.to_owned()),
    });
    report
        .effects
        .sort_by(|one, other| one.path.cmp(&other.path));
}

impl Router {
    fn follows_moves(&self) -> bool {
        let state = &self.space.site().state;
        !self.space.is_composed() && state.parent().is_none() && !state.subzones().is_empty()
    }

    /// Returns the zone of a path, if files can move between it and this one as in one tree.
    #[compile_once]
    async fn zone_in_tree(&self, who: &Context, path: &str) -> Result<Option<Destination>> {
        if self
            .mount_on(who, path, true)
            .await?
            .is_some_and(|it| !it.0.mount.is_subzone())
        {
            return Ok(None);
        }
        let paths = LocateZones(vec![(path.to_owned(), true)]);
        match self.locate_zones(&Caller::new(who.clone()), paths).await {
            Err(error) if error.kind() == Kind::Unsupported || is_closed(&error) => Ok(None),
            found => Ok(found?.pop().filter(|it| it.tree().is_empty())),
        }
    }

    /// Returns `None` for a path that is missing or hidden.
    #[compile_once]
    async fn entry_at(&self, who: &Context, path: &str, no_follow: bool) -> Result<Option<Stat>> {
        let path = path.to_owned();
        match self.call(who, ask!(StatPath { path, no_follow })).await {
            Err(error) if is_closed(&error) || error.kind() == Kind::WrongType => Ok(None),
            found => found.map(Some),
        }
    }

    /// Returns the zone and the attributes of a file whose moves this router follows.
    #[compile_once]
    async fn file_in_tree(&self, who: &Context, path: &str) -> Result<Option<(String, Stat)>> {
        if self.follows_moves()
            && let Some(at) = self.zone_in_tree(who, path).await?
        {
            return Ok(self
                .entry_at(who, path, false)
                .await?
                .filter(|it| !it.mount)
                .map(|stat| (at.zone, stat)));
        }
        Ok(None)
    }

    #[compile_once]
    async fn move_back(
        &self,
        who: &Context,
        paths: [&str; 2],
        replace: Replace,
    ) -> Result<Changed> {
        let [from, to] = paths.map(str::to_owned);
        self.call(who, ask!(Rename { from, to, replace })).await
    }

    /// Gives a file's roles to the inodes that it has left in other zones. They decide who reads its
    /// earlier versions, and are in force again if a move is undone or redone. The file's own zone does
    /// this, because not every change of roles passes through the top zone.
    #[compile_once]
    pub(super) async fn share_with_origins(&self, path: &str) -> Result<()> {
        let site = self.space.site();
        let state = &site.state;
        if self.space.is_composed()
            || state.is_shared()
            || state.parent().is_none() && state.subzones().is_empty()
        {
            return Ok(());
        }
        // The caller may have given up its own role.
        let system = Context::system();
        if self.mount_on(&system, path, true).await?.is_some() {
            return Ok(());
        }
        let Some(stat) = self.entry_at(&system, path, false).await? else {
            return Ok(());
        };
        let Some(file) = site
            .describe_inodes(&state.name, vec![stat.ino])
            .await?
            .pop()
        else {
            return Ok(());
        };
        let (roles, mut seen) = (file.roles.clone(), Vec::new());
        let mut pending = vec![file];
        while let Some(file) = pending.pop().filter(|_| seen.len() < MOVES_MAX) {
            let (zone, ino) = (file.zone, file.stay.ino);
            if file.stay.ended.is_some() {
                let set = MoveCall::SetRoles(vec![(ino, roles.clone())]);
                site.ask_about_moves::<()>(&zone, set).await?;
            }
            let mirror = MoveCall::MirrorRoles(zone.clone(), ino, roles.clone());
            site.ask_about_moves::<()>(&zone, mirror).await?;
            let mut moves: Vec<MoveRecord> = site
                .ask_about_moves(&zone, MoveCall::Departures(ino))
                .await?;
            moves.extend(file.stay.from);
            seen.push((zone, ino));
            moves.retain(|it| !seen.contains(&(it.zone.clone(), it.ino)));
            let ends = site.other_ends(&moves).await?.into_iter().flatten();
            pending.extend(ends.filter(|it| it.stay.ended.is_some()));
        }
        Ok(())
    }
}
