//! The service `Archive`.

use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use bytes::Bytes;
use futures::FutureExt;
use futures::stream::{self, StreamExt, TryStreamExt};
use nexus_api::ImportZone;
use nexus_archive::{BlobName, ChainHash, Progress};
use nexus_dispatch::requests::{ExportArchive, ImportArchive};
use nexus_kernel::{ByteStream, Error, Result, Revision};
use nexus_proto::Wire;
use nexus_proto::v1::export_request::Part;
use nexus_proto::v1::import_request::Part as ImportPart;
use nexus_proto::v1::{
    BlobNames, ExportBegin, ExportRequest, ExportResponse, ExportResume, ImportRequest,
    RestoreReport,
};
use tonic::{Request, Streaming};
use tonic_prost::ProstCodec;
use tower::service_fn;

use super::incoming::{broken_off, cut};
use super::{Answers, FEW_NAMES_BYTES_MAX, reply, server, status};
use crate::shared::Shared;

/// Most blobs that one message names.
const NAMES_MAX: usize = 1000;

pub(super) async fn import(State(shared): State<Shared>, request: http::Request<Body>) -> Response {
    let service = service_fn(|request| restore(shared.clone(), request).map(reply));
    let mut server = server(&shared, ProstCodec::default(), FEW_NAMES_BYTES_MAX);
    let response = server.client_streaming(service, request).boxed();
    response.await.map(Body::new)
}

pub(super) async fn export(State(shared): State<Shared>, request: http::Request<Body>) -> Response {
    let service = service_fn(|request| archive(shared.clone(), request).map(reply));
    let mut server = server(&shared, ProstCodec::default(), FEW_NAMES_BYTES_MAX);
    let response = server.streaming(service, request).boxed();
    response.await.map(Body::new)
}

async fn restore(
    shared: Shared,
    request: Request<Streaming<ImportRequest>>,
) -> Result<RestoreReport> {
    let zone = shared.client_of(request.extensions(), None)?;
    let mut messages = request.into_inner();
    let first = messages.message().await.map_err(broken_off)?;
    let Some(ImportPart::Begin(begin)) = first.and_then(|first| first.part) else {
        return Err(Error::invalid(
            "the first message of an import names the zone",
        ));
    };
    let archive = messages.map(|message| match message.map_err(broken_off)?.part {
        Some(ImportPart::Data(data)) => Ok(data),
        _ => Err(Error::invalid(
            "only data follows the first message of an import",
        )),
    });
    let import = ImportArchive(ImportZone::from_message(begin)?, archive.boxed());
    zone.call(import).await.map(Wire::into_message)
}

async fn archive(
    shared: Shared,
    request: Request<Streaming<ExportRequest>>,
) -> Result<Answers<ExportResponse>> {
    let zone = shared.client_of(request.extensions(), None)?;
    let mut messages = request.into_inner();
    let first = messages.message().await.map_err(broken_off)?;
    let export = match first.and_then(|first| first.part) {
        Some(Part::Begin(ExportBegin { secrets })) => ExportArchive::Whole { secrets },
        Some(Part::Resume(resume)) => {
            ExportArchive::Rest(progress(resume)?, names(messages).boxed())
        }
        _ => {
            let message = "the first message of an export begins or resumes one";
            return Err(Error::invalid(message));
        }
    };
    zone.call(export).await.map(outgoing)
}

fn progress(resume: ExportResume) -> Result<Progress> {
    Ok(Progress {
        revision: Revision(resume.revision),
        blocks: resume.blocks,
        bytes: resume.bytes,
        chain: ChainHash::new(&resume.chain)?,
        rows: resume.rows,
        blobs_named: resume.blobs_named,
        has_all_rows: true,
        blobs: resume.blobs,
        blob_bytes: resume.blob_bytes,
    })
}

fn names(
    messages: Streaming<ExportRequest>,
) -> impl futures::Stream<Item = Result<Vec<BlobName>>> + Send + 'static {
    messages.map(|message| match message.map_err(broken_off)?.part {
        Some(Part::Blobs(BlobNames { names })) if names.len() <= NAMES_MAX => {
            names.iter().map(|name| asked_name(name)).collect()
        }
        Some(Part::Blobs(_)) => Err(Error::limit(
            "a message names at most 1000 blobs; send more messages",
        )),
        _ => Err(Error::invalid(
            "only names of blobs follow the first message",
        )),
    })
}

fn asked_name(name: &[u8]) -> Result<BlobName> {
    BlobName::new(name).map_err(|why| {
        Error::invalid("a blob's name has 33 bytes; take it from the rows of the archive")
            .because(why)
    })
}

fn outgoing(body: ByteStream) -> Answers<ExportResponse> {
    let pieces = body.map_ok(|piece: Bytes| stream::iter(cut(piece).map(Ok)));
    pieces
        .try_flatten()
        .map_ok(|data| ExportResponse { data })
        .map_err(status)
        .boxed()
}
