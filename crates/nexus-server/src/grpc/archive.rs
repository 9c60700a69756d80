//! The gRPC service `Archive`, which streams the export and import of a zone.

use futures::{StreamExt, TryStreamExt};
use nexus_api::ImportZone;
use nexus_archive::{BlobName, ChainHash, Progress};
use nexus_dispatch::requests::{ExportArchive, ImportArchive};
use nexus_kernel::{Error, Result, Revision};
use nexus_proto::Wire;
use nexus_proto::v1::export_request::Part;
use nexus_proto::v1::import_request::Part as ImportPart;
use nexus_proto::v1::{
    BlobNames, ExportBegin, ExportRequest, ExportResponse, ExportResume, ImportRequest,
    RestoreReport,
};
use tonic::{Request, Status, Streaming};

use super::Answers;
use super::content::{interrupted, pieces};
use crate::shared::Shared;

/// The maximum number of blob names in one message.
const NAMES_MAX: usize = 1000;

pub(super) async fn import(
    shared: Shared,
    request: Request<Streaming<ImportRequest>>,
) -> Result<RestoreReport> {
    let zone = shared.client_of(request.extensions(), None)?;
    let mut messages = request.into_inner();
    let first = messages.message().await.map_err(interrupted)?;
    let Some(ImportPart::Begin(begin)) = first.and_then(|first| first.part) else {
        return Err(Error::invalid(
            "the first message of an import must name the zone",
        ));
    };
    let archive = messages.map(|message| match message.map_err(interrupted)?.part {
        Some(ImportPart::Data(data)) => Ok(data),
        _ => Err(Error::invalid(
            "all messages of an import after the first must contain data",
        )),
    });
    let import = ImportArchive(ImportZone::from_message(begin)?, archive.boxed());
    zone.call(import).await.map(Wire::into_message)
}

pub(super) async fn export(
    shared: Shared,
    request: Request<Streaming<ExportRequest>>,
) -> Result<Answers<ExportResponse>> {
    let zone = shared.client_of(request.extensions(), None)?;
    let mut messages = request.into_inner();
    let first = messages.message().await.map_err(interrupted)?;
    let export = match first.and_then(|first| first.part) {
        Some(Part::Begin(ExportBegin { secrets, cut })) => ExportArchive::Whole { secrets, cut },
        Some(Part::Resume(resume)) => {
            ExportArchive::Rest(progress(resume)?, messages.map(names).boxed())
        }
        _ => {
            let message = "the first message of an export must be `begin` or `resume`";
            return Err(Error::invalid(message));
        }
    };
    let archive = pieces(zone.call(export).await?);
    Ok(archive.map_ok(|data| ExportResponse { data }).boxed())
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

fn names(message: Result<ExportRequest, Status>) -> Result<Vec<BlobName>> {
    match message.map_err(interrupted)?.part {
        Some(Part::Blobs(BlobNames { names })) if names.len() <= NAMES_MAX => {
            names.iter().map(|name| asked_name(name)).collect()
        }
        Some(Part::Blobs(_)) => Err(Error::limit(
            "a message may name at most 1000 blobs; send more messages",
        )),
        _ => Err(Error::invalid(
            "all messages of a resumed export after the first must contain blob names",
        )),
    }
}

fn asked_name(name: &[u8]) -> Result<BlobName> {
    BlobName::new(name).map_err(|why| {
        Error::invalid("a blob name must be 33 bytes long; take it from the rows of the archive")
            .because(why)
    })
}
