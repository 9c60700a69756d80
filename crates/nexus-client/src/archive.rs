//! Client methods that export a whole zone as an archive, and resume an interrupted export.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::stream::{self, BoxStream, Stream, StreamExt, TryStreamExt};
pub use nexus_api::ExportOptions;
use nexus_api::convert;
use nexus_archive::{BlobName, Progress};
use nexus_kernel::{ByteStream, Result};
use nexus_macros::compile_once;
use nexus_proto::v1::export_request::Part;
use nexus_proto::v1::{BlobNames, ExportBegin, ExportRequest, ExportResume};

use crate::connection::Client;
use crate::error::from_status;

/// The number of blob names sent in one message.
const NAMES_PER_MESSAGE: usize = 1000;

#[compile_once]
impl Client {
    /// Streams an archive of the current state of the whole zone, without blocking other clients.
    /// If the connection is lost, the stream ends with an error, and the bytes received so far are
    /// a valid prefix of the archive.
    ///
    /// # Errors
    ///
    /// Returns `PermissionDenied` if the key lacks admin rights or is confined to a prefix, and
    /// `LimitExceeded` if too many exports are in progress.
    pub async fn export_zone(&self, options: ExportOptions) -> Result<ByteStream> {
        self.export_cut(options, None).await
    }

    /// Like [`export_zone`](Self::export_zone), but given a [cut](nexus_api::CutZones), exports the
    /// state that it holds.
    ///
    /// # Errors
    ///
    /// Also returns `Conflict` if the state is no longer held.
    pub async fn export_cut(
        &self,
        options: ExportOptions,
        cut: Option<String>,
    ) -> Result<ByteStream> {
        let secrets = options.secrets;
        let begin = Part::Begin(ExportBegin { secrets, cut });
        self.export(stream::iter([request(begin)]).boxed()).await
    }

    /// Resumes an export that was interrupted at `progress`, after all metadata rows had been
    /// received. `blobs` names the blobs that are still needed, in the order in which the rows
    /// refer to them.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`export_zone`](Self::export_zone), and with `Conflict` if the
    /// node no longer has one of the blobs.
    pub async fn export_rest(
        &self,
        progress: &Progress,
        blobs: BoxStream<'static, BlobName>,
    ) -> Result<ByteStream> {
        let resume = Part::Resume(convert!(ExportResume {
            revision: progress.revision.0,
            chain: Bytes::copy_from_slice(progress.chain.as_bytes()),
            ..progress.{blocks, bytes, rows, blobs_named, blobs, blob_bytes}
        }));
        let names = blobs.chunks(NAMES_PER_MESSAGE).map(|names| {
            let name = |name: BlobName| Bytes::copy_from_slice(name.as_bytes());
            request(Part::Blobs(BlobNames {
                names: names.into_iter().map(name).collect(),
            }))
        });
        let first = stream::iter([request(resume)]);
        self.export(first.chain(names).boxed()).await
    }

    async fn export(&self, requests: BoxStream<'static, ExportRequest>) -> Result<ByteStream> {
        let answer = self
            .archives()
            .export(Requests(requests))
            .await
            .map_err(from_status)?;
        let pieces = answer.into_inner().map_err(from_status);
        Ok(Box::pin(pieces.map_ok(|piece| piece.data)))
    }
}

/// Wraps the request stream to hide the lifetime of the trait object. Otherwise the compiler cannot
/// prove that the call is `Send`.
struct Requests(BoxStream<'static, ExportRequest>);

impl Stream for Requests {
    type Item = ExportRequest;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next_unpin(context)
    }
}

fn request(part: Part) -> ExportRequest {
    ExportRequest { part: Some(part) }
}
