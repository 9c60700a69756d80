//! The JSON-RPC methods that read, write and edit one file.

use std::collections::BTreeMap;

use bytes::Bytes;
use nexus_api::{
    Append, Changed, Edit, EditFile, EditMatch, Precondition, Stat, WriteOptions, ask,
};
use nexus_dispatch::requests::{Body, FileBytes, OpenFile, ReadFile, ReadOptions, WriteFile};
use nexus_kernel::Result;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::call::{Call, Outcome, Reply};
use crate::error::RpcError;
use crate::value::{Chunks, Content, Point, TypedBytes, TypedTime, as_text};

#[derive(Deserialize)]
pub(crate) struct Read {
    path: String,
    return_metadata: Option<bool>,
    offset: Option<u64>,
    count: Option<u64>,
    #[serde(default)]
    at: Point,
}

pub(crate) async fn read(call: &Call, request: Read) -> Outcome {
    if let Some(is_cached) = &call.is_cached {
        let etag = call.stat(&request.path, request.at.0.clone()).await?.etag;
        if is_cached(etag.as_deref())? {
            return Ok(Reply { json: None, etag });
        }
    }
    let options = part(request.at, request.offset.unwrap_or(0), request.count);
    let file = read_file(call, request.path, options).await?;
    let etag = file.stat.etag.clone();
    let reply = Reply::of(&Contents::of(file, request.return_metadata))?;
    Ok(Reply { etag, ..reply })
}

pub(crate) fn part(at: Point, offset: u64, length: Option<u64>) -> ReadOptions {
    ask!(ReadOptions {
        at: at.0,
        offset,
        length
    })
}

/// Reads a file, and fails if the content does not fit in one response.
pub(crate) async fn read_file(
    call: &Call,
    path: String,
    options: ReadOptions,
) -> Result<FileBytes> {
    let file = call.run(ReadFile(OpenFile { path, options })).await?;
    call.check_bytes(file.bytes.len())?;
    Ok(file)
}

/// The result of a read, with or without the file's metadata.
#[derive(Serialize)]
#[serde(untagged)]
pub(crate) enum Contents {
    Bare(TypedBytes),
    WithMetadata {
        content: TypedBytes,
        #[serde(flatten)]
        metadata: Written,
    },
}

impl Contents {
    pub(crate) fn of(file: FileBytes, with_metadata: Option<bool>) -> Self {
        let (content, metadata) = (TypedBytes(file.bytes), file.stat.into());
        match with_metadata {
            Some(true) => Self::WithMetadata { content, metadata },
            _ => Self::Bare(content),
        }
    }
}

#[derive(Deserialize)]
pub(crate) struct ReadRange {
    path: String,
    start: u64,
    /// The end of the range, exclusive.
    end: u64,
    #[serde(default)]
    at: Point,
}

pub(crate) async fn read_range(call: &Call, request: ReadRange) -> Outcome {
    let Some(length) = request.end.checked_sub(request.start) else {
        return Err(RpcError::bad_params("end must not come before start"));
    };
    let options = part(request.at, request.start, Some(length));
    Reply::of(&TypedBytes(
        read_file(call, request.path, options).await?.bytes,
    ))
}

/// The attributes reported for a file that was written.
#[derive(Serialize)]
pub(crate) struct Written {
    etag: Option<String>,
    version: u64,
    modified_at: TypedTime,
    size: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    replication: Option<&'static str>,
}

impl From<Stat> for Written {
    fn from(stat: Stat) -> Self {
        Self {
            etag: stat.etag,
            version: stat.version,
            modified_at: TypedTime(stat.modified),
            size: stat.size,
            replication: None,
        }
    }
}

/// The attributes of a written file, repeated under `bytes_written`, where old clients look for
/// them.
#[derive(Serialize)]
struct WrittenTwice<'a> {
    #[serde(flatten)]
    written: &'a Written,
    bytes_written: &'a Written,
}

pub(crate) fn written(changed: Changed) -> Written {
    let stat = changed
        .stat
        .expect("a successful write returns the file's attributes");
    Written {
        replication: changed.replication.map(nexus_api::ReplicationLevel::as_str),
        ..stat.into()
    }
}

async fn write_file(call: &Call, path: String, content: Bytes, options: WriteOptions) -> Outcome {
    let body = Body::Whole(content);
    let write = WriteFile {
        path,
        body,
        options,
    };
    let written = &written(call.run(write).await?);
    Reply::of(&WrittenTwice {
        written,
        bytes_written: written,
    })
}

#[derive(Deserialize)]
pub(crate) struct Write {
    path: String,
    content: Content,
    if_match: Option<String>,
    if_none_match: Option<bool>,
    force: Option<bool>,
    encoding: Option<String>,
    metadata: Option<BTreeMap<String, Value>>,
}

pub(crate) async fn write(call: &Call, request: Write) -> Outcome {
    let content = request.content.decode(request.encoding.as_deref())?;
    let (create_only, force) = (
        request.if_none_match == Some(true),
        request.force == Some(true),
    );
    let precondition = call.precondition(&request.path, request.if_match, create_only, force);
    let mut options = with_parents(precondition.await?);
    for (key, value) in request.metadata.unwrap_or_default() {
        options.metadata.push((key, as_text(value).into()));
    }
    write_file(call, request.path, content, options).await
}

/// Returns write options that create missing parent directories.
pub(crate) fn with_parents(precondition: Precondition) -> WriteOptions {
    ask!(WriteOptions {
        precondition,
        parents: true
    })
}

#[derive(Deserialize)]
pub(crate) struct WriteStream {
    path: String,
    chunks: Chunks,
}

pub(crate) async fn write_stream(call: &Call, request: WriteStream) -> Outcome {
    let options = with_parents(Precondition::None);
    write_file(call, request.path, request.chunks.decode()?, options).await
}

#[derive(Deserialize)]
pub(crate) struct AppendTo {
    path: String,
    content: Content,
    if_match: Option<String>,
    force: Option<bool>,
}

pub(crate) async fn append(call: &Call, request: AppendTo) -> Outcome {
    let precondition = call.precondition(
        &request.path,
        request.if_match,
        false,
        request.force == Some(true),
    );
    let options = with_parents(precondition.await?);
    let content = request.content.decode(None)?;
    let append = ask!(Append { content, options, ..request.{path} });
    Reply::of(&written(call.run(append).await?))
}

#[derive(Deserialize)]
pub(crate) struct Edits {
    path: String,
    edits: Vec<EditParameters>,
    if_match: Option<String>,
    fuzzy_threshold: Option<f64>,
    preview: Option<bool>,
}

/// One edit, given as an object or as an array of its fields.
#[derive(Deserialize)]
#[serde(expecting = "an edit as [old, new], or as an object with old_str and new_str")]
struct EditParameters {
    old_str: String,
    new_str: String,
    #[serde(default)]
    hint_line: Option<u64>,
    #[serde(default)]
    allow_multiple: Option<bool>,
}

impl From<EditParameters> for Edit {
    fn from(edit: EditParameters) -> Self {
        Self {
            old: edit.old_str,
            new: edit.new_str,
            hint_line: edit.hint_line,
            all: edit.allow_multiple.unwrap_or(false),
        }
    }
}

pub(crate) async fn edit(call: &Call, request: Edits) -> Outcome {
    let preview = request.preview.unwrap_or(false);
    let if_match = call.if_match(&request.path, request.if_match).await?;
    let edits = request.edits.into_iter().map(Edit::from).collect();
    let edit = ask!(EditFile { edits, if_match, preview, ..request.{path, fuzzy_threshold} });
    let edited = call.run(edit).await?;
    let applied_count = edited.matches.iter().filter(|found| found.applied).count();
    let stat = Written::from(edited.stat);
    let mut result = json!({
        "success": edited.applied,
        "preview": preview,
        "diff": edited.diff,
        "matches": edited.matches.iter().map(matched).collect::<Vec<_>>(),
        "applied_count": if edited.applied { applied_count } else { 0 },
        "errors": edited.problem.into_iter().collect::<Vec<_>>(),
        "etag": stat.etag,
        "version": stat.version,
        "size": stat.size,
        "modified_at": stat.modified_at,
    });
    if !edited.warnings.is_empty() {
        result["warnings"] = edited.warnings.into();
    }
    if let Some(level) = edited.replication {
        result["replication"] = level.as_str().into();
    }
    Reply::of(&result)
}

fn matched(found: &EditMatch) -> Value {
    json!({
        "edit_index": found.edit_index,
        "match_type": match found.strategy.as_str() {
            "whitespace" => "normalized",
            "none" => "failed",
            same => same,
        },
        "similarity": found.similarity,
        "line_start": found.line_start,
        "line_end": found.line_end,
        "original_text": found.original_text,
        "search_strategy": found.strategy,
        "match_count": found.match_count,
        "differences": found.differences,
        "already_at": found.already_at,
    })
}
