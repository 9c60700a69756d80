//! Finds where definitions begin and end in source code, by conventions that most languages share.

/// The number of bytes at the start of a line in which a definition is recognised.
const HEAD_BYTES_MAX: usize = 400;

/// A place where a section may begin or end.
pub(super) enum Boundary<'t> {
    /// A definition begins, or the comments and attributes directly above it.
    Definition { indent: usize, title: &'t str },
    /// Other code begins, which ends the definitions that are indented at least as far.
    Statement { indent: usize },
}

/// Classifies the lines of a text, in order.
pub(super) struct Scanner<'t> {
    text: &'t str,
    /// The offset up to which lines have been classified.
    scanned: usize,
}

impl<'t> Scanner<'t> {
    pub(super) fn new(text: &'t str) -> Self {
        Self { text, scanned: 0 }
    }

    /// Returns the boundary, if any, before the line that starts at the offset `at`.
    pub(super) fn boundary(&mut self, line: &str, at: usize) -> Option<Boundary<'t>> {
        if at < self.scanned || line.trim().is_empty() {
            return None;
        }
        let start = at + preamble_bytes(&self.text[at..]);
        let code = self.text[start..]
            .split_inclusive('\n')
            .next()
            .unwrap_or_default();
        self.scanned = start + code.len();
        let (indent, words) = (indent_of(code), code.trim());
        let head = &words[..words.floor_char_boundary(HEAD_BYTES_MAX)];
        if is_definition(head, indent) {
            let title = head.trim_end_matches(['{', ':', '(', ' ']);
            return Some(Boundary::Definition { indent, title });
        }
        let previous = self.text[..at]
            .lines()
            .next_back()
            .unwrap_or_default()
            .trim();
        let follows_end = start > at || previous.is_empty() || previous.ends_with([';', '}']);
        let is_label = words.ends_with(':') && !words.contains(' ');
        let is_statement = words.starts_with(is_in_name) && !is_label && words != "end";
        (follows_end && is_statement).then_some(Boundary::Statement { indent })
    }
}

fn indent_of(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

/// Returns the length of the comments, attributes and decorators with which a text begins.
fn preamble_bytes(text: &str) -> usize {
    let (mut is_in_comment, mut is_in_attribute) = (false, false);
    let indent = indent_of(text);
    let lines = text.split_inclusive('\n').take_while(|line| {
        let words = line.trim();
        let begins = |marks: &[&str]| marks.iter().any(|mark| words.starts_with(mark));
        if is_in_comment || words.starts_with("/*") {
            is_in_comment = !words.contains("*/");
            // In a shell script, `/*` can be a pattern that nothing closes.
            return !words.is_empty();
        }
        if is_in_attribute && (indent_of(line) > indent || words.starts_with([')', ']', '}'])) {
            return !words.is_empty();
        }
        // A line such as `@Override void close() {` is more than an attribute.
        let is_attribute = begins(&["#[", "@", "[", "template <", "template<"])
            && !words.ends_with([';', '}'])
            && !words.ends_with(") {");
        is_in_attribute = is_attribute && words.matches('(').count() > words.matches(')').count();
        let is_comment = words == "#" || begins(&["//", "# ", "##", "#'", "--"]);
        (is_attribute || is_comment) && !words.starts_with("//!") && indent_of(line) == indent
    });
    lines.map(str::len).sum()
}

fn is_in_name(character: char) -> bool {
    character.is_alphanumeric() || matches!(character, '_' | '$')
}

/// Splits a text into the name with which it begins, and the rest.
fn split_name(text: &str) -> (&str, &str) {
    let (name, rest) = text.split_at(text.find(|it| !is_in_name(it)).unwrap_or(text.len()));
    (name, rest.trim_start())
}

#[rustfmt::skip]
const MODIFIERS: &[&str] = &[
    "\"C\"", "abstract", "async", "const", "data", "declare", "default", "export", "extern",
    "final", "inline", "internal", "local", "open", "override", "partial", "private", "protected",
    "pub", "pub(crate)", "pub(super)", "public", "sealed", "static", "suspend", "typedef", "unsafe",
];
/// Words that begin a statement which could be mistaken for a signature.
#[rustfmt::skip]
const STATEMENTS: &[&str] = &[
    "assert", "await", "case", "catch", "defer", "elif", "else", "elseif", "for", "foreach", "from",
    "function", "go", "if", "import", "lock", "match", "new", "return", "switch", "synchronized",
    "throw", "try", "using", "when", "while", "with",
];

fn is_definition(line: &str, indent: usize) -> bool {
    let mut rest = line;
    while let Some((_, after)) = rest
        .split_once(' ')
        .filter(|(word, _)| MODIFIERS.contains(word))
    {
        rest = after;
    }
    let has_modifier = rest.len() < line.len();
    has_keyword(rest)
        || is_constant(line, indent, has_modifier)
        || is_signature(rest, indent == 0 || has_modifier)
}

/// Recognises a keyword and a name, but not a sentence such as `type of the key`.
fn has_keyword(line: &str) -> bool {
    let Some((keyword, rest)) = line.split_once([' ', '\t', '<']) else {
        return false;
    };
    let (name, after) = split_name(rest.trim_start());
    let is_named = !name.is_empty()
        && !after.starts_with([',', '*'])
        && after != "."
        && matches!(
            split_name(after).0,
            "" | "class" | "do" | "extends" | "implements" | "where"
        );
    match keyword {
        "impl" => !line.ends_with(','),
        "#define" => true,
        "func" | "fun" => is_named || rest.starts_with(['(', '<']),
        "def" | "defp" | "fn" | "function" | "function*" | "macro_rules!" | "rpc" | "struct" => {
            is_named
        }
        "type" => {
            is_named
                || !name.is_empty() && (line.ends_with('{') || !after.contains([' ', ',', '.']))
        }
        "class" | "defmodule" | "enum" | "interface" | "message" | "mod" | "module" | "object"
        | "service" | "trait" => is_named && after != ";" && !after.starts_with('='),
        _ => false,
    }
}

/// Recognises `MAX_KEYS = 3` and `export const open = () => {`, but not local variables.
fn is_constant(line: &str, indent: usize, has_modifier: bool) -> bool {
    let Some((left, value)) = line
        .split_once(" =")
        .filter(|_| indent == 0 || has_modifier)
    else {
        return false;
    };
    let left = left.split_once(": ").map_or(left, |(left, _)| left);
    let name = left.split_whitespace().next_back().unwrap_or_default();
    let is_upper = name.len() > 1 && !name.contains(char::is_lowercase);
    name.chars().all(is_in_name)
        && !value.contains("require(")
        && match has_modifier {
            true => is_upper || indent == 0,
            false => is_upper && name == left.trim_end(),
        }
}

/// Recognises a function without a keyword, as in C, Java and the classes of JavaScript. A line is
/// prominent if it is not indented or has a modifier; other lines must open a block.
fn is_signature(line: &str, is_prominent: bool) -> bool {
    let Some((before, after)) = line.split_once('(') else {
        return false;
    };
    let first = split_name(before).0;
    if first.is_empty()
        || STATEMENTS.contains(&first)
        || before.contains(['=', '.', '"', '!', '`', '|', '{'])
        || before.contains(": ")
    {
        return false;
    }
    let is_typed = before.trim().contains(' ') || before.contains("::");
    let opens_block = line.ends_with('{')
        && after.matches(')').count() == after.matches('(').count() + 1
        && !line.ends_with("=> {");
    opens_block || is_prominent && is_typed && line.ends_with([')', '(', ',', '}'])
}
