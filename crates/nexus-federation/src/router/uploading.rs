//! Resumable uploads to a mounted zone. The parts are collected in the caller's own zone, and the
//! file is written through the mount when the last byte has arrived.

use futures::{FutureExt, stream};
use nexus_api::{At, Changed, WriteOptions};
use nexus_dispatch::Caller;
use nexus_dispatch::requests::{BeginUpload, Body, ContinueUpload, Upload, WriteFile};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;

use super::Router;

/// The fact that marks the error with which a trial write is abandoned.
const TRIAL: &str = "trial";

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
    async fn is_mounted(&self, who: &Context, path: &str) -> Result<bool> {
        Ok(self
            .space
            .locate(who, path, &At::latest(), true)
            .await?
            .is_some())
    }

    pub(super) async fn begin_upload(&self, caller: &Caller, begin: BeginUpload) -> Result<Upload> {
        let who = &caller.context;
        if !self.is_mounted(who, &begin.path).await? {
            return self.in_one_zone(caller, begin).await;
        }
        self.check_write(who, begin.path, begin.options).await?;
        let files = self.space.home(who);
        Ok(upload_state(
            &files.begin_relayed_upload(begin.size, begin.about).await?,
        ))
    }

    /// Tries a write whose content fails at once. A zone checks a write before it reads the content.
    async fn check_write(&self, who: &Context, path: String, options: WriteOptions) -> Result<()> {
        let abandoned = Error::invalid("the write was only a trial").with(TRIAL, true);
        let body = Body::Streamed(Box::pin(stream::iter([Err(abandoned)])));
        match self
            .call(
                who,
                WriteFile {
                    path,
                    body,
                    options,
                },
            )
            .await
        {
            Err(error) if error.kind() == Kind::InvalidArgument && error.fact(TRIAL).is_some() => {
                Ok(())
            }
            tried => tried.map(drop),
        }
    }

    pub(super) async fn continue_upload(
        &self,
        caller: &Caller,
        more: ContinueUpload,
    ) -> Result<(Upload, Option<Changed>)> {
        if !self.is_mounted(&caller.context, &more.path).await? {
            return self.in_one_zone(caller, more).await;
        }
        let upload = self.space.home(&caller.context).upload(more.id).await?;
        more.check_offset(upload.received())?;
        let (router, who, path, options) = (
            self.clone(),
            caller.context.clone(),
            more.path,
            more.options,
        );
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
