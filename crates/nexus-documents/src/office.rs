//! Extracts the text of Word, PowerPoint and OpenDocument files, which are ZIP archives of XML.
//! Part and element names follow ECMA-376 and ODF 1.3.

use std::collections::{BTreeSet, HashMap};
use std::io::{Cursor, Read};

use memchr::memmem::find;
use nexus_kernel::{Error, Result};
use quick_xml::events::{BytesStart, Event};
use zip::ZipArchive;
use zip::result::ZipError;

use crate::format::COMPOUND_FILE;
use crate::{PAGE_BREAK, broken, check_length, encrypted, end_paragraph, sheets};

/// The maximum uncompressed size of one archive entry.
const PART_BYTES_MAX: u64 = 256 << 20;
/// Name prefixes of the parts whose text is appended after the document's body.
const BESIDE_BODY: [&str; 5] = [
    "word/comments.",
    "word/endnotes",
    "word/footer",
    "word/footnotes",
    "word/header",
];

pub(crate) fn text(bytes: &[u8]) -> Result<String> {
    let workbook = || calamine::open_workbook_auto_from_rs(Cursor::new(bytes));
    if bytes.starts_with(COMPOUND_FILE) {
        let name: Vec<u8> = "EncryptedPackage"
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect();
        if find(bytes, &name).is_some() {
            return Err(encrypted());
        }
        return sheets::text(workbook().map_err(|_| {
            Error::unsupported(
                "this is a pre-2007 Office file, and of those only workbooks without a \
                 password can be read; save it as .docx, .pptx or .xlsx",
            )
        })?);
    }
    let mut archive = Archive(ZipArchive::new(Cursor::new(bytes)).map_err(damaged)?);
    if let Some(body) = archive.part("word/document.xml")? {
        let styles = heading_styles(&archive.part("word/styles.xml")?.unwrap_or_default())?;
        let is_beside = |name: &String| BESIDE_BODY.iter().any(|part| name.starts_with(part));
        let beside: BTreeSet<String> = archive
            .0
            .file_names()
            .flatten()
            .map(Into::into)
            .filter(is_beside)
            .collect();
        let mut text = paragraphs(&body, &styles)?;
        for part in beside {
            text += &paragraphs(&archive.part(&part)?.unwrap_or_default(), &styles)?;
            check_length(&text)?;
        }
        return Ok(text);
    }
    if let Some(presentation) = archive.part("ppt/presentation.xml")? {
        return archive.slides(&presentation);
    }
    match archive
        .part("mimetype")?
        .filter(|kind| !kind.contains("spreadsheet"))
    {
        Some(_) => paragraphs(
            &archive.part("content.xml")?.unwrap_or_default(),
            &HashMap::new(),
        ),
        None => sheets::text(workbook().map_err(damaged)?),
    }
}

fn damaged(cause: impl std::fmt::Display) -> Error {
    broken("document", cause)
}

struct Archive<'b>(ZipArchive<Cursor<&'b [u8]>>);

impl Archive<'_> {
    fn part(&mut self, name: &str) -> Result<Option<String>> {
        let entry = match self.0.by_name(name) {
            Err(ZipError::FileNotFound) => return Ok(None),
            entry => entry.map_err(damaged)?,
        };
        let size = entry.size();
        if size > PART_BYTES_MAX {
            return Err(Error::limit(
                "a part of the document unpacks to more than 256 MiB; split the document",
            )
            .with("part", name));
        }
        let mut bytes = Vec::new();
        entry.take(size).read_to_end(&mut bytes).map_err(damaged)?;
        Ok(Some(crate::decode::text(&bytes)))
    }

    /// Returns the text of each slide with its speaker notes, in presentation order, which can
    /// differ from the order of the part names.
    fn slides(&mut self, presentation: &str) -> Result<String> {
        let targets: HashMap<_, _> = self
            .targets("ppt", "presentation.xml")?
            .into_iter()
            .collect();
        let mut text = String::new();
        for slide in elements(presentation, "sldId", |slide| attribute(slide, "r:id"))? {
            let name = targets
                .get(&slide)
                .and_then(|target| target.rsplit('/').next())
                .unwrap_or_default();
            let notes = self.targets("ppt/slides", name)?.into_iter();
            let notes = notes.filter_map(|(_, target)| {
                Some(format!(
                    "ppt/notesSlides/{}",
                    target.split_once("notesSlides/")?.1
                ))
            });
            for part in [format!("ppt/slides/{name}")].into_iter().chain(notes) {
                text += &paragraphs(&self.part(&part)?.unwrap_or_default(), &HashMap::new())?;
            }
            text += PAGE_BREAK;
            check_length(&text)?;
        }
        Ok(text)
    }

    /// Returns the id and the target of each relationship of a part.
    fn targets(&mut self, folder: &str, part: &str) -> Result<Vec<(String, String)>> {
        let relations = self
            .part(&format!("{folder}/_rels/{part}.rels"))?
            .unwrap_or_default();
        elements(&relations, "Relationship", |one| {
            attribute(one, "Id").zip(attribute(one, "Target"))
        })
    }
}

/// Maps style ids to heading levels. Styles are recognised by name, because their ids are in the
/// author's language and their names are not.
fn heading_styles(styles: &str) -> Result<HashMap<String, usize>> {
    let (mut levels, mut id) = (HashMap::new(), None);
    each_event(styles, |event| {
        let (Event::Start(tag) | Event::Empty(tag)) = event else {
            return;
        };
        match tag.local_name().as_ref() {
            "style" => id = attribute(&tag, "w:styleId"),
            "name" => {
                let name = attribute(&tag, "w:val").unwrap_or_default().to_lowercase();
                let level = name
                    .replace("title", "heading 1")
                    .strip_prefix("heading ")
                    .and_then(|level| level.parse::<usize>().ok());
                levels.extend(id.take().zip(level));
            }
            _ => {}
        }
    })?;
    Ok(levels)
}

fn paragraphs(xml: &str, styles: &HashMap<String, usize>) -> Result<String> {
    let mut body = Body::default();
    each_event(xml, |event| match event {
        Event::Start(tag) => body.open(&tag, styles),
        Event::End(tag) => body.close(tag.name().as_ref()),
        Event::Empty(tag) => {
            body.open(&tag, styles);
            body.close(tag.name().as_ref());
        }
        Event::Text(words) => body.words(&words.xml10_content()),
        Event::GeneralRef(name) => match name.resolve_char_ref() {
            Ok(Some(character)) => body.words(&character.to_string()),
            _ => body.words(quick_xml::escape::resolve_xml_entity(&name).unwrap_or_default()),
        },
        _ => {}
    })?;
    Ok(body.text)
}

#[derive(Default)]
struct Body {
    text: String,
    paragraph: String,
    /// The heading level of the current paragraph, if it is a heading.
    level: Option<usize>,
    /// The numbers of open elements of three kinds: elements whose text is displayed, table rows,
    /// and fallback elements that repeat other content.
    shown: usize,
    rows: usize,
    repeats: usize,
}

impl Body {
    fn open(&mut self, tag: &BytesStart<'_>, styles: &HashMap<String, usize>) {
        match tag.name().as_ref() {
            "w:t" | "a:t" | "text:p" => self.shown += 1,
            "text:h" => {
                self.shown += 1;
                self.level =
                    attribute(tag, "text:outline-level").and_then(|level| level.parse().ok());
            }
            "w:pStyle" => {
                self.level = attribute(tag, "w:val").and_then(|id| styles.get(&id).copied());
            }
            "p:ph" => {
                self.level = attribute(tag, "type")
                    .filter(|kind| kind == "title" || kind == "ctrTitle")
                    .map(|_| 1);
            }
            "w:tr" | "a:tr" | "table:table-row" => self.rows += 1,
            "mc:Fallback" => self.repeats += 1,
            "w:tab" | "w:br" | "a:br" | "text:tab" | "text:s" | "text:line-break" => {
                self.paragraph.push(' ');
            }
            _ => {}
        }
    }

    fn close(&mut self, name: &str) {
        if matches!(name, "w:t" | "a:t" | "text:p" | "text:h") {
            self.shown = self.shown.saturating_sub(1);
        }
        match name {
            "w:p" | "a:p" | "text:p" | "text:h" => self.end_paragraph(),
            "w:tr" | "a:tr" | "table:table-row" => {
                self.rows = self.rows.saturating_sub(1);
                self.text.truncate(self.text.trim_end_matches('\t').len());
                self.text.push('\n');
            }
            "w:tbl" | "a:tbl" | "table:table" => end_paragraph(&mut self.text),
            "mc:Fallback" => self.repeats = self.repeats.saturating_sub(1),
            "draw:page" => self.text += PAGE_BREAK,
            _ => {}
        }
    }

    fn words(&mut self, words: &str) {
        if self.shown > 0 && self.repeats == 0 {
            self.paragraph += words;
        }
    }

    fn end_paragraph(&mut self) {
        let (paragraph, level) = (std::mem::take(&mut self.paragraph), self.level.take());
        self.text += &match (paragraph.trim(), level) {
            (cell, _) if self.rows > 0 => format!("{cell}\t"),
            ("", _) => return,
            (heading, Some(level)) => format!("{} {heading}\n\n", "#".repeat(level.clamp(1, 6))),
            (words, None) => format!("{words}\n\n"),
        };
    }
}

/// Calls `take` for each XML event. The reader does not expand entities that the document defines,
/// and fetches no external resources.
fn each_event(xml: &str, mut take: impl FnMut(Event<'_>)) -> Result<()> {
    let mut reader = quick_xml::Reader::from_str(xml);
    loop {
        match reader.read_event().map_err(damaged)? {
            Event::Eof => return Ok(()),
            event => take(event),
        }
    }
}

fn elements<T>(
    xml: &str,
    name: &str,
    read: impl Fn(&BytesStart<'_>) -> Option<T>,
) -> Result<Vec<T>> {
    let mut found = Vec::new();
    each_event(xml, |event| match event {
        Event::Start(tag) | Event::Empty(tag) if tag.local_name().as_ref() == name => {
            found.extend(read(&tag));
        }
        _ => {}
    })?;
    Ok(found)
}

fn attribute(tag: &BytesStart<'_>, name: &str) -> Option<String> {
    Some(tag.try_get_attribute(name).ok()??.value.into_owned())
}
