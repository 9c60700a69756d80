//! Splits a text into passages (paragraphs, definitions or table rows), each with its lines, page
//! and heading.

use std::ops::Range;

use crate::Layout;

mod code;
#[cfg(test)]
mod tests;

/// The maximum size of a passage, which is about as much text as small embedding models read.
pub const PASSAGE_BYTES_MAX: usize = 1_000;
const HEADING_BYTES_MAX: usize = 120;
/// After this many passages or headings, a passage ends only at its maximum size. This bounds the
/// memory used for a text of many tiny passages.
const CROWDED: usize = 30_000;
/// The maximum size of front matter.
const FRONT_BYTES_MAX: usize = 64 << 10;

/// The passages and section headings of a text.
#[derive(Debug, Default)]
pub struct Outline {
    /// The passages, in the order of the text.
    pub passages: Vec<Passage>,
    /// For each section, its path of headings, such as `Keys > Rotation`, or the definition that
    /// starts it. The first entry is empty.
    pub headings: Vec<String>,
}

/// A piece of text that search ranks and returns as a unit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Passage {
    /// The passage's byte range in the text.
    pub bytes: Range<usize>,
    /// The number of the first line, counted from 1.
    pub first_line: u32,
    /// The number of the last line, inclusive.
    pub last_line: u32,
    /// The page number, counted from 1, if the text has pages.
    pub page: Option<u32>,
    /// The index of the passage's section in [`Outline::headings`].
    pub section: usize,
}

/// Splits a text into its YAML front matter, which is between two `---` lines at the start, and the
/// rest. Returns `None` if there is no front matter, or if the lines enclose a banner such as a
/// letterhead. Front matter with a syntax error is still returned.
#[must_use]
pub fn front_matter(text: &str) -> Option<(&str, &str)> {
    let mut lines = text.split_inclusive('\n');
    let start = lines.next().filter(|line| line.trim_end() == "---")?.len();
    let mut end = start;
    for line in lines {
        if line.trim_end() == "---" {
            let front = &text[start..end];
            return (!is_banner(front)).then(|| (front, &text[end + line.len()..]));
        }
        end += line.len();
        if end > FRONT_BYTES_MAX {
            break;
        }
    }
    None
}

/// Returns whether a block was not meant as names and values: it does not begin like a YAML mapping,
/// and no line begins with a field name in lower case. `Phone: 123` below a title is not a field.
fn is_banner(block: &str) -> bool {
    let begins_mapping = |line: &str| {
        let has_name = line.ends_with(':') || line.contains(": ") || line.contains(":\t");
        line.starts_with(['{', '?']) || has_name && !line.starts_with(['*', '>', '|'])
    };
    let is_field = |line: &str| {
        let rest = line.trim_start_matches(|it| matches!(it, 'a'..='z' | '0'..='9' | '_' | '-'));
        line.starts_with(|it: char| it.is_ascii_lowercase())
            && rest.trim_start().starts_with([':', '='])
            && !rest.starts_with("://")
    };
    let mut lines = block
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .peekable();
    lines.peek().is_some_and(|first| !begins_mapping(first)) && !lines.any(is_field)
}

/// Splits a text into passages. Front matter is not part of any passage.
#[must_use]
pub fn outline(text: &str, layout: Layout) -> Outline {
    let front = front_matter(text).filter(|_| layout == Layout::Markdown);
    let body = front.map_or(0, |(_, body)| text.len() - body.len());
    let mut cutter = Cutter {
        outline: Outline {
            passages: Vec::new(),
            headings: vec![String::new()],
        },
        layout,
        open: None,
        has_body: false,
        page: (layout != Layout::Code && text.contains('\u{c}')).then_some(1),
        trail: Vec::new(),
        is_fenced: false,
    };
    let (mut at, mut scanner) = (0, code::Scanner::new(text));
    for (number, line) in (1..).zip(text.split_inclusive('\n')) {
        if layout == Layout::Code && !cutter.is_crowded() {
            match scanner.boundary(line, at) {
                Some(code::Boundary::Definition { indent, title }) => {
                    cutter.begin_section(indent, title);
                }
                Some(code::Boundary::Statement { indent }) => cutter.end_sections(indent),
                None => {}
            }
        }
        if at >= body {
            cutter.take(line, at, number);
        }
        at += line.len();
    }
    cutter.close();
    cutter.outline
}

struct Cutter<'t> {
    outline: Outline,
    layout: Layout,
    open: Option<Passage>,
    /// Whether the open passage contains anything other than headings.
    has_body: bool,
    page: Option<u32>,
    /// The enclosing headings, each with its level and its section.
    trail: Vec<(usize, &'t str, usize)>,
    is_fenced: bool,
}

impl<'t> Cutter<'t> {
    fn is_crowded(&self) -> bool {
        self.outline.passages.len().max(self.outline.headings.len()) >= CROWDED
    }

    fn take(&mut self, line: &'t str, at: usize, number: u32) {
        let is_crowded = self.is_crowded();
        if let Some(page) = self.page.filter(|_| line.contains('\u{c}')) {
            if !is_crowded {
                self.close();
            }
            self.page = Some(page + 1);
        }
        let words = line.trim();
        if words.is_empty() {
            // A blank line ends a passage only if the passage is long enough to be meaningful
            // alone.
            let enough = if self.layout == Layout::Code || self.is_fenced {
                240
            } else {
                24
            };
            if self.has_body
                && !is_crowded
                && self
                    .open
                    .as_ref()
                    .is_some_and(|open| open.bytes.len() >= enough)
            {
                self.close();
            }
            return;
        }
        let heading = self.heading(line).filter(|_| !is_crowded);
        if let Some((level, title)) = heading {
            self.begin_section(level, title);
        }
        self.add(line.trim_end(), at, number);
        self.has_body |= heading.is_none();
    }

    fn heading(&mut self, line: &'t str) -> Option<(usize, &'t str)> {
        let words = line.trim();
        match self.layout {
            Layout::Prose | Layout::Code => None,
            Layout::Table => self.trail.is_empty().then_some((0, words)),
            Layout::Markdown => {
                self.is_fenced ^= words.starts_with("```") || words.starts_with("~~~");
                let title = line.trim_start_matches('#');
                let level = line.len() - title.len();
                (!self.is_fenced && (1..=6).contains(&level) && title.starts_with(' '))
                    .then(|| (level, title.trim()))
            }
        }
    }

    fn begin_section(&mut self, level: usize, title: &'t str) {
        if self.has_body {
            self.close();
        }
        self.trail.retain(|(above, ..)| *above < level);
        let section = self.outline.headings.len();
        self.trail.push((level, title, section));
        let trail: Vec<&str> = self
            .trail
            .iter()
            .map(|(_, title, _)| &title[..title.floor_char_boundary(HEADING_BYTES_MAX)])
            .collect();
        let trail = trail[trail.len().saturating_sub(3)..].join(" > ");
        self.outline.headings.push(trail);
        if let Some(open) = &mut self.open {
            open.section = section;
        }
    }

    /// Ends the sections at this level or deeper. The section that encloses them resumes.
    fn end_sections(&mut self, level: usize) {
        while self.trail.pop_if(|(above, ..)| *above >= level).is_some() {
            self.close();
        }
    }

    fn add(&mut self, mut line: &str, mut at: usize, number: u32) {
        let most = if self.layout == Layout::Table {
            PASSAGE_BYTES_MAX / 4
        } else {
            PASSAGE_BYTES_MAX
        };
        while !line.is_empty() {
            let piece = first_piece(line);
            let end = at + piece.len();
            if self
                .open
                .as_ref()
                .is_some_and(|open| end - open.bytes.start > most)
            {
                self.close();
            }
            let open = self.open.get_or_insert(Passage {
                bytes: at..end,
                first_line: number,
                last_line: number,
                page: self.page,
                section: self.trail.last().map_or(0, |(.., section)| *section),
            });
            (open.bytes.end, open.last_line) = (end, number);
            (line, at) = (&line[piece.len()..], end);
        }
    }

    fn close(&mut self) {
        self.outline.passages.extend(self.open.take());
        self.has_body = false;
    }
}

/// Returns the longest start of a line that fits in a passage. It ends after a sentence if
/// possible, and otherwise after a word.
fn first_piece(line: &str) -> &str {
    if line.len() <= PASSAGE_BYTES_MAX {
        return line;
    }
    let most = &line[..line.floor_char_boundary(PASSAGE_BYTES_MAX)];
    let late = |end: &usize| *end > PASSAGE_BYTES_MAX / 2;
    let after = |mark: &str| most.rfind(mark).map(|at| at + mark.len()).filter(late);
    &most[..[". ", "。", " ", ","]
        .into_iter()
        .find_map(after)
        .unwrap_or(most.len())]
}
