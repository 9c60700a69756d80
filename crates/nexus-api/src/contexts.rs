//! The request that assembles a context for a language model from files, search results and
//! memories, within a token budget.

use nexus_kernel::Revision;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::At;
use crate::json::Number;
use crate::operation::operations;

operations! { "contexts":
    BuildContext => BuiltContext:
        "build_context", Post "/api/v2/context", "Contexts/Build", reading [Zone; Stays];
}

/// One source of material for a context. Set exactly one of `glob`, `search`, `memories` and
/// `text`.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ContextSource {
    /// The name that identifies this source in the response.
    pub name: Option<String>,
    /// Include the whole text of each file that matches this glob.
    pub glob: Option<String>,
    /// Include the passages that this search query finds.
    pub search: Option<String>,
    /// Include the memories that this query recalls.
    pub memories: Option<String>,
    /// Include this text verbatim.
    pub text: Option<String>,
    /// The directory to search.
    pub path: Option<String>,
    /// The revision, time or snapshot at which files and passages are read.
    #[serde(default)]
    pub at: At,
    /// The maximum number of files, passages or memories.
    pub limit: Option<usize>,
    /// The maximum number of tokens for this source.
    pub tokens: Option<usize>,
}

/// Assemble files, passages and memories into one text that fits a token budget.
///
/// Earlier sources appear first and have priority in the budget. The same files always produce the
/// same text.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct BuildContext {
    /// The sources, at most 100.
    #[serde(default)]
    pub sources: Vec<ContextSource>,
    /// The token budget. Defaults to 8,000; at most 2,000,000.
    pub tokens: Option<usize>,
    /// The revision, time or snapshot for sources that do not set their own `at`.
    #[serde(default)]
    pub at: At,
}

/// An assembled context.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct BuiltContext {
    /// The text of the context. Each part is wrapped in an element that names its origin.
    pub text: String,
    /// The estimated number of tokens in the text.
    pub tokens: u32,
    /// The revision at which files were read, unless their source sets `at`. Passages and memories
    /// may be newer.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// The parts that were included, in order.
    pub included: Vec<ContextPart>,
    /// The parts that were omitted, each with the reason.
    pub left_out: Vec<ContextPart>,
}

/// One file, passage, memory or literal text in a context.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct ContextPart {
    /// The name of the part's source, or the number of the source if it has no name.
    pub source: String,
    /// The path of the file. For a passage, it includes the line numbers.
    pub path: Option<String>,
    /// The number of tokens in the part, or 0 if it was not read.
    pub tokens: u32,
    /// Why the part was omitted, if it was.
    pub why: Option<String>,
}
