//! Reading a file as an agent does: by lines, with their numbers.

use nexus_fs::At;
use nexus_kernel::{Error, Kind, Result, Revision};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};

use super::Call;
use crate::answer::{Answer, Lines};
use crate::operations;

/// Lines that are read if no number is given.
const LINES: usize = 2_000;
/// Largest image that is sent.
const IMAGE_BYTES_MAX: usize = 5 << 20;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Read {
    /// Absolute path.
    path: String,
    /// The first line to read, from 1.
    offset: Option<usize>,
    /// How many lines.
    limit: Option<usize>,
    /// A past version of the file, as `history` numbers them.
    version: Option<u64>,
}

pub(crate) async fn read(call: &Call<'_>, ask: Read) -> Result<Answer> {
    let file = match ask.version {
        Some(version) => call.files.read_version(&ask.path, version).await?,
        None => call.files.read(&ask.path, At::Latest).await?,
    };
    if ask.version.is_none()
        && (image(&file.bytes).is_some() || std::str::from_utf8(&file.bytes).is_err())
    {
        // It has no lines to be shown some of.
        call.seen.is(&ask.path, file.stat.etag);
    }
    if let Some(mime) = image(&file.bytes) {
        return match file.bytes.len() <= IMAGE_BYTES_MAX {
            true => Ok(Answer::Image {
                mime,
                bytes: file.bytes,
            }),
            false => {
                Err(Error::limit("an image is sent up to 5 MiB").with("size", file.bytes.len()))
            }
        };
    }
    let document;
    let text = match std::str::from_utf8(&file.bytes) {
        Ok(text) if !text.starts_with("%PDF-") => text,
        _ => {
            document = text_of(call, &ask, file.stat.revision).await?;
            operations::text(&document, "text")
        }
    };
    let first = ask.offset.unwrap_or(1).max(1);
    let all = text.lines().count();
    let mut lines = Lines::default();
    for (index, line) in text
        .lines()
        .enumerate()
        .skip(first - 1)
        .take(ask.limit.unwrap_or(LINES))
    {
        if !lines.add(&format!("{:>6}\t{line}", index + 1)) {
            break;
        }
    }
    let next = first + lines.count;
    let mut etag = file.stat.etag;
    if ask.version.is_none() {
        call.seen.shown(&ask.path, etag, first - 1..next - 1, all);
        // It may come back as `based_on`.
        etag = call.seen.of(&ask.path);
    }
    let etag = etag.map(|etag| format!("etag {etag}")).unwrap_or_default();
    let note = match next <= all {
        true => format!("[{etag}; {all} lines in all; go on with offset {next}]"),
        false => format!("[{etag}; end of file]"),
    };
    Ok(lines.and(&note))
}

/// Of a document, or of a text in another encoding.
async fn text_of(call: &Call<'_>, ask: &Read, revision: Revision) -> Result<Value> {
    let no_text = || {
        Error::unsupported("the file is neither UTF-8 text nor an image, and no document")
            .with("path", &ask.path)
    };
    let at = ask.version.map(|_| revision.to_string());
    match operations::ask(call, "read_text", json!({"path": ask.path, "at": at})).await {
        Err(error) if matches!(error.kind(), Kind::WrongType | Kind::Unsupported) => {
            Err(no_text().because(error))
        }
        text => text,
    }
}

/// The kind of an image by its first bytes.
pub(crate) fn image(bytes: &[u8]) -> Option<&'static str> {
    match bytes {
        [0x89, b'P', b'N', b'G', 0x0d, 0x0a, 0x1a, 0x0a, ..] => Some("image/png"),
        [0xff, 0xd8, 0xff, ..] => Some("image/jpeg"),
        [b'G', b'I', b'F', b'8', b'7' | b'9', b'a', ..] => Some("image/gif"),
        [
            b'R',
            b'I',
            b'F',
            b'F',
            _,
            _,
            _,
            _,
            b'W',
            b'E',
            b'B',
            b'P',
            ..,
        ] => Some("image/webp"),
        _ => None,
    }
}
