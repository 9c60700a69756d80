//! Extracts the text of documents and splits it into passages for search. This crate is internal to
//! Nexus.
//!
//! [`Format::of`] detects a file's format, [`text`] extracts its text, and [`outline`] splits the
//! text into passages, each with its lines, page and heading. A text file keeps its lines
//! unchanged. Other formats are converted to Markdown, with a [`PAGE_BREAK`] between pages or
//! slides. A hostile file can make their parsers use unbounded memory and time, so run [`text`] in
//! a separate process if [`Format::needs_parser`] returns `true`.
#![deny(missing_docs)]

use nexus_kernel::{Error, Result};

mod decode;
mod fingerprints;
mod html;
mod mail;
mod markdown;
mod notebook;
mod ocr;
mod office;
mod outline;
mod pdf;

#[cfg(test)]
mod tests;

pub use fingerprints::fingerprints;
pub use mail::MailReader;
use markdown::omitted;
pub use markdown::{one_line, without_omissions};
pub use nexus_text::parser::omissions;
pub use nexus_text::{Format, HEAD_BYTES, Layout};
pub use ocr::{Tesseract, is_image};
pub use outline::{Outline, PASSAGE_BYTES_MAX, Passage, front_matter, outline};

/// The maximum size of the text extracted from one file.
pub const TEXT_BYTES_MAX: usize = 16 << 20;
/// The line that marks the end of a page or a slide.
pub const PAGE_BREAK: &str = "\u{c}\n";

/// Extracts the text of a file.
///
/// # Errors
///
/// `InvalidArgument` if the file is damaged or encrypted, or contains only images. `Unsupported` if
/// there is no parser for its format. `LimitExceeded` if the text exceeds [`TEXT_BYTES_MAX`].
pub fn text(format: Format, bytes: &[u8]) -> Result<String> {
    let text = match format {
        Format::Plain | Format::Markdown | Format::Code | Format::Table | Format::Json => {
            return plain_text(format, decode::text(bytes));
        }
        Format::Html => html::text(&decode::text(bytes)),
        Format::Notebook => notebook::text(&decode::text(bytes))?,
        Format::Mail => MailReader::default().text(bytes)?,
        Format::Pdf => pdf::text(bytes)?,
        Format::Office => office::text(bytes)?,
    };
    check_length(&text)?;
    Ok(text)
}

/// Works like [`text`], for a file that is already decoded and whose format needs no parser.
///
/// # Errors
///
/// `LimitExceeded` if the text exceeds [`TEXT_BYTES_MAX`].
pub fn plain_text(format: Format, decoded: String) -> Result<String> {
    let text = match format {
        Format::Json => decode::without_escapes(decoded),
        _ => decoded,
    };
    check_length(&text)?;
    Ok(text)
}

/// Extracts the text that a diff compares. Unlike [`text`], it has a line for each cell of a
/// spreadsheet, all of a notebook, and the size and hash of each picture or other embedded file.
///
/// # Errors
///
/// The same as [`text`].
pub fn comparable_text(format: Format, bytes: &[u8]) -> Result<String> {
    let text = match format {
        Format::Notebook => notebook::comparable::text(&decode::text(bytes))?,
        Format::Office => office::comparable::text(bytes)?,
        _ => text(format, bytes)?,
    };
    let text = text.replace(PAGE_BREAK, "[end of page]\n");
    check_length(&text)?;
    Ok(text)
}

/// Stands for binary data in a comparable text.
fn fingerprint(bytes: &[u8]) -> String {
    let hash = blake3::hash(bytes).to_hex();
    format!("[{} bytes, BLAKE3 {}]", bytes.len(), &hash[..32])
}

fn check_length(text: &str) -> Result<()> {
    match text.len() {
        ..=TEXT_BYTES_MAX => Ok(()),
        _ => Err(Error::limit(
            "the file has more than 16 MiB of text; split it",
        )),
    }
}

fn broken(what: &str, cause: impl std::fmt::Display) -> Error {
    Error::invalid(format!(
        "this {what} is damaged or truncated; save it again"
    ))
    .with("cause", cause)
}

fn encrypted() -> Error {
    Error::invalid("the file is encrypted; save a copy without a password")
}

/// Ends the current paragraph, so that the next text starts a new paragraph.
fn end_paragraph(text: &mut String) {
    text.truncate(text.trim_end_matches([' ', '\t', '\r', '\n']).len());
    if !text.is_empty() {
        text.push_str(if text.ends_with('\u{c}') {
            "\n"
        } else {
            "\n\n"
        });
    }
}
