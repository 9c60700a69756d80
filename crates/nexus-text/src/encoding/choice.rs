//! Chooses the encoding in which a file is read, and says how sure that choice is.

use std::collections::BTreeMap;

use encoding_rs::{GBK, ISO_2022_JP, UTF_8};
use serde::{Deserialize, Serialize};

use super::chance::{self, Look};
use super::{Encoding, declared, detect, guess};

/// The key of the custom metadata with which a user sets a file's encoding.
pub const ENCODING_KEY: &str = "charset";
/// UTF-8 can have a few odd letters. With so many bytes of them, it is taken for GBK.
const ODD_BYTES: usize = 6;
/// A text in which at most one in so many characters outside ASCII is invalid is only damaged.
const DAMAGE_RATIO: usize = 20;
const LABEL_CHARS_MAX: usize = 40;

/// Why a file is read in an encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Basis {
    /// A user set it for the file.
    Set,
    /// The file starts with a byte order mark.
    Mark,
    /// The file has an XML declaration or an HTML `meta` element that names it.
    Declared,
    /// The bytes are UTF-8, which includes ASCII.
    Utf8,
    /// It fits the bytes best.
    Guess,
}

/// The encoding in which a file is read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Detected {
    /// The encoding.
    pub encoding: Encoding,
    /// Why it was chosen.
    pub basis: Basis,
    /// Sentences about invalid bytes, and about a setting or a declaration that seems wrong.
    doubts: Vec<String>,
}

impl Detected {
    /// Chooses the encoding of a text, which is the first of these that the bytes do not
    /// contradict: `setting`, which is the file's value of [`ENCODING_KEY`], a byte order mark, a
    /// declaration, UTF-8, a guess. The caller decides whether the file is text at all.
    #[must_use]
    pub fn of(bytes: &[u8], setting: Option<&str>) -> Self {
        let mut doubts = Vec::new();
        let mark = || {
            Some((
                Encoding(encoding_rs::Encoding::for_bom(bytes)?.0),
                Basis::Mark,
            ))
        };
        let (encoding, basis) = setting
            .and_then(|label| named(bytes, label, Basis::Set, &mut doubts))
            .or_else(mark)
            .or_else(|| {
                named(
                    bytes,
                    &declared::label(bytes)?,
                    Basis::Declared,
                    &mut doubts,
                )
            })
            .unwrap_or_else(|| unnamed(bytes));
        if encoding.decode_valid(bytes).is_none() {
            doubts.push(format!(
                "Some bytes are not valid {}, so the file is damaged or mixes encodings.",
                encoding.name()
            ));
        }
        if encoding.is_utf8() && detect::is_iso_2022(bytes) {
            doubts.push("The file is in a form of ISO 2022 that cannot be decoded.".to_owned());
        }
        if basis == Basis::Declared
            && let Some(other) = guess::rival(bytes, encoding.0)
        {
            doubts.push(format!(
                "The file was read as {}, which it declares, but it looks like {}.",
                encoding.name(),
                other.name()
            ));
        }
        Self {
            encoding,
            basis,
            doubts,
        }
    }

    /// Works like [`of`](Self::of) on the start of a longer file, which may end within a character.
    /// A start that is all ASCII gives [`Basis::Utf8`], and says nothing about the rest.
    #[must_use]
    pub fn of_start(start: &[u8], setting: Option<&str>) -> Self {
        let end = match str::from_utf8(start) {
            _ if detect::wide(start).is_some() => start.len() & !1,
            Ok(_) => start.len(),
            Err(why) if why.error_len().is_none() => why.valid_up_to(),
            // No code page uses a byte below the digits for the second half of a character.
            Err(_) => start
                .iter()
                .rposition(|it| *it < b'0')
                .map_or(start.len(), |at| at + 1),
        };
        Self::of(&start[..end], setting)
    }

    /// Returns whether bytes are read as the UTF-8 that they are, whatever their file's setting is,
    /// so that it need not be looked up. They may start with a byte order mark.
    #[must_use]
    pub fn is_plain_utf8(bytes: &[u8]) -> bool {
        memchr::memchr(0, bytes).is_none()
            && !detect::is_iso_2022(bytes)
            && str::from_utf8(bytes).is_ok()
            && chance::look(bytes) == Look::Sure
    }

    pub(super) fn utf8() -> Self {
        Self {
            encoding: Encoding(UTF_8),
            basis: Basis::Utf8,
            doubts: Vec::new(),
        }
    }

    /// Returns whether the encoding is a code page that nothing in or about the file names.
    #[must_use]
    pub fn is_guessed_code_page(&self) -> bool {
        self.basis == Basis::Guess && self.encoding.is_code_page()
    }

    /// Returns sentences about invalid bytes, and about a setting or a declaration that seems wrong.
    #[must_use]
    pub fn doubts(&self) -> &[String] {
        &self.doubts
    }

    /// Returns the [doubts](Self::doubts), and a sentence about a guess. `None` means that the text
    /// can be trusted.
    #[must_use]
    pub fn note(&self) -> Option<String> {
        let mut sentences = self.doubts.clone();
        if self.basis == Basis::Guess {
            let name = self.encoding.name();
            sentences.push(format!("The file was read as {name}, which is a guess."));
        }
        (!sentences.is_empty()).then(|| sentences.join(" "))
    }

    /// Returns the encoding in which the file's new text is stored. It differs only if the text
    /// changes the declaration from which the encoding was taken.
    #[must_use]
    pub fn encoding_for(&self, new: &str) -> Encoding {
        let label = (self.basis == Basis::Declared).then(|| declared::label(new.as_bytes()));
        let declared = label.flatten().and_then(|it| Encoding::called(&it));
        declared
            .filter(|it| !it.is_utf16())
            .unwrap_or(self.encoding)
    }

    /// Returns a warning if changing `old` to `new` adds a character whose bytes are in doubt.
    #[must_use]
    pub fn warning(&self, old: &str, new: &str) -> Option<String> {
        if !self.encoding.is_code_page() || self.note().is_none() {
            return None;
        }
        let mut added = BTreeMap::<char, i64>::new();
        for (text, step) in [(old, -1), (new, 1)] {
            for character in text.chars().filter(|it| !it.is_ascii()) {
                *added.entry(character).or_default() += step;
            }
        }
        let (character, _) = added.into_iter().find(|(_, count)| *count > 0)?;
        Some(format!(
            "the file's encoding was guessed to be {}; if it is another, new characters such as \
             {character:?} will be read wrongly, so undo the edit and set the encoding with \
             `nexus meta set PATH {ENCODING_KEY}=NAME`",
            self.encoding.name()
        ))
    }

    /// Decodes the file for reading, without its byte order mark. Invalid bytes become U+FFFD, so
    /// the result must not be written back.
    #[must_use]
    pub fn text(&self, bytes: &[u8]) -> String {
        let (text, is_damaged) = self.encoding.0.decode_with_bom_removal(bytes);
        match is_damaged && self.encoding.is_utf8() {
            true => by_lines(bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes)),
            false => text.into_owned(),
        }
    }
}

/// Decodes any text for reading, as [`Detected::text`] does for a file without a setting.
#[must_use]
pub fn decode_lossy(bytes: &[u8]) -> String {
    Detected::of(bytes, None).text(bytes)
}

/// Accepts the encoding that a setting or a declaration names, or adds a doubt that says why not.
fn named(
    bytes: &[u8],
    label: &str,
    basis: Basis,
    doubts: &mut Vec<String>,
) -> Option<(Encoding, Basis)> {
    let source = match basis {
        Basis::Set => "is set for the file",
        _ => "the file declares",
    };
    let Some(mut encoding) = Encoding::called(label) else {
        let label: String = label.chars().take(LABEL_CHARS_MAX).collect();
        doubts.push(format!(
            "The encoding that {source}, {label:?}, is unknown, and was ignored."
        ));
        return None;
    };
    let mark = encoding_rs::Encoding::for_bom(bytes).map(|it| Encoding(it.0));
    if encoding.is_utf16() {
        encoding = match basis {
            // The label `utf-16` does not say which byte order it is.
            Basis::Set => mark.filter(|it| it.is_utf16()).unwrap_or(encoding),
            // The declaration could not have been read if it were true.
            _ => Encoding(UTF_8),
        };
    }
    let why = match mark {
        Some(mark) if mark != encoding => "the file has the byte order mark of another",
        // Editors convert a file to UTF-8 without changing what names its encoding.
        None if encoding.is_code_page() && is_converted(bytes, encoding, basis) => {
            "the file is UTF-8"
        }
        None if !fits(bytes, encoding) => "the bytes are not valid in it",
        _ => return Some((encoding, basis)),
    };
    let name = encoding.name();
    doubts.push(format!(
        "The encoding that {source}, {name}, was ignored, because {why}."
    ));
    None
}

/// Returns whether bytes are more plausible as UTF-8 than in the code page that is named for them.
fn is_converted(bytes: &[u8], encoding: Encoding, basis: Basis) -> bool {
    let Some(utf8) = str::from_utf8(bytes).ok().filter(|it| !it.is_ascii()) else {
        return false;
    };
    let Some(text) = encoding.decode_valid(bytes) else {
        return true;
    };
    let others = || text.chars().filter(|it| !it.is_ascii());
    match chance::look(bytes) {
        Look::Sure => true,
        _ if others().any(char::is_control) => true,
        Look::Odd => false,
        Look::Possible if basis != Basis::Set => true,
        // UTF-8 shows as accented letters and symbols. A conversion gives no character that the
        // code page lacks.
        Look::Possible if encoding.0.is_single_byte() => {
            !others().all(|it| it >= '\u{370}' && it.is_alphabetic()) || !encoding.0.encode(utf8).2
        }
        Look::Possible => false,
    }
}

/// Returns whether bytes without a byte order mark are in an encoding, apart from a little damage.
fn fits(bytes: &[u8], encoding: Encoding) -> bool {
    if encoding.is_utf8() {
        return detect::wide(bytes).is_none() && !detect::is_in_code_page(bytes);
    }
    let wide = detect::wide(bytes);
    let has_width = match encoding.is_utf16() {
        true => bytes.is_empty() || bytes.contains(&0) && wide.is_none_or(|it| it == encoding.0),
        false => wide.is_none() && (encoding.0 == ISO_2022_JP || !detect::is_iso_2022(bytes)),
    };
    let (mut wrong, mut all) = (0, 0);
    let text = encoding.0.decode_without_bom_handling(bytes).0;
    for character in text.chars().filter(|it| !it.is_ascii()) {
        // A byte that a code page does not use becomes a control character.
        wrong += usize::from(character == char::REPLACEMENT_CHARACTER || character.is_control());
        all += 1;
    }
    has_width && wrong * DAMAGE_RATIO <= all
}

fn unnamed(bytes: &[u8]) -> (Encoding, Basis) {
    let iso_2022 = Encoding(ISO_2022_JP);
    if let Some(wide) = detect::wide(bytes) {
        (Encoding(wide), Basis::Guess)
    } else if detect::is_iso_2022(bytes) && iso_2022.decode_valid(bytes).is_some() {
        (iso_2022, Basis::Guess)
    } else if str::from_utf8(bytes).is_err() && detect::is_in_code_page(bytes) {
        (Encoding(guess::code_page(bytes)), Basis::Guess)
    } else if str::from_utf8(bytes).is_ok()
        && chance::look(bytes) == Look::Odd
        && chance::has_only_common_pairs(bytes)
        && detect::is_legacy_text(bytes)
    {
        let is_many = chance::runs(bytes).flatten().count() >= ODD_BYTES;
        (Encoding(if is_many { GBK } else { UTF_8 }), Basis::Guess)
    } else {
        (Encoding(UTF_8), Basis::Utf8)
    }
}

/// Decodes a file to which programs that use different encodings have appended.
fn by_lines(bytes: &[u8]) -> String {
    let lines = || bytes.split_inclusive(|byte| *byte == b'\n');
    let others: Vec<u8> = lines()
        .filter(|line| str::from_utf8(line).is_err())
        .flatten()
        .copied()
        .collect();
    let mostly_right = others.utf8_chunks().any(|piece| !piece.valid().is_ascii());
    let other = if mostly_right {
        UTF_8
    } else {
        guess::code_page(&others)
    };
    lines()
        .map(|line| {
            str::from_utf8(line)
                .map_or_else(|_| other.decode_without_bom_handling(line).0, Into::into)
        })
        .collect()
}

#[cfg(test)]
mod tests;
