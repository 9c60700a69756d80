//! The JSON-RPC methods that list, read, compare and roll back the versions of a file.

use nexus_api::{
    DiffFiles, FileKind, LineageEntry, LineageSource, ListVersions, Rollback, Version, VersionAt,
    ask,
};
use nexus_dispatch::requests::{ListVersionSources, ReadOptions};
use nexus_kernel::Error;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::call::{Call, OnlyPath, Outcome, Reply};
use crate::content::read_file;
use crate::error::RpcError;
use crate::tree::mime_type;
use crate::value::{TypedBytes, TypedTime};

/// The number of versions read per request.
const PAGE: usize = 10_000;

pub(crate) async fn list_versions(call: &Call, request: OnlyPath) -> Outcome {
    let mut all: Vec<(Version, Option<LineageEntry>)> = Vec::new();
    let mut has_more = true;
    while has_more {
        let list_request = ListVersionSources {
            path: request.path.clone(),
            limit: PAGE,
            before: all.last().map(|(oldest, _)| oldest.version),
        };
        let page = call.run(list_request).await?;
        has_more = page.len() == PAGE;
        all.extend(page);
        call.check_entries(all.len())?;
    }
    let described = all.iter().enumerate().map(|(index, (version, source))| {
        let older = all.get(index + 1).map(|(older, _)| older);
        listed(&request.path, version, older, source.as_ref())
    });
    Reply::of(&described.collect::<Vec<_>>())
}

/// Describes a version. Its parent is the version of the same file from which it was derived, or
/// else the previous version.
fn listed(
    path: &str,
    version: &Version,
    older: Option<&Version>,
    source: Option<&LineageEntry>,
) -> Value {
    let made_of = source.and_then(|entry| match &entry.source {
        LineageSource::File(from) if from.ino == entry.file.ino || entry.kind == "rollback" => {
            Some(from.version)
        }
        _ => None,
    });
    json!({
        "version": version.version,
        "content_hash": version.etag,
        "size": version.size,
        "mime_type": mime_type(path, FileKind::File),
        "created_at": TypedTime(version.created),
        "created_by": version.author,
        "change_reason": null,
        "source_type": source.map(|entry| &entry.kind),
        "parent_version_id": made_of.or(older.map(|older| older.version)),
    })
}

#[derive(Deserialize)]
pub(crate) struct OfVersion {
    path: String,
    version: u64,
}

pub(crate) async fn get_version(call: &Call, request: OfVersion) -> Outcome {
    let version = Some(request.version);
    let file = read_file(call, request.path, ask!(ReadOptions { version })).await?;
    Reply::of(&TypedBytes(file.bytes))
}

pub(crate) async fn rollback(call: &Call, request: OfVersion) -> Outcome {
    call.run(ask!(Rollback { ..request.{path, version} }))
        .await?;
    Reply::of(&Value::Null)
}

#[derive(Deserialize)]
pub(crate) struct Diff {
    path: String,
    v1: u64,
    v2: u64,
    mode: Option<String>,
}

pub(crate) async fn diff(call: &Call, request: Diff) -> Outcome {
    match request.mode.as_deref() {
        None | Some("metadata") => {
            let old = version(call, &request, request.v1).await?;
            let new = version(call, &request, request.v2).await?;
            Reply::of(&compared(&request.path, &old, &new))
        }
        Some("content") => {
            let (from, to) = (
                VersionAt::Version(request.v1),
                VersionAt::Version(request.v2),
            );
            let diff = ask!(DiffFiles { from, to, ..request.{path} });
            Reply::of(&call.run(diff).await?.text)
        }
        Some(_) => Err(RpcError::bad_params(
            "mode must be \"metadata\" or \"content\"",
        )),
    }
}

async fn version(call: &Call, request: &Diff, number: u64) -> Result<Version, Error> {
    let list_request = ask!(ListVersions {
        path: request.path.clone(),
        limit: Some(1),
        before: number.checked_add(1)
    });
    let newest = call.run(list_request).await?.pop();
    newest
        .filter(|version| version.version == number)
        .ok_or_else(|| {
            Error::not_found("the file has no such version; list its versions")
                .with("path", &request.path)
                .with("version", number)
        })
}

fn compared(path: &str, old: &Version, new: &Version) -> Value {
    json!({
        "path": path,
        "v1": old.version,
        "v2": new.version,
        "content_hash_v1": old.etag,
        "content_hash_v2": new.etag,
        "content_changed": old.etag != new.etag,
        "size_v1": old.size,
        "size_v2": new.size,
        "size_delta": i128::from(new.size) - i128::from(old.size),
        "created_at_v1": TypedTime(old.created),
        "created_at_v2": TypedTime(new.created),
    })
}
