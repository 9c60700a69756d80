use proptest::prelude::{any, prop_assert_eq, proptest};

use super::*;

/// Decodes `bytes` as a stream, in pieces of `step` bytes.
fn in_pieces(bytes: &[u8], step: usize) -> Bytes {
    let mut text = BytesMut::new();
    let mut decoder = Decoder::new(false);
    for piece in bytes.chunks(step) {
        decoder.push(piece, &mut text);
    }
    decoder.end(&mut text);
    text.freeze()
}

fn utf_16(text: &str, of_unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(of_unit).collect()
}

/// A byte order mark determines the encoding and is not part of the text.
#[test]
fn a_text_is_what_its_byte_order_mark_says() {
    for (bytes, text) in [
        (&b""[..], &b""[..]),
        (b"a\xff\r\nb\r", b"a\xff\nb\r"),
        (b"\xef\xbb\xbfa\r\r\n", b"a\r\n"),
        (b"\xef\xbb", b"\xef\xbb"),
        (b"\xff\xfea\0\r\0\n\0", b"a\n"),
        (b"\xfe\xff\0a\0\r\0\n", b"a\n"),
        (b"\xff\xfe", b""),
        (b"\xff\xfea\0b", "a\u{fffd}".as_bytes()),
        (b"\xff\xfe\x00\xd8a\0", "\u{fffd}a".as_bytes()),
    ] {
        assert_eq!(decode(Bytes::from_static(bytes), false), text, "{bytes:x?}");
        for step in 1..5 {
            assert_eq!(in_pieces(bytes, step), text, "{bytes:x?} by {step}");
        }
    }
}

#[test]
fn text_that_is_text_already_is_not_copied() {
    let bytes = Bytes::from_static(b"a\nb\n");
    assert_eq!(decode(bytes.clone(), false).as_ptr(), bytes.as_ptr());
    let returns = Bytes::from_static(b"a\r\n");
    assert_eq!(decode(returns, true), "a\r\n");
}

proptest! {
    #[test]
    fn every_text_comes_through_every_encoding(
        text in "[a𝄞é\r\n\u{0}]{0,20}", step in 1_usize..6, big in any::<bool>(),
    ) {
        let of_unit = if big { u16::to_be_bytes } else { u16::to_le_bytes };
        let expected = text.replace("\r\n", "\n");
        let marked = utf_16(&format!("\u{feff}{text}"), of_unit);
        prop_assert_eq!(in_pieces(&marked, step), expected.as_bytes());
        prop_assert_eq!(decode(marked.into(), false), expected.as_bytes());
        prop_assert_eq!(in_pieces(text.as_bytes(), step), expected.as_bytes());
        prop_assert_eq!(decode(text.into(), false), expected.as_bytes());
    }
}
