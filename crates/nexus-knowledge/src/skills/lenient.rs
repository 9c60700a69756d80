//! Reads a `SKILL.md` as tolerantly as agent programs do. Many published skills have front matter
//! that is not valid YAML, or none at all.

use nexus_documents::one_line;
use serde_json::{Map, Value};

use crate::note::{Note, parse_yaml};

const FRONT_BYTES_MAX: usize = 64 << 10;

/// Returns the front matter and the body, and a warning for each repair.
pub(super) fn read(text: &str) -> (Note, Vec<String>) {
    let mut warnings = Vec::new();
    let parts = split(text);
    if parts.is_none() || !text.starts_with("---") {
        warnings
            .push("SKILL.md should begin with front matter between two lines of ---".to_owned());
    }
    let (yaml, body) = parts.unwrap_or(("", text));
    let front = parse_yaml(yaml).ok().filter(has_text_description).unwrap_or_else(|| {
        let mut as_text = Vec::new();
        let front = by_field(yaml, 0, &mut as_text);
        warnings.push(match as_text.is_empty() {
            true => "the front matter is not valid YAML, so each field was read separately; \
                     remove repeated fields and stray lines".to_owned(),
            false => format!(
                "`{}` could not be read as YAML and was read as plain text; put quotes around the value",
                as_text.join("`, `")
            ),
        });
        front
    });
    let body = body.trim().to_owned();
    (Note { front, body }, warnings)
}

/// YAML reads a description such as `[TODO: write it]` as a list.
fn has_text_description(front: &Map<String, Value>) -> bool {
    front
        .get("description")
        .is_none_or(|it| it.is_string() || it.is_null())
}

/// Finds the front matter, even after blank lines or a comment such as a licence header.
fn split(text: &str) -> Option<(&str, &str)> {
    let comment = text
        .trim_start()
        .strip_prefix("<!--")
        .and_then(|it| it.split_once("-->"));
    let text = comment.map_or(text, |(_, rest)| rest).trim_start();
    let (_, rest) = text
        .split_once('\n')
        .filter(|(first, _)| first.trim_end() == "---")?;
    let lines = rest
        .split_inclusive('\n')
        .take_while(|line| line.trim_end() != "---");
    let (yaml, rest) = rest.split_at(lines.map(str::len).sum());
    (yaml.len() <= FRONT_BYTES_MAX).then_some((yaml, rest.strip_prefix("---")?))
}

/// Reads each field that is indented by `indent` bytes. A value that is not YAML is taken as text,
/// and its field is added to `as_text`.
fn by_field(yaml: &str, indent: usize, as_text: &mut Vec<String>) -> Map<String, Value> {
    let is_field = |(name, value): &(&str, &str)| {
        name.starts_with(char::is_alphabetic)
            && name
                .chars()
                .all(|it| it.is_alphanumeric() || "-_".contains(it))
            && !value.starts_with("//")
    };
    let mut fields: Vec<(&str, String)> = Vec::new();
    for line in yaml.lines().filter(|line| !line.starts_with('#')) {
        let line = &line[indent.min(indentation(line))..];
        match (line.split_once(':').filter(is_field), fields.last_mut()) {
            (Some((name, value)), _) => fields.push((name, value.trim().to_owned())),
            (None, Some((_, value))) => value.extend(["\n", line]),
            (None, None) => {}
        }
    }
    let mut front = Map::new();
    for (name, value) in fields {
        // The parser limits the expansion of aliases for each call, so none are expanded here.
        let has_anchor = value.split('&').skip(1).any(|it| !it.starts_with(' '));
        let parsed =
            (!has_anchor || !value.contains('*')).then(|| parse_yaml(&format!("{name}: {value}")));
        let inner = value.lines().nth(1).map_or(0, indentation);
        if let Some(field) = parsed.and_then(Result::ok).filter(has_text_description) {
            front.extend(field);
        } else if name == "metadata" && indent == 0 && inner > 0 {
            front.insert(name.to_owned(), by_field(&value, inner, as_text).into());
        } else {
            front.insert(name.to_owned(), plain(&value).into());
            as_text.push(name.to_owned());
        }
    }
    front
}

fn indentation(line: &str) -> usize {
    line.len() - line.trim_ascii_start().len()
}

/// Returns a value on one line, without its block indicator or the quotes around it.
fn plain(value: &str) -> String {
    let value = match value.split_once('\n') {
        Some(("|" | "|-" | ">" | ">-", block)) => block,
        _ => value.trim(),
    };
    let unquoted = |quote| value.strip_prefix(quote)?.strip_suffix(quote);
    one_line(unquoted('"').or_else(|| unquoted('\'')).unwrap_or(value))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_field_that_is_not_yaml_is_read_as_text_and_the_others_are_kept() {
        for (yaml, field, expected) in [
            (
                "description: Use when: asked",
                "description",
                json!("Use when: asked"),
            ),
            (
                "description: A.\r\n\r\n  Keywords: b",
                "description",
                json!("A. Keywords: b"),
            ),
            (
                "description: 'It's \"so\"'",
                "description",
                json!("It's \"so\""),
            ),
            (
                "description: [TODO: write]",
                "description",
                json!("[TODO: write]"),
            ),
            ("description: a\ndescription: b", "description", json!("b")),
            ("argument-hint: [a] [b]", "argument-hint", json!("[a] [b]")),
            ("globs: **/*.rs", "globs", json!("**/*.rs")),
            (
                "metadata:\n\tby: @ada\n\tv: x",
                "metadata",
                json!({"by": "@ada", "v": "x"}),
            ),
        ] {
            let (note, warnings) = read(&format!("---\n{yaml}\ntags:\n- a\n---\nBody"));
            assert_eq!(json!(note.front), json!({field: expected, "tags": ["a"]}));
            assert_eq!((&*note.body, warnings.len()), ("Body", 1), "{yaml}");
        }
        let (note, warnings) = read("<!-- MIT -->\n\n---\nname: a\n---");
        assert_eq!(
            (json!(note.front), warnings.len()),
            (json!({"name": "a"}), 1)
        );
    }
}
