//! The JSON form of a batch step, and its conversion to `BatchStep`.

use std::collections::BTreeMap;

use bytes::Bytes;
use nexus_kernel::{Durability, Error, Result};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_with::serde_as;

use crate::changes::{BatchStep, MkdirOptions, MoveOptions, Precondition, Replace, WriteOptions};
use crate::json::{Octal, TextOrBase64};

/// One change in a batch.
#[serde_as]
#[derive(Deserialize, JsonSchema)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum Step {
    /// Create or replace a file.
    Write {
        path: String,
        #[serde_as(as = "TextOrBase64")]
        content: Bytes,
        /// The etag that the existing file must have, or `*` to require that the file exists.
        if_match: Option<String>,
        /// Set to `*` to require that the file does not exist.
        if_none_match: Option<String>,
        /// Create missing parent directories.
        #[serde(default)]
        parents: bool,
        #[serde_as(as = "Option<Octal>")]
        #[serde(default)]
        mode: Option<u32>,
        /// Custom metadata to set in the same commit.
        #[serde_as(as = "BTreeMap<_, TextOrBase64>")]
        #[serde(default)]
        metadata: BTreeMap<String, Bytes>,
        /// The external origin of the content, to record in the file's lineage.
        source: Option<String>,
    },
    /// Remove a file, a link, an empty directory, or a tree.
    Remove {
        path: String,
        #[serde(default)]
        recursive: bool,
        /// The etag that the file must have.
        if_match: Option<String>,
    },
    /// Rename a file or a tree.
    Rename(Moved),
    /// Create a directory.
    Mkdir {
        path: String,
        #[serde(default)]
        parents: bool,
        #[serde(default)]
        exist_ok: bool,
        #[serde_as(as = "Option<Octal>")]
        #[serde(default)]
        mode: Option<u32>,
    },
    /// Copy a file or a tree.
    Copy(Moved),
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(inline)]
pub(crate) struct Moved {
    from: String,
    to: String,
    #[serde(default)]
    replace: Replace,
    #[serde(default)]
    parents: bool,
}

impl Moved {
    const fn options(&self) -> MoveOptions {
        MoveOptions {
            replace: self.replace,
            parents: self.parents,
            durability: Durability::Sync,
        }
    }
}

impl TryFrom<Step> for BatchStep {
    type Error = Error;

    fn try_from(step: Step) -> Result<Self> {
        Ok(match step {
            Step::Write {
                path,
                content,
                if_match,
                if_none_match,
                parents,
                mode,
                metadata,
                source,
            } => Self::Write {
                path,
                content,
                options: WriteOptions {
                    precondition: precondition(if_match, if_none_match.as_deref())?,
                    durability: Durability::Sync,
                    parents,
                    mode,
                    metadata: metadata.into_iter().collect(),
                    source,
                },
            },
            Step::Remove {
                path,
                recursive,
                if_match,
            } => Self::Remove {
                path,
                recursive,
                if_match,
            },
            Step::Rename(moved) => Self::Rename {
                options: moved.options(),
                from: moved.from,
                to: moved.to,
            },
            Step::Mkdir {
                path,
                parents,
                exist_ok,
                mode,
            } => Self::Mkdir {
                path,
                options: MkdirOptions {
                    parents,
                    exist_ok,
                    mode,
                    durability: Durability::Sync,
                },
            },
            Step::Copy(moved) => Self::Copy {
                options: moved.options(),
                from: moved.from,
                to: moved.to,
            },
        })
    }
}

fn precondition(if_match: Option<String>, if_none_match: Option<&str>) -> Result<Precondition> {
    match (if_match, if_none_match) {
        (None, None) => Ok(Precondition::None),
        (Some(etag), None) if etag == "*" => Ok(Precondition::Exists),
        (Some(etag), None) => Ok(Precondition::Etag(etag)),
        (None, Some("*")) => Ok(Precondition::Absent),
        _ => Err(Error::invalid(
            "invalid precondition; set either if_match to an etag or *, or if_none_match \
             to *",
        )),
    }
}
