//! How far consumers of the change feed have come.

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
    CreateCursor => Cursor: "create_cursor", Post "/api/v2/cursors", "Feed/CreateCursor" [Zone];
    ListCursors => CursorPage: "list_cursors", Get "/api/v2/cursors", "Feed/ListCursors" [Zone];
    GetCursor => Cursor: "get_cursor", Get "/api/v2/cursor", "Feed/GetCursor" [Zone];
    DeleteCursor => (): "delete_cursor", Delete "/api/v2/cursor", "Feed/DeleteCursor" [Zone];
    AcknowledgeCursor => Cursor:
        "acknowledge", Post "/api/v2/cursor/acknowledge", "Feed/Acknowledge" [Zone];
    RewindCursor => Cursor: "rewind_cursor", Post "/api/v2/cursor/rewind", "Feed/RewindCursor" [Zone];
}

/// How far a reader of the change feed has come: past a commit, or past some of its changes.
///
/// Written `42` after all of commit 42, and `42.3` after its change 3 (of which the first is
/// number 0).
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Hash, SerializeDisplay, DeserializeFromStr,
)]
pub struct FeedPosition {
    /// The last commit that it has seen of.
    pub revision: Revision,
    /// The last change of it that it has seen; none if it has seen all.
    pub sequence: Option<u32>,
}

impl FeedPosition {
    /// In the middle of a commit, past one of its changes.
    #[must_use]
    pub const fn within(revision: Revision, sequence: u32) -> Self {
        Self {
            revision,
            sequence: Some(sequence),
        }
    }

    /// The last revision of which nothing is to be told any more.
    #[must_use]
    pub fn whole_until(self) -> Revision {
        match self.sequence {
            None => self.revision,
            Some(_) => Revision(self.revision.0.saturating_sub(1)),
        }
    }

    /// Whether a change is still to come from here.
    #[must_use]
    pub fn is_before(self, revision: Revision, sequence: u32) -> bool {
        self < Self::within(revision, sequence)
    }
}

impl From<Revision> for FeedPosition {
    /// After all of a commit.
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
                "a position in the change feed is a revision, like 42, or the id of an event, like 42.0",
            )
            .with("position", text.escape_debug())
        })
    }
}

/// How far a consumer of the change feed has come.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(rename = "FeedCursor")]
pub struct Cursor {
    /// Its name, unique among those of its owner.
    pub name: String,
    /// The principal it belongs to, as `kind:id`.
    pub owner: String,
    /// Everything up to here was acknowledged.
    #[schemars(with = "String")]
    pub position: FeedPosition,
    /// When it was made.
    #[serde_as(as = "Rfc3339")]
    pub created: Timestamp,
    /// When it was last moved.
    #[serde_as(as = "Rfc3339")]
    pub moved: Timestamp,
}

/// A page of cursors.
#[skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(rename = "FeedCursorPage")]
pub struct CursorPage {
    /// By owner and name.
    pub cursors: Vec<Cursor>,
    /// Give this as `cursor` for the next page; none after the last.
    pub next: Option<String>,
}

/// Whose cursors to list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum CursorOwner {
    /// The caller's.
    #[default]
    Caller,
    /// This principal's, as `kind:id`; takes admin rights.
    Principal(String),
    /// Everybody's; takes admin rights.
    Anyone,
}

/// Make a cursor.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CreateCursor {
    /// 1 to 128 letters, digits, dots, dashes and underscores; or `OWNER/NAME` for another
    /// principal's, which takes admin rights.
    pub name: String,
    /// Where it is to be: a revision, or the id of an event; where the feed is now, unless given.
    #[schemars(with = "Option<String>")]
    #[serde(default)]
    pub position: Option<FeedPosition>,
}

/// The caller's cursors, or others'.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListCursors {
    /// Another principal's, as `kind:id`; takes admin rights.
    pub owner: Option<String>,
    /// Everybody's; takes admin rights.
    #[serde(default)]
    pub all: bool,
    /// Most cursors, 1,000 at most.
    pub limit: Option<usize>,
    /// `next` of the page before.
    pub cursor: Option<String>,
}

/// How far a consumer has come.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct GetCursor {
    /// Its name, or `OWNER/NAME` for another principal's, which takes admin rights.
    pub name: String,
}

/// Forget how far a consumer has come.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DeleteCursor {
    /// Its name, or `OWNER/NAME` for another principal's, which takes admin rights.
    pub name: String,
}

/// Note that everything up to a position has been handled.
///
/// A cursor that is further already is a conflict.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AcknowledgeCursor {
    /// Its name, or `OWNER/NAME` for another principal's, which takes admin rights.
    pub name: String,
    /// A revision, or the id of an event.
    #[schemars(with = "String")]
    pub position: FeedPosition,
    /// When it is acknowledged.
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}

/// Take a cursor back, or forward, to any position whose changes are kept.
#[serde_as]
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RewindCursor {
    /// Its name, or `OWNER/NAME` for another principal's, which takes admin rights.
    pub name: String,
    /// A revision, or the id of an event.
    #[schemars(with = "String")]
    pub position: FeedPosition,
    /// Makes no difference: it is always durable when this answers.
    #[serde_as(as = "Acknowledged")]
    #[serde(default)]
    pub durability: Durability,
}
