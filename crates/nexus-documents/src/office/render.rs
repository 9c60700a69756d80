//! Writes anydoc's document model as Markdown. Unlike anydoc's own output, it has no emphasis marks,
//! escapes or anchors, because those split the words that people search for.

use std::collections::HashMap;

use anydoc::model::{Block, CellSlot, Document, Inline, List, Style, Table, checkbox_text};

use crate::markdown::{Script, one_line, table};
use crate::{PAGE_BREAK, omitted};

/// Stands for a newline, which anydoc would remove. Unicode reserves it for internal use.
const NEWLINE: &str = "\u{fdd0}";
/// The text of a paragraph that marks the start of a slide.
pub(super) const SLIDE_START: &str = "\u{fdd1}";

/// Encodes Markdown as XML text that passes through anydoc unchanged.
pub(super) fn verbatim(markdown: &str) -> String {
    super::xml::escape(markdown).replace('\n', NEWLINE)
}

/// What the character styles of a document mean.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Emphasis {
    Original,
    /// Bold means superscript, italic means subscript, and struck text is a tracked deletion. See
    /// [`super::legacy`].
    Reassigned,
}

pub(super) fn markdown(document: &Document, emphasis: Emphasis) -> String {
    let notes = document
        .notes
        .iter()
        .map(|note| note.id.as_str())
        .zip(1..)
        .collect();
    let writer = Writer { emphasis, notes };
    let mut text = writer.blocks(&document.blocks, "\n\n");
    if let Some(slides) = text.strip_prefix(SLIDE_START) {
        let slides = slides.split(SLIDE_START);
        text = slides
            .flat_map(|slide| [slide.trim_start(), PAGE_BREAK])
            .collect();
    }
    let mut heading = "# Notes\n\n";
    for (note, number) in document.notes.iter().zip(1..) {
        let note = writer.blocks(&note.blocks, "\n");
        if !note.is_empty() {
            text += &format!("{}[^{number}]: {note}\n", std::mem::take(&mut heading));
        }
    }
    text
}

struct Writer<'d> {
    emphasis: Emphasis,
    /// The number of each note, by id.
    notes: HashMap<&'d str, usize>,
}

impl Writer<'_> {
    /// Writes each block that is not empty, followed by `end`.
    fn blocks(&self, blocks: &[Block], end: &str) -> String {
        let mut text = String::new();
        for block in blocks.iter().map(|block| self.block(block)) {
            if !block.trim().is_empty() {
                text.extend([block.trim(), end]);
            }
        }
        text
    }

    fn block(&self, block: &Block) -> String {
        match block {
            Block::Heading { level, content, .. } => match one_line(&self.inlines(content)) {
                title if title.is_empty() => title,
                title => format!("{} {title}", "#".repeat(usize::from(*level).clamp(1, 6))),
            },
            Block::Paragraph(content) => self.inlines(content),
            Block::List(list) => self.list(list),
            Block::Table(grid) => match cells(grid).as_slice() {
                // A table of one cell is only a frame.
                [(.., blocks)] => self.blocks(blocks, "\n\n"),
                cells => table(
                    cells
                        .iter()
                        .map(|it| (it.0, it.1, self.cell(it.2)))
                        .collect(),
                ),
            },
            Block::BlockQuote(blocks) => {
                let quoted = self.blocks(blocks, "\n");
                quoted.lines().flat_map(|line| ["> ", line, "\n"]).collect()
            }
            Block::CodeBlock { text, .. } => format!("```\n{}\n```", text.replace(NEWLINE, "\n")),
            Block::Math(latex) => format!("$${latex}$$"),
            Block::Rule => String::new(),
        }
    }

    fn list(&self, list: &List) -> String {
        let mut text = String::new();
        for (item, index) in list.items.iter().zip(0..) {
            let counted = list.marker.label(list.start.saturating_add(index));
            let label = item.marker_label.as_ref().unwrap_or(&counted);
            let content = self.blocks(&item.blocks, "\n");
            text += &match (item.blocks.first(), content.split_once(' ')) {
                _ if content.is_empty() => continue,
                (Some(Block::Heading { .. }), Some((level, title))) if list.ordered() => {
                    format!("{level} {label} {title}")
                }
                // An item that only wraps a deeper list shows no label.
                (Some(Block::Heading { .. } | Block::List(_)), _) => content,
                _ => format!("{label} {}\n", content.trim_end().replace('\n', "\n  ")),
            };
        }
        text
    }

    /// Writes the content of a table cell, where Markdown allows no headings or tables.
    fn cell(&self, blocks: &[Block]) -> String {
        let parts = blocks.iter().map(|block| match block {
            Block::Heading { content, .. } => self.inlines(content),
            Block::Table(inner) => {
                Vec::from_iter(cells(inner).iter().map(|it| self.cell(it.2))).join("; ")
            }
            other => self.block(other),
        });
        Vec::from_iter(parts).join(" ")
    }

    fn inlines(&self, inlines: &[Inline]) -> String {
        let part = |inline: &Inline| match inline {
            Inline::Text { text, style } => self.styled(text, *style).replace(NEWLINE, "\n"),
            Inline::Link { content, .. } => self.inlines(content),
            Inline::Image { alt, .. } => match alt.strip_prefix("Embedded object: ") {
                Some(program) => omitted(&format!("embedded object ({program})")),
                None if alt.is_empty() => omitted("picture"),
                None => format!("{} ({})", omitted("picture"), one_line(alt)),
            },
            Inline::NoteRef(id) => match self.notes.get(id.as_str()) {
                Some(number) => format!("[^{number}]"),
                None => omitted("missing note"),
            },
            Inline::LineBreak => "\n".into(),
            Inline::Math(latex) => format!("${latex}$"),
            Inline::Checkbox(checked) => checkbox_text(*checked).into(),
            Inline::Anchor(_) => String::new(),
        };
        // Adjacent struck runs are merged.
        inlines
            .iter()
            .map(part)
            .collect::<String>()
            .replace("~~~~", "")
    }

    fn styled(&self, text: &str, style: Style) -> String {
        match self.emphasis {
            Emphasis::Original if style.strike => format!("~~{text}~~"),
            Emphasis::Reassigned if style.strike => String::new(),
            Emphasis::Reassigned if style.bold => Script::Super.apply(text),
            Emphasis::Reassigned if style.italic => Script::Sub.apply(text),
            _ => text.into(),
        }
    }
}

/// Returns the row, the column and the content of each cell that is not empty.
fn cells(table: &Table) -> Vec<(usize, usize, &[Block])> {
    let mut cells = Vec::new();
    for (row, slots) in table.grid.iter().enumerate() {
        for (column, slot) in slots.iter().enumerate() {
            if let CellSlot::Origin(cell) = slot
                && !cell.is_empty()
            {
                cells.push((row, column, cell.blocks.as_slice()));
            }
        }
    }
    cells
}
