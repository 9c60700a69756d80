//! Reads the operation log in segments of bounded size for the change feed.

use nexus_kernel::{Error, Result, Revision, Scan};

use super::{Segment, is_review};
use crate::history::log::decode;
use crate::keys;
use crate::shared::Shared;

/// A segment is full when it has this many commits, or `BYTES_MAX` stored bytes.
const RECORDS_MAX: usize = 256;
const BYTES_MAX: usize = 1 << 20;
/// The approximate total of stored bytes in the private segments of all readers that are behind.
/// Each reader gets at least `BYTES_MIN`, however many there are.
const BYTES_OF_ALL_MAX: usize = 256 << 20;
const BYTES_MIN: usize = 16 << 10;
/// The memory overhead of one commit, in addition to its stored bytes.
const RECORD_BYTES: usize = 512;
/// The factor by which stored bytes grow when they are decoded and the front ends serialise them.
const GROWTH: usize = 4;

impl Shared {
    /// Fails if retention has removed changes after `after`. When it is called after a read,
    /// success proves that the read was complete.
    pub(super) fn check_kept(&self, after: Revision) -> Result<()> {
        let oldest = self.oldest_readable();
        if after >= oldest {
            return Ok(());
        }
        Err(Error::not_found(
            "retention has removed the changes after this position; read the current \
             state, then resume from that state's revision",
        )
        .with("position", after)
        .with("oldest_readable", oldest))
    }

    /// Reads a private segment for one reader. The more readers there are, the smaller it is.
    pub(super) async fn own_segment(&self, after: Revision, newest: Revision) -> Result<Segment> {
        let share = BYTES_OF_ALL_MAX / self.tail.readers().max(1);
        let bytes_max = share.clamp(BYTES_MIN, BYTES_MAX);
        self.read_segment(after, newest, bytes_max).await
    }

    /// Reads a segment that all readers share.
    pub(super) async fn segment(&self, after: Revision, newest: Revision) -> Result<Segment> {
        self.read_segment(after, newest, BYTES_MAX).await
    }

    /// Reads the commits that follow `after`. The segment ends at `newest`, a revision that the
    /// store has reached, unless it fills up first.
    ///
    /// # Errors
    ///
    /// `NotFound` if retention has removed some of the commits.
    async fn read_segment(
        &self,
        after: Revision,
        newest: Revision,
        bytes_max: usize,
    ) -> Result<Segment> {
        let mut segment = Segment::new(after, after, Vec::new());
        let mut bytes = 0;
        while segment.records.len() < RECORDS_MAX && bytes < bytes_max {
            let range = keys::log_between(segment.until, newest);
            let room = RECORDS_MAX - segment.records.len();
            let scan = Scan::forward(range, room).bytes_max(bytes_max - bytes);
            let page = self.scan(scan).await?;
            let mut entries = page.entries.into_iter();
            for entry in entries.by_ref() {
                let head = decode(&entry.key, entry.value.bytes)?;
                segment.until = head.record.revision;
                if let Some(whole) = head.whole(&*self.metastore).await? {
                    bytes += whole.bytes;
                    // The feed skips the commits of services, except those that are events.
                    let record = whole.record;
                    if record.service_rows.is_empty() || is_review(&record) {
                        segment.records.push(record);
                    }
                }
                // Check after each record, because continuation rows are not part of the page's
                // byte limit.
                if bytes >= bytes_max {
                    break;
                }
            }
            if !page.more && entries.len() == 0 {
                segment.until = newest;
                break;
            }
        }
        self.check_kept(after)?;
        segment.weight = segment.records.len() * RECORD_BYTES + bytes * GROWTH;
        Ok(segment)
    }
}
