//! The filesystem profile's tools that read text files, media files and several files at once.

use std::ops::Range;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use nexus_fs::compute_on_text;
use nexus_kernel::{Error, Kind, Result};
use nexus_types::Etag;
use rmcp::model::{CallToolResult, ContentBlock, ResourceContents};
use serde::Deserialize;
use serde_json::json;

use super::{OnePath, as_nodejs_error, path, text_result};
use crate::rewrite::whole;
use crate::text_file::TextFile;
use crate::tools::Call;
use crate::tools::read::{Converted, convert, convert_large};
use crate::{lookalike, resources};

/// Media types by lower-case file extension.
const MEDIA: [(&str, &str); 11] = [
    ("png", "image/png"),
    ("jpg", "image/jpeg"),
    ("jpeg", "image/jpeg"),
    ("gif", "image/gif"),
    ("webp", "image/webp"),
    ("bmp", "image/bmp"),
    ("svg", "image/svg+xml"),
    ("mp3", "audio/mpeg"),
    ("wav", "audio/wav"),
    ("ogg", "audio/ogg"),
    ("flac", "audio/flac"),
];

#[derive(Deserialize)]
pub(super) struct Text {
    path: String,
    head: Option<f64>,
    tail: Option<f64>,
}

pub(super) async fn text(call: &Call<'_>, ask: Text) -> Result<CallToolResult> {
    // A count of zero means all lines, as if no count were given.
    let lines = |count: Option<f64>| Some(count.filter(|count| *count != 0.0)? as usize);
    let path = path(call, &ask.path)?;
    let (head, tail) = (lines(ask.head), lines(ask.tail));
    if head.is_some() && tail.is_some() {
        return Err(Error::invalid(
            "Cannot specify both head and tail parameters simultaneously",
        ));
    }
    let Fetched {
        note,
        doubt,
        text,
        etag,
    } = fetch(call, &path).await?;
    let text = match head.or(tail) {
        Some(count) => {
            let cut = if head.is_some() { first } else { last };
            let excerpt = compute_on_text(text.len(), move || cut(&text, count)).await?;
            call.seen
                .shown_excerpt(&path, etag, excerpt.lines, excerpt.all);
            excerpt.text
        }
        None => {
            call.seen.is(&path, etag);
            text
        }
    };
    let mut result = text_result(note + &text);
    // The line stays out of the text, which the client may write back.
    result.content.extend(doubt.map(ContentBlock::text));
    Ok(result)
}

struct Fetched {
    /// A line to show first if `text` is a conversion of the file's content. Otherwise it is empty.
    note: String,
    /// A line about an encoding that may be wrong.
    doubt: Option<String>,
    text: String,
    etag: Option<Etag>,
}

async fn fetch(call: &Call<'_>, path: &str) -> Result<Fetched> {
    let stat = call.files.stat(path).await;
    let stat = stat.map_err(|error| as_nodejs_error(error, "open", path))?;
    if stat.is_dir() {
        let message = "EISDIR: illegal operation on a directory, read";
        return Err(Error::wrong_type(message));
    }
    let (bytes, etag) = match whole(call, path).await {
        Err(refusal) if refusal.kind() == Kind::LimitExceeded => {
            let large = convert_large(call, path, None).await.ok_or(refusal)?;
            return Ok(Fetched {
                note: format!("[{}]\n", large.note),
                doubt: None,
                text: large.text,
                etag: None,
            });
        }
        content => content?,
    };
    // Mail that is text stays unconverted, because `edit_file` needs its source.
    let file = TextFile::decode(&call.files, path, &bytes, etag).await?;
    let doubt = file
        .as_ref()
        .and_then(TextFile::note)
        .map(|it| format!("[{it}]\n"));
    let (note, text) = match file {
        Some(file) => (String::new(), Arc::unwrap_or_clone(file.text)),
        None => match convert(call, path, None).await {
            Ok(Converted { text, note, .. }) => (format!("[{note}]\n"), text),
            // The reference server shows every file as lossy UTF-8.
            Err(error) if error.kind() == Kind::Unsupported => (
                "[this is a lossy conversion of a binary file, which cannot be edited or written back]\n".to_owned(),
                compute_on_text(bytes.len(), move || String::from_utf8_lossy(&bytes).into_owned()).await?,
            ),
            Err(error) => return Err(error),
        },
    };
    Ok(Fetched {
        note,
        doubt,
        text,
        etag,
    })
}

/// The first or the last lines of a text.
struct Excerpt {
    text: String,
    /// Its lines, counted from 0.
    lines: Range<usize>,
    /// The number of lines in the whole text.
    all: usize,
}

fn first(text: &str, count: usize) -> Excerpt {
    let all = text.lines().count();
    let lines = text.strip_suffix('\n').unwrap_or(text).split('\n');
    Excerpt {
        text: lines.take(count).collect::<Vec<_>>().join("\n"),
        lines: 0..count.min(all),
        all,
    }
}

/// Returns the last `count` lines. A trailing newline counts as one more, empty line.
fn last(text: &str, count: usize) -> Excerpt {
    let all = text.lines().count();
    let text = text.replace("\r\n", "\n");
    let lines: Vec<&str> = text.split('\n').collect();
    let skipped = lines.len().saturating_sub(count);
    Excerpt {
        text: lines[skipped..].join("\n"),
        lines: skipped..all,
        all,
    }
}

#[derive(Deserialize)]
pub(super) struct Several {
    paths: Vec<String>,
}

pub(super) async fn several(call: &Call<'_>, ask: Several) -> Result<CallToolResult> {
    if ask.paths.is_empty() {
        return Err(Error::invalid("At least one file path must be provided"));
    }
    let (mut texts, mut shown) = (Vec::new(), Vec::new());
    let mut left = crate::rewrite::WHOLE_BYTES_MAX;
    for asked in ask.paths {
        let read = async {
            let path = path(call, &asked)?;
            match fetch(call, &path).await {
                Ok(file) => Ok((path, file)),
                Err(error) => Err(lookalike::with_hint(&call.files, &[path], error).await),
            }
        };
        let text = match read.await {
            Ok((
                path,
                Fetched {
                    note,
                    doubt,
                    text,
                    etag,
                },
            )) => {
                shown.push((path, etag));
                format!("{}{asked}:\n{note}{text}\n", doubt.unwrap_or_default())
            }
            Err(error) => format!("{asked}: Error - {error}"),
        };
        left = left.checked_sub(text.len() as u64).ok_or_else(|| {
            Error::limit("the files are too large for one result; read fewer at a time")
                .with("bytes_max", crate::rewrite::WHOLE_BYTES_MAX)
        })?;
        texts.push(text);
    }
    // Record the files as read only now, when it is certain that the model receives them.
    for (path, etag) in shown {
        call.seen.is(&path, etag);
    }
    Ok(text_result(texts.join("\n---\n")))
}

pub(super) async fn medium(call: &Call<'_>, ask: OnePath) -> Result<CallToolResult> {
    let path = path(call, &ask.path)?;
    let content = whole(call, &path).await;
    let (bytes, _) = content.map_err(|error| as_nodejs_error(error, "open", &path))?;
    let name = path.rsplit('/').next().unwrap_or_default();
    let end = name.rsplit_once('.').map(|(_, end)| end.to_lowercase());
    let mime = MEDIA
        .iter()
        .find(|(known, _)| Some(*known) == end.as_deref());
    let mime = mime.map_or("application/octet-stream", |(_, mime)| mime);
    let data = STANDARD.encode(&bytes);
    let content = match mime.split_once('/') {
        Some(("image", _)) => ContentBlock::image(data, mime),
        Some(("audio", _)) => ContentBlock::audio(data, mime),
        _ => {
            let resource = ResourceContents::blob(data, resources::uri(&path));
            ContentBlock::resource(resource.with_mime_type(mime))
        }
    };
    let mut answer = CallToolResult::success(vec![content]);
    answer.structured_content = Some(json!({ "content": answer.content }));
    Ok(answer)
}
