//! Extracts the text of Excel workbooks: a heading and a table for each sheet.
//!
//! calamine streams the cells of `.xlsx` files, because anydoc holds a sheet's whole XML tree in
//! memory and refuses large ones. anydoc reads the binary formats, whose number formats calamine
//! does not expose.

use std::collections::HashMap;
use std::io::Cursor;

use calamine::{Data, DataRef, Reader, SheetVisible, Xlsx, XlsxError};
use nexus_kernel::Result;
use ssfmt::{DateSystem, FormatOptions, NumberFormat, Section};

use super::package::{Package, linked};
use super::render::Emphasis;
use super::xml::{all, attribute, child, plain_text};
use super::{convert, damaged, graphics};
use crate::markdown::{Cell, one_line, table};
use crate::{TEXT_BYTES_MAX, check_length, end_paragraph, omitted};

pub(super) type Workbook<'b> = Xlsx<Cursor<&'b [u8]>>;

pub(super) fn text(package: Package<'_>) -> Result<String> {
    text_with(package, |workbook, sheet| cells(workbook, sheet).map(table))
}

/// Returns the text of a workbook, in which `write` writes the cells of each sheet.
pub(super) fn text_with(
    mut package: Package<'_>,
    write: impl Fn(&mut Workbook<'_>, &str) -> Result<String, XlsxError>,
) -> Result<String> {
    let main = package.main_part("xl/workbook.xml")?;
    let links = package.links(&main)?;
    let parts: HashMap<String, &str> = package.query(&main, |root| {
        let part = |it| Some((attribute(it, "name")?.into(), linked(&links, it, "id")?));
        all(root, "sheet").filter_map(part).collect()
    })?;
    shift_strings(&mut package)?;
    let bytes = package.pack().map_err(damaged)?;
    let mut workbook = Xlsx::new(Cursor::new(bytes.as_slice())).map_err(damaged)?;
    let mut text = String::new();
    for name in workbook.sheet_names() {
        text += &format!("## {name}\n\n");
        match write(&mut workbook, &name) {
            Ok(cells) => text += &cells,
            Err(XlsxError::NotAWorksheet(_)) => {}
            Err(_) if parts.len() > 1 => text += &omitted("damaged sheet"),
            Err(cause) => return Err(damaged(cause).with("sheet", name)),
        }
        end_paragraph(&mut text);
        if let Some(part) = parts.get(&name) {
            add_attachments(&mut package, part, &mut text)?;
        }
        check_length(&text)?;
    }
    Ok(text + &package.appendix())
}

/// Rewrites the superscripts and subscripts in the workbook's strings.
fn shift_strings(package: &mut Package<'_>) -> Result<()> {
    const STRINGS: &str = "xl/sharedStrings.xml";
    if package
        .read(STRINGS)?
        .is_some_and(|xml| xml.contains("vertAlign"))
    {
        package.edit(STRINGS, |_, root, edits| {
            for run in all(root, "r") {
                edits.shift_run(
                    run,
                    child(run, "rPr/vertAlign").and_then(|it| attribute(it, "val")),
                );
            }
            Ok(())
        })?;
    }
    Ok(())
}

/// Reads the cells of a sheet. It stops after their table would exceed [`TEXT_BYTES_MAX`].
pub(super) fn cells(workbook: &mut Workbook<'_>, sheet: &str) -> Result<Vec<Cell>, XlsxError> {
    let is_1904 = workbook.has_1904_epoch();
    let mut reader = workbook.worksheet_cells_reader(sheet)?;
    let (mut cells, mut formats, mut size) = (Vec::new(), HashMap::new(), 0);
    let mut has_blanks = false;
    while size <= TEXT_BYTES_MAX
        && let Some((cell, style)) = reader.next_cell_with_style_id()?
    {
        let format = formats.entry(style).or_insert_with(|| {
            let format = reader.styles().get(style)?.number_format.as_ref()?;
            // Excel shows these built-in formats in the reader's locale, which is unknown.
            number_format(match format.format_id {
                Some(14 | 27..=31 | 34..=36 | 50..=58) if is_built_in(format) => "yyyy-mm-dd",
                Some(22) => "yyyy-mm-dd hh:mm",
                Some(32 | 33) => "h:mm:ss",
                Some(47) => "mm:ss.0",
                _ => &format.format_code,
            })
        });
        let shown = one_line(&match Data::from(cell.get_value().clone()) {
            Data::Float(value) => number(value, format.as_ref(), is_1904),
            Data::Int(value) if format.is_some() => number(value as f64, format.as_ref(), is_1904),
            Data::DateTime(time) => number(time.as_f64(), format.as_ref(), is_1904),
            Data::Bool(value) => value.to_string().to_uppercase(),
            other => other.to_string(),
        });
        has_blanks |= shown.is_empty();
        if !shown.is_empty() {
            size += shown.len() + " | ".len();
            let (row, column) = cell.get_position();
            cells.push((row as usize, column as usize, shown));
        }
    }
    if !has_blanks {
        return Ok(cells);
    }
    drop(reader);
    // Libraries such as openpyxl save formulas without results. calamine returns either the style
    // or the formula of a cell, so these need a second pass.
    let mut reader = workbook.worksheet_cells_reader(sheet)?;
    while size <= TEXT_BYTES_MAX
        && let Some(cell) = reader.next_cell_with_formula()?
    {
        if let (DataRef::Empty, Some(formula)) = (cell.value, cell.formula) {
            let shown = format!("={}", one_line(&formula));
            size += shown.len() + " | ".len();
            cells.push((cell.pos.0 as usize, cell.pos.1 as usize, shown));
        }
    }
    Ok(cells)
}

/// Returns whether the workbook leaves a date format undefined, so that calamine supplied its code.
fn is_built_in(format: &calamine::NumberFormat) -> bool {
    matches!(format.format_code.as_str(), "General" | "mm-dd-yy")
}

/// Parses a format code. Returns `None` if numbers are to be shown in full.
pub(super) fn number_format(code: &str) -> Option<NumberFormat> {
    // ssfmt would apply a final section for text to negative numbers.
    let code = code.trim_end_matches(";@");
    let is_plain = code == "@" || code.eq_ignore_ascii_case("general");
    NumberFormat::parse(code).ok().filter(|_| !is_plain)
}

/// Returns a number as Excel shows it, or with Excel's 15 digits if its format shows nothing.
pub(super) fn number(value: f64, format: Option<&NumberFormat>, is_1904: bool) -> String {
    let mut options = FormatOptions::default();
    if is_1904 {
        options.date_system = DateSystem::Date1904;
    }
    format
        .and_then(|format| signed(value, format, &options))
        .unwrap_or_else(|| format!("{value:.14e}").parse().unwrap_or(value).to_string())
}

/// Formats a number, and adds a minus sign where the text would otherwise read as positive.
fn signed(value: f64, format: &NumberFormat, options: &FormatOptions) -> Option<String> {
    let show = |value| {
        let shown = format.try_format(rounded(value, format), options).ok()?;
        Some(one_line(&shown)).filter(|shown| !shown.is_empty())
    };
    if value >= 0.0 {
        return show(value);
    }
    let is_duration = format
        .sections()
        .iter()
        .any(|it| it.metadata.has_elapsed_time);
    if is_duration {
        return Some(format!("-{}", show(-value)?));
    }
    let shown = show(value)?;
    // ssfmt drops the sign in formats with conditions, and some formats show it only by a colour.
    let lacks_sign = (format.has_condition()
        || format.has_color() && show(-value).as_ref() == Some(&shown))
        && shown.contains(|it| matches!(it, '1'..='9'))
        && !shown.contains(['-', '−', '(', '▼', '▲', '△']);
    Some(if lacks_sign {
        format!("-{shown}")
    } else {
        shown
    })
}

/// Adjusts a number so that ssfmt rounds it as Excel does.
fn rounded(value: f64, format: &NumberFormat) -> f64 {
    const HALF_SECOND: f64 = 0.5 / 86_400.0;
    let has_whole_seconds =
        |it: &Section| it.has_date_parts() && it.metadata.max_subsecond_precision.is_none();
    // ssfmt rounds a time up to midnight without advancing the date.
    if value.fract() == 0.0
        || value.fract() > 1.0 - HALF_SECOND && format.sections().iter().any(has_whole_seconds)
    {
        return value.ceil();
    }
    // Excel rounds 1.005 up, although the nearest binary number is slightly smaller.
    value * (1.0 + f64::EPSILON)
}

/// Appends the comments, text boxes and charts of a sheet.
fn add_attachments(package: &mut Package<'_>, sheet: &str, text: &mut String) -> Result<()> {
    for link in package.links(sheet)? {
        let paragraphs = match link.kind.as_str() {
            "comments" => vec![package.query(&link.part, graphics::comments)?],
            "oleObject" | "package" => vec![omitted("embedded object")],
            "drawing" => {
                let links = package.links(&link.part)?;
                let drawing = package.edit(&link.part, |package, root, _| {
                    let mut paragraphs = vec![plain_text(root)];
                    paragraphs.extend(graphics::text(package, &links, root)?);
                    paragraphs.extend(all(root, "pic").next().map(|_| omitted("picture")));
                    Ok(paragraphs)
                })?;
                drawing.unwrap_or_default()
            }
            _ => continue,
        };
        for paragraph in paragraphs {
            *text += &paragraph;
            end_paragraph(text);
        }
    }
    Ok(())
}

/// Returns the text of an `.xls` or `.xlsb` file.
pub(super) fn binary(bytes: &[u8]) -> Result<String> {
    let mut text = convert(bytes, anydoc::Format::Excel, Emphasis::Original)?;
    // anydoc omits hidden sheets, and the name of an only sheet.
    let workbook = calamine::open_workbook_auto_from_rs(Cursor::new(bytes));
    for sheet in workbook.iter().flat_map(Reader::sheets_metadata) {
        if sheet.visible != SheetVisible::Visible {
            text += &(omitted("hidden sheet") + "\n\n");
        } else if !text.starts_with("## ") {
            text.insert_str(0, &format!("## {}\n\n", sheet.name));
        }
    }
    Ok(text)
}
