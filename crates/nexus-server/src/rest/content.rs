//! Files under their own addresses: content streams both ways.

use axum::body::{Body, HttpBody};
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use futures::TryStreamExt;
use futures::stream::{self, StreamExt};
use http::header::{
    ACCEPT_RANGES, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG,
    IF_MATCH, IF_NONE_MATCH, LAST_MODIFIED, RANGE, X_CONTENT_TYPE_OPTIONS,
};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use nexus_api::{
    Append, At, ChangeAttributes, Changed, MergedWrite, Precondition, Remove, Stat, StatPath,
    WriteBasedOn, WriteOptions, ask,
};
use nexus_dispatch::requests::{self, Content, OpenFile, ReadOptions, WriteFile};
use nexus_dispatch::{ZoneClient, expected_etag};
use nexus_kernel::{ByteStream, Error, Kind, Result};
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

use super::conditions::{http_date, is_as_expected, not_modified, precondition, range_applies};
use super::description::REVISION;
use super::extract::{FilePath, Json, Query, Zone, refuse_body, whole_body};
use super::model::{Durability, Mode, Time};
use super::problem::{Answer, Problem};
use super::range::{Wanted, wanted};
use crate::shared::Shared;

const VERSION: HeaderName = HeaderName::from_static("x-nexus-version");
/// Where outside of the zone a content that is written comes from.
pub(super) const SOURCE: HeaderName = HeaderName::from_static("x-nexus-source");
/// A body announced as no larger is taken in one piece.
const SMALL_BYTES_MAX: u64 = 64 << 10;
/// How often a part is sought anew because the file was changed meanwhile, before it is
/// answered whole.
const PART_TRIES_MAX: usize = 8;

#[derive(Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct ReadQuery {
    /// A revision, `>=revision`, or a time.
    at: Option<String>,
    /// Read this version instead; it comes whole.
    version: Option<u64>,
}

impl ReadQuery {
    /// What to read, without a range.
    fn options(self, headers: &HeaderMap) -> Result<ReadOptions> {
        if self.version.is_some() && (self.at.is_some() || headers.contains_key(RANGE)) {
            return Err(Error::invalid(
                "a version is read whole, and as it was; leave at and the range out",
            ));
        }
        Ok(ReadOptions {
            at: self.at.unwrap_or_default().into(),
            version: self.version,
            ..ReadOptions::default()
        })
    }
}

/// Read a file.
///
/// Streams the content, or the part that `Range` asks for. `If-None-Match` with the file's
/// etag answers 304, `If-Match` with any other 412.
#[utoipa::path(
    get, path = "/api/v2/files/{*path}", tag = "files",
    params(("path" = String, Path, description = "The file"), ReadQuery),
    responses(
        (status = 200, description = "The content", body = [u8], content_type = "application/octet-stream"),
        (status = 206, description = "The part asked for"),
        (status = 304, description = "The caller has it already"),
        (status = 412, description = "The condition does not hold", body = super::problem::Body),
        (status = 416, description = "The file ends before the range"),
        (status = "default", body = super::problem::Body),
    ),
)]
pub(super) async fn read(
    Zone(zone): Zone,
    FilePath(path): FilePath,
    Query(query): Query<ReadQuery>,
    headers: HeaderMap,
) -> Answer<Response> {
    let opened = open(&zone, &path, query.options(&headers)?, &headers).await?;
    if let Some(response) = judged(&headers, opened.stat(), &path)? {
        return Ok(response);
    }
    let (content, status) = match opened {
        Opened::Whole(content) => (content, StatusCode::OK),
        Opened::Part(content) => (content, StatusCode::PARTIAL_CONTENT),
        Opened::Beyond(stat) => return Ok(beyond(stat.size, &path)),
    };
    let (mut answer, range) = (file_headers(&content.stat, &path), content.range);
    let length = range.end - range.start;
    answer.insert(CONTENT_LENGTH, length.into());
    if status == StatusCode::PARTIAL_CONTENT {
        let (first, last) = (range.start, range.end.saturating_sub(1));
        let range = format!("bytes {first}-{last}/{}", content.stat.size);
        answer.insert(CONTENT_RANGE, ascii(range));
    }
    Ok((status, answer, body(content.body, length).await?).into_response())
}

/// The answer without content, if the conditions ask for one. Their order is that of RFC 9110, section 13.2.2.
fn judged(headers: &HeaderMap, stat: &Stat, path: &str) -> Result<Option<Response>> {
    if !is_as_expected(headers, stat)? {
        let error = Error::conflict("the file is not as the condition asks; read it anew");
        let problem = Problem(error.with("path", path));
        return Ok(Some(problem.with_status(StatusCode::PRECONDITION_FAILED)));
    }
    let is_cached = not_modified(headers, stat.etag.as_deref())?;
    Ok(is_cached.then(|| (StatusCode::NOT_MODIFIED, file_headers(stat, path)).into_response()))
}

enum Opened {
    Whole(Content),
    Part(Content),
    Beyond(Stat),
}

impl Opened {
    fn stat(&self) -> &Stat {
        match self {
            Self::Whole(content) | Self::Part(content) => &content.stat,
            Self::Beyond(stat) => stat,
        }
    }
}

async fn open(
    zone: &ZoneClient,
    path: &str,
    whole: ReadOptions,
    headers: &HeaderMap,
) -> Result<Opened> {
    if headers.contains_key(RANGE) {
        for _ in 0..PART_TRIES_MAX {
            // The range and `If-Range` are held against this content, so only this content may be sent.
            let stat = stat(zone, path, &whole.at).await?;
            let applies = !stat.is_dir() && range_applies(headers, stat.etag.as_deref())?;
            let range = match wanted(headers, stat.size) {
                Wanted::Part(range) if applies => range,
                Wanted::Beyond if applies => return Ok(Opened::Beyond(stat)),
                _ => break,
            };
            let part = ReadOptions {
                offset: range.start,
                length: Some(range.end - range.start),
                ..whole.clone()
            };
            match content(zone, path, part).await {
                Ok(content) if content.stat.etag == stat.etag => return Ok(Opened::Part(content)),
                // `InvalidArgument` says that the file has become shorter than the range.
                Err(error) if error.kind() != Kind::InvalidArgument => return Err(error),
                _ => {}
            }
        }
    }
    content(zone, path, whole).await.map(Opened::Whole)
}

async fn content(zone: &ZoneClient, path: &str, options: ReadOptions) -> Result<Content> {
    let path = path.to_owned();
    zone.call(OpenFile { path, options }).await
}

async fn stat(zone: &ZoneClient, path: &str, at: &At) -> Result<Stat> {
    let (path, at) = (path.to_owned(), at.clone());
    zone.call(ask!(StatPath { path, at })).await
}

fn beyond(size: u64, path: &str) -> Response {
    let error = Error::invalid("the file ends before the range; ask for less").with("path", path);
    let refused = Problem(error.with("size", size)).with_status(StatusCode::RANGE_NOT_SATISFIABLE);
    ([(CONTENT_RANGE, format!("bytes */{size}"))], refused).into_response()
}

/// Waits for the first piece, so that content which cannot be read is an error and not a body
/// that breaks off; a content of one piece then needs no stream.
async fn body(mut pieces: ByteStream, length: u64) -> Result<Body> {
    match pieces.try_next().await? {
        None => Ok(Body::empty()),
        Some(first) if first.len() as u64 == length => Ok(Body::from(first)),
        Some(first) => Ok(Body::from_stream(
            stream::once(async { Ok(first) }).chain(pieces),
        )),
    }
}

/// What is said of a file along with its content.
fn file_headers(stat: &Stat, path: &str) -> HeaderMap {
    let mut headers = HeaderMap::with_capacity(16);
    if let Some(etag) = &stat.etag {
        headers.insert(ETAG, quoted(etag));
    }
    let content_type = mime_guess::from_path(path)
        .first_raw()
        .unwrap_or("application/octet-stream");
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    // A stored page must not run as if it were the node's own.
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    headers.insert(ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    headers.insert(LAST_MODIFIED, ascii(http_date(stat.modified)));
    headers.insert(REVISION, stat.revision.0.into());
    headers.insert(VERSION, stat.version.into());
    headers
}

fn quoted(etag: &str) -> HeaderValue {
    ascii(format!("\"{etag}\""))
}

pub(super) fn ascii(text: String) -> HeaderValue {
    HeaderValue::try_from(text).expect("made of printable ASCII")
}

/// What is known of a file, in the headers that a read answers.
#[utoipa::path(
    head, path = "/api/v2/files/{*path}", tag = "files",
    params(("path" = String, Path, description = "The file"), ReadQuery),
    responses((status = 200), (status = 304), (status = 412), (status = "default", description = "An error, without its body")),
)]
pub(super) async fn head(
    Zone(zone): Zone,
    FilePath(path): FilePath,
    Query(query): Query<ReadQuery>,
    headers: HeaderMap,
) -> Answer<Response> {
    let options = query.options(&headers)?;
    let found = match options.version {
        Some(_) => None,
        None => Some(stat(&zone, &path, &options.at).await?),
    };
    // A directory is opened too, so that it is refused as in a read.
    let stat = match found.filter(|stat| !stat.is_dir()) {
        Some(stat) => stat,
        None => content(&zone, &path, options).await?.stat,
    };
    if let Some(response) = judged(&headers, &stat, &path)? {
        return Ok(response);
    }
    let mut answer = file_headers(&stat, &path);
    answer.insert(CONTENT_LENGTH, stat.size.into());
    Ok((answer, Body::empty()).into_response())
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct WriteQuery {
    /// `sync` (default) or `relaxed`.
    #[serde(default)]
    #[param(inline)]
    durability: Durability,
    /// Make missing parent directories.
    #[serde(default)]
    parents: bool,
    /// Permission bits of a file this creates.
    #[param(inline)]
    mode: Option<Mode>,
    /// The etag of the content that this one was made from: lines that others have written since are
    /// merged with it, or the write is refused with 409. Not for what is appended.
    based_on: Option<String>,
}

impl WriteQuery {
    fn options(&self, headers: &HeaderMap) -> Result<WriteOptions> {
        let source = headers.get(SOURCE);
        let source = source.map(|value| String::from_utf8(value.as_bytes().to_vec()));
        Ok(WriteOptions {
            precondition: precondition(headers)?,
            durability: self.durability.into(),
            parents: self.parents,
            mode: self.mode.map(|mode| mode.0),
            metadata: Vec::new(),
            source: source.transpose().map_err(|_| {
                Error::invalid("the name of a source is UTF-8; encode other bytes as in a URL")
                    .with("header", SOURCE)
            })?,
        })
    }
}

/// Write a file.
///
/// Creates it or replaces its content, with as many bytes as the body streams; a body that
/// breaks off changes nothing. `If-Match: "etag"` refuses to replace anything but that
/// content, `If-None-Match: *` refuses to replace anything. `X-Nexus-Source` says where outside of
/// the zone the content comes from, such as `file:///home/me/notes.txt`, for its lineage.
#[utoipa::path(
    put, path = "/api/v2/files/{*path}", tag = "files",
    params(("path" = String, Path, description = "The file"), WriteQuery),
    request_body(content = [u8], content_type = "application/octet-stream"),
    responses(
        (status = 200, body = ref("#/components/schemas/Changed")),
        (status = 412, description = "The condition does not hold", body = super::problem::Body),
        (status = "default", body = super::problem::Body),
    ),
)]
pub(super) async fn write(
    Zone(zone): Zone,
    FilePath(path): FilePath,
    Query(query): Query<WriteQuery>,
    State(shared): State<Shared>,
    request: Request,
) -> Answer<Response> {
    let options = query.options(request.headers());
    if let Some(based_on) = query.based_on {
        // An impossible etag is refused before the body is read.
        expected_etag(&based_on)?;
        let (options, content) = (options?, whole_body(request, &shared).await?);
        let write = ask!(WriteBasedOn {
            path,
            content,
            based_on,
            options
        });
        let written = zone.call(write).await?;
        if !written.merged {
            return Ok(changed(Ok(written.changed), false));
        }
        // Without its etag as a header, which would say that the file is what was sent (RFC 9110,
        // section 9.3.4).
        let revision = [(REVISION, written.changed.revision.0)];
        return Ok((revision, Json(written)).into_response());
    }
    let conditional = is_conditional(request.headers());
    let written = async {
        let (options, body) = (options?, incoming(request.into_body()).await?);
        zone.call(WriteFile {
            path,
            body,
            options,
        })
        .await
    };
    Ok(changed(written.await, conditional))
}

/// Append to a file.
///
/// Adds the body at its end, creating it where it is missing.
#[utoipa::path(
    post, path = "/api/v2/files/{*path}", tag = "files",
    params(("path" = String, Path, description = "The file"), WriteQuery),
    request_body(content = [u8], content_type = "application/octet-stream"),
    responses((status = 200, body = ref("#/components/schemas/Changed")), (status = "default", body = super::problem::Body)),
)]
pub(super) async fn append(
    Zone(zone): Zone,
    FilePath(path): FilePath,
    Query(query): Query<WriteQuery>,
    State(shared): State<Shared>,
    request: Request,
) -> Answer<Response> {
    let conditional = is_conditional(request.headers());
    let appended = async {
        if query.based_on.is_some() {
            return Err(Error::invalid(
                "what is appended replaces nothing; leave `based_on` out",
            ));
        }
        let options = query.options(request.headers())?;
        let content = whole_body(request, &shared).await?;
        zone.call(ask!(Append {
            path,
            content,
            options
        }))
        .await
    };
    Ok(changed(appended.await, conditional))
}

fn is_conditional(headers: &HeaderMap) -> bool {
    headers.contains_key(IF_MATCH) || headers.contains_key(IF_NONE_MATCH)
}

/// The answer to a write; a condition that does not hold has a status of its own.
pub(super) fn changed(result: Result<Changed>, conditional: bool) -> Response {
    let changed = match result {
        Ok(changed) => changed,
        Err(error)
            if conditional && matches!(error.kind(), Kind::Conflict | Kind::AlreadyExists) =>
        {
            return Problem(error).with_status(StatusCode::PRECONDITION_FAILED);
        }
        Err(error) => return Problem(error).into_response(),
    };
    let headers = state_headers(&changed);
    (headers, Json(MergedWrite::new(changed, false))).into_response()
}

/// What the answer to a write says of the file in its headers.
pub(super) fn state_headers(changed: &Changed) -> HeaderMap {
    let mut headers = HeaderMap::with_capacity(4);
    headers.insert(REVISION, changed.revision.0.into());
    if let Some(stat) = &changed.stat {
        headers.insert(VERSION, stat.version.into());
        headers.extend(stat.etag.as_ref().map(|etag| (ETAG, quoted(etag))));
    }
    headers
}

async fn incoming(body: Body) -> Result<requests::Body> {
    Ok(match body.size_hint().exact() {
        Some(bytes) if bytes <= SMALL_BYTES_MAX => {
            let collected = http_body_util::BodyExt::collect(body).await;
            requests::Body::Whole(collected.map_err(broken_off)?.to_bytes())
        }
        _ => requests::Body::Streamed(Box::pin(body.into_data_stream().map_err(broken_off))),
    })
}

fn broken_off(source: axum::Error) -> Error {
    Error::invalid("the body broke off and nothing was changed; send it again").because(source)
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct RemoveQuery {
    /// A directory with all below it.
    #[serde(default)]
    recursive: bool,
    /// `sync` (default) or `relaxed`.
    #[serde(default)]
    #[param(inline)]
    durability: Durability,
}

impl RemoveQuery {
    fn request(&self, path: String, headers: &HeaderMap) -> Result<Remove> {
        let if_match = match precondition(headers)? {
            Precondition::Etag(etag) => Some(etag),
            Precondition::None | Precondition::Exists => None,
            Precondition::Absent => {
                return Err(Error::invalid(
                    "a removal takes no If-None-Match; to remove a known content use If-Match",
                ));
            }
        };
        Ok(ask!(Remove {
            path,
            recursive: self.recursive,
            if_match,
            durability: self.durability.into(),
        }))
    }
}

/// Remove a file, a link, an empty directory, or a tree.
///
/// `If-Match: "etag"` refuses to remove a file with any other content.
#[utoipa::path(
    delete, path = "/api/v2/files/{*path}", tag = "files",
    params(("path" = String, Path, description = "What to remove"), RemoveQuery),
    responses(
        (status = 200, body = ref("#/components/schemas/Changed")),
        (status = 412, description = "The condition does not hold", body = super::problem::Body),
        (status = "default", body = super::problem::Body),
    ),
)]
pub(super) async fn remove(
    Zone(zone): Zone,
    FilePath(path): FilePath,
    Query(query): Query<RemoveQuery>,
    State(shared): State<Shared>,
    request: Request,
) -> Answer<Response> {
    let conditional = is_conditional(request.headers());
    let removed = async {
        let remove = query.request(path, request.headers())?;
        refuse_body(request, &shared).await?;
        zone.call(remove).await
    };
    Ok(changed(removed.await, conditional))
}

/// Attributes to change; what is left out stays.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct SetAttributes {
    mode: Option<Mode>,
    uid: Option<u32>,
    gid: Option<u32>,
    modified: Option<Time>,
    /// Truncates, or extends with zeros.
    size: Option<u64>,
    #[serde(default)]
    durability: Durability,
}

/// Change permission bits, owner, times or the size.
#[utoipa::path(
    patch, path = "/api/v2/files/{*path}", tag = "files",
    params(("path" = String, Path, description = "What to change")),
    request_body = SetAttributes,
    responses((status = 200, body = ref("#/components/schemas/Changed")), (status = "default", body = super::problem::Body)),
)]
pub(super) async fn set_attributes(
    Zone(zone): Zone,
    FilePath(path): FilePath,
    Json(set): Json<SetAttributes>,
) -> Answer<Response> {
    let attributes = ask!(ChangeAttributes {
        path,
        mode: set.mode.map(|mode| mode.0),
        uid: set.uid,
        gid: set.gid,
        modified: set.modified.map(|time| time.0),
        size: set.size,
        durability: set.durability.into(),
    });
    Ok(changed(zone.call(attributes).await, false))
}
