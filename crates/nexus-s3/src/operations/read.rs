//! `GetObject`, `HeadObject` and `GetObjectAttributes`, with ranges and conditions.

use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use futures::StreamExt;
use nexus_kernel::ByteStream;
use nexus_types::objects::{Object, ObjectName, OpenedObject, ReadObject};
use s3s::dto::{
    self, ETagCondition, GetObjectAttributesInput, GetObjectAttributesOutput,
    GetObjectAttributesParts, GetObjectInput, GetObjectOutput, HeadObjectInput, HeadObjectOutput,
    ObjectPart, StorageClass, StreamingBlob, Timestamp, TimestampFormat,
};
use s3s::xml::{Serialize, Serializer};
use s3s::{S3Error, S3Result, s3_error};

use super::call::{Call, Document, etag_of, header_map, object_name, page_size, time, version_of};
use super::checksums::{Checksum, checksum_fields};
use super::details::Details;
use super::{s3cmd, tags};

/// The most attempts to open a range that depends on the object.
const OPENS_MAX: usize = 8;

/// The conditions of a read, and the bytes that it asks for.
#[derive(Clone, Default)]
pub(super) struct Wanted {
    pub if_match: Option<ETagCondition>,
    pub if_none_match: Option<ETagCondition>,
    pub if_modified_since: Option<Timestamp>,
    pub if_unmodified_since: Option<Timestamp>,
    pub if_range: Option<String>,
    pub range: Option<dto::Range>,
    pub part: Option<i32>,
}

/// Serves `GetObject` or `HeadObject`, whose inputs and outputs have the same fields. Returns the
/// output, the body and the object.
macro_rules! serve {
    ($call:ident, $input:ident, $output:ident, $with_body:literal) => {{
        let wanted = Wanted {
            if_match: $input.if_match,
            if_none_match: $input.if_none_match,
            if_modified_since: $input.if_modified_since,
            if_unmodified_since: $input.if_unmodified_since,
            if_range: $call.header("if-range").map(str::to_owned),
            range: $input.range,
            part: $input.part_number,
        };
        let name = object_name(&$input.key, $input.version_id.as_deref())?;
        let select = $with_body.then(|| wanted.clone());
        let OpenedObject { object, body, .. } = open($call, &$input.bucket, name, select).await?;
        let (range, mut details) = (wanted.select(&object)?, Details::of(&object.description));
        let checksum = match (&range, wanted.part) {
            (None, _) => details.checksum.clone(),
            (_, Some(part)) => details.part_checksum(part as usize - 1),
            _ => None,
        };
        let checksum = checksum.filter(|_| $input.checksum_mode.is_some());
        let parts = wanted.part.map(|_| details.part_sizes().len() as i32);
        let mut stored = |name: &str| details.headers.remove(name);
        if let Some(text) = stored("expires").filter(|_| $input.response_expires.is_none()) {
            $call.extra.extend(header_map(&[("expires", &text)]));
        }
        let content_type = $input.response_content_type.or(stored("content-type"));
        let mut output = $output {
            accept_ranges: Some("bytes".to_owned()),
            cache_control: $input.response_cache_control.or(stored("cache-control")),
            content_disposition: $input
                .response_content_disposition
                .or(stored("content-disposition")),
            content_encoding: $input
                .response_content_encoding
                .or(stored("content-encoding")),
            content_language: $input
                .response_content_language
                .or(stored("content-language")),
            content_type: content_type.or_else(|| Some(guess_type(&$input.key))),
            expires: $input.response_expires.or(details.expires),
            content_length: Some(range.as_ref().map_or(object.size, |it| it.end - it.start) as i64),
            content_range: range
                .map(|it| format!("bytes {}-{}/{}", it.start, it.end - 1, object.size)),
            checksum_type: checksum
                .as_ref()
                .and(details.checksum.as_ref())
                .map(Checksum::kind),
            e_tag: etag_of(&object),
            last_modified: time(object.modified),
            metadata: Some(details.metadata.into_iter().collect()),
            parts_count: parts.filter(|count| *count > 0),
            version_id: version_of(&object),
            ..Default::default()
        };
        checksum_fields!(output).set(checksum);
        if !object.description.tags.is_empty() {
            let count = tags::decode(object.description.tags.as_bytes()).len();
            $call.extra.insert("x-amz-tagging-count", count.into());
        }
        (output, body, object)
    }};
}

pub(super) async fn get(call: &mut Call, input: GetObjectInput) -> S3Result<GetObjectOutput> {
    let (mut output, body, _) = serve!(call, input, GetObjectOutput, true);
    output.body = Some(outgoing(body.0));
    Ok(output)
}

pub(super) async fn head(call: &mut Call, input: HeadObjectInput) -> S3Result<HeadObjectOutput> {
    let (mut output, _, object) = serve!(call, input, HeadObjectOutput, false);
    let name = object_name(&input.key, input.version_id.as_deref())?;
    if let Some(value) = Box::pin(s3cmd::attributes(call, &input.bucket, name, &object)).await? {
        let metadata = output.metadata.get_or_insert_default();
        metadata.insert(s3cmd::ATTRIBUTES.to_owned(), value);
    }
    Ok(output)
}

/// Finds an object, and opens it if it is as `wanted`.
pub(super) async fn open(
    call: &Call,
    bucket: &str,
    name: ObjectName,
    wanted: Option<Wanted>,
) -> S3Result<OpenedObject> {
    let mut range = wanted.as_ref().and_then(Wanted::likely_range);
    for _ in 0..OPENS_MAX {
        let opened = read(call, bucket, ReadObject(name.clone(), range)).await?;
        // The caller reports why the object is not as wanted.
        let selected = wanted
            .as_ref()
            .and_then(|it| it.select(&opened.object).ok());
        range = selected.map(|it| it.unwrap_or(0..u64::MAX));
        if range
            .as_ref()
            .is_none_or(|it| opened.range == Some(it.start..it.end.min(opened.object.size)))
        {
            return Ok(opened);
        }
    }
    Err(s3_error!(
        SlowDown,
        "the object keeps changing its size; try again"
    ))
}

async fn read(call: &Call, bucket: &str, request: ReadObject) -> S3Result<OpenedObject> {
    let names_version = request.0.version.is_some();
    let opened = call.buckets.send(bucket, request).await?;
    if !opened.object.is_delete_marker {
        return Ok(opened);
    }
    let mut error = match names_version {
        true => s3_error!(
            MethodNotAllowed,
            "this version is a delete marker, which has no content"
        ),
        false => s3_error!(
            NoSuchKey,
            "the object was deleted; list its versions to read an earlier one"
        ),
    };
    let version = version_of(&opened.object).unwrap_or_default();
    error.set_headers(header_map(&[
        ("x-amz-delete-marker", "true"),
        ("x-amz-version-id", &version),
    ]));
    Err(error)
}

impl Wanted {
    /// Returns the range to open before the object is known, if there is a good guess.
    fn likely_range(&self) -> Option<Range<u64>> {
        match self.range {
            _ if self.part.is_some()
                || self.if_none_match.is_some()
                || self.if_modified_since.is_some() =>
            {
                None
            }
            Some(dto::Range::Suffix { .. }) => None,
            Some(range) => range.check(u64::MAX).ok(),
            None => Some(0..u64::MAX),
        }
    }

    /// Checks the conditions in the order of RFC 9110. Returns the range, unless it is everything.
    pub(super) fn select(&self, object: &Object) -> S3Result<Option<Range<u64>>> {
        let (etag, modified) = (&object.description.etag, time(object.modified));
        // `s3s` parses a list of ETags as one, with quotes inside.
        let matches = |it: &ETagCondition| {
            it.as_etag()
                .is_none_or(|list| list.value().split('"').any(|one| one == etag))
        };
        let is_unmodified =
            self.if_unmodified_since.is_none() || modified <= self.if_unmodified_since;
        if !self.if_match.as_ref().map_or(is_unmodified, matches) {
            return Err(precondition_failed());
        }
        if self
            .if_none_match
            .as_ref()
            .map_or(modified <= self.if_modified_since, matches)
        {
            let mut error = s3_error!(NotModified);
            error.set_headers(header_map(&[("etag", &format!("\"{etag}\""))]));
            return Err(error);
        }
        let is_same = |it: &String| {
            it.trim_matches('"') == etag
                || Timestamp::parse(TimestampFormat::HttpDate, it).ok() == modified
        };
        let range = match (self.range, self.part) {
            (Some(_), Some(_)) => {
                return Err(s3_error!(
                    InvalidRequest,
                    "give either a range or a part number"
                ));
            }
            (Some(range), _) if self.if_range.as_ref().is_none_or(is_same) => {
                range.check(object.size).ok()
            }
            (_, Some(part)) => match range_of_part(object, part)? {
                None => return Ok(None),
                range => range,
            },
            _ => return Ok(None),
        };
        range
            .filter(|it| !it.is_empty() && it.end <= object.size)
            .map(Some)
            .ok_or_else(|| {
                let mut error = s3_error!(
                    InvalidRange,
                    "the range is outside the object, which has {} bytes",
                    object.size
                );
                error.set_headers(header_map(&[(
                    "content-range",
                    &format!("bytes */{}", object.size),
                )]));
                error
            })
    }
}

pub(super) fn precondition_failed() -> S3Error {
    s3_error!(
        PreconditionFailed,
        "the object does not meet the request's condition"
    )
}

/// An object whose parts are not known has one part.
fn range_of_part(object: &Object, part: i32) -> S3Result<Option<Range<u64>>> {
    let sizes = Details::of(&object.description).part_sizes();
    if part == 1 && (sizes.is_empty() || object.size == 0) {
        return Ok(None);
    }
    let (size, before) = usize::try_from(part)
        .ok()
        .and_then(|count| sizes.get(..count)?.split_last())
        .ok_or_else(|| s3_error!(InvalidPart, "the object has no part {part}"))?;
    let start = before.iter().copied().fold(0, u64::saturating_add);
    Ok(Some(start..start.saturating_add(*size)))
}

fn guess_type(key: &str) -> String {
    mime_guess::from_path(key)
        .first_raw()
        .unwrap_or("application/octet-stream")
        .to_owned()
}

fn outgoing(body: ByteStream) -> StreamingBlob {
    // The mutex is never locked. It only makes the stream `Sync`, as `s3s` requires.
    let mut body = Mutex::new(body);
    StreamingBlob::wrap(futures::stream::poll_fn(move |task| {
        body.get_mut()
            .unwrap_or_else(PoisonError::into_inner)
            .poll_next_unpin(task)
    }))
}

pub(super) async fn attributes(
    call: &mut Call,
    input: GetObjectAttributesInput,
) -> S3Result<GetObjectAttributesOutput> {
    let name = object_name(&input.key, input.version_id.as_deref())?;
    let object = open(call, &input.bucket, name, None).await?.object;
    let details = Details::of(&object.description);
    let mut output = GetObjectAttributesOutput {
        last_modified: time(object.modified),
        version_id: version_of(&object),
        ..Default::default()
    };
    for name in input
        .object_attributes
        .iter()
        .flat_map(|it| it.as_str().split(','))
    {
        match name.trim() {
            "ETag" => output.e_tag = etag_of(&object),
            "ObjectSize" => output.object_size = Some(object.size as i64),
            "StorageClass" => {
                output.storage_class = Some(StorageClass::from_static(StorageClass::STANDARD));
            }
            "ObjectParts" => {
                output.object_parts = parts(
                    &details,
                    input.part_number_marker,
                    page_size(input.max_parts)?,
                );
            }
            "Checksum" => {
                output.checksum = details.checksum.clone().map(|checksum| {
                    let mut all = dto::Checksum {
                        checksum_type: Some(checksum.kind()),
                        ..Default::default()
                    };
                    checksum_fields!(all).set(Some(checksum));
                    all
                });
            }
            other => {
                return Err(s3_error!(
                    InvalidArgument,
                    "objects have no attribute {other:?}"
                ));
            }
        }
    }
    // In this one response, S3 does not quote the ETag.
    let mut xml = Vec::new();
    output
        .serialize(&mut Serializer::new(&mut xml))
        .map_err(S3Error::internal_error)?;
    let xml = String::from_utf8_lossy(&xml)
        .replace("<ETag>\"", "<ETag>")
        .replace("\"</ETag>", "</ETag>");
    call.document = Some(Document(xml));
    Ok(output)
}

fn parts(details: &Details, marker: Option<i32>, limit: usize) -> Option<GetObjectAttributesParts> {
    let (sizes, after) = (details.part_sizes(), marker.unwrap_or(0).max(0) as usize);
    let page = Vec::from_iter(sizes.iter().enumerate().skip(after).take(limit).map(
        |(index, size)| {
            let mut part = ObjectPart {
                part_number: Some(index as i32 + 1),
                size: Some(*size as i64),
                ..Default::default()
            };
            checksum_fields!(part).set(details.part_checksum(index));
            part
        },
    ));
    (!sizes.is_empty()).then(|| GetObjectAttributesParts {
        is_truncated: Some(after + page.len() < sizes.len()),
        max_parts: Some(limit as i32),
        next_part_number_marker: page.last().and_then(|it| it.part_number),
        part_number_marker: marker,
        parts: Some(page),
        total_parts_count: Some(sizes.len() as i32),
    })
}
