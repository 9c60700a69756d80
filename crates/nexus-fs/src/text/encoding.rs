//! Decodes and encodes the text of files, which is UTF-8, or UTF-16 with a byte order mark.

use bytes::Bytes;
use nexus_kernel::{Error, Result};

/// The text encoding of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Encoding {
    Utf8,
    /// UTF-16, little-endian.
    Utf16Le,
    /// UTF-16, big-endian.
    Utf16Be,
}

impl Encoding {
    /// Detects the encoding from the byte order mark.
    pub(crate) fn of(bytes: &[u8]) -> Self {
        match bytes {
            [0xff, 0xfe, ..] => Self::Utf16Le,
            [0xfe, 0xff, ..] => Self::Utf16Be,
            _ => Self::Utf8,
        }
    }

    /// Returns the decoded text, including its byte order mark, and the encoding.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` if the bytes are not valid in the detected encoding.
    pub(crate) fn decode(bytes: Bytes) -> Result<(String, Self)> {
        let encoding = Self::of(&bytes);
        let unit = match encoding {
            Self::Utf8 => return Ok((utf8(bytes)?, encoding)),
            Self::Utf16Le => u16::from_le_bytes,
            Self::Utf16Be => u16::from_be_bytes,
        };
        let (units, rest) = bytes.as_chunks();
        let text: Result<String, _> = char::decode_utf16(units.iter().copied().map(unit)).collect();
        match text {
            // A little-endian UTF-16 byte order mark followed by a zero unit is the mark of UTF-32.
            Ok(text) if rest.is_empty() && !text.starts_with("\u{feff}\0") => Ok((text, encoding)),
            _ => Err(Error::invalid(
                "the file has a UTF-16 byte order mark but is not valid UTF-16; convert \
                 it to UTF-8, or write the whole file instead",
            )),
        }
    }

    pub(crate) fn encode(self, text: String) -> Bytes {
        let bytes: Vec<u8> = match self {
            Self::Utf8 => text.into(),
            Self::Utf16Le => text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            Self::Utf16Be => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        };
        bytes.into()
    }
}

fn utf8(bytes: Bytes) -> Result<String> {
    String::from_utf8(bytes.into()).map_err(|error| {
        let at = error.utf8_error().valid_up_to();
        let bytes = error.as_bytes();
        let line = bytes[..at].iter().filter(|&&byte| byte == b'\n').count() + 1;
        Error::invalid(
            "the file is not UTF-8 text; if it uses another encoding, such as Latin-1, \
             convert it to UTF-8, or write the whole file instead",
        )
        .with("line", line)
        .with("byte", format_args!("{:#04x}", bytes[at]))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(bytes: &[u8], expected: &str, encoding: Encoding) {
        let (text, found) = Encoding::decode(Bytes::copy_from_slice(bytes)).unwrap();
        assert_eq!((text.as_str(), found), (expected, encoding));
        assert_eq!(found.encode(text), bytes);
    }

    #[test]
    fn a_text_is_written_as_it_was_read() {
        check(b"", "", Encoding::Utf8);
        check(b"\xef\xbb\xbfa", "\u{feff}a", Encoding::Utf8);
        check(
            b"\xff\xfea\0\x3d\xd8\x00\xde",
            "\u{feff}a\u{1f600}",
            Encoding::Utf16Le,
        );
        check(
            b"\xfe\xff\0a\xd8\x3d\xde\x00",
            "\u{feff}a\u{1f600}",
            Encoding::Utf16Be,
        );
    }

    #[test]
    fn what_is_no_text_says_why() {
        let refused =
            |bytes: &'static [u8]| Encoding::decode(Bytes::from_static(bytes)).unwrap_err();
        let latin = refused(b"a\nb\ncaf\xe9\n");
        assert!(latin.message().contains("Latin-1"));
        assert_eq!(
            (latin.fact("line"), latin.fact("byte")),
            (Some("3"), Some("0xe9"))
        );
        for bytes in [
            b"\xff\xfea".as_slice(),
            b"\xff\xfe\0\xd8",
            b"\xff\xfe\0\0a\0\0\0",
        ] {
            assert!(refused(bytes).message().contains("UTF-16"), "{bytes:?}");
        }
    }
}
