//! The last step before text reaches a terminal: nothing in it may control the terminal or reorder what it shows.
//!
//! Standard output and standard error both pass through here, so a command that forgets to escape a name is still safe.

use std::ffi::OsString;
use std::hash::{BuildHasher, RandomState};
use std::io::{Write, stderr};
use std::sync::LazyLock;

/// Stands for the escape character in our own colours until the text around them has been escaped. It is random, so
/// no file or name can contain it.
pub(crate) static OWN_ESCAPE: LazyLock<String> =
    LazyLock::new(|| format!("\u{e000}{:016x}", RandomState::new().hash_one(())));

/// Whether a character is a control character, changes the direction of text, or separates lines in Unicode only.
pub(crate) fn is_unsafe(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Makes unsafe characters visible. Tabs and line ends stay.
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

/// The same for a JSON document, which keeps its meaning.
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

/// Turns our own colours into escape sequences.
pub(crate) fn colored(text: &str) -> String {
    text.replace(&*OWN_ESCAPE, "\x1b")
}

/// Writes lines to standard error. They are always escaped, because people read them there even from a log.
pub(crate) fn say(text: &str) {
    // Nobody is left to tell if this fails.
    let _ = writeln!(stderr(), "{}", colored(&escaped(text)));
}

/// Ends the process with a mistake in its arguments, which the error may quote.
pub(crate) fn exit_with_usage(error: &clap::Error, arguments: &[OsString]) -> ! {
    let has_unsafe = |it: &OsString| it.to_string_lossy().contains(is_unsafe);
    if !error.use_stderr() || !arguments.iter().any(has_unsafe) {
        error.exit();
    }
    say(error.render().to_string().trim_end());
    std::process::exit(error.exit_code())
}

/// Escapes content that arrives in pieces, which may end inside a character or a line end.
#[derive(Default)]
pub(crate) struct Pieces {
    unfinished: Vec<u8>,
}

impl Pieces {
    /// What can be shown once this piece has arrived.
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

    /// What is left when no more pieces come.
    pub(crate) fn finish(&mut self) -> String {
        escaped_bytes(&std::mem::take(&mut self.unfinished))
    }
}

/// With `\xff` for what is not UTF-8.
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
