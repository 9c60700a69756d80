//! The filesystem profile's tools `write_file`, `create_directory` and `move_file`.

use nexus_api::{MakeDirectory, Precondition, WriteOptions, ask};
use nexus_kernel::{Error, Kind, Result};
use rmcp::model::CallToolResult;
use serde::Deserialize;

use super::{OnePath, as_nodejs_error, path, text_result};
use crate::files::etag_after;
use crate::lookalike;
use crate::rewrite::{TRIES_MAX, busy};
use crate::text_file::TextFile;
use crate::tools::Call;

#[derive(Deserialize)]
pub(super) struct Write {
    path: String,
    content: String,
}

/// Replaces a text file. If this client has read the file and others have changed it since, their
/// changes are merged in, or the write is refused until the file is read again.
pub(super) async fn write(call: &Call<'_>, ask: Write) -> Result<CallToolResult> {
    let path = path(call, &ask.path)?;
    for _ in 0..TRIES_MAX {
        let notes = try_write(call, &path, &ask.content).await;
        if let Some(notes) = notes.map_err(|error| as_nodejs_error(error, "open", &path))? {
            let joint = if notes.is_empty() { "" } else { "\n" };
            let notes = notes.trim_start();
            return Ok(text_result(format!(
                "Successfully wrote to {}{joint}{notes}",
                ask.path
            )));
        }
    }
    Err(busy(&path))
}

/// Tries the write once. Returns notes to append to the result, or `None` if the file changed
/// between the check and the write.
async fn try_write(call: &Call<'_>, path: &str, content: &str) -> Result<Option<String>> {
    let current = TextFile::read_if_exists(&call.files, path).await?;
    let exists = current.is_some();
    if exists && call.seen.has_only_an_excerpt(path) {
        let error = Error::conflict(
            "only the first or last lines of the file were read, and writing it would \
             drop the other lines; read the whole file first, or change part of it with \
             `edit_file`",
        );
        return Err(error.with("path", path));
    }
    // Unlike `read`, this profile shows line endings unchanged, so it also stores them as given.
    let (precondition, (bytes, mut notes)) = match current {
        Some(current) => (
            current.unchanged(),
            current
                .replacement(&call.files, path, content, false)
                .await?,
        ),
        None => {
            lookalike::check_new(&call.files, path).await?;
            let content = (content.to_owned().into(), String::new());
            (Precondition::Absent, content)
        }
    };
    let options = ask!(WriteOptions { precondition });
    let changed = match call.seen.of(path).filter(|_| exists) {
        Some(base) => match call.files.merge(path, bytes, base).await {
            Ok(written) if written.merged => {
                notes.push_str(
                    " The file also keeps the changes that others made since you read it.",
                );
                return Ok(Some(notes));
            }
            Err(error) if error.kind() == Kind::NotFound => return Ok(None),
            written => written?.changed,
        },
        None => match call.files.write(path, bytes, options).await {
            Err(error) if error.kind() == Kind::AlreadyExists => return Ok(None),
            Err(error) if error.fact("expected_etag").is_some() => return Ok(None),
            changed => changed?,
        },
    };
    call.seen.is(path, etag_after(&changed));
    Ok(Some(notes))
}

pub(super) async fn create_directory(call: &Call<'_>, ask: OnePath) -> Result<CallToolResult> {
    let path = path(call, &ask.path)?;
    lookalike::check_new(&call.files, &path).await?;
    let mkdir = ask!(MakeDirectory {
        path: path.clone(),
        parents: true,
        exist_ok: true
    });
    let made = call.files.call(mkdir).await;
    let made = made.map_err(|error| as_nodejs_error(error, "mkdir", &path))?;
    let done = format!("Successfully created directory {}", ask.path);
    Ok(with_warnings(done, made.warnings))
}

fn with_warnings(done: String, warnings: Vec<String>) -> CallToolResult {
    text_result([vec![done], warnings].concat().join("\n"))
}

#[derive(Deserialize)]
pub(super) struct Move {
    source: String,
    destination: String,
}

pub(super) async fn rename(call: &Call<'_>, ask: Move) -> Result<CallToolResult> {
    let (from, to) = (path(call, &ask.source)?, path(call, &ask.destination)?);
    let moved = call.files.rename(&from, &to, false).await;
    let moved = moved.map_err(|error| match error.kind() {
        Kind::AlreadyExists => Error::already_exists(format!("Destination already exists: {to}")),
        _ => as_nodejs_error(error, "rename", &format!("{from}' -> '{to}")),
    })?;
    call.seen.moved(&from, &to);
    let done = format!("Successfully moved {} to {}", ask.source, ask.destination);
    Ok(with_warnings(done, moved.warnings))
}
