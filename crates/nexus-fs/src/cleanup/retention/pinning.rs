//! Reads the pins of snapshots and forks, which keep revisions readable despite retention.

use std::collections::BTreeSet;

use bytes::Bytes;
use nexus_kernel::{Result, Revision};

use crate::keys;
use crate::records::{self, Pin};
use crate::shared::Shared;
use crate::types::At;

/// The number of rows read at a time.
const PAGE: usize = 1_000;

/// The pinned revisions within a range.
#[derive(Default)]
pub(super) struct Pins(pub BTreeSet<u64>);

impl Pins {
    /// Reads the pins from `since` up to but excluding `end`, ignoring the rows in `left_out`.
    ///
    /// Call this after reading the history rows that the pins protect. A snapshot pins the revision
    /// of its own commit, so a snapshot whose pin is not written yet needs none of the states that
    /// have already ended.
    pub(super) async fn read(
        zone: &Shared,
        span: (Revision, Revision),
        left_out: &BTreeSet<Bytes>,
    ) -> Result<Self> {
        Self::read_those(zone, span, left_out, |_| true).await
    }

    async fn read_those(
        zone: &Shared,
        (since, end): (Revision, Revision),
        left_out: &BTreeSet<Bytes>,
        counts: impl Fn(Pin) -> bool + Send,
    ) -> Result<Self> {
        let view = zone.view(At::Latest).await?;
        let mut rows = view.scanner(keys::pins_between(since, end), PAGE);
        let mut pins = BTreeSet::new();
        while let Some(entry) = rows.next_row().await? {
            let pin: Pin = records::decode(entry.value.bytes)?;
            if counts(pin) && !left_out.contains(&entry.key) {
                pins.insert(keys::pinned_revision(&entry.key).0);
            }
        }
        Ok(Self(pins))
    }

    /// Returns whether a pin needs the state that was current in this range of revisions.
    pub(super) fn need(&self, since: Revision, end: Revision) -> bool {
        since < end && self.0.range(since.0..end.0).next().is_some()
    }
}

/// Returns whether a pin is no longer needed once history starts at `floor`. That is the case if
/// its end is at or below the floor, and no live pin holds a revision between its start and its
/// end.
pub(super) async fn has_lapsed(
    zone: &Shared,
    revision: Revision,
    pin: Pin,
    floor: Revision,
    left_out: &BTreeSet<Bytes>,
) -> Result<bool> {
    let stays = |pin: Pin| pin.until == 0 || pin.until > floor.0;
    if stays(pin) {
        return Ok(false);
    }
    let span = (revision.next(), Revision(pin.until).max(revision.next()));
    let between = Pins::read_those(zone, span, left_out, stays).await?;
    Ok(between.0.is_empty())
}
