//! The listings of objects, versions and multipart uploads.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use nexus_types::objects::{ListMultiparts, ListObjects, ObjectPage};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use s3s::dto::*;
use s3s::{S3Result, s3_error};

use super::call::{Call, etag_of, object_name, owner, page_size, time, version_of};

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'*');

/// The parameters that all listings share.
struct Query {
    prefix: String,
    delimiter: String,
    limit: usize,
    encodes: bool,
}

pub(super) async fn v1(call: &mut Call, input: ListObjectsInput) -> S3Result<ListObjectsOutput> {
    let query = Query::new(
        input.prefix,
        input.delimiter,
        input.max_keys,
        input.encoding_type.as_ref(),
    )?;
    let marker = input.marker.unwrap_or_default();
    let page = call
        .buckets
        .send(&input.bucket, query.after(&marker, None)?)
        .await?;
    Ok(ListObjectsOutput {
        name: Some(input.bucket),
        prefix: query.show(&query.prefix),
        marker: query.show(&marker),
        max_keys: Some(query.limit as i32),
        is_truncated: Some(page.is_truncated),
        contents: Some(query.objects(&page, true)),
        common_prefixes: Some(query.prefixes(&page)),
        delimiter: query.delimiter(),
        next_marker: last_key(&page).and_then(|key| query.show(key)),
        encoding_type: input.encoding_type,
        ..Default::default()
    })
}

pub(super) async fn v2(
    call: &mut Call,
    input: ListObjectsV2Input,
) -> S3Result<ListObjectsV2Output> {
    let query = Query::new(
        input.prefix,
        input.delimiter,
        input.max_keys,
        input.encoding_type.as_ref(),
    )?;
    let marker = match input.continuation_token.as_deref() {
        None | Some("") => input.start_after.clone().unwrap_or_default(),
        Some(token) => BASE64_URL_SAFE_NO_PAD
            .decode(token)
            .ok()
            .and_then(|it| String::from_utf8(it).ok())
            .ok_or_else(|| {
                s3_error!(
                    InvalidArgument,
                    "invalid continuation token; use the one from the previous page"
                )
            })?,
    };
    let page = call
        .buckets
        .send(&input.bucket, query.after(&marker, None)?)
        .await?;
    Ok(ListObjectsV2Output {
        name: Some(input.bucket),
        prefix: query.show(&query.prefix),
        max_keys: Some(query.limit as i32),
        key_count: Some(page.entries.len() as i32),
        continuation_token: input.continuation_token,
        is_truncated: Some(page.is_truncated),
        next_continuation_token: last_key(&page).map(|key| BASE64_URL_SAFE_NO_PAD.encode(key)),
        contents: Some(query.objects(&page, input.fetch_owner == Some(true))),
        common_prefixes: Some(query.prefixes(&page)),
        delimiter: query.delimiter(),
        encoding_type: input.encoding_type,
        start_after: input.start_after.and_then(|key| query.show(&key)),
        ..Default::default()
    })
}

pub(super) async fn versions(
    call: &mut Call,
    input: ListObjectVersionsInput,
) -> S3Result<ListObjectVersionsOutput> {
    let query = Query::new(
        input.prefix,
        input.delimiter,
        input.max_keys,
        input.encoding_type.as_ref(),
    )?;
    let marker = input.key_marker.unwrap_or_default();
    let version = input.version_id_marker.unwrap_or_default();
    let mut request = query.after(&marker, Some(&*version).filter(|it| !it.is_empty()))?;
    request.versions = true;
    let page = call.buckets.send(&input.bucket, request).await?;
    let (mut versions, mut markers, mut last_version) = (Vec::new(), Vec::new(), None);
    for (key, object) in &page.entries {
        let version_id = object
            .as_ref()
            .and_then(version_of)
            .or_else(|| Some("null".to_owned()));
        last_version.clone_from(&version_id);
        let Some(object) = object else { continue };
        let (key, is_latest) = (query.show(key), Some(object.is_latest));
        let (last_modified, owner) = (time(object.modified), owner(&object.owner));
        if object.is_delete_marker {
            markers.push(DeleteMarkerEntry {
                is_latest,
                key,
                last_modified,
                owner,
                version_id,
            });
        } else {
            versions.push(ObjectVersion {
                e_tag: etag_of(object),
                size: Some(object.size as i64),
                storage_class: Some(ObjectVersionStorageClass::from_static(
                    StorageClass::STANDARD,
                )),
                is_latest,
                key,
                last_modified,
                owner,
                version_id,
                ..Default::default()
            });
        }
    }
    Ok(ListObjectVersionsOutput {
        name: Some(input.bucket),
        prefix: query.show(&query.prefix),
        delimiter: query.delimiter(),
        encoding_type: input.encoding_type,
        max_keys: Some(query.limit as i32),
        is_truncated: Some(page.is_truncated),
        key_marker: query.show(&marker),
        version_id_marker: Some(version),
        next_key_marker: last_key(&page).and_then(|key| query.show(key)),
        next_version_id_marker: last_version.filter(|_| page.is_truncated),
        common_prefixes: Some(query.prefixes(&page)),
        versions: Some(versions),
        delete_markers: Some(markers),
        ..Default::default()
    })
}

pub(super) async fn uploads(
    call: &mut Call,
    input: ListMultipartUploadsInput,
) -> S3Result<ListMultipartUploadsOutput> {
    let query = Query::new(
        input.prefix,
        input.delimiter,
        input.max_uploads,
        input.encoding_type.as_ref(),
    )?;
    let marker = input.key_marker.unwrap_or_default();
    let id = input
        .upload_id_marker
        .as_ref()
        .and_then(|it| it.parse().ok());
    let (mut all, request) = (
        call.buckets.send(&input.bucket, ListMultiparts).await?,
        query.after("", None)?,
    );
    let (mut uploads, mut prefixes, mut is_truncated) = (Vec::new(), Vec::new(), false);
    let mut last = (marker.as_str(), id.unwrap_or(u64::MAX));
    all.sort_by(|a, b| a.0.cmp(&b.0));
    for (name, upload) in &all {
        let (key, id) = (name.key.as_str(), name.id);
        let common = request.common_prefix(key);
        let position = common.map_or((key, id), |common| (common, 0));
        if position <= last || !key.starts_with(&query.prefix) {
            continue;
        }
        is_truncated = uploads.len() + prefixes.len() == query.limit;
        match common {
            _ if is_truncated => break,
            Some(common) => prefixes.push(CommonPrefix {
                prefix: query.show(common),
            }),
            None => uploads.push(MultipartUpload {
                key: query.show(key),
                upload_id: Some(id.to_string()),
                initiated: time(upload.begun),
                initiator: Some(Initiator {
                    id: Some(call.actor()),
                    display_name: Some(call.actor()),
                }),
                owner: owner(&call.actor()),
                storage_class: Some(StorageClass::from_static(StorageClass::STANDARD)),
                ..Default::default()
            }),
        }
        last = position;
    }
    Ok(ListMultipartUploadsOutput {
        bucket: Some(input.bucket),
        prefix: query.show(&query.prefix),
        delimiter: query.delimiter(),
        encoding_type: input.encoding_type,
        max_uploads: Some(query.limit as i32),
        is_truncated: Some(is_truncated),
        key_marker: query.show(&marker),
        upload_id_marker: input.upload_id_marker,
        next_key_marker: query.show(last.0).filter(|_| is_truncated),
        next_upload_id_marker: is_truncated.then(|| last.1.to_string()),
        common_prefixes: Some(prefixes),
        uploads: Some(uploads),
        ..Default::default()
    })
}

impl Query {
    fn new(
        prefix: Option<String>,
        delimiter: Option<String>,
        limit: Option<i32>,
        encoding: Option<&EncodingType>,
    ) -> S3Result<Self> {
        if encoding.is_some_and(|it| it.as_str() != EncodingType::URL) {
            return Err(s3_error!(InvalidArgument, "encoding-type must be url"));
        }
        Ok(Self {
            prefix: prefix.unwrap_or_default(),
            delimiter: delimiter.unwrap_or_default(),
            limit: page_size(limit)?,
            encodes: encoding.is_some(),
        })
    }

    fn after(&self, key: &str, version: Option<&str>) -> S3Result<ListObjects> {
        // A marker may be longer than a key, because other protocols allow longer paths.
        let mut after = object_name("", version)?;
        key.clone_into(&mut after.key);
        Ok(ListObjects {
            prefix: self.prefix.clone(),
            delimiter: self.delimiter.clone(),
            after,
            versions: false,
            base: String::new(),
            limit: self.limit,
        })
    }

    fn show(&self, key: &str) -> Option<String> {
        Some(if self.encodes {
            utf8_percent_encode(key, ESCAPED).collect()
        } else {
            key.to_owned()
        })
    }

    fn delimiter(&self) -> Option<String> {
        self.show(&self.delimiter).filter(|it| !it.is_empty())
    }

    fn objects(&self, page: &ObjectPage, with_owner: bool) -> Vec<Object> {
        let objects = page
            .entries
            .iter()
            .filter_map(|it| Some((&it.0, it.1.as_ref()?)));
        Vec::from_iter(objects.map(|(key, object)| Object {
            key: self.show(key),
            e_tag: etag_of(object),
            size: Some(object.size as i64),
            last_modified: time(object.modified),
            owner: with_owner.then_some(object.owner.as_str()).and_then(owner),
            storage_class: Some(ObjectStorageClass::from_static(StorageClass::STANDARD)),
            ..Default::default()
        }))
    }

    fn prefixes(&self, page: &ObjectPage) -> Vec<CommonPrefix> {
        let common = page.entries.iter().filter(|it| it.1.is_none());
        common
            .map(|it| CommonPrefix {
                prefix: self.show(&it.0),
            })
            .collect()
    }
}

/// Returns the key after which the next page starts, if there is one.
fn last_key(page: &ObjectPage) -> Option<&str> {
    page.entries
        .last()
        .filter(|_| page.is_truncated)
        .map(|it| it.0.as_str())
}
