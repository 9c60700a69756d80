//! What a model is given to read, put together within a budget.

use nexus_kernel::Revision;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{serde_as, skip_serializing_none};

use crate::At;
use crate::json::Number;
use crate::operation::operations;

operations! { "contexts":
    BuildContext => BuiltContext:
        "build_context", Post "/api/v2/context", "Contexts/Build", reading [Zone];
}

/// Where a part of a context comes from: exactly one of `glob`, `search`, `memories` and `text`.
#[skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ContextSource {
    /// What it is called in the answer.
    pub name: Option<String>,
    /// Files by a pattern, each whole and as text.
    pub glob: Option<String>,
    /// Passages that a query finds.
    pub search: Option<String>,
    /// Memories that a query recalls.
    pub memories: Option<String>,
    /// This, as it is.
    pub text: Option<String>,
    /// The directory to look in.
    pub path: Option<String>,
    /// For files and passages: a revision, a time or a snapshot.
    #[serde(default)]
    pub at: At,
    /// Most files, passages or memories.
    pub limit: Option<usize>,
    /// Most tokens for this source.
    pub tokens: Option<usize>,
}

/// Put files, passages and memories together within a budget of tokens.
///
/// Earlier sources come first and get room first. The same files give the same text.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct BuildContext {
    /// Up to 100.
    #[serde(default)]
    pub sources: Vec<ContextSource>,
    /// The budget: 8,000 unless given, and up to 2,000,000.
    pub tokens: Option<usize>,
    /// For sources that name no point of their own.
    #[serde(default)]
    pub at: At,
}

/// A context.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct BuiltContext {
    /// Each part in an element that says where it is from.
    pub text: String,
    /// What it takes, estimated.
    pub tokens: u32,
    /// Files are as of this one unless they name a point; passages and memories may be later.
    #[serde_as(as = "Number")]
    pub revision: Revision,
    /// In order.
    pub included: Vec<ContextPart>,
    /// Each with the reason.
    pub left_out: Vec<ContextPart>,
}

/// A file, passage, memory or text.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct ContextPart {
    /// The name of its source, or its number.
    pub source: String,
    /// Of the file; with the lines, of a passage.
    pub path: Option<String>,
    /// What it takes; 0 if it was not read.
    pub tokens: u32,
    /// It was left out.
    pub why: Option<String>,
}
