//! The `read` tool, which returns a page of numbered lines, the converted text of a document, or an
//! image.

use std::ops::Range;
use std::sync::Arc;

use nexus_fs::compute_on_text;
use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_text::{COMPOUND_FILE, Format};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::json;

use super::Call;
use crate::answer::{Answer, LINE_BYTES_MAX, Lines, TEXT_BYTES_MAX};
use crate::files::etag_of;
use crate::operations;
use crate::text_file::{TextFile, with_remedy};

/// The default number of lines to read.
const LINES: usize = 2_000;
/// The longest line that is shown whole when the caller gives an offset. The remaining bytes are
/// reserved for the closing note.
const LONG_LINE_BYTES_MAX: usize = TEXT_BYTES_MAX - 100;
/// The maximum size of an image that is returned.
const IMAGE_BYTES_MAX: usize = 5 << 20;
const MAIL_HINT: &str = "to change the file, read it with source set to true";

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Read {
    /// The file.
    path: String,
    /// The first line to read, counted from 1.
    offset: Option<usize>,
    /// The number of lines to read.
    limit: Option<usize>,
    /// An earlier version's number, from `history`.
    version: Option<u64>,
    /// Show mail unconverted, to change it.
    #[serde(default)]
    source: bool,
}

pub(crate) async fn read(call: &Call<'_>, ask: Read) -> Result<Answer> {
    let path = call.path(&ask.path)?;
    let file = match call.files.read(&path, ask.version).await {
        Err(refusal) if refusal.kind() == Kind::LimitExceeded && !ask.source => {
            let at = call.files.revision_of(&path, ask.version).await?;
            let large = convert_large(call, &path, at).await;
            return large.ok_or(refusal)?.page(&ask, None).await;
        }
        file => file?,
    };
    if let Some(mime) = image(&file.bytes) {
        let bytes = file.bytes;
        return match bytes.len() <= IMAGE_BYTES_MAX {
            true => Ok(Answer::Image { mime, bytes }),
            false => Err(Error::limit("the image is larger than the limit of 5 MiB")
                .with("size", bytes.len())),
        };
    }
    let at = ask.version.map(|_| file.stat.revision);
    let mut failure = None;
    if !ask.source && is_mail_source(&path, &file.bytes) {
        match convert(call, &path, at).await {
            Ok(mail) => {
                if ask.version.is_none() {
                    // The conversion must not be written over the source.
                    call.seen.is(&path, None);
                }
                return mail.page(&ask, Some(MAIL_HINT.to_owned())).await;
            }
            Err(error) => {
                failure = Some(format!(
                    "this is the source of mail that was not converted: {}",
                    error.message()
                ));
            }
        }
    }
    let plain = TextFile::decode(&call.files, &path, &file.bytes, etag_of(&file.stat)).await?;
    let Some(plain) = plain else {
        if ask.source {
            let message =
                "the file is not plain text, so it has no source; read it without `source`";
            return Err(Error::unsupported(message).with("path", &path));
        }
        return convert(call, &path, at).await?.page(&ask, None).await;
    };
    let page = Page::compute(Arc::clone(&plain.text), &ask).await?;
    let mut etag = None;
    if ask.version.is_none() {
        call.seen
            .shown(&path, plain.etag, page.whole.clone(), page.all);
        etag = call.seen.of(&path);
    }
    // The client may send this etag back as `based_on`. It may have read the earlier pages in
    // another MCP connection.
    let shows_the_end = page.whole.contains(&page.all.saturating_sub(1)) || page.all == 0;
    if etag.is_none() && shows_the_end && page.whole.start > 0 {
        call.seen.distrust_etags();
    }
    let etag = etag.or(plain.etag.filter(|_| shows_the_end));
    let etag = etag.map(|etag| match call.has_session {
        true => format!("etag {etag}"),
        false => format!("etag {etag} is what `write` needs as `based_on`"),
    });
    Ok(page.ending_with([failure, plain.note(), etag]))
}

/// Returns whether a file is mail that is stored as text, unlike that in Outlook's format.
fn is_mail_source(path: &str, bytes: &[u8]) -> bool {
    !bytes.starts_with(COMPOUND_FILE)
        && Format::of(Format::by_name(path), bytes) == Some(Format::Mail)
}

/// The numbered lines of one result.
struct Page {
    lines: Lines,
    /// The lines that are shown before the first truncated line, counted from 0.
    whole: Range<usize>,
    /// The total number of lines in the text.
    all: usize,
    /// A note that explains why a line was truncated, and what to do.
    cut: Option<String>,
}

impl Page {
    async fn compute(text: Arc<String>, ask: &Read) -> Result<Self> {
        let (offset, limit) = (ask.offset, ask.limit);
        compute_on_text(text.len(), move || Self::of(&text, offset, limit)).await
    }

    fn of(text: &str, offset: Option<usize>, limit: Option<usize>) -> Self {
        let first = offset.unwrap_or(1).max(1) - 1;
        let bytes_max = offset.map_or(LINE_BYTES_MAX, |_| LONG_LINE_BYTES_MAX);
        let mut page = Self {
            lines: Lines::default(),
            whole: first..first,
            all: text.lines().count(),
            cut: None,
        };
        let wanted = text.lines().enumerate().skip(first);
        for (index, line) in wanted.take(limit.unwrap_or(LINES)) {
            let number = index + 1;
            let line = format!("{number:>6}\t{line}");
            if !page.lines.add_up_to(&line, bytes_max) {
                break;
            }
            if page.cut.is_some() {
                continue;
            }
            if line.len() <= bytes_max {
                page.whole.end = number;
            } else if line.len() <= LONG_LINE_BYTES_MAX {
                page.cut = Some(format!(
                    "long lines are truncated; read with offset {number} to see them whole"
                ));
            } else {
                page.cut = Some(format!(
                    "line {number} is too long to show, so change this file with `edit`"
                ));
            }
        }
        page
    }

    fn ending_with(self, notes: impl IntoIterator<Item = Option<String>>) -> Answer {
        let (next, all) = (self.whole.start + self.lines.count + 1, self.all);
        let position = match next <= all {
            true => format!("{all} lines in total; continue with offset {next}"),
            false => "end of file".to_owned(),
        };
        let notes: Vec<String> = notes
            .into_iter()
            .chain([self.cut, Some(position)])
            .flatten()
            .collect();
        self.lines.and(&format!("[{}]", notes.join("; ")))
    }
}

/// The text extracted from a document, or from a file in a legacy encoding.
pub(crate) struct Converted {
    pub(crate) text: String,
    /// A note for the model that the text is a conversion and not the file's content.
    pub(crate) note: String,
    is_document: bool,
}

impl Converted {
    async fn page(self, ask: &Read, hint: Option<String>) -> Result<Answer> {
        let page = Page::compute(Arc::new(self.text), ask).await?;
        Ok(page.ending_with([Some(self.note), hint]))
    }
}

/// Converts a file that is too large to load, if it is a document that can be read, such as a mailbox.
pub(crate) async fn convert_large(
    call: &Call<'_>,
    path: &str,
    at: Option<Revision>,
) -> Option<Converted> {
    convert(call, path, at)
        .await
        .ok()
        .filter(|it| it.is_document)
}

pub(crate) async fn convert(
    call: &Call<'_>,
    path: &str,
    at: Option<Revision>,
) -> Result<Converted> {
    let at = at.map(|revision| revision.to_string());
    let answer = operations::ask(call, "read_text", json!({"path": path, "at": at})).await;
    let answer = answer.map_err(|error| match error.kind() {
        Kind::WrongType | Kind::Unsupported => {
            Error::unsupported("the file is not text, an image or a supported document")
                .with("path", path)
                .because(error)
        }
        _ => error,
    })?;
    let document = match operations::text(&answer, "format") {
        "pdf" => Some("a PDF document"),
        "office" => Some("an Office document"),
        "mail" => Some("mail or a web archive"),
        _ => None,
    };
    let source = document.unwrap_or("another encoding");
    let mut note = format!(
        "this is a conversion: text converted from {source}, which cannot be edited or written back"
    );
    if let Some(doubt) = answer["encoding_note"].as_str() {
        note = format!("{note}. {}", with_remedy(doubt));
    }
    Ok(Converted {
        text: operations::text(&answer, "text").to_owned(),
        note,
        is_document: document.is_some(),
    })
}

/// Returns an image's media type, detected from its first bytes.
pub(crate) fn image(bytes: &[u8]) -> Option<&'static str> {
    match bytes {
        [0x89, b'P', b'N', b'G', 0x0d, 0x0a, 0x1a, 0x0a, ..] => Some("image/png"),
        [0xff, 0xd8, 0xff, ..] => Some("image/jpeg"),
        [b'G', b'I', b'F', b'8', b'7' | b'9', b'a', ..] => Some("image/gif"),
        _ if bytes.starts_with(b"RIFF") && bytes.get(8..12) == Some(b"WEBP") => Some("image/webp"),
        _ => None,
    }
}
