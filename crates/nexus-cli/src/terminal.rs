//! Escapes text before it reaches a terminal, so that file names and contents cannot control the
//! terminal or reorder the text that it shows.
//!
//! Standard output and standard error both pass through here, so a command that forgets to escape a name is still safe.

use std::ffi::OsString;
use std::hash::{BuildHasher, RandomState};
use std::io::{Write, stderr};
use std::sync::LazyLock;

use nexus_api::quoting::is_unsafe;

/// A placeholder for the escape character in this program's own colour codes, which is replaced
/// after the surrounding text has been escaped. It is random, so no file or name can contain it.
pub(crate) static OWN_ESCAPE: LazyLock<String> =
    LazyLock::new(|| format!("\u{e000}{:016x}", RandomState::new().hash_one(())));

/// Escapes unsafe characters, except for tabs and line endings.
pub(crate) fn escaped(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        let is_layout = matches!(c, '\t' | '\n') || text[at..].starts_with("\r\n");
        match is_unsafe(c) && !is_layout {
            true => shown.extend(c.escape_default()),
            false => shown.push(c),
        }
    }
    shown
}

/// Escapes unsafe characters in a JSON document without changing its value.
pub(crate) fn escaped_json(json: &str) -> String {
    let mut shown = String::with_capacity(json.len());
    for c in json.chars() {
        match is_unsafe(c) && c != '\n' {
            true => shown += &format!("\\u{:04x}", u32::from(c)),
            false => shown.push(c),
        }
    }
    shown
}

/// Replaces the colour placeholders with real escape characters.
pub(crate) fn colored(text: &str) -> String {
    text.replace(&*OWN_ESCAPE, "\x1b")
}

/// Writes lines to standard error. They are always escaped, because people read them there even from a log.
pub(crate) fn say(text: &str) {
    // If standard error fails, there is nowhere left to report the failure.
    let _ = writeln!(stderr(), "{}", colored(&escaped(text)));
}

/// Prints a usage error and exits. The error may quote an argument, so it is escaped if necessary.
pub(crate) fn exit_with_usage(error: &clap::Error, arguments: &[OsString]) -> ! {
    let has_unsafe = |it: &OsString| it.to_string_lossy().contains(is_unsafe);
    if !error.use_stderr() || !arguments.iter().any(has_unsafe) {
        error.exit();
    }
    say(error.render().to_string().trim_end());
    std::process::exit(error.exit_code())
}

/// Escapes content that arrives in chunks. A chunk may end inside a UTF-8 sequence or a CRLF.
#[derive(Default)]
pub(crate) struct ChunkEscaper {
    unfinished: Vec<u8>,
}

impl ChunkEscaper {
    /// Adds a chunk, and returns the escaped text that is complete so far.
    pub(crate) fn push(&mut self, piece: &[u8]) -> String {
        let mut bytes = std::mem::take(&mut self.unfinished);
        bytes.extend_from_slice(piece);
        let waiting = match bytes.utf8_chunks().last() {
            _ if bytes.ends_with(b"\r") => 1,
            last => last.map_or(0, |last| last.invalid().len()),
        };
        self.unfinished = bytes.split_off(bytes.len() - waiting);
        escaped_bytes(&bytes)
    }

    /// Returns the escaped bytes that were held back.
    pub(crate) fn finish(&mut self) -> String {
        escaped_bytes(&std::mem::take(&mut self.unfinished))
    }
}

/// Like [`escaped`], and writes bytes that are not valid UTF-8 as `\xff`.
fn escaped_bytes(bytes: &[u8]) -> String {
    let mut shown = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        shown += &escaped(chunk.valid());
        shown.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    shown
}

#[cfg(test)]
mod tests;
