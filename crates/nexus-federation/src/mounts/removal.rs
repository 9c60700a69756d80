//! Lets the mount point of a subzone be removed like a directory.
//!
//! The commit asks the subzone first, and then removes only the mount point. The mount's row and the
//! subzone's files stay, so an undo or a restore that brings the mount point back brings back everything.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use async_trait::async_trait;
use futures::TryStreamExt;
use nexus_api::run_forks::{SUBFORK, subfork_path};
use nexus_api::{Merge, Right, ask};
use nexus_dispatch::crossing::promptly;
use nexus_fs::{At, Authors, Ino, ListOptions, LogQuery, MountedFiles, ProgressEdits};
use nexus_kernel::{Durability, Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_service_api::guest::mount_ended;

use crate::mounts::mapping::rebase;
use crate::mounts::names;
use crate::mounts::rules::Inheritance;
use crate::mounts::space::{Point, Space};
use crate::records::Reference;
use crate::site::{Site, WeakSite};
use crate::state::Federation;
use crate::transport::calls::Call;
use crate::transport::claim::Claim;
use crate::transport::messages::RemovalCall;
use crate::transport::sent::SentContext;

/// The [`MountedFiles`] of a zone.
struct Subzones(WeakSite);

impl Subzones {
    async fn point(&self, ino: u64) -> Result<Point> {
        let site =
            (self.0)().ok_or_else(|| Error::unavailable("the zone is closing; try again"))?;
        site.point(&Context::system(), ino).await
    }
}

#[async_trait]
impl MountedFiles for Subzones {
    async fn is_empty(&self, point: u64) -> Result<bool> {
        self.point(point).await?.has_no_files().await
    }

    async fn permit_removal(&self, who: &Context, point: u64) -> Result<()> {
        let point = self.point(point).await?;
        let claim = Claim::within_cluster(who, &point, Right::Change).await?;
        let call = RemovalCall::Permit(SentContext(who.clone()), Box::new(claim));
        point.ask_about_removal(call).await.map(drop)
    }

    async fn has_work(&self, point: u64, except: &Authors) -> Result<bool> {
        let point = self.point(point).await?;
        let mut actors = except.actors.clone();
        for actor in &mut actors {
            *actor = names::of_actor(actor, |id| names::abroad(&point.site.state.name, id));
        }
        let call = RemovalCall::HasWork(except.session.clone(), actors);
        point.ask_about_removal(call).await
    }
}

#[compile_once]
impl Point {
    async fn ask_about_removal(&self, call: RemovalCall) -> Result<bool> {
        let zone = self.mount.label().ok_or_else(mount_ended)?;
        let call = Call::Removal(self.mount.reference.clone(), call);
        let answer = self.site.call::<bool>(&zone, call).await;
        answer.map_err(|mut error| {
            for (_, path) in error.context_mut().filter(|(name, _)| *name == "path") {
                rebase(path, "/", &self.path);
            }
            error
        })
    }

    pub(crate) async fn has_no_files(&self) -> Result<bool> {
        self.ask_about_removal(RemovalCall::IsEmpty).await
    }

    /// Returns whether this is the mount point of a subzone, and is no longer in the tree.
    pub(crate) async fn is_removed(&self) -> Result<bool> {
        Ok(self.mount.is_subzone() && self.site.state.path_of(self.mount.ino).await?.is_none())
    }
}

#[compile_once]
impl Federation {
    /// Returns the path and the chain of a mount point. A removed one keeps its last place, as long as
    /// the history has it.
    pub(crate) async fn last_way_to(&self, point: u64) -> Result<Option<(String, Vec<u64>)>> {
        match self.zone.places().way_to(point).await? {
            None => self.files(&Context::system()).last_way_to(Ino(point)).await,
            way => Ok(way),
        }
    }
}

#[compile_once]
impl Site {
    pub(crate) fn connect_mounted_files(&self) {
        let points = self.state.zone.mount_points();
        points.connect(|| Box::new(Subzones(self.node.downgrade())));
    }

    /// Returns the removed mount points of subzones that the caller could see, with their last paths.
    pub(crate) async fn removed_points(&self, who: &Context) -> Result<Vec<Point>> {
        let (files, mut points) = (self.state.files(who), Vec::new());
        for mount in self.state.subzones() {
            if self.state.path_of(mount.ino).await?.is_none()
                && let Some((path, _)) = files.last_way_to(Ino(mount.ino)).await?
            {
                let site = Arc::new(self.clone());
                points.push(Point { path, mount, site });
            }
        }
        Ok(points)
    }

    /// Returns whether this is a subzone whose mount point was removed. If so, `unmounts` makes that final.
    pub(crate) async fn is_removed(&self, unmounts: bool) -> Result<bool> {
        let Some(parent) = self.state.parent().filter(|_| !self.state.is_shared()) else {
            return Ok(false);
        };
        let call = Call::Removal(parent.reference, RemovalCall::IsRemoved { unmounts });
        Ok(self.try_call(&parent.zone, call).await? == Some(true))
    }

    /// Fails a change that has arrived after this subzone was found empty, and was removed with it.
    pub(crate) async fn check_not_removed(&self) -> Result<()> {
        let known = &self.state.inheritance;
        let count = known.found_empty.load(SeqCst);
        if count > known.survived.load(SeqCst) {
            if promptly(self.is_removed(false)).await? {
                let message = "the directory was removed during this change, and took the change with \
                               it; undo the removal, or create the directory and repeat the change";
                return Err(Error::not_found(message).with("path", "/"));
            }
            known.survived.fetch_max(count, SeqCst);
        }
        Ok(())
    }

    pub(crate) async fn answer_removal_call(&self, id: String, call: RemovalCall) -> Result<bool> {
        self.state.check_not_shared()?;
        let reference = self.state.references.get(&id).ok_or_else(mount_ended);
        match call {
            RemovalCall::IsRemoved { unmounts } => self.has_removed(&id, unmounts).await,
            RemovalCall::IsEmpty if !self.has_only_subforks().await? => Ok(false),
            RemovalCall::IsEmpty => {
                // A change that the second look misses sees the count.
                self.count_found_empty().await?;
                self.has_only_subforks().await
            }
            RemovalCall::Permit(who, claim) => {
                let reference = reference?;
                self.permit_removal(who.0, *claim, &reference).await?;
                Ok(true)
            }
            RemovalCall::HasWork(session, actors) => {
                self.has_work(subfork_path(&id), Authors { session, actors })
                    .await
            }
        }
    }

    async fn count_found_empty(&self) -> Result<()> {
        let (count, journal) = (
            &self.state.inheritance.found_empty,
            self.state.zone.journal(),
        );
        if count.load(SeqCst) == 0 {
            let mut edits = ProgressEdits::default();
            edits.put(Inheritance::FOUND_EMPTY, "true".into());
            journal.commit(edits, Durability::Sync).await?;
        }
        count.fetch_add(1, SeqCst);
        Ok(())
    }

    async fn has_removed(&self, reference: &str, unmounts: bool) -> Result<bool> {
        let Some(mount) = self.state.mount_with(reference) else {
            return Ok(false);
        };
        self.state.zone.mount_points().await_removals().await;
        let is_removed =
            !self.state.is_in_progress(mount.ino) && self.state.path_of(mount.ino).await?.is_none();
        // The forks of the directory still need the rules that come through its mount.
        let is_forked = self
            .state
            .mounts
            .all()
            .values()
            .any(|it| it.is_subfork() && it.target == mount.target);
        if is_removed && unmounts && !is_forked {
            self.end_mount(&Context::system(), &mount).await?;
        }
        Ok(is_removed)
    }

    async fn has_only_subforks(&self) -> Result<bool> {
        let subforks = Vec::from_iter(
            self.state
                .references
                .all()
                .keys()
                .map(|id| subfork_path(id)),
        );
        let options = ListOptions {
            limit: subforks.len() + 1,
            ..ListOptions::default()
        };
        let page = self
            .state
            .files(&Context::system())
            .list("/", options)
            .await?;
        Ok(page.next.is_none() && page.entries.iter().all(|it| subforks.contains(&it.path)))
    }

    async fn permit_removal(&self, mut who: Context, claim: Claim, own: &Reference) -> Result<()> {
        claim.admit(&self.state, own, &mut who).await?;
        self.state.files(&who).permit_removal_of_zone().await?;
        let references = self.state.references.all();
        if references
            .keys()
            .all(|id| *id == own.id || id.starts_with(SUBFORK))
        {
            return Ok(());
        }
        Err(Error::conflict(format!(
            "the directory is also mounted or shared elsewhere, where its files would stay; end that \
             first, see `nexus --zone {} zones shares`",
            self.state.name
        ))
        .with("path", "/"))
    }

    async fn has_work(&self, fork: String, except: Authors) -> Result<bool> {
        let (system, subzones) = (Context::system(), Subzones(self.node.downgrade()));
        let files = self.state.files(&system);
        for point in files.mounts_to_fork(&fork).await? {
            if subzones.has_work(point.ino.0, &except).await? {
                return Ok(true);
            }
        }
        let mut log = files.log_stream(LogQuery {
            path_prefix: Some(fork.clone()),
            newest_first: true,
            ..LogQuery::default()
        });
        let (Authors { session, actors }, top) = (except, files.stat(&fork, At::Latest).await?.ino);
        while let Some(record) = log.try_next().await? {
            if record.operation.as_deref() == Some("fork")
                && record.changes.iter().any(|it| it.ino == top)
            {
                return Ok(false);
            }
            let is_selected = (session.is_none() || record.session == session)
                && (actors.contains(&record.actor) || actors.is_empty() && session.is_some());
            if !is_selected {
                break;
            }
        }
        let merge = ask!(Merge {
            fork,
            dry_run: true
        });
        let unmerged = self.merge_here(&system, &merge).await?;
        Ok(!unmerged.changes.is_empty() || !unmerged.conflicts.is_empty())
    }
}
