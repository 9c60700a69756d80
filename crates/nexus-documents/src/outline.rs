//! Splits a text into passages (paragraphs, definitions or table rows), each with its lines, page
//! and heading.

use std::ops::Range;

use crate::Layout;

/// The maximum size of a passage, which is about as much text as small embedding models read.
pub const PASSAGE_BYTES_MAX: usize = 1_000;
const HEADING_BYTES_MAX: usize = 120;
/// After this many passages or headings, a passage ends only at its maximum size. This bounds the
/// memory used for a text of many tiny passages.
const CROWDED: usize = 30_000;
/// The maximum size of front matter.
const FRONT_BYTES_MAX: usize = 64 << 10;

const DEFINES: &str = "class def defmodule enum fn fun func function impl interface macro_rules! message mod module object service struct trait type";
const MODIFIES: &str = "abstract async const data default export extern final internal open override private protected pub pub(crate) pub(super) public sealed static unsafe";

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
/// rest. Returns `None` if there is no front matter.
#[must_use]
pub fn front_matter(text: &str) -> Option<(&str, &str)> {
    let mut lines = text.split_inclusive('\n');
    let start = lines.next().filter(|line| line.trim_end() == "---")?.len();
    let mut end = start;
    for line in lines {
        if line.trim_end() == "---" {
            return Some((&text[start..end], &text[end + line.len()..]));
        }
        end += line.len();
        if end > FRONT_BYTES_MAX {
            break;
        }
    }
    None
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
    let mut at = 0;
    for (number, line) in (1..).zip(text.split_inclusive('\n')) {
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
    /// The enclosing headings, each with its level.
    trail: Vec<(usize, &'t str)>,
    is_fenced: bool,
}

impl<'t> Cutter<'t> {
    fn take(&mut self, line: &'t str, at: usize, number: u32) {
        let is_crowded = self.outline.passages.len().max(self.outline.headings.len()) >= CROWDED;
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
            Layout::Prose => None,
            Layout::Table => self.trail.is_empty().then_some((0, words)),
            Layout::Code => is_definition(line).then(|| {
                (
                    line.len() - line.trim_start().len(),
                    words.trim_end_matches(['{', ':', '(', ' ']),
                )
            }),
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
        // In code, the passage stays open, because comments and attributes directly above a
        // definition belong to the definition.
        if self.has_body && self.layout != Layout::Code {
            self.close();
        }
        self.trail.retain(|(above, _)| *above < level);
        self.trail.push((level, title));
        let trail: Vec<&str> = self
            .trail
            .iter()
            .map(|(_, title)| &title[..title.floor_char_boundary(HEADING_BYTES_MAX)])
            .collect();
        let trail = trail[trail.len().saturating_sub(3)..].join(" > ");
        let section = self.outline.headings.len();
        self.outline.headings.push(trail);
        if let Some(open) = &mut self.open {
            open.section = section;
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
                section: self.outline.headings.len() - 1,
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

/// Returns whether a line starts a definition: it has a keyword that is common across languages or,
/// in C-like languages, it is an unindented signature.
fn is_definition(line: &str) -> bool {
    let is_among = |all: &str, word: &str| all.split(' ').any(|one| one == word);
    let words = line.split([' ', '\t', '<']).filter(|word| !word.is_empty());
    let (mut modifiers, end) = (0, line.trim_end());
    for word in words {
        if is_among(DEFINES, word) {
            return !end.ends_with([';', ',']) && !end.contains(" = ");
        }
        if !is_among(MODIFIES, word) {
            break;
        }
        modifiers += 1;
    }
    let before = end.split_once('(').map_or("", |(before, _)| before);
    let is_typed = before.trim().contains(' ') && !before.contains(['=', '.', '"']);
    is_typed
        && end.ends_with(['{', ')'])
        && (modifiers > 0 || line.starts_with(|first: char| first.is_ascii_alphabetic()))
}
