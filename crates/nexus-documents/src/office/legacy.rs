//! Rewrites the content of `.doc`, `.xls` and RTF files that anydoc would drop or misread.
//!
//! anydoc reports which text is bold, italic or struck, which search does not need, but not which
//! text is raised, lowered or deleted. This module removes the first three properties from a file,
//! and stores the other three in their place. Field names follow \[MS-DOC\] and \[MS-XLS\].

use std::collections::BTreeSet;
use std::io::{Cursor, Read, Write};

use anydoc::Format;
use cfb::CompoundFile;
use nexus_kernel::{Error, Result};
use regex::bytes::Regex;

use super::render::Emphasis;
use super::{convert, damaged, sheets};
use crate::{encrypted, omitted};

/// The codes of character properties in a `.doc` file.
const BOLD: u16 = 0x0835;
const ITALIC: u16 = 0x0836;
const STRUCK: u16 = 0x0837;
const DELETED: u16 = 0x0800;
const POSITION: u16 = 0x2a48;

pub(super) fn rtf(mut rest: &[u8]) -> Result<String> {
    let token = Regex::new(r"(?s-u)\\([a-zA-Z]+)(-?[0-9]+)?|\\.|[{}]").expect("valid");
    let (mut rewritten, mut depth) = (Vec::new(), 0_isize);
    // Comments, headers and footers are moved after the body. `moving` is the depth of the group
    // that is being moved, and its start in `rewritten`.
    let (mut appendix, mut moving) = (Vec::new(), None);
    while let Some(found) = token.captures(rest) {
        let [all, word, number] =
            [0, 1, 2].map(|it| found.get(it).map_or(&[][..], |it| it.as_bytes()));
        let mut range = found.get_match().range();
        depth += isize::from(all == b"{") - isize::from(all == b"}");
        rewritten.extend(&rest[..range.start]);
        if let Some((_, start)) = moving.take_if(|(group, _)| depth < *group) {
            appendix
                .extend([br"{\pard\plain", &rewritten.split_off(start)[..], br"\par}"].concat());
        }
        if depth == 0 && !appendix.is_empty() {
            rewritten.extend(br"\par");
            rewritten.append(&mut appendix);
        }
        let replacement: [&[u8]; 2] = match word {
            b"b" | b"i" | b"strike" | b"striked" => [br"\ul", number],
            b"super" => [br"\i0\b", number],
            b"sub" => [br"\b0\i", number],
            b"nosupersub" => [br"\b0\i0", b""],
            b"deleted" | b"mvf" => [br"\strike", number],
            b"annotation" | b"header" | b"headerf" | b"headerl" | b"headerr" | b"footer"
            | b"footerf" | b"footerl" | b"footerr" => {
                moving.get_or_insert((depth, rewritten.len()));
                [b"", b""]
            }
            b"bin" => {
                let length = String::from_utf8_lossy(number).parse().unwrap_or(0);
                range.end = (range.end + 1).saturating_add(length).min(rest.len());
                [&rest[range.clone()], b""]
            }
            _ => [all, b""],
        };
        rewritten.extend(replacement.concat());
        rest = &rest[range.end..];
    }
    rewritten.extend(rest);
    let mut text = convert(&rewritten, Format::Rtf, Emphasis::Reassigned)?;
    if depth > 0 {
        text += &(omitted("the end of a truncated file") + "\n");
    }
    Ok(text)
}

pub(super) fn doc(bytes: &[u8]) -> Result<String> {
    const FAST_SAVED: u16 = 0x0004;
    const ENCRYPTED: u16 = 0x0100;
    const SECOND_TABLE: u16 = 0x0200;
    let mut file = Streams::open(bytes)?;
    let mut main = file.read("WordDocument")?;
    if u16_at(&main, 0) != Some(0xa5ec) {
        return Err(Error::unsupported(
            "this file is older than Word 97, or damaged; save it as .docx",
        ));
    }
    let flags = u16_at(&main, 0x0a).unwrap_or_default();
    if flags & ENCRYPTED != 0 {
        return Err(encrypted());
    }
    join_stories(&mut main).ok_or_else(|| damaged("its header is invalid"))?;
    let table_name = if flags & SECOND_TABLE == 0 {
        "0Table"
    } else {
        "1Table"
    };
    let (emphasis, mark) = if !file.0.exists(table_name) {
        (Emphasis::Original, String::new())
    } else if flags & FAST_SAVED == 0 {
        let mut table = file.read(table_name)?;
        reassign(&mut main, &mut table).ok_or_else(|| damaged("its formatting is invalid"))?;
        file.write(table_name, &table)?;
        (Emphasis::Reassigned, String::new())
    } else {
        // A fast-saved file has further character properties, which `reassign` would miss.
        (
            Emphasis::Original,
            omitted("the revision marks of a fast-saved file") + "\n",
        )
    };
    file.write("WordDocument", &main)?;
    Ok(convert(&file.into_bytes(), Format::Doc, emphasis)? + &mark)
}

/// Extends the body over the notes, headers, comments and text boxes that are stored after it.
fn join_stories(main: &mut [u8]) -> Option<()> {
    let lengths = main.get_mut(0x4c..0x6c)?; // ccpText to ccpHdrTxbx
    let total: usize = lengths
        .chunks(4)
        .filter_map(|length| u32_at(length, 0))
        .sum();
    lengths.fill(0);
    lengths[..4].copy_from_slice(&u32::try_from(total).ok()?.to_le_bytes());
    main.get_mut(0xae..0xb2)?.fill(0); // lcbPlcffndRef
    main.get_mut(0x20e..0x212)?.fill(0); // lcbPlcfendRef
    Some(())
}

fn reassign(main: &mut [u8], table: &mut [u8]) -> Option<()> {
    let range = |at| {
        u32_at(main, at)
            .zip(u32_at(main, at + 4))
            .map(|(start, size)| start..start + size)
    };
    let (styles, pages) = (range(0xa2)?, range(0xfa)?); // fcStshf, fcPlcfBteChpx
    let styles = table.get_mut(styles)?;
    for at in 2..styles.len() {
        if matches!(
            (u16_at(styles, at - 2)?, styles[at]),
            (BOLD..=STRUCK, 0x01 | 0x81)
        ) {
            styles[at] = 0;
        }
    }
    let pages = table.get(pages)?;
    for number in pages.chunks_exact(4).skip(pages.len() / 8 + 1) {
        let page = main
            .chunks_exact_mut(512)
            .nth(u32_at(number, 0)? & 0x3f_ffff)?;
        let runs = usize::from(page[511]);
        // Runs can share their properties, which must be rewritten only once.
        let offsets = page
            .get(4 * runs + 4..5 * runs + 4)?
            .iter()
            .filter(|it| **it != 0);
        for at in BTreeSet::from_iter(offsets.map(|it| 2 * usize::from(*it))) {
            let length = usize::from(page[at]);
            reassign_run(page.get_mut(at + 1..at + 1 + length)?);
        }
    }
    Some(())
}

fn reassign_run(properties: &mut [u8]) {
    let mut at = 0;
    while let Some([low, high, value, ..]) = properties.get_mut(at..) {
        let code = u16::from_le_bytes([*low, *high]);
        at += 2 + [1, 1, 2, 4, 2, 2, 1 + usize::from(*value), 3][usize::from(code >> 13)];
        let (code, new_value) = match (code, *value) {
            // 0x0838 is the outline effect, which anydoc ignores.
            (BOLD..=STRUCK, _) => (0x0838, 0),
            (POSITION, 1) => (BOLD, 1),
            (POSITION, 2) => (ITALIC, 1),
            (DELETED, value) => (STRUCK, value),
            unchanged => unchanged,
        };
        ([*low, *high], *value) = (code.to_le_bytes(), new_value);
    }
}

/// Reads an `.xls` file with its hidden sheets, rows and columns, which anydoc would skip.
pub(super) fn xls(bytes: &[u8]) -> Result<String> {
    let mut file = Streams::open(bytes)?;
    let name = if file.0.exists("Workbook") {
        "Workbook"
    } else {
        "Book"
    };
    let mut records = file.read(name)?;
    let (mut at, mut mark) = (0, String::new());
    while let Some((kind, length)) = u16_at(&records, at).zip(u16_at(&records, at + 2)) {
        let body = at + 4..at + 4 + usize::from(length);
        at = body.end;
        let (offset, hidden) = match kind {
            0x0085 => (4, 0x03),  // BoundSheet8
            0x0208 => (12, 0x20), // Row
            0x007d => (8, 0x01),  // ColInfo
            0x005d => {
                mark = omitted("the comments and drawings of an .xls file") + "\n"; // Obj
                continue;
            }
            _ => continue,
        };
        if let Some(flags) = records.get_mut(body).and_then(|body| body.get_mut(offset)) {
            *flags &= !hidden;
        }
    }
    file.write(name, &records)?;
    Ok(sheets::binary(&file.into_bytes())? + &mark)
}

/// A copy of a compound file, whose streams can be overwritten.
struct Streams(CompoundFile<Cursor<Vec<u8>>>);

impl Streams {
    fn open(bytes: &[u8]) -> Result<Self> {
        CompoundFile::open(Cursor::new(bytes.to_vec()))
            .map(Self)
            .map_err(damaged)
    }

    fn read(&mut self, name: &str) -> Result<Vec<u8>> {
        let (mut stream, mut bytes) = (self.0.open_stream(name).map_err(damaged)?, Vec::new());
        stream.read_to_end(&mut bytes).map_err(damaged)?;
        Ok(bytes)
    }

    fn write(&mut self, name: &str, bytes: &[u8]) -> Result<()> {
        let mut stream = self.0.open_stream(name).map_err(damaged)?;
        stream
            .write_all(bytes)
            .and_then(|()| stream.flush())
            .map_err(damaged)
    }

    fn into_bytes(self) -> Vec<u8> {
        self.0.into_inner().into_inner()
    }
}

fn u16_at(bytes: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

fn u32_at(bytes: &[u8], at: usize) -> Option<usize> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?) as usize)
}
