//! The pagination cursor of a lineage query.

use std::fmt;
use std::str::FromStr;

use nexus_kernel::{Error, Result, Revision};

use super::LineageDirection;
use crate::path;

/// Identifies a step of a walk. Unlike an offset, it stays valid when earlier steps are collected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct StepName {
    pub direction: LineageDirection,
    /// The derived inode.
    pub ino: u64,
    /// The commit that made the derivation.
    pub at: Revision,
    /// The index of the source among that derivation's sources.
    pub source: usize,
}

/// The last step of a page, and the last revision whose steps are included. Later steps would shift
/// the pages.
///
/// The text form `a57.u.12.40.0` means: up to revision 57, towards ancestors, inode 12, revision
/// 40, first source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cursor {
    pub until: Revision,
    pub step: StepName,
}

impl Cursor {
    /// Returns the last revision whose steps are included, for a query as of `at` or, without it,
    /// as of `newest`.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if the cursor belongs to another revision, or to a future one.
    pub(super) fn until(self, at: Option<Revision>, newest: Revision) -> Result<Revision> {
        let fits = at.map_or(self.until <= newest, |at| self.until == at);
        match fits {
            true => Ok(self.until),
            false => Err(unknown(&self.to_string())),
        }
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { until, step } = self;
        let way = match step.direction {
            LineageDirection::Descendants => 'd',
            _ => 'u',
        };
        write!(f, "a{until}.{way}.{}.{}.{}", step.ino, step.at, step.source)
    }
}

impl FromStr for Cursor {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let parts: Option<Vec<_>> = text.strip_prefix('a').map(|text| text.split('.').collect());
        let Some([until, way, ino, at, source]) = parts.as_deref() else {
            return Err(unknown(text));
        };
        let direction = match *way {
            "u" => LineageDirection::Ancestors,
            "d" => LineageDirection::Descendants,
            _ => return Err(unknown(text)),
        };
        let number = |digits: &str| digits.parse::<u64>().map_err(|_| unknown(text));
        Ok(Self {
            until: Revision(number(until)?),
            step: StepName {
                direction,
                ino: number(ino)?,
                at: Revision(number(at)?),
                source: source.parse().map_err(|_| unknown(text))?,
            },
        })
    }
}

fn unknown(cursor: &str) -> Error {
    Error::invalid("unknown cursor; use one returned by a previous page of the same lineage query")
        .with("cursor", path::shown(cursor))
}
