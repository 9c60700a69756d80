//! `nexus edit`: replaces passages of text in a file.

use std::io::Read;
use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};
use nexus_client::{Durability, EditDifference, EditMatch, EditOptions, Error, Result};
use serde_json::Value;

use crate::app::App;
use crate::io::{io_error, is_standard};
use crate::location::RemotePath;
use crate::report::{aside, note, warn_all};
use crate::shared_args::DurabilityArgument;

/// The maximum size of a file of edits.
const EDITS_BYTES_MAX: u64 = 16 << 20;

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("source").required(true).args(["old", "edits"]))]
#[command(after_help = "\
The command looks for an exact match first, and then for a match that ignores whitespace. It also
tolerates, and reports, different styles of quotes and dashes, typing errors in prose, and line
numbers that were copied with the text. It never tolerates a different number, name or symbol. If
the text is not found, or is found in several places, nothing is changed.

Examples:
  nexus edit /a.rs --old 'let x = 1;' --new 'let x = 2;'
  nexus edit /a.rs --old 'TODO' --new 'DONE' --all --dry-run
  nexus edit /a.rs --edits edits.json
  echo '[{\"old\": \"a\", \"new\": \"b\", \"line\": 3, \"all\": false}]' | nexus edit /a.rs --edits -")]
pub struct Edit {
    /// The file to edit
    path: RemotePath,
    /// The text to replace
    #[arg(long, requires = "new")]
    old: Option<String>,
    /// The replacement text
    #[arg(long, requires = "old")]
    new: Option<String>,
    /// If there are several matches, use the one nearest to this line
    #[arg(long, requires = "old")]
    line: Option<u64>,
    /// Replace every match
    #[arg(long, requires = "old")]
    all: bool,
    /// A JSON file with a list of edits, or - for standard input
    #[arg(long, value_name = "FILE", conflicts_with = "old")]
    edits: Option<PathBuf>,
    /// The minimum similarity of a match, from 0 to 1; 1 allows only differences in whitespace
    #[arg(long, value_name = "LIKENESS")]
    fuzzy: Option<f64>,
    /// Fail unless the file has this etag
    #[arg(long, value_name = "ETAG")]
    if_match: Option<String>,
    /// Show what would change, without changing anything
    #[arg(short = 'n', long)]
    dry_run: bool,
    #[command(flatten)]
    durability: DurabilityArgument,
}

impl Edit {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let edits = self.edits()?;
        let options = EditOptions {
            if_match: self.if_match,
            fuzzy_threshold: self.fuzzy,
            preview: self.dry_run,
            durability: Durability::from(self.durability),
        };
        let client = app.client().await?;
        let edited = client.edit(self.path.as_str(), edits, options).await?;
        app.out
            .show_value(&edited, |style| style.diff(&edited.diff))?;
        if !app.out.is_json() {
            edited.matches.iter().for_each(report_match);
            warn_all(&edited.warnings);
        }
        match edited.problem {
            None => Ok(()),
            Some(problem) => Err(Error::conflict(problem).with("path", &self.path)),
        }
    }

    fn edits(&self) -> Result<Vec<nexus_client::Edit>> {
        match (&self.edits, &self.old, &self.new) {
            (Some(file), ..) => parse(&read_edits(file)?),
            (None, Some(old), Some(new)) => Ok(vec![nexus_client::Edit {
                old: old.clone(),
                new: new.clone(),
                hint_line: self.line,
                all: self.all,
            }]),
            _ => Err(Error::invalid("give --old and --new, or --edits")),
        }
    }
}

/// Prints the differences that an inexact match tolerated. If there was no match, prints the
/// closest passage when it spans several lines, so that the user can quote it exactly.
fn report_match(found: &EditMatch) {
    if found.applied && !found.differences.is_empty() {
        let (edit, line) = (found.edit_index, found.line_start);
        note(&format!(
            "edit {edit} matched at line {line} with these differences:"
        ));
        for EditDifference {
            line,
            quoted,
            found,
        } in &found.differences
        {
            note(&format!(
                "line {line} has {found:?} where the edit has {quoted:?}"
            ));
        }
    } else if found.match_count == 0 && found.line_end > found.line_start {
        let (first, last) = (found.line_start, found.line_end);
        note(&format!("lines {first} to {last} are:"));
        found.original_text.lines().for_each(aside);
    }
}

fn read_edits(file: &Path) -> Result<String> {
    let read = |input: &mut dyn Read| {
        let mut text = String::new();
        input
            .take(EDITS_BYTES_MAX)
            .read_to_string(&mut text)
            .map(|_| text)
    };
    let text = match is_standard(file) {
        true => read(&mut std::io::stdin()),
        false => std::fs::File::open(file).and_then(|mut file| read(&mut file)),
    };
    text.map_err(|error| io_error("could not read the edits", &error).with("file", file.display()))
}

fn parse(text: &str) -> Result<Vec<nexus_client::Edit>> {
    let value: Value = serde_json::from_str(text).map_err(|error| bad_edits(&error.to_string()))?;
    let list = value
        .as_array()
        .ok_or_else(|| bad_edits("the input is not a list"))?;
    list.iter().map(parse_edit).collect()
}

fn parse_edit(value: &Value) -> Result<nexus_client::Edit> {
    let text = |name: &str| match value.get(name).and_then(Value::as_str) {
        Some(text) => Ok(text.to_owned()),
        None => Err(bad_edits(&format!(
            "an edit has no string field \"{name}\""
        ))),
    };
    let hint_line = match value.get("line") {
        None | Some(Value::Null) => None,
        Some(line) => Some(
            line.as_u64()
                .ok_or_else(|| bad_edits("\"line\" must be a line number, starting at 1"))?,
        ),
    };
    let all = match value.get("all") {
        None => false,
        Some(all) => all
            .as_bool()
            .ok_or_else(|| bad_edits("\"all\" must be true or false"))?,
    };
    Ok(nexus_client::Edit {
        old: text("old")?,
        new: text("new")?,
        hint_line,
        all,
    })
}

fn bad_edits(reason: &str) -> Error {
    Error::invalid("the edits must be a JSON list such as [{\"old\": \"a\", \"new\": \"b\"}]")
        .with("reason", reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edits_come_as_a_list() {
        let edits = parse(r#"[{"old":"a","new":"b"},{"old":"c","new":"","line":3,"all":true}]"#);
        let edit = |old: &str, new: &str, hint_line, all| nexus_client::Edit {
            old: old.into(),
            new: new.into(),
            hint_line,
            all,
        };
        let expected = [edit("a", "b", None, false), edit("c", "", Some(3), true)];
        assert_eq!(edits.unwrap(), expected);
    }

    #[test]
    fn anything_else_is_refused() {
        for wrong in [
            "",
            "{}",
            "[1]",
            r#"[{"old":"a"}]"#,
            r#"[{"old":"a","new":"b","line":-1}]"#,
            r#"[{"old":"a","new":"b","all":"yes"}]"#,
        ] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
