//! Finding files and lines.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::files::{At, DirEntry};
use crate::operation::streams;

streams! { "read":
    Glob => DirEntry: "glob", Get "/api/v2/glob", "Files/Glob" [Below(path) at(at), replica];
    Grep => GrepMatch: "grep", Get "/api/v2/grep", "Files/Grep" [Below(path) at(at), replica];
}

/// A line that matched.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct GrepMatch {
    /// The file.
    pub path: String,
    /// From 1.
    pub line: u64,
    /// The whole line.
    pub content: String,
    /// The part of it that matched.
    pub matched: String,
    /// Where the match begins in the line, in bytes, from 1.
    pub column: u64,
    /// Lines before it.
    pub before: Vec<String>,
    /// Lines after it.
    pub after: Vec<String>,
    /// Whether one of these texts was too long and has been cut.
    pub truncated: bool,
    /// Whether this stands for all matches from the first zero byte of the file on, which is at
    /// `line` and `column`. Then `content` is "binary file matches".
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub binary: bool,
}

fn root() -> String {
    "/".to_owned()
}

/// Paths that match a pattern.
///
/// Answers one JSON object a line, as they are found.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Glob {
    /// Absolute, or relative to `path`. `*` stays within a name, `**` crosses directories.
    pub pattern: String,
    /// Where to look.
    #[serde(default = "root")]
    pub path: String,
    /// A revision, `>=revision`, or a time.
    #[serde(default)]
    pub at: At,
    /// Leave out hidden names and what .gitignore and .ignore files say.
    #[serde(default)]
    pub ignore: bool,
}

/// Lines that match a regular expression.
///
/// Answers one JSON object a line, as they are found. A file that cannot be searched does not keep
/// the others from it; the last line is an error then, with how many there were.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Grep {
    /// A regular expression.
    pub pattern: String,
    /// Where to look.
    #[serde(default = "root")]
    pub path: String,
    /// A revision, `>=revision`, or a time.
    #[serde(default)]
    pub at: At,
    /// Only files that match this glob, or are below the directory that it names.
    pub file_pattern: Option<String>,
    /// Upper and lower case are the same.
    #[serde(default)]
    pub ignore_case: bool,
    /// The pattern is plain text.
    #[serde(default)]
    pub literal: bool,
    /// The pattern may span lines.
    #[serde(default)]
    pub multi_line: bool,
    /// Lines of context before each match.
    #[serde(default)]
    pub before: usize,
    /// Lines of context after each match.
    #[serde(default)]
    pub after: usize,
    /// Most matches of one file.
    pub max_per_file: Option<u64>,
    /// Leave out hidden names and what .gitignore and .ignore files say.
    #[serde(default)]
    pub ignore: bool,
    /// Skip larger files.
    pub file_bytes_max: Option<u64>,
    /// Stop after this many matches.
    pub max_results: Option<u64>,
    /// A zero byte is a character as any other, and no file is binary.
    #[serde(default)]
    pub text: bool,
}
