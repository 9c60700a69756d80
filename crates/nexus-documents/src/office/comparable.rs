//! Extracts the text by which Office files are compared: a line for each cell of a spreadsheet, and
//! a fingerprint of each picture, macro or other embedded file.

use std::collections::{BTreeMap, HashMap};
use std::io::{Cursor, Read, Seek};
use std::panic::catch_unwind;

use anydoc::Format;
use calamine::{Data, Range, Reader, SheetVisible, XlsxError};
use nexus_kernel::Result;
use nexus_text::RTF;
use regex::bytes::Regex;

use super::damaged;
use super::package::Package;
use super::sheets::{self, Workbook};
use crate::fingerprints::Fingerprints;
use crate::{TEXT_BYTES_MAX, check_length, end_paragraph, fingerprint};

/// The row and the column of a cell, counted from 0.
type Position = (usize, usize);

pub(crate) fn text(bytes: &[u8]) -> Result<String> {
    catch_unwind(|| read(bytes)).unwrap_or_else(|_| Err(damaged("the parser panicked")))
}

fn read(bytes: &[u8]) -> Result<String> {
    let is_archive = bytes.starts_with(b"PK");
    let package = is_archive.then(|| Package::open(bytes)).transpose()?;
    let is_xml = package
        .as_ref()
        .is_some_and(|it| !it.has("xl/workbook.bin"));
    let mut text = match Format::from_bytes(bytes) {
        Some(Format::Excel) if is_xml => {
            let cells = sheets::text_with(Package::open(bytes)?, streamed_cells)?;
            cells + &overview(&Workbook::new(Cursor::new(bytes)).map_err(damaged)?)
        }
        Some(Format::Excel | Format::Ods) => loaded_cells(bytes)?,
        _ => super::text(bytes)?,
    };
    if let Some(mut package) = package {
        end_paragraph(&mut text);
        for part in package.names().into_iter().filter(|it| is_embedded(it)) {
            let content = fingerprint(&package.unpack(&part)?);
            text += &format!("{}: {content}\n", part.escape_debug());
        }
    }
    Ok(text)
}

fn is_embedded(part: &str) -> bool {
    let is_markup = [".xml", ".rels", "/", "mimetype"]
        .into_iter()
        .any(|end| part.ends_with(end));
    // OpenDocument keeps its macros in XML.
    !is_markup || part.starts_with("Basic/")
}

/// Hashes the markup of a document. The text of its body is left out, since a diff shows that.
pub(crate) fn fingerprints(bytes: &[u8]) -> Result<Fingerprints> {
    let mut parts = Fingerprints::default();
    if bytes.starts_with(RTF) {
        // Control words, except those of characters, and binary data.
        let markup = Regex::new(r"\\(?:[a-tv-z]|u[a-z])[a-z]*-?[0-9]*|[0-9a-fA-F]{32,}");
        let hash = parts.of("formatting, pictures or embedded objects");
        for found in markup.expect("valid").find_iter(bytes) {
            hash.update(found.as_bytes());
        }
    }
    if !bytes.starts_with(b"PK") {
        return Ok(parts);
    }
    // A tag of text, of a cell's value or of its formula, and the characters that follow it.
    let text = Regex::new("(?-u)<(?:(?:[a-z]+:)?[tvf](?: [^>]*)?|/?text:[^>]*)>[^<]*");
    let (text, mut package) = (text.expect("valid"), Package::open(bytes)?);
    for part in package.names().into_iter().filter(|it| !is_embedded(it)) {
        let (content, (what, is_body)) = (package.unpack(&part)?, describe(&part));
        let hash = parts.of(&format!(
            "{what} ({:.100})",
            part.escape_debug().to_string()
        ));
        let mut start = 0;
        for found in text.find_iter(&content).take_while(|_| is_body) {
            let tag = memchr::memchr(b'>', found.as_bytes()).unwrap_or_default();
            hash.update(&content[start..=found.start() + tag]);
            start = found.end();
        }
        hash.update(&content[start..]);
    }
    Ok(parts)
}

/// Returns what an XML part holds, and whether it is the body of the document.
fn describe(part: &str) -> (&'static str, bool) {
    const BODIES: [&str; 5] = [
        "word/document.xml",
        "ppt/slides/slide",
        "xl/worksheets/sheet",
        "xl/sharedStrings.xml",
        "content.xml",
    ];
    const OTHERS: [(&str, &str); 8] = [
        (".rels", "links"),
        ("omments", "comments"),
        ("styles", "styles"),
        ("theme", "styles"),
        ("chart", "a chart"),
        ("drawing", "a drawing"),
        ("docProps/", "properties"),
        ("meta.xml", "properties"),
    ];
    if BODIES.iter().any(|body| part.starts_with(body)) {
        return ("formatting or structure", true);
    }
    let found = OTHERS.into_iter().find(|(word, _)| part.contains(word));
    (found.map_or("another part", |(_, what)| what), false)
}

/// Writes the cells of a sheet in an `.xlsx` file.
fn streamed_cells(workbook: &mut Workbook<'_>, sheet: &str) -> Result<String, XlsxError> {
    let shown = sheets::cells(workbook, sheet)?.into_iter();
    let shown: HashMap<Position, String> = shown
        .map(|(row, column, text)| ((row, column), text))
        .collect();
    let mut reader = workbook.worksheet_cells_reader(sheet)?;
    let mut text = String::new();
    while text.len() <= TEXT_BYTES_MAX
        && let Some(cell) = reader.next_cell_with_formula()?
    {
        let at = (cell.pos.0 as usize, cell.pos.1 as usize);
        let value = value(&Data::from(cell.value), shown.get(&at));
        text += &line(sheet, at, cell.formula.as_deref(), &value);
    }
    Ok(text)
}

/// Writes the cells of an `.xls`, `.xlsb` or `.ods` file.
fn loaded_cells(bytes: &[u8]) -> Result<String> {
    let mut workbook = calamine::open_workbook_auto_from_rs(Cursor::new(bytes)).map_err(damaged)?;
    let mut text = String::new();
    for sheet in workbook.sheet_names() {
        let values = workbook.worksheet_range(&sheet).map_err(damaged)?;
        let formulas = workbook.worksheet_formula(&sheet).map_err(damaged)?;
        let mut cells: BTreeMap<Position, (Option<&str>, String)> = BTreeMap::new();
        for (at, data) in used(&values) {
            cells.entry(at).or_default().1 = value(data, None);
        }
        for (at, formula) in used(&formulas) {
            cells.entry(at).or_default().0 = Some(formula.as_str());
        }
        text += &format!("## {sheet}\n\n");
        for (at, (formula, value)) in cells {
            text += &line(&sheet, at, formula, &value);
            check_length(&text)?;
        }
        end_paragraph(&mut text);
    }
    Ok(text + &overview(&workbook))
}

fn used<T: calamine::CellType>(range: &Range<T>) -> impl Iterator<Item = (Position, &T)> {
    let (top, left) = range.start().unwrap_or_default();
    let cells = range.used_cells();
    cells.map(move |(row, column, it)| ((top as usize + row, left as usize + column), it))
}

/// Lists the hidden sheets, and the names that formulas can use.
fn overview<R: Read + Seek>(workbook: &impl Reader<R>) -> String {
    let sheets = workbook.sheets_metadata().iter();
    let hidden = sheets
        .filter(|sheet| sheet.visible != SheetVisible::Visible)
        .map(|sheet| format!("Hidden sheet: {}\n", sheet.name));
    let names = workbook.defined_names().iter();
    let names = names.map(|(name, formula)| format!("Name {name}: {formula}\n"));
    hidden.chain(names).collect()
}

/// Returns the exact value, since a number format can hide a change. Text is in quotes.
fn value(data: &Data, shown: Option<&String>) -> String {
    let exact = match data {
        Data::Empty => return String::new(),
        Data::String(text) => return serde_json::Value::from(text.as_str()).to_string(),
        Data::Bool(value) => value.to_string().to_uppercase(),
        Data::DateTime(time) if shown.is_none() && time.is_datetime() => {
            let (year, month, day, ..) = time.to_ymd_hms_milli();
            format!("{year}-{month:02}-{day:02} ({})", time.as_f64())
        }
        other => other.to_string(),
    };
    match shown.filter(|shown| **shown != exact) {
        Some(shown) => format!("{shown} ({exact})"),
        None => exact,
    }
}

/// Returns a line such as `Sheet1!B3: =B1+B2 → 5`, or nothing for an empty cell.
fn line(sheet: &str, (row, column): Position, formula: Option<&str>, value: &str) -> String {
    let formula = formula.map(|it| it.trim_start_matches("of:=").replace('\n', "\\n"));
    let content = match (formula, value) {
        (None, "") => return String::new(),
        (None, value) => value.to_owned(),
        (Some(formula), "") => format!("={formula}"),
        (Some(formula), value) => format!("={formula} → {value}"),
    };
    format!("{sheet}!{}{}: {content}\n", letters(column), row + 1)
}

fn letters(column: usize) -> String {
    let last = char::from(b'A' + (column % 26) as u8);
    match column / 26 {
        0 => last.to_string(),
        more => format!("{}{last}", letters(more - 1)),
    }
}
