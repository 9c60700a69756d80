//! Builds the URLs that the lineage of an uploaded or imported file records as its source.

use std::path::Path;

use percent_encoding::{AsciiSet, CONTROLS, percent_encode};

/// The maximum length of a source that a node accepts.
const BYTES_MAX: usize = 4096;
/// The characters that must be percent-encoded in the path of a URL.
const ENCODED: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'"')
    .add(b'#')
    .add(b'%')
    .add(b'<')
    .add(b'>')
    .add(b'?')
    .add(b'`')
    .add(b'{')
    .add(b'}');

/// Returns the `file://` URL of a local file, or `None` if the URL would be too long.
pub(super) fn of_file(path: &Path) -> Option<String> {
    let path = std::path::absolute(path).ok()?;
    let path = encoded(path.as_os_str().as_encoded_bytes());
    let url = match cfg!(windows) {
        true => format!("file:///{}", path.replace('\\', "/")),
        false => format!("file://{path}"),
    };
    Some(url).filter(|url| url.len() <= BYTES_MAX)
}

/// Returns the URL of an entry in an archive, or `None` if the URL would be too long.
pub(super) fn of_member(archive: &str, path: &str) -> Option<String> {
    let url = format!("{archive}#{}", encoded(path.as_bytes()));
    Some(url).filter(|url| url.len() <= BYTES_MAX)
}

fn encoded(bytes: &[u8]) -> String {
    percent_encode(bytes, ENCODED).to_string()
}

#[cfg(test)]
mod tests;
