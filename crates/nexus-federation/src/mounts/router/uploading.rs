//! Resumable uploads to a mounted zone. The parts are collected in the caller's own zone, and the
//! file is written through the mount when the last byte has arrived.

use bytes::Bytes;
use futures::FutureExt;
use nexus_api::{Batch, BatchStep, Changed, CheckSpace, Precondition, WriteOptions, ask};
use nexus_dispatch::Caller;
use nexus_dispatch::requests::{
    BeginUpload, Body, ContinueUpload, Upload, WriteFile, refusal_of_announced,
};
use nexus_kernel::Result;
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::Router;

/// Describes an upload for its client.
#[must_use]
pub fn upload_state(upload: &nexus_fs::Upload) -> Upload {
    Upload {
        id: upload.id(),
        size: upload.size(),
        received: upload.received(),
        about: upload.about().to_owned(),
        expires: upload.expires(),
    }
}

#[compile_once]
impl Router {
    pub(super) async fn begin_upload(&self, caller: &Caller, begin: BeginUpload) -> Result<Upload> {
        let who = &caller.context;
        if self.mount_on(who, &begin.path, true).await?.is_none() {
            return self.in_one_zone(caller, begin).await;
        }
        let (path, size) = (begin.path.clone(), begin.size);
        refusal_of_announced(self.call(who, ask!(CheckSpace { path, size })).await)?;
        self.check_write(who, begin.path.clone(), begin.options)
            .await?;
        let files = self.space.site().state.files(who);
        Ok(upload_state(
            &files
                .begin_relayed_upload(&begin.path, begin.size, begin.about)
                .await?,
        ))
    }

    /// Checks that a write would be allowed, with a batch that can never be applied: its first step
    /// is the write, and its second step requires that the file does not exist.
    pub(super) async fn check_write(
        &self,
        who: &Context,
        path: String,
        options: WriteOptions,
    ) -> Result<()> {
        let write = |options| BatchStep::Write {
            path: path.clone(),
            content: Bytes::new(),
            options,
        };
        let absent = WriteOptions {
            precondition: Precondition::Absent,
            ..WriteOptions::default()
        };
        let mut trial = Batch::default();
        trial.steps = vec![write(options), write(absent)];
        match self.call(who, trial).await {
            Err(error) if error.fact("step") == Some("1") => Ok(()),
            tried => tried.map(drop),
        }
    }

    pub(super) async fn continue_upload(
        &self,
        caller: &Caller,
        more: ContinueUpload,
    ) -> Result<(Upload, Option<Changed>)> {
        let who = &caller.context;
        if self.mount_on(who, &more.path, true).await?.is_none() {
            return self.in_one_zone(caller, more).await;
        }
        let upload = self.space.site().state.files(who).upload(more.id).await?;
        more.check_offset(upload.received())?;
        let (router, who, path, options) = (self.clone(), who.clone(), more.path, more.options);
        let write = move |content| {
            let body = Body::Streamed(content);
            async move {
                router
                    .call(
                        &who,
                        WriteFile {
                            path,
                            body,
                            options,
                        },
                    )
                    .await
            }
            .boxed()
        };
        let (upload, written) = upload.relay(more.body, more.atomic, write).await?;
        Ok((upload_state(&upload), written))
    }
}
