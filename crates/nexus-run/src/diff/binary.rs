//! Writes git's patch for a binary file: the whole new content, compressed and in base 85.

use std::fmt::Write as _;
use std::io::{self, Write};

use flate2::Compression;
use flate2::write::ZlibEncoder;
use sha1::{Digest, Sha1};

/// The size of the largest file that a patch carries.
pub(super) const BYTES_MAX: u64 = 16 << 20;

const DIGITS: &[u8; 85] =
    b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz!#$%&()*+-;<=>?@^_`{|}~";
/// The first character of a line says how many bytes it has: `A` is 1, and `z` is 52.
const LENGTHS: &[u8; 52] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

/// Returns the lines after the header. `None` means that the file does not exist on that side.
pub(super) fn patch(old: Option<&[u8]>, new: Option<&[u8]>) -> io::Result<String> {
    let content = new.unwrap_or_default();
    let mut compressed = ZlibEncoder::new(Vec::new(), Compression::fast());
    compressed.write_all(content)?;
    let mut text = format!(
        "index {}..{}\nGIT binary patch\nliteral {}\n",
        name(old),
        name(new),
        content.len()
    );
    for line in compressed.finish()?.chunks(LENGTHS.len()) {
        text.push(LENGTHS[line.len() - 1].into());
        for bytes in line.chunks(4) {
            let mut word = [0; 4];
            word[..bytes.len()].copy_from_slice(bytes);
            let digit =
                |place| DIGITS[(u32::from_be_bytes(word) / 85_u32.pow(place) % 85) as usize];
            text.extend((0..5).rev().map(digit).map(char::from));
        }
        text.push('\n');
    }
    Ok(text + "\n")
}

/// Returns the name that git gives to a content.
fn name(content: Option<&[u8]>) -> String {
    let hash = |bytes: &[u8]| {
        Sha1::new()
            .chain_update(format!("blob {}\0", bytes.len()))
            .chain_update(bytes)
            .finalize()
    };
    content
        .map(hash)
        .unwrap_or_default()
        .iter()
        .fold(String::new(), |mut text, byte| {
            _ = write!(text, "{byte:02x}");
            text
        })
}
