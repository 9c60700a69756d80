//! Client methods that list and cancel unfinished resumable uploads.

use futures::stream::BoxStream;
use nexus_api::{CancelUpload, ListUploads, UnfinishedUpload, ask};
use nexus_kernel::Result;
use nexus_macros::compile_once;

use crate::connection::Client;
use crate::paging::all_pages;

#[compile_once]
impl Client {
    /// Lists the unfinished uploads of the client's API key or, if `all` is set, of the whole zone,
    /// which requires admin rights.
    #[must_use]
    pub fn uploads(&self, all: bool) -> BoxStream<'static, Result<UnfinishedUpload>> {
        all_pages!(self, ask!(ListUploads { all }), uploads)
    }

    /// Cancels an unfinished upload, and deletes the data that it has received.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if there is no such upload, or if it belongs to another key and the
    /// client has no admin rights.
    pub async fn cancel_upload(&self, id: u64) -> Result<UnfinishedUpload> {
        self.call(ask!(CancelUpload { id })).await
    }
}
