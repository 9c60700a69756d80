//! What each zone does for an erasure that concerns several. The router of the caller's zone directs it.

use nexus_api::EraseReport;
use nexus_dispatch::requests::ForgetFormer;
use nexus_dispatch::{AnyRequest, Caller};
use nexus_fs::{At, EraseNotice};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_service_api::guest::mount_ended;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::records::{MountRecord, ReferenceKind};
use crate::site::Site;
use crate::transport::calls::{Call, encode};
use crate::transport::messages::EraseCall;
use crate::transport::sent::{Proto, SentContext};

#[derive(Serialize, Deserialize)]
pub(crate) struct Neighbours {
    /// The directory at which the zone is entered.
    pub top: String,
    /// The mounts below it, each with its path.
    pub mounts: Vec<(String, MountRecord)>,
    /// The subzones that were removed from it, likewise.
    pub removed: Vec<(String, MountRecord)>,
    /// The zones that mount a part of this one.
    pub holders: Vec<String>,
    /// A time after the last split that an earlier release made here, or 0.
    pub renumbered_until: i64,
}

impl Site {
    pub(crate) fn holders(&self) -> Vec<String> {
        let references = self.state.references.all();
        let local = references
            .values()
            .filter(|it| matches!(it.kind, ReferenceKind::Local));
        local.filter_map(|it| it.holder.clone()).collect()
    }

    #[compile_once]
    pub(crate) async fn execute_erase_call(
        &self,
        who: SentContext,
        call: EraseCall,
    ) -> Result<Value> {
        // Any site of a shared zone could forge the caller.
        if self.state.is_shared() {
            return Err(Error::unsupported(
                "an erasure does not enter a zone that is shared with other sites; erase there with --zone",
            ));
        }
        let files = self.state.files(&who.0);
        match call {
            EraseCall::Survey(reference) => self.neighbours(&who.0, reference).await.map(encode),
            EraseCall::Plan(scope, kept) => files.plan_erasure(&scope, &kept).await.map(encode),
            EraseCall::FindOrigins(traces) => files.find_origins(&traces).await.map(encode),
            EraseCall::Forget(notice, is_from_parent) => self
                .forget_earlier(notice, is_from_parent)
                .await
                .map(encode),
            EraseCall::Erase(part) => {
                let caller = Caller::new(who.0);
                let answer = self.own.dispatch(&caller, AnyRequest::new(part)).await?;
                Ok(encode(Proto::<EraseReport>(answer.into_inner())))
            }
        }
    }

    #[compile_once]
    async fn neighbours(&self, who: &Context, reference: Option<String>) -> Result<Neighbours> {
        let top = match reference {
            Some(id) => {
                let reference = self.state.references.get(&id).ok_or_else(mount_ended)?;
                self.state.mounted_directory(reference.directory).await?
            }
            None => "/".to_owned(),
        };
        let (top, points) = self.state.files(who).mounts_below(&top, At::Latest).await?;
        let mounts = points.into_iter().filter_map(|point| {
            let mount = self.state.mount(point.ino.0)?;
            Some((point.path, MountRecord::clone(&mount)))
        });
        let mut removed = Vec::new();
        for point in self.removed_points(who).await? {
            if nexus_api::path::is_within(&point.path, &top) {
                removed.push((point.path, MountRecord::clone(&point.mount)));
            }
        }
        let (files, mut renumbered_until) = (self.state.files(&Context::system()), 0);
        for mount in self.state.mounts.all().values() {
            if mount.split.is_some_and(|it| it.copied_until == 0) {
                renumbered_until =
                    renumbered_until.max(match self.state.path_of(mount.ino).await? {
                        Some(path) => files.lstat(&path, At::Latest).await?.changed.0,
                        None => i64::MAX,
                    });
            }
        }
        Ok(Neighbours {
            renumbered_until,
            top,
            removed,
            mounts: mounts.collect(),
            holders: self.holders(),
        })
    }
}

#[compile_once]
impl Site {
    /// Tells the zones that share history with this one which files were forgotten here.
    pub(crate) async fn send_erase_notices(&self) -> Result<()> {
        let (state, mut outcome) = (&self.state, Ok(()));
        let files = state.files(&Context::system());
        for (notice, tops) in files.erase_notices().await? {
            let mut subzones = state.subzones();
            subzones.retain(|it| it.split.is_some_and(|split| tops.contains(&split.former)));
            let mut zones = Vec::from_iter(state.parent().map(|it| (it.zone, false)));
            zones.extend(subzones.iter().filter_map(|it| Some((it.label()?, true))));
            let mut sent = Ok(());
            for (zone, is_from_parent) in zones {
                let call = Box::new(EraseCall::Forget(notice, is_from_parent));
                let call = Call::Erase(SentContext(Context::system()), call);
                sent = sent.and(self.call::<()>(&zone, call).await);
            }
            match sent {
                Ok(()) => files.set_erase_notice(notice, false).await?,
                failed => outcome = failed,
            }
        }
        outcome
    }

    async fn forget_earlier(&self, notice: EraseNotice, is_from_parent: bool) -> Result<()> {
        let (system, files) = (
            Caller::new(Context::system()),
            self.state.files(&Context::system()),
        );
        let was_judged = files.earlier_contents(notice.ino, notice.created).await?;
        if was_judged.is_some_and(|it| it || is_from_parent || !notice.is_bounded) {
            files.set_erase_notice(notice, true).await?;
            let erase = AnyRequest::new(ForgetFormer::Inode(notice.ino));
            self.own.dispatch(&system, erase).await?;
            self.send_erase_notices().await?;
        }
        Ok(())
    }
}
