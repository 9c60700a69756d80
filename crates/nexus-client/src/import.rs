//! The client method that imports a zone archive into a running node.

use bytes::Bytes;
use futures::stream::{self, StreamExt};
use nexus_api::{ImportZone, RestoreReport};
use nexus_kernel::{ByteStream, Result};
use nexus_proto::Wire;
use nexus_proto::v1::ImportRequest;
use nexus_proto::v1::import_request::Part;
use tokio::sync::mpsc;

use crate::changes::pieces;
use crate::connection::Client;
use crate::error::{check_decoded, from_status_of_change};

impl Client {
    /// Restores a zone from its archive, or checks that it could be restored. The other zones are not touched.
    ///
    /// # Errors
    ///
    /// Returns `PermissionDenied` unless the caller administers the root zone, `AlreadyExists` if
    /// the zone exists and `replace` is not set, and `Corrupt` if the archive is damaged. If the
    /// `archive` stream fails, its error is returned.
    pub async fn import_zone(&self, ask: ImportZone, archive: ByteStream) -> Result<RestoreReport> {
        let (failed, mut failure) = mpsc::channel(1);
        let data = archive.flat_map(move |piece| {
            let piece = piece.unwrap_or_else(|error| {
                // Only the first error is reported.
                let _ = failed.try_send(error);
                Bytes::new()
            });
            pieces(piece).map(Part::Data)
        });
        let parts = stream::iter([Part::Begin(ask.into_message())]).chain(data);
        let requests = parts.map(|part| ImportRequest { part: Some(part) }).boxed();
        let mut archives = self.archives();
        tokio::select! {
            biased;
            Some(error) = failure.recv() => Err(error),
            answer = archives.import(requests) => {
                let report = answer.map_err(from_status_of_change)?.into_inner();
                check_decoded(RestoreReport::from_message(report))
            }
        }
    }
}
