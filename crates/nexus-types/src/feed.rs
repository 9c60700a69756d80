//! Commits that were read and decoded once, and are told to many.

use std::any::Any;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use nexus_api::FeedPosition;
use nexus_kernel::Revision;

use crate::Record;

/// What the change feed tells at a time: the changes of some commits, in order.
#[derive(Clone, Debug)]
pub struct FeedBatch {
    segment: Arc<Segment>,
    /// What this caller is told, if that is not all of the segment.
    part: Option<Vec<Record>>,
}

impl FeedBatch {
    /// All of a segment, or that part of it.
    #[doc(hidden)]
    #[must_use]
    pub fn new(segment: Arc<Segment>, part: Option<Vec<Record>>) -> Self {
        Self { segment, part }
    }

    /// The commits, each with what the caller is told of it.
    #[must_use]
    pub fn records(&self) -> &[Record] {
        self.part.as_deref().unwrap_or(&self.segment.records)
    }

    /// Where to go on after it.
    #[must_use]
    pub fn position(&self) -> FeedPosition {
        self.segment.until.into()
    }

    /// The value that `make` makes of the commits. Where callers are told the same, it is made
    /// once for all of them: so `make` must go by nothing but the commits, and be the only one
    /// for its type.
    pub fn derived<T: Send + Sync + 'static>(&self, make: impl FnOnce(&[Record]) -> T) -> Arc<T> {
        match &self.part {
            Some(part) => Arc::new(make(part)),
            None => self.segment.derived(make),
        }
    }

    /// The commits, which are copied if they are all of the segment.
    #[doc(hidden)]
    #[must_use]
    pub fn into_records(self) -> Vec<Record> {
        self.part.unwrap_or_else(|| self.segment.records.clone())
    }
}

/// Every commit of the log after one revision and up to another.
pub struct Segment {
    /// Exclusive.
    pub after: Revision,
    /// Inclusive.
    pub until: Revision,
    /// The commits, in order.
    pub records: Vec<Record>,
    /// About what it takes in memory.
    pub weight: usize,
    /// What doors have made of it: one value for each type.
    derived: Mutex<Vec<Arc<dyn Any + Send + Sync>>>,
}

impl Segment {
    /// A segment whose weight is not counted yet.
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

    /// The value that `make` makes of the commits, made once for everybody.
    fn derived<T: Send + Sync + 'static>(&self, make: impl FnOnce(&[Record]) -> T) -> Arc<T> {
        // Held while it is made: all who wait for the lock want the same.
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
