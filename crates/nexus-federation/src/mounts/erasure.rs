//! What each zone does for an erasure that concerns several. The router of the caller's zone directs it.

use nexus_api::EraseReport;
use nexus_dispatch::{AnyRequest, Caller};
use nexus_fs::At;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_service_api::guest::mount_ended;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::records::{MountRecord, ReferenceKind};
use crate::site::Site;
use crate::transport::calls::encode;
use crate::transport::messages::EraseCall;
use crate::transport::sent::{Proto, SentContext};

#[derive(Serialize, Deserialize)]
pub(crate) struct Neighbours {
    /// The directory at which the zone is entered.
    pub top: String,
    /// The mounts below it, each with its path.
    pub mounts: Vec<(String, MountRecord)>,
    /// The zones that mount a part of this one.
    pub holders: Vec<String>,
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
        Ok(Neighbours {
            top,
            mounts: mounts.collect(),
            holders: self.holders(),
        })
    }
}
