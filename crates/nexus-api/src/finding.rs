//! Passages by their words and by what they mean, and the text of documents.

use nexus_kernel::Revision;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::At;
use crate::json::Number;
use crate::operation::operations;

operations! { "search":
    SearchPassages => SearchAnswer:
        "search", Post "/api/v2/search", "Search/Find", reading [Below(path)];
    GetSearchStatus => SearchStatus:
        "search_status", Get "/api/v2/search/status", "Search/Status" [Below(path)];
    ReadText => FileText:
        "read_text", Get "/api/v2/text", "Search/Text" [Path(path)];
}

/// What a search goes by.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
pub enum SearchMode {
    /// Words, and meaning where the node has a model.
    #[default]
    Both,
    /// Words alone.
    Words,
    /// Meaning alone.
    Meaning,
}

/// Search for passages of files and documents by words and by meaning.
///
/// Only what you may read is searched, and nothing else counts in the order.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SearchPassages {
    /// A question, or some words; up to 4,096 bytes.
    pub query: String,
    /// The file or directory to look in; everywhere unless given.
    pub path: Option<String>,
    /// A revision, a time or a snapshot.
    #[serde(default)]
    pub at: At,
    /// Only files that match one of these globs.
    #[serde(default)]
    pub include: Vec<String>,
    /// Most passages: 10 unless given, and up to 1,000. Neighbours among them are one hit.
    pub limit: Option<usize>,
    /// Only the best passage of each file.
    #[serde(default)]
    pub one_per_file: bool,
    /// What to go by.
    #[serde(default)]
    pub mode: SearchMode,
    /// Wait so many milliseconds at most until all that was written before is in the index.
    pub wait_ms: Option<u64>,
}

/// What a search found.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct SearchAnswer {
    /// The best first.
    pub hits: Vec<Hit>,
    /// The files were as of this one.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// What was not searched, or not by meaning, and why.
    pub missing: Vec<String>,
}

/// A place that answers a search.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Hit {
    /// The file.
    pub path: String,
    /// From 1. Of a document, in its text as `read_text` gives it.
    pub first_line: u32,
    /// Included.
    pub last_line: u32,
    /// Of a PDF, or the slide.
    pub page: Option<u32>,
    /// The headings above it, or the definition that it is in.
    pub heading: Option<String>,
    /// What stands there.
    pub text: String,
    /// Only its order among the other hits means something.
    pub score: f64,
    /// Those of the query that it has, with its heading and the file's name.
    pub words: Vec<String>,
    /// How near it is to the query in meaning, up to 1.
    pub similarity: Option<f64>,
    /// Some other files with the same content.
    pub copies: Vec<String>,
}

/// How far the index of search is, and which of your files could not be read.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetSearchStatus {
    /// Of this directory; of all unless given.
    pub path: Option<String>,
    /// Wait so many milliseconds at most until all that was written before is in the index.
    pub wait_ms: Option<u64>,
}

/// How far the index is, of the files that you may read.
#[serde_as]
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct SearchStatus {
    /// It knows the files as of this one.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// The newest of the zone.
    #[serde_as(as = "Number")]
    pub newest: Revision,
    /// With text, and in the index.
    pub files: u64,
    /// In those.
    pub passages: u64,
    /// Pictures, programs and the like.
    pub without_text: u64,
    /// Files that are still to be read.
    pub waiting: u64,
    /// Files that the model has not seen yet.
    pub without_vectors: u64,
    /// What makes the vectors.
    pub model: Option<String>,
    /// Of those.
    pub dimension: Option<u32>,
    /// Up to 1,000.
    pub unreadable: Vec<Unreadable>,
    /// What a search would say that it lacks.
    pub missing: Vec<String>,
}

/// A file that is not searched.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Unreadable {
    /// Which.
    pub path: String,
    /// What is wrong with it, and what to do.
    pub why: String,
}

/// Read the text of a document: PDF, Word, Excel, PowerPoint, HTML, e-mail, a notebook, or text in any encoding.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ReadText {
    /// The file.
    pub path: String,
    /// A revision, a time or a snapshot.
    #[serde(default)]
    pub at: At,
}

/// The text of a file.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct FileText {
    /// Of a document, Markdown; a form feed ends each page or slide.
    pub text: String,
    /// What the file turned out to be, like `pdf`.
    pub format: String,
}
