//! The streaming requests that find paths by glob and lines by regular expression.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::files::{At, DirEntry};
use crate::operation::streams;

streams! { "read":
    Glob => DirEntry: "glob", Get "/api/v2/glob", "Files/Glob"
        [Below(path) at(at), replica; FansOut as searches, globs(pattern)];
    Grep => GrepMatch: "grep", Get "/api/v2/grep", "Files/Grep"
        [Below(path) at(at), replica; FansOut as searches, globs(file_pattern)];
}

/// A line that matches a regular expression, or a notice about a document.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct GrepMatch {
    /// The path of the file.
    pub path: String,
    /// The line number, starting at 1.
    pub line: u64,
    /// The whole line.
    pub content: String,
    /// The part of the line that matched.
    pub matched: String,
    /// The byte position of the match in the line, starting at 1.
    pub column: u64,
    /// The context lines before the match.
    pub before: Vec<String>,
    /// The context lines after the match.
    pub after: Vec<String>,
    /// Whether any text in this match was too long and was truncated.
    pub truncated: bool,
    /// Whether this entry replaces all matches after the file's first zero byte, which is at `line`
    /// and `column`. If so, `content` is "binary file matches".
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub binary: bool,
    /// If present, this entry is not a match. It names a document whose text was not searched, or
    /// only in part, and `content` says why. Only a request with `documents` or `notices` gets such
    /// entries, at most one for each document.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub notice: Option<GrepNotice>,
}

/// Why not all of a document's text was searched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum GrepNotice {
    /// The request did not set `documents`.
    Skipped,
    /// The document could not be read.
    Unreadable,
    /// Some of the document could not be read. The rest was searched.
    Incomplete,
}

fn root() -> String {
    "/".to_owned()
}

/// Find the paths that match a glob.
///
/// The response streams the results as they are found, one JSON object per line.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Glob {
    /// The glob, either absolute or relative to `path`. `*` matches within a name, and `**` matches
    /// across directories.
    pub pattern: String,
    /// The path to search.
    #[serde(default = "root")]
    pub path: String,
    /// The state to read: a revision, `>=revision`, a time or a snapshot name. Defaults to the
    /// latest state.
    #[serde(default)]
    pub at: At,
    /// Skip hidden files, and files excluded by .gitignore and .ignore files.
    #[serde(default)]
    pub ignore: bool,
}

/// Find the lines that match a regular expression.
///
/// The response streams the results as they are found, one JSON object per line. If some files
/// cannot be searched, the search continues, and the last line is an error that states how many
/// were skipped.
///
/// Without `documents` and `notices`, the header `x-nexus-skipped-documents` counts the documents
/// whose text was not searched. If it ends with `+`, the search was still running, and a trailer of
/// the same name has the final count.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Grep {
    /// A regular expression.
    pub pattern: String,
    /// The path to search.
    #[serde(default = "root")]
    pub path: String,
    /// The state to read: a revision, `>=revision`, a time or a snapshot name. Defaults to the
    /// latest state.
    #[serde(default)]
    pub at: At,
    /// Only search files that match this glob, or that are below the directory that it names.
    pub file_pattern: Option<String>,
    /// Match without regard to case.
    #[serde(default)]
    pub ignore_case: bool,
    /// Treat the pattern as literal text.
    #[serde(default)]
    pub literal: bool,
    /// Allow matches to span lines.
    #[serde(default)]
    pub multi_line: bool,
    /// The number of context lines before each match.
    #[serde(default)]
    pub before: usize,
    /// The number of context lines after each match.
    #[serde(default)]
    pub after: usize,
    /// The maximum number of matches in each file.
    pub max_per_file: Option<u64>,
    /// Skip hidden files, and files excluded by .gitignore and .ignore files.
    #[serde(default)]
    pub ignore: bool,
    /// Skip files larger than this many bytes.
    pub file_bytes_max: Option<u64>,
    /// Stop after this many matches.
    pub max_results: Option<u64>,
    /// Treat every file as text, even if it contains zero bytes.
    #[serde(default)]
    pub text: bool,
    /// Search the text of documents, such as PDF, Office files, mail and HTML, in place of their
    /// bytes. Line numbers are those of `read_text`. An entry with a `notice` names each document
    /// that could not be read completely.
    #[serde(default)]
    pub documents: bool,
    /// Without `documents`, add an entry with a `notice` for each document whose text was skipped.
    #[serde(default)]
    pub notices: bool,
}
