//! The JSON-RPC methods that read, write, delete or rename many files in one call.

use std::collections::BTreeMap;

use nexus_api::{Batch, BatchStep, Precondition, Remove, ask};
use nexus_kernel::{Error, Kind};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::call::{Call, Outcome, Reply};
use crate::content::{Contents, part, read_file, with_parents, written};
use crate::tree::{existing, move_to, with_warnings};
use crate::value::{Content, Point};

#[derive(Deserialize)]
pub(crate) struct ReadBulk {
    paths: Vec<String>,
    return_metadata: Option<bool>,
    skip_errors: Option<bool>,
    #[serde(default)]
    at: Point,
}

/// Returns the contents by path. A path that is missing or unreadable maps to `null`, unless
/// `skip_errors` is false.
pub(crate) async fn read(call: &Call, request: ReadBulk) -> Outcome {
    call.check_entries(request.paths.len())?;
    let mut files = BTreeMap::new();
    let mut bytes = 0;
    for path in request.paths {
        let file = match read_file(call, path.clone(), part(request.at.clone(), 0, None)).await {
            Ok(file) => Some(file),
            Err(error) if request.skip_errors.unwrap_or(true) && is_about_the_path(&error) => None,
            Err(error) => return Err(error.into()),
        };
        bytes += file.as_ref().map_or(0, |file| file.bytes.len());
        call.check_bytes(bytes)?;
        files.insert(
            path,
            file.map(|it| Contents::of(it, request.return_metadata)),
        );
    }
    Reply::of(&files)
}

/// Returns whether the error means only that the caller cannot read content at this path. An
/// unknown point in history is also `NotFound`, but that error has no path.
fn is_about_the_path(error: &Error) -> bool {
    match error.kind() {
        Kind::NotFound => error.fact("path").is_some(),
        kind => matches!(kind, Kind::WrongType | Kind::PermissionDenied),
    }
}

#[derive(Deserialize)]
pub(crate) struct WriteBatch {
    files: Vec<(String, Content)>,
}

/// Writes all files atomically, in one commit.
pub(crate) async fn write(call: &Call, request: WriteBatch) -> Outcome {
    if request.files.is_empty() {
        return Reply::of(&json!([]));
    }
    let mut steps = Vec::new();
    for (path, content) in request.files {
        steps.push(BatchStep::Write {
            path,
            content: content.decode(None)?,
            options: with_parents(Precondition::None),
        });
    }
    let changes = call.run(ask!(Batch { steps })).await?.changes;
    Reply::of(&Vec::from_iter(changes.into_iter().map(written)))
}

#[derive(Deserialize)]
pub(crate) struct DeleteBulk {
    paths: Vec<String>,
    recursive: Option<bool>,
}

/// Deletes each path independently, so that one failure does not stop the others.
pub(crate) async fn delete(call: &Call, request: DeleteBulk) -> Outcome {
    call.check_entries(request.paths.len())?;
    let recursive = request.recursive.unwrap_or(false);
    let mut results = BTreeMap::new();
    for path in request.paths {
        let remove = ask!(Remove {
            path: path.clone(),
            recursive
        });
        let removed = call.run(remove).await;
        results.insert(path, outcome(removed.map(|_| json!({ "success": true }))));
    }
    Reply::of(&results)
}

#[derive(Deserialize)]
pub(crate) struct RenameBulk {
    renames: Vec<(String, String)>,
}

/// Renames each path independently. The results are keyed by the old path.
pub(crate) async fn rename(call: &Call, request: RenameBulk) -> Outcome {
    call.check_entries(request.renames.len())?;
    let mut results = BTreeMap::new();
    for (from, to) in request.renames {
        let renamed = move_to(call, from.clone(), to.clone()).await;
        let renamed = renamed
            .map(|warnings| with_warnings(json!({ "success": true, "new_path": to }), warnings));
        results.insert(from, outcome(renamed));
    }
    Reply::of(&results)
}

fn outcome(result: Result<Value, Error>) -> Value {
    result.unwrap_or_else(|error| json!({ "success": false, "error": error.to_string() }))
}

#[derive(Deserialize)]
pub(crate) struct Paths {
    paths: Vec<String>,
    #[serde(default)]
    at: Point,
}

pub(crate) async fn content_ids(call: &Call, request: Paths) -> Outcome {
    call.check_entries(request.paths.len())?;
    let mut etags = BTreeMap::new();
    for path in request.paths {
        let stat = existing(call, &path, request.at.0.clone()).await?;
        etags.insert(path, stat.and_then(|stat| stat.etag));
    }
    Reply::of(&etags)
}
