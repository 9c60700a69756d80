//! Extracts the text of spreadsheets: a heading for each sheet, a line for each row, and tabs
//! between cells.

use std::io::Cursor;

use calamine::{Data, Reader, Sheets};
use nexus_kernel::{Error, Result};

use crate::{check_length, end_paragraph};

pub(crate) fn text(mut workbook: Sheets<Cursor<&[u8]>>) -> Result<String> {
    let mut text = String::new();
    for name in workbook.sheet_names() {
        let cells = workbook.worksheet_range(&name).map_err(|why| {
            Error::invalid(
                "a sheet is damaged, or its cells are too far apart; delete empty rows and \
                 columns, and save the file again",
            )
            .with("sheet", &name)
            .with("cause", why)
        })?;
        text += &format!("# {name}\n\n");
        for row in cells
            .rows()
            .filter(|row| row.iter().any(|cell| *cell != Data::Empty))
        {
            text += row
                .iter()
                .map(shown)
                .collect::<Vec<_>>()
                .join("\t")
                .trim_end();
            text.push('\n');
            check_length(&text)?;
        }
        end_paragraph(&mut text);
    }
    Ok(text)
}

fn shown(cell: &Data) -> String {
    match cell {
        // A date is stored as a number of days, so it needs formatting.
        Data::DateTime(time) if time.is_datetime() => match time.to_ymd_hms_milli() {
            (year, month, day, 0, 0, 0, _) => format!("{year}-{month:02}-{day:02}"),
            (year, month, day, hour, minute, second, _) => {
                format!("{year}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}")
            }
        },
        other => other.to_string().replace(['\n', '\r', '\t'], " "),
    }
}
