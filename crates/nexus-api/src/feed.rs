//! Positions in the change feed, and the requests that manage cursors. A cursor is a named, stored
//! position from which a consumer resumes.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use nexus_kernel::{Durability, Error, Result, Revision, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::{DeserializeFromStr, SerializeDisplay, serde_as, skip_serializing_none};

use crate::json::{Acknowledged, Rfc3339};
use crate::operation::operations;

operations! { "feed":
    CreateCursor => Cursor: "create_cursor", Post "/api/v2/cursors", "Feed/CreateCursor" [Zone; StaysAndNames];
    ListCursors => CursorPage: "list_cursors", Get "/api/v2/cursors", "Feed/ListCursors" [Zone; Stays];
    GetCursor => Cursor: "get_cursor", Get "/api/v2/cursor", "Feed/GetCursor" [Zone; Stays];
    DeleteCursor => (): "delete_cursor", Delete "/api/v2/cursor", "Feed/DeleteCursor" [Zone; Stays];
    AcknowledgeCursor => Cursor:
        "acknowledge", Post "/api/v2/cursor/acknowledge", "Feed/Acknowledge" [Zone; Stays];
    RewindCursor => Cursor: "rewind_cursor", Post "/api/v2/cursor/rewind", "Feed/RewindCursor" [Zone; Stays];
}

/// A position in the change feed: after a whole commit, or after one of its changes.
///
/// `42` is the position after all of commit 42, and `42.3` is the position after its change
/// number 3. Changes are numbered from 0.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, SerializeDisplay, DeserializeFromStr,
)]
pub struct FeedPosition {
    /// The last commit that the reader has seen, in whole or in part.
    pub revision: Revision,
    /// The last change of that commit that the reader has seen, or `None` if it has seen all of
    /// them.
    pub sequence: Option<u32>,
}

impl FeedPosition {
    /// Returns the position after one change of a commit.
    #[must_use]
    pub const fn within(revision: Revision, sequence: u32) -> Self {
        Self {
            revision,
            sequence: Some(sequence),
        }
    }

    /// Returns the last revision whose changes all precede this position.
    #[must_use]
    pub fn whole_until(self) -> Revision {
        match self.sequence {
            None => self.revision,
            Some(_) => Revision(self.revision.0.saturating_sub(1)),
        }
    }

    /// Returns whether the given change comes after this position.
    #[must_use]
    pub fn is_before(self, revision: Revision, sequence: u32) -> bool {
        self < Self::within(revision, sequence)
    }
}

impl From<Revision> for FeedPosition {
    /// Returns the position after the whole commit.
    fn from(revision: Revision) -> Self {
        Self {
            revision,
            sequence: None,
        }
    }
}

impl Ord for FeedPosition {
    fn cmp(&self, other: &Self) -> Ordering {
        let place = |at: &Self| (at.revision, at.sequence.map_or(u64::MAX, u64::from));
        place(self).cmp(&place(other))
    }
}

impl PartialOrd for FeedPosition {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for FeedPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.sequence {
            Some(sequence) => write!(f, "{}.{sequence}", self.revision),
            None => write!(f, "{}", self.revision),
        }
    }
}

impl FromStr for FeedPosition {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
        let parsed = match text.split_once('.') {
            None if digits(text) => text.parse().ok().map(|number| Revision(number).into()),
            Some((revision, sequence)) if digits(revision) && digits(sequence) => {
                let (revision, sequence) = (revision.parse().ok(), sequence.parse().ok());
                revision
                    .zip(sequence)
                    .map(|(revision, sequence)| Self::within(Revision(revision), sequence))
            }
            _ => None,
        };
        parsed.ok_or_else(|| {
            Error::invalid(
                "invalid change feed position; expected a revision, such as 42, or an \
                 event id, such as 42.0",
            )
            .with("position", text.escape_debug())
        })
    }
}

/// The stored position of a consumer of the change feed.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(rename = "FeedCursor")]
pub struct Cursor {
    /// The name of the cursor, which is unique for its owner.
    pub name: String,
    /// The principal that owns the cursor, as `kind:id`.
    pub owner: String,
    /// The position up to which all changes have been acknowledged.
    #[schemars(with = "String")]
    pub position: FeedPosition,
    /// When the cursor was created.
    #[serde_as(as = "Rfc3339")]
    pub created: Timestamp,
    /// When the cursor was last moved.
    #[serde_as(as = "Rfc3339")]
    pub moved: Timestamp,
}

/// A page of cursors.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(rename = "FeedCursorPage")]
pub struct CursorPage {
    /// The cursors, ordered by owner and name.
    pub cursors: Vec<Cursor>,
    /// The `cursor` for the next page. Absent on the last page.
    pub next: Option<String>,
}

/// Whose cursors to list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum CursorOwner {
    /// The caller's cursors.
    #[default]
    Caller,
    /// The cursors of this principal, given as `kind:id`. Requires admin rights.
    Principal(String),
    /// The cursors of all principals. Requires admin rights.
    Anyone,
}

/// Create a cursor that stores a position in the change feed.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CreateCursor {
    /// The name of the cursor: 1 to 128 letters, digits, dots, hyphens and underscores.
    /// Administrators can write `OWNER/NAME` to create a cursor for another principal.
    pub name: String,
    /// The initial position: a revision or an event id. Defaults to the current end of the feed.
    #[schemars(with = "Option<String>")]
    #[serde(default)]
    pub position: Option<FeedPosition>,
}

/// List your change feed cursors, or those of other principals.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListCursors {
    /// List the cursors of this principal, given as `kind:id`. Requires admin rights.
    pub owner: Option<String>,
    /// List the cursors of all principals. Requires admin rights.
    #[serde(default)]
    pub all: bool,
    /// The maximum number of cursors to return, at most 1,000.
    pub limit: Option<usize>,
    /// The `next` value of the previous page. Omit it for the first page.
    pub cursor: Option<String>,
}

/// Show the position of a change feed cursor.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetCursor {
    /// The name of the cursor. Administrators can write `OWNER/NAME` for another principal's
    /// cursor.
    pub name: String,
}

/// Delete a change feed cursor.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DeleteCursor {
    /// The name of the cursor. Administrators can write `OWNER/NAME` for another principal's
    /// cursor.
    pub name: String,
}

/// Advance a cursor to record that all changes up to a position have been handled.
///
/// The request fails with `conflict` if the cursor is already past that position.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AcknowledgeCursor {
    /// The name of the cursor. Administrators can write `OWNER/NAME` for another principal's
    /// cursor.
    pub name: String,
    /// The new position: a revision or an event id.
    #[schemars(with = "String")]
    pub position: FeedPosition,
    /// When the change is acknowledged: once it is durable (`sync`, the default), or as soon as it
    /// is visible (`relaxed`).
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// Move a cursor backwards or forwards to any position whose changes are still retained.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RewindCursor {
    /// The name of the cursor. Administrators can write `OWNER/NAME` for another principal's
    /// cursor.
    pub name: String,
    /// The new position: a revision or an event id.
    #[schemars(with = "String")]
    pub position: FeedPosition,
    /// Ignored. The change is always durable when the request returns.
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}
