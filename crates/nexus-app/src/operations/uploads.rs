//! Handlers for the operations on resumable uploads.

use nexus_dispatch::requests::{BeginUpload, ContinueUpload, DeleteUpload, GetUpload, Upload};
use nexus_kernel::Error;

use super::{Table, write_options};

pub(super) fn serve(table: &mut Table) {
    table.handle(|call, ask: BeginUpload| async move {
        let (files, options) = (call.files, write_options(ask.options)?);
        let begun = files.begin_upload(&ask.path, &options, ask.size, ask.about);
        Ok(state(&begun.await?))
    });
    table.handle(|call, GetUpload(id)| async move { Ok(state(&call.files.upload(id).await?)) });
    table.handle(|call, ask: ContinueUpload| async move {
        let upload = call.files.upload(ask.id).await?;
        if ask.offset != upload.received() {
            let message = "the offset does not match the number of bytes received; send a HEAD request \
                 to get the current offset";
            return Err(Error::conflict(message).with("upload_offset", upload.received()));
        }
        let options = write_options(ask.options)?;
        let (upload, written) = match ask.atomic {
            true => upload.add_atomically(ask.body, ask.path, options).await?,
            false => upload.add(ask.body, ask.path, options).await?,
        };
        Ok((state(&upload), written.map(Into::into)))
    });
    table.handle(
        |call, DeleteUpload(id)| async move { call.files.upload(id).await?.remove().await },
    );
}

fn state(upload: &nexus_fs::Upload) -> Upload {
    Upload {
        id: upload.id(),
        size: upload.size(),
        received: upload.received(),
        about: upload.about().to_owned(),
        expires: upload.expires(),
    }
}
