//! Batches of the change feed. Commits are read and decoded once, and shared by all subscribers.

use std::any::Any;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use nexus_api::FeedPosition;
use nexus_kernel::Revision;

use crate::Record;

/// One batch of the change feed: the changes of one or more commits, in order.
#[derive(Clone, Debug)]
pub struct FeedBatch {
    segment: Arc<Segment>,
    /// The records that this subscriber receives, if they are not the whole segment.
    part: Option<Vec<Record>>,
}

impl FeedBatch {
    /// Creates a batch of a whole segment, or of only the records in `part`.
    #[doc(hidden)]
    #[must_use]
    pub fn new(segment: Arc<Segment>, part: Option<Vec<Record>>) -> Self {
        Self { segment, part }
    }

    /// Returns the commits, each with the changes that this subscriber receives.
    #[must_use]
    pub fn records(&self) -> &[Record] {
        self.part.as_deref().unwrap_or(&self.segment.records)
    }

    /// Returns the position from which to resume after this batch.
    #[must_use]
    pub fn position(&self) -> FeedPosition {
        self.segment.until.into()
    }

    /// Returns the value that `make` computes from the commits. Subscribers that receive the whole
    /// segment share one cached value for each type. `make` must therefore depend only on the
    /// commits, and must be the only function used for its result type.
    pub fn derived<T: Send + Sync + 'static>(&self, make: impl FnOnce(&[Record]) -> T) -> Arc<T> {
        match &self.part {
            Some(part) => Arc::new(make(part)),
            None => self.segment.derived(make),
        }
    }

    /// Returns the commits, cloning them if the batch is the whole segment.
    #[doc(hidden)]
    #[must_use]
    pub fn into_records(self) -> Vec<Record> {
        self.part.unwrap_or_else(|| self.segment.records.clone())
    }
}

/// All commits in a range of the operation log.
pub struct Segment {
    /// The start of the range, exclusive.
    pub after: Revision,
    /// The end of the range, inclusive.
    pub until: Revision,
    /// The commits, in order.
    pub records: Vec<Record>,
    /// The approximate size in memory.
    pub weight: usize,
    /// Values that front ends have computed from the commits, one for each type.
    derived: Mutex<Vec<Arc<dyn Any + Send + Sync>>>,
}

impl Segment {
    /// Creates a segment whose weight has not been computed yet.
    #[must_use]
    pub fn new(after: Revision, until: Revision, records: Vec<Record>) -> Self {
        Self {
            after,
            until,
            records,
            weight: 0,
            derived: Mutex::default(),
        }
    }

    /// Returns the value that `make` computes from the commits, computing it only once.
    fn derived<T: Send + Sync + 'static>(&self, make: impl FnOnce(&[Record]) -> T) -> Arc<T> {
        // Hold the lock while computing, because the waiting callers want the same value.
        let mut derived = self.derived.lock().unwrap_or_else(PoisonError::into_inner);
        let made = derived.iter().cloned();
        if let Some(found) = made.filter_map(|value| value.downcast().ok()).next() {
            return found;
        }
        let value = Arc::new(make(&self.records));
        derived.push(Arc::clone(&value) as _);
        value
    }
}

impl fmt::Debug for Segment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({}, {}]", self.after, self.until)
    }
}
