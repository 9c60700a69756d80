//! Handlers for the operations on resumable uploads.

use nexus_api::{CancelUpload, ListUploads};
use nexus_dispatch::requests::{BeginUpload, ContinueUpload, DeleteUpload, GetUpload};
use nexus_federation::upload_state;

use super::{Table, write_options};

pub(super) fn serve(table: &mut Table) {
    table.serve(|call, request: ListUploads| async move { call.files.list_uploads(request).await });
    table.serve(
        |call, request: CancelUpload| async move { call.files.cancel_upload(request.id).await },
    );
    table.handle(|call, request: BeginUpload| async move {
        let (files, options) = (call.files, write_options(request.options)?);
        let begun = files.begin_upload(&request.path, &options, request.size, request.about);
        Ok(upload_state(&begun.await?))
    });
    table.handle(
        |call, GetUpload(id)| async move { Ok(upload_state(&call.files.upload(id).await?)) },
    );
    table.handle(|call, request: ContinueUpload| async move {
        let upload = call.files.upload(request.id).await?;
        request.check_offset(upload.received())?;
        let options = write_options(request.options)?;
        let body = crate::cost::upload(request.body);
        let (upload, written) = match request.atomic {
            true => upload.add_atomically(body, request.path, options).await?,
            false => upload.add(body, request.path, options).await?,
        };
        Ok((upload_state(&upload), written.map(Into::into)))
    });
    table.handle(
        |call, DeleteUpload(id)| async move { call.files.upload(id).await?.remove().await },
    );
}
