//! Stored positions in the change feed, and how reading resumes from them.

use nexus_fs::{Feed, FeedPosition, FeedQuery, Session};
use nexus_kernel::{Error, Kind, Result, Revision};
use serde::{Deserialize, Serialize};

/// When there is nothing to send, the position is still stored after this many commits.
const STORED_EVERY: u64 = 10_000;

/// The stored form of a position in the change feed.
#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Position(u64, Option<u32>);

impl From<FeedPosition> for Position {
    fn from(position: FeedPosition) -> Self {
        Self(position.revision.0, position.sequence)
    }
}

impl From<Position> for FeedPosition {
    fn from(Position(revision, sequence): Position) -> Self {
        Self {
            revision: Revision(revision),
            sequence,
        }
    }
}

impl Position {
    pub(crate) fn after(revision: u64) -> Self {
        Self(revision, None)
    }

    pub(crate) fn revision(self) -> Revision {
        Revision(self.0)
    }

    /// Returns whether this position is far enough ahead of `stored` to justify a commit that only
    /// saves it.
    pub(crate) fn is_far_from(self, stored: Self) -> bool {
        self.0 >= stored.0 + STORED_EVERY
    }
}

/// Opens a feed. If the start position has been garbage-collected, starts at the oldest readable
/// revision instead and also returns a description of the gap.
pub(crate) async fn open_feed(
    files: &Session,
    mut query: FeedQuery,
) -> Result<(Feed, Option<String>)> {
    let gone = match files.feed(query.clone()).await {
        Err(error) if error.kind() == Kind::NotFound => error,
        opened => return Ok((opened?, None)),
    };
    let (oldest, gap) = gap_before(gone)?;
    query.start = oldest.into();
    Ok((files.feed(query).await?, Some(gap)))
}

/// Returns the oldest readable revision and a description of the gap, if that is what the error is about.
pub(crate) fn gap_before(gone: Error) -> Result<(Revision, String)> {
    let oldest = gone
        .fact("oldest_readable")
        .and_then(|oldest| oldest.parse().ok());
    let oldest = Revision(oldest.ok_or(gone)?);
    let gap = format!(
        "history up to revision {oldest} was garbage-collected before it was processed; \
         some changes may have been missed"
    );
    tracing::warn!(gap, "automation has fallen behind");
    Ok((oldest, gap))
}
