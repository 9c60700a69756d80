//! Extracts the text of HTML pages. It reads tokens and builds no tree, so any depth of nesting is
//! safe.

use std::collections::HashMap;

use html5gum::{DefaultEmitter, Token, Tokenizer};

use crate::end_paragraph;
use crate::markdown::{Script, table};

/// These characters mark the start of a row and of a cell until the end of their table is known.
const ROW: char = '\u{1e}';
const CELL: char = '\u{1f}';
/// A table with a longer cell only lays out the page.
const CELL_BYTES_MAX: usize = 2000;
const COLUMN_SPAN_MAX: usize = 255;
/// Elements whose content is not displayed.
const UNSEEN: [&[u8]; 5] = [b"script", b"style", b"template", b"noscript", b"iframe"];
const BLOCKS: &str = "address article aside blockquote center details div dl fieldset figcaption figure footer form \
                      header hr legend main nav p section summary textarea title";

pub(crate) fn text(html: &str) -> String {
    let mut emitter = DefaultEmitter::default();
    emitter.naively_switch_states(true);
    let mut page = Page::default();
    for Ok(token) in Tokenizer::new_with_emitter(html, emitter) {
        match token {
            Token::StartTag(tag) => {
                page.tag(&tag.name, true);
                page.start(&tag.name, |name| {
                    str::from_utf8(tag.attributes.get(name.as_bytes())?).ok()
                });
            }
            Token::EndTag(tag) => page.tag(&tag.name, false),
            Token::String(words) if page.unseen == 0 => {
                page.words(&String::from_utf8_lossy(&words));
            }
            _ => {}
        }
    }
    end_paragraph(&mut page.text);
    page.text.replace(ROW, "\n").replace(CELL, " ")
}

#[derive(Default)]
struct Page {
    text: String,
    unseen: usize,
    is_verbatim: bool,
    is_struck: bool,
    script: Option<Script>,
    /// For each open list, the number of its next item if it is numbered.
    lists: Vec<Option<u32>>,
    /// Whether a table is open that has no table, heading or code in it so far.
    in_data_table: bool,
    /// The offset of that table's first row in the text.
    first_row: Option<usize>,
    /// The numbers of rows and columns that each of its cells spans.
    spans: Vec<[usize; 2]>,
}

impl Page {
    /// Handles the start tags whose attributes matter.
    fn start<'t>(&mut self, name: &[u8], attribute: impl Fn(&str) -> Option<&'t str>) {
        let number = |name| attribute(name)?.trim().parse::<u32>().ok();
        let tick = |name| attribute(name).map_or(" ☐ ", |_| " ☒ ");
        match name {
            _ if self.unseen > 0 => {}
            b"td" | b"th" if self.in_data_table => {
                let span = |name| number(name).unwrap_or(1).max(1) as usize;
                self.spans
                    .push([span("rowspan"), span("colspan").min(COLUMN_SPAN_MAX)]);
            }
            b"ol"
                if matches!(attribute("type"), None | Some("1"))
                    && attribute("reversed").is_none() =>
            {
                self.lists.push(number("start").or(Some(1)));
            }
            b"ol" | b"ul" => self.lists.push(None),
            b"li" => match self.lists.last_mut() {
                Some(Some(next)) => {
                    let item = number("value").unwrap_or(*next);
                    self.text += &format!("\n{item}. ");
                    *next = item.saturating_add(1);
                }
                _ => self.text += "\n- ",
            },
            b"option" => self.words(tick("selected")),
            b"input" => match &*attribute("type").unwrap_or_default().to_ascii_lowercase() {
                "checkbox" | "radio" => self.words(tick("checked")),
                "hidden" | "password" => {}
                _ => self.words(&format!(" {} ", attribute("value").unwrap_or_default())),
            },
            _ => {}
        }
    }

    fn tag(&mut self, name: &[u8], opens: bool) {
        let text = &mut self.text;
        match name {
            _ if UNSEEN.contains(&name) => {
                self.unseen = self
                    .unseen
                    .saturating_add_signed(if opens { 1 } else { -1 });
            }
            _ if self.unseen > 0 => {}
            [b'h', level @ b'1'..=b'6'] => {
                self.in_data_table = false;
                end_paragraph(text);
                if opens {
                    *text += &"#".repeat(usize::from(level - b'0'));
                    text.push(' ');
                }
            }
            b"pre" => {
                end_paragraph(text);
                text.push_str("```\n");
                self.is_verbatim = opens;
                self.in_data_table = false;
            }
            b"ol" | b"ul" => {
                end_paragraph(text);
                self.lists.pop_if(|_| !opens);
            }
            b"del" | b"s" | b"strike" => self.is_struck = opens,
            b"button" | b"select" => self.words(" "),
            b"br" | b"dt" | b"dd" if opens => text.push('\n'),
            b"tr" | b"td" | b"th" if opens => {
                self.first_row.get_or_insert(text.len());
                text.push(if name == b"tr" { ROW } else { CELL });
            }
            b"table" => {
                if let Some(start) = self
                    .first_row
                    .take()
                    .filter(|_| self.in_data_table && !opens)
                {
                    convert_table(text, start, &self.spans);
                }
                self.spans.clear();
                self.in_data_table = opens;
                end_paragraph(text);
            }
            b"sup" => self.script = opens.then_some(Script::Super),
            b"sub" => self.script = opens.then_some(Script::Sub),
            _ if BLOCKS.split(' ').any(|block| block.as_bytes() == name) => end_paragraph(text),
            _ => {}
        }
    }

    fn words(&mut self, words: &str) {
        if self.is_verbatim {
            return self.text.push_str(words);
        }
        let mut words = self
            .script
            .map_or_else(|| words.into(), |script| script.apply(words));
        let core = words.trim();
        if self.is_struck && !core.is_empty() {
            words = words.replacen(core, &format!("~~{core}~~"), 1);
        }
        for character in words.chars() {
            if !character.is_whitespace() {
                self.text.push(character);
            } else if self.text.ends_with(|last: char| !last.is_whitespace()) {
                self.text.push(' ');
            }
        }
    }
}

/// Replaces the marked rows from `start` to the end of the text with a pipe table.
fn convert_table(text: &mut String, start: usize, spans: &[[usize; 2]]) {
    let (mut cells, mut spans) = (Vec::new(), spans.iter());
    // The first free row of each column that has a cell of several rows.
    let mut free_from = HashMap::new();
    for (row, content) in text[start..].split(ROW).enumerate() {
        let (mut column, mut contents) = (0, content.split(CELL));
        if contents
            .next()
            .is_some_and(|outside| !outside.trim().is_empty())
        {
            return;
        }
        for content in contents {
            let [rows, columns] = spans.next().unwrap_or(&[1, 1]);
            while free_from.get(&column).is_some_and(|free| *free > row) {
                column += 1;
            }
            cells.push((row, column, content.to_owned()));
            if *rows > 1 {
                free_from.extend((column..column + columns).map(|column| (column, row + rows)));
            }
            column += columns;
        }
    }
    if cells.iter().any(|cell| cell.1 > 0)
        && cells.iter().all(|cell| cell.2.len() <= CELL_BYTES_MAX)
    {
        text.truncate(start);
        end_paragraph(text);
        *text += &table(cells);
    }
}
