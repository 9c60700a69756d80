//! Adds a server to a JSON configuration, and preserves every other byte.
//!
//! Editors allow comments and trailing commas. These are replaced with spaces for the parser, so
//! the positions that it finds are also positions in the original text.

use std::collections::BTreeMap;
use std::ops::Range;

use nexus_client::Result;
use serde_json::value::RawValue;

use super::entry::{Entry, line_end, malformed};

/// The section of opencode, whose entries have their arguments in `command`.
pub(super) const OPENCODE: &str = "mcp";
const BOM: &str = "\u{feff}";

pub(super) fn edit(text: &str, section: &str, entry: &Entry) -> Result<String> {
    let document = Document::new(text)?;
    if document.strict.trim().is_empty() {
        let end = line_end(text);
        let gap = if text.is_empty() { "" } else { end };
        return edit(&format!("{text}{gap}{{}}{end}"), section, entry);
    }
    let root = serde_json::from_str::<&RawValue>(&document.strict);
    let root = root.map_err(|why| malformed(&why.to_string()))?;
    let Some(servers) = members(root, "the top level")?.remove(section) else {
        let text = document.append(root, 0, &format!("\"{section}\": {{}}"));
        return edit(&text, section, entry);
    };
    let name = &entry.name;
    if let Some(old) = members(servers, section)?.remove(name) {
        let fields = members(old, name)?;
        return entry.update(text, &|field| {
            fields.get(field).map(|value| document.span(value))
        });
    }
    let (command, args) = entry.values();
    let fields = match section {
        OPENCODE => format!(
            "\t\"type\": \"local\",\n\t\"command\": {}",
            entry.command_line()
        ),
        _ => format!("\t\"type\": \"stdio\",\n\t\"command\": {command},\n\t\"args\": {args}"),
    };
    Ok(document.append(servers, 1, &format!("\"{name}\": {{\n{fields}\n}}")))
}

struct Document<'a> {
    text: &'a str,
    /// The text with spaces in place of its byte order mark, comments and trailing commas.
    strict: String,
    /// The positions of the closing brackets that follow a trailing comma.
    after_comma: Vec<usize>,
}

impl<'a> Document<'a> {
    fn new(text: &'a str) -> Result<Self> {
        let (mut strict, mut after_comma) = (String::with_capacity(text.len()), Vec::new());
        let (mut previous, mut comma) = ("", None::<usize>);
        while strict.len() < text.len() {
            let at = strict.len();
            let Some(token) = token(&text[at..]) else {
                let line = text[..at].matches('\n').count() + 1;
                return Err(malformed(&format!("the comment at line {line} has no end")));
            };
            let is_comment = token.starts_with("//") || token.starts_with("/*");
            if is_comment || (at == 0 && token == BOM) {
                let blank = |byte| if byte == b'\n' { '\n' } else { ' ' };
                strict.extend(token.bytes().map(blank));
                continue;
            }
            strict.push_str(token);
            if let (Some(comma), "}" | "]") = (comma, token) {
                strict.replace_range(comma..=comma, " ");
                after_comma.push(at);
            }
            if !token.trim().is_empty() {
                comma = (token == "," && !matches!(previous, "{" | "[")).then_some(at);
                previous = token;
            }
        }
        Ok(Self {
            text,
            strict,
            after_comma,
        })
    }

    /// Returns the position of a value that was parsed from `self.strict`.
    fn span(&self, value: &RawValue) -> Range<usize> {
        let start = value.get().as_ptr().addr() - self.strict.as_ptr().addr();
        start..start + value.get().len()
    }

    /// Returns the text with a last member added to an object that is nested `depth` levels deep.
    /// Tabs and newlines in `member` become the document's own indentation and line endings.
    fn append(&self, object: &RawValue, depth: usize, member: &str) -> String {
        let close = self.span(object).end - 1;
        let content = self.strict[..close].trim_end();
        let has_comma = self.after_comma.contains(&close);
        let outer = format!("\n{}", "\t".repeat(depth));
        let mut new = format!("\n{member}").replace('\n', &format!("{outer}\t"));
        if has_comma {
            new.push(',');
        }
        // The member goes after any comments, which describe the earlier members.
        let mut at = self.text[..close].trim_end().len();
        match self.text[at..close].find(['\r', '\n']) {
            Some(spaces) => at += spaces,
            None => new.push_str(&outer),
        }
        let new = new.replace('\t', self.indentation());
        let mut text = self.text.to_owned();
        text.insert_str(at, &new.replace('\n', line_end(self.text)));
        if !has_comma && !content.ends_with('{') {
            text.insert(content.len(), ',');
        }
        text
    }

    fn indentation(&self) -> &str {
        let mut starts = self.text.lines().filter_map(|line| line.split_once('"'));
        let found = starts.find(|(before, _)| !before.is_empty() && before.trim_ascii().is_empty());
        found.map_or("  ", |(before, _)| before)
    }
}

/// Returns the first comment, string or other character, or `None` for a comment without an end.
fn token(text: &str) -> Option<&str> {
    let length = match text.as_bytes() {
        [b'/', b'/', ..] => text.find(['\r', '\n']).unwrap_or(text.len()),
        [b'/', b'*', ..] => text[2..].find("*/")? + 4,
        [b'"', rest @ ..] => {
            let mut at = 0;
            while at < rest.len() && rest[at] != b'"' {
                at += if rest[at] == b'\\' { 2 } else { 1 };
            }
            text.len().min(at + 2)
        }
        _ => text.chars().next()?.len_utf8(),
    };
    Some(&text[..length])
}

fn members<'a>(object: &'a RawValue, name: &str) -> Result<BTreeMap<String, &'a RawValue>> {
    serde_json::from_str(object.get()).map_err(|_| malformed(&format!("{name} is not an object")))
}
