//! The text of documents, and its passages. This crate is internal to Nexus.
//!
//! [`Format::of`] tells what a file is, [`text`] reads it, and [`outline`] cuts the text into passages that know their
//! place. A file that is text stays as it is, line for line. The others become Markdown, with a [`PAGE_BREAK`] between pages
//! or slides. Their parsers take what memory and time a hostile file asks for: run them in a process of their own, where
//! [`Format::needs_parser`] says so.
#![deny(missing_docs)]

use nexus_kernel::{Error, Result};

mod decode;
mod format;
mod html;
mod mail;
mod notebook;
mod office;
mod outline;
mod pdf;
mod sheets;

#[cfg(test)]
mod tests;

pub use format::{Format, HEAD_BYTES, Layout};
pub use outline::{Outline, PASSAGE_BYTES_MAX, Passage, front_matter, outline};

/// Longest text of one file.
pub const TEXT_BYTES_MAX: usize = 16 << 20;
/// Ends a page, or a slide, on a line of its own.
pub const PAGE_BREAK: &str = "\u{c}\n";

/// The text of a file.
///
/// # Errors
///
/// `InvalidArgument` for a file that is broken or encrypted, or has only pictures; `Unsupported` for a format without
/// a parser; `LimitExceeded` for more than [`TEXT_BYTES_MAX`].
pub fn text(format: Format, bytes: &[u8]) -> Result<String> {
    let text = match format {
        Format::Plain | Format::Markdown | Format::Code | Format::Table => decode::text(bytes),
        Format::Json => decode::without_escapes(decode::text(bytes)),
        Format::Html => html::text(&decode::text(bytes)),
        Format::Notebook => notebook::text(&decode::text(bytes))?,
        Format::Mail => mail::text(bytes)?,
        Format::Pdf => pdf::text(bytes)?,
        Format::Office => office::text(bytes)?,
    };
    check_length(&text)?;
    Ok(text)
}

fn check_length(text: &str) -> Result<()> {
    match text.len() {
        ..=TEXT_BYTES_MAX => Ok(()),
        _ => Err(Error::limit("it has more than 16 MiB of text; split it")),
    }
}

fn broken(what: &str, cause: impl std::fmt::Display) -> Error {
    Error::invalid(format!("this {what} is damaged or cut short; save it anew"))
        .with("cause", cause)
}

fn encrypted() -> Error {
    Error::invalid("it is encrypted; save a copy without a password")
}

/// Lets what follows begin a paragraph.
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
