//! The filesystem profile's `edit_file` tool, which also matches text whose white space differs
//! from the file's.

use std::fmt::Write as _;

use nexus_fs::edit::unified_diff_around;
use nexus_kernel::{Error, Result};
use rmcp::model::CallToolResult;
use serde::Deserialize;

use super::{as_nodejs_error, path, text_result};
use crate::line_endings;
use crate::rewrite::{dry_run, rewrite};
use crate::tools::Call;

/// The number of context lines around each change in the diff.
const CONTEXT_LINES: usize = 4;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Edits {
    path: String,
    edits: Vec<Edit>,
    #[serde(default)]
    dry_run: bool,
}

#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Edit {
    old_text: String,
    new_text: String,
}

pub(super) async fn edit(call: &Call<'_>, ask: Edits) -> Result<CallToolResult> {
    let path = path(call, &ask.path)?;
    let (edits, label) = (ask.edits, path.clone());
    let change = move |text: &str| {
        let old = text.replace("\r\n", "\n");
        let new = edited(&old, &edits)?;
        let difference = difference(&old, &new, &label);
        Ok((line_endings::restore(text, &new), difference))
    };
    let difference = match ask.dry_run {
        true => dry_run(call, &path, change).await,
        false => rewrite(call, &path, change).await,
    };
    Ok(text_result(
        difference.map_err(|error| as_nodejs_error(error, "open", &path))?,
    ))
}

fn edited(text: &str, edits: &[Edit]) -> Result<String> {
    let mut text = text.to_owned();
    for edit in edits {
        let old = edit.old_text.replace("\r\n", "\n");
        let new = edit.new_text.replace("\r\n", "\n");
        text = match text.contains(&old) {
            true => text.replacen(&old, &new, 1),
            false => loosely(&text, &old, &new).ok_or_else(|| {
                Error::conflict(format!(
                    "Could not find exact match for edit:\n{}",
                    edit.old_text
                ))
            })?,
        };
    }
    Ok(text)
}

/// Replaces the first sequence of lines that matches `old` apart from leading and trailing white
/// space, and indents the new lines like the replaced lines.
fn loosely(text: &str, old: &str, new: &str) -> Option<String> {
    let mut lines: Vec<String> = text.split('\n').map(str::to_owned).collect();
    let old: Vec<&str> = old.split('\n').collect();
    let same = |window: &[String]| {
        let mut pairs = window.iter().zip(&old);
        pairs.all(|(line, old)| line.trim() == old.trim())
    };
    let at = lines.windows(old.len()).position(same)?;
    // For each non-blank old line, its indentation in the edit and in the file.
    let pairs = old.iter().zip(&lines[at..]);
    let indents: Vec<_> = pairs
        .map(|(old, line)| (!old.trim().is_empty()).then(|| (indent(old), indent(line))))
        .collect();
    let new: Vec<String> = new
        .split('\n')
        .enumerate()
        .map(|(number, line)| {
            let (given, rest) = (indent(line), line.trim_start());
            match indents.get(number).copied().flatten() {
                _ if number == 0 => format!("{}{rest}", indent(&lines[at])),
                _ if rest.is_empty() => line.to_owned(),
                Some((quoted, found)) if quoted == given => format!("{found}{rest}"),
                _ => translated(given, &indents) + rest,
            }
        })
        .collect();
    lines.splice(at..at + old.len(), new);
    Some(lines.join("\n"))
}

/// Converts an indentation from the edit's style to the file's, judging by the lines that the edit
/// quoted.
fn translated(given: &str, indents: &[Option<(&str, &str)>]) -> String {
    let known = || {
        indents
            .iter()
            .flatten()
            .filter(|(quoted, _)| !quoted.is_empty())
    };
    let is_all = |text: &str, blank| !text.is_empty() && text.bytes().all(|byte| byte == blank);
    let tab_width = known()
        .find(|(quoted, found)| is_all(quoted, b' ') && is_all(found, b'\t'))
        .map(|(quoted, found)| quoted.len().div_ceil(found.len()));
    let nearest =
        known().filter_map(|(quoted, found)| Some((*found, given.strip_prefix(*quoted)?)));
    let (found, deeper) = nearest
        .min_by_key(|(_, deeper)| deeper.len())
        .unwrap_or(("", given));
    match tab_width {
        Some(width) => format!("{found}{}", deeper.replace(&" ".repeat(width), "\t")),
        None => format!("{found}{deeper}"),
    }
}

fn indent(line: &str) -> &str {
    &line[..line.len() - line.trim_start().len()]
}

/// Formats a diff as the npm package `diff` does, inside a code fence.
fn difference(old: &str, new: &str, path: &str) -> String {
    let mut text = format!("Index: {path}\n{}\n", "=".repeat(67));
    _ = write!(text, "--- {path}\toriginal\n+++ {path}\tmodified\n");
    let difference = unified_diff_around(old, new, CONTEXT_LINES);
    for line in difference.split_inclusive('\n') {
        match line
            .strip_prefix("@@ -")
            .and_then(|line| line.split_once(" +"))
        {
            Some((old, new)) => {
                let new = new.trim_end().trim_end_matches(" @@");
                _ = writeln!(text, "@@ -{} +{} @@", counted(old), counted(new));
            }
            None => text.push_str(line),
        }
    }
    let mut fence = "```".to_owned();
    while text.contains(&fence) {
        fence.push('`');
    }
    format!("{fence}diff\n{text}{fence}\n\n")
}

/// Returns a hunk's line range with an explicit count, even if the count is 1.
fn counted(lines: &str) -> String {
    match lines.contains(',') {
        true => lines.to_owned(),
        false => format!("{lines},1"),
    }
}
