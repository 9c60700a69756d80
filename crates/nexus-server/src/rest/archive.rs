//! The REST route that downloads the archive of a whole zone.

use axum::body::Body;
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, TryStreamExt, stream};
use http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use nexus_dispatch::requests::ExportArchive;
use serde::Deserialize;
use utoipa::IntoParams;

use super::extract::{Query, Zone};
use super::problem::{self, Answer};
use crate::protocol;

const MEDIA_TYPE: &str = "application/vnd.nexus.zone-archive";

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct ArchiveQuery {
    /// Include the zone's settings, which contain the hashes of its keys.
    #[serde(default)]
    secrets: bool,
}

/// Export the whole zone, with its history, as an archive.
///
/// If the download is interrupted, `nexus zones export --resume` completes the archive, and
/// `nexus zones verify` detects that it is incomplete. Requires admin rights.
#[utoipa::path(
    get, path = "/api/v2/zone/archive", tag = "care", params(ArchiveQuery),
    responses(
        (status = 200, body = Vec<u8>, content_type = "application/vnd.nexus.zone-archive"),
        (status = "default", body = problem::Body),
    ),
)]
pub(super) async fn archive(
    Zone(zone): Zone,
    Query(query): Query<ArchiveQuery>,
) -> Answer<Response> {
    let secrets = query.secrets;
    let mut blocks = zone
        .call(ExportArchive::Whole { secrets, cut: None })
        .await?;
    // Wait for the first block, so that an immediate failure is an error response and not a
    // truncated body.
    let first = blocks.try_next().await?;
    let rest = blocks.inspect_err(protocol::log);
    let body = Body::from_stream(stream::iter(first.map(Ok)).chain(rest));
    let headers = [
        (CONTENT_TYPE, MEDIA_TYPE),
        (CONTENT_DISPOSITION, "attachment; filename=\"zone.nxz\""),
    ];
    Ok((headers, body).into_response())
}
