//! Serves files as MCP resources, with URIs such as `nexus://files/notes/today.md`.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use nexus_kernel::{Error, Kind, Result};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use rmcp::ErrorData;
use rmcp::model::{ReadResourceResult, ResourceContents, ResourceTemplate};

use crate::files::Files;

const FILES: &str = "nexus://files";
/// The characters that are percent-encoded in a resource URI.
pub(crate) const NOT_PLAIN: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');
/// The maximum size of a file that is sent as a resource. MCP cannot request part of a resource.
pub(crate) const BYTES_MAX: u64 = 4 << 20;

pub(crate) fn files() -> ResourceTemplate {
    ResourceTemplate::new(format!("{FILES}/{{+path}}"), "files")
        .with_description("A file by its path")
}

/// Returns the resource URI of a file or directory.
pub(crate) fn uri(path: &str) -> String {
    format!("{FILES}{}", utf8_percent_encode(path, NOT_PLAIN))
}

/// Returns the path that a resource URI refers to.
pub(crate) fn path(uri: &str) -> Result<String> {
    let path = uri.strip_prefix(FILES).filter(|path| path.starts_with('/'));
    let path = path.ok_or_else(|| {
        Error::not_found(format!(
            "a resource URI must be {FILES}/ followed by a path"
        ))
        .with("uri", uri.escape_debug())
    })?;
    let path = percent_decode_str(path).decode_utf8();
    let path = path
        .map_err(|_| Error::invalid("the path in a resource URI must be percent-encoded UTF-8"))?;
    Ok(path.into_owned())
}

/// Converts an error into an MCP protocol error. Unlike a tool result, it is read by the client
/// program and not by the model.
pub(crate) fn protocol_error(error: Error) -> ErrorData {
    let message = error.to_string();
    match error.kind() {
        Kind::NotFound => ErrorData::resource_not_found(message, None),
        Kind::Unavailable | Kind::Corrupt => ErrorData::internal_error(message, None),
        _ => ErrorData::invalid_params(message, None),
    }
}

pub(crate) async fn read(
    files: &Files,
    uri: &str,
    path: &str,
    bytes_max: u64,
) -> Result<ReadResourceResult> {
    if files.stat(path).await?.size > bytes_max {
        let message = "the file is too large for a resource; use the tool `read`, or grep";
        return Err(Error::limit(message));
    }
    let file = files.read(path, None).await?;
    let contents = match std::str::from_utf8(&file.bytes) {
        Ok(text) => ResourceContents::text(text, uri),
        Err(_) => ResourceContents::blob(STANDARD.encode(&file.bytes), uri),
    };
    Ok(ReadResourceResult::new(vec![contents]))
}
