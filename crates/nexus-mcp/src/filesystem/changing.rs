//! Changes of files and directories.

use nexus_fs::{MkdirOptions, MoveOptions, Replace, WriteOptions};
use nexus_kernel::{Error, Kind, Result};
use rmcp::model::CallToolResult;
use serde::Deserialize;

use super::{as_node_says, path, told};
use crate::tools::Call;

#[derive(Deserialize)]
pub(super) struct Write {
    path: String,
    content: String,
}

/// Replaces what is there, as this tool promises. But over a file that the session has read, what others have
/// written since is kept or the write refused, until it is read again.
pub(super) async fn write(call: &Call<'_>, ask: Write) -> Result<CallToolResult> {
    let path = path(call, &ask.path)?;
    let options = WriteOptions::default;
    let content = bytes::Bytes::from(ask.content);
    let mut text = format!("Successfully wrote to {}", ask.path);
    if let Some(base) = call.seen.of(&path) {
        let written = call
            .files
            .write_based_on(&path, content.clone(), base, options());
        match written.await {
            Ok(written) => {
                let etag = written.changed.stat.and_then(|stat| stat.etag);
                if written.merged {
                    text.push_str("; it has the lines that others wrote since you read it, too");
                } else {
                    call.seen.is(&path, etag);
                }
                return Ok(told(text));
            }
            // It is gone, and made anew.
            Err(error) if error.kind() == Kind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    let written = call.files.write(&path, content, options()).await;
    let written = written.map_err(|error| as_node_says(error, "open", &path))?;
    call.seen.is(&path, written.stat.and_then(|stat| stat.etag));
    Ok(told(text))
}

#[derive(Deserialize)]
pub(super) struct CreateDirectory {
    path: String,
}

pub(super) async fn create_directory(
    call: &Call<'_>,
    ask: CreateDirectory,
) -> Result<CallToolResult> {
    let options = MkdirOptions {
        parents: true,
        exist_ok: true,
        ..MkdirOptions::default()
    };
    let path = path(call, &ask.path)?;
    let made = call.files.mkdir(&path, options).await;
    made.map_err(|error| as_node_says(error, "mkdir", &path))?;
    Ok(told(format!("Successfully created directory {}", ask.path)))
}

#[derive(Deserialize)]
pub(super) struct Move {
    source: String,
    destination: String,
}

pub(super) async fn rename(call: &Call<'_>, ask: Move) -> Result<CallToolResult> {
    let (from, to) = (path(call, &ask.source)?, path(call, &ask.destination)?);
    let options = MoveOptions {
        replace: Replace::Refuse,
        ..MoveOptions::default()
    };
    let moved = call.files.rename(&from, &to, options).await;
    moved.map_err(|error| match error.kind() {
        Kind::AlreadyExists => Error::already_exists(format!("Destination already exists: {to}")),
        _ => as_node_says(error, "rename", &format!("{from}' -> '{to}")),
    })?;
    call.seen.moved(&from, &to);
    Ok(told(format!(
        "Successfully moved {} to {}",
        ask.source, ask.destination
    )))
}
