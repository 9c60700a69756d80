//! `edit_file`, which takes a passage whose white space is not quite the file's, too.

use std::fmt::Write as _;

use nexus_fs::edit::unified_diff_around;
use nexus_kernel::{Error, Result};
use rmcp::model::CallToolResult;
use serde::Deserialize;

use super::{as_node_says, path, told};
use crate::line_ends;
use crate::rewrite::{rewrite, whole_text};
use crate::tools::Call;

/// Lines around a change.
const CONTEXT_LINES: usize = 4;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Edits {
    path: String,
    edits: Vec<Edit>,
    #[serde(default)]
    dry_run: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Edit {
    old_text: String,
    new_text: String,
}

pub(super) async fn edit(call: &Call<'_>, ask: Edits) -> Result<CallToolResult> {
    let path = path(call, &ask.path)?;
    let change = |text: &str| {
        let old = text.replace("\r\n", "\n");
        let new = edited(&old, &ask.edits)?;
        let difference = difference(&old, &new, &path);
        Ok((line_ends::restore(text, &new), difference))
    };
    let difference = match ask.dry_run {
        true => whole_text(call, &path)
            .await
            .and_then(|file| Ok(change(&file.text)?.1)),
        false => rewrite(call, &path, change).await,
    };
    Ok(told(
        difference.map_err(|error| as_node_says(error, "open", &path))?,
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

/// Replaces the first lines that are the same but for white space around them, and indents the new ones as
/// the old were.
fn loosely(text: &str, old: &str, new: &str) -> Option<String> {
    let mut lines: Vec<String> = text.split('\n').map(str::to_owned).collect();
    let old: Vec<&str> = old.split('\n').collect();
    let same = |window: &[String]| {
        let mut pairs = window.iter().zip(&old);
        pairs.all(|(line, old)| line.trim() == old.trim())
    };
    let at = lines.windows(old.len()).position(same)?;
    let indent = indent(&lines[at]).to_owned();
    let new: Vec<String> = new
        .split('\n')
        .enumerate()
        .map(|(number, line)| match number {
            0 => format!("{indent}{}", line.trim_start()),
            _ => indented(line, old.get(number).copied().unwrap_or_default(), &indent),
        })
        .collect();
    lines.splice(at..at + old.len(), new);
    Some(lines.join("\n"))
}

/// A new line, as much deeper than the first as it is deeper than the old line in its place.
fn indented(line: &str, old: &str, first: &str) -> String {
    let (was, is) = (indent(old).len(), indent(line).len());
    if was == 0 || is == 0 {
        return line.to_owned();
    }
    format!(
        "{first}{}{}",
        " ".repeat(is.saturating_sub(was)),
        line.trim_start()
    )
}

fn indent(line: &str) -> &str {
    &line[..line.len() - line.trim_start().len()]
}

/// The difference as the package `diff` of npm prints it, fenced.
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

/// The lines of a hunk, with their count also where it is one.
fn counted(lines: &str) -> String {
    match lines.contains(',') {
        true => lines.to_owned(),
        false => format!("{lines},1"),
    }
}
