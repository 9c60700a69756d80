//! The guard that keeps trace export running and flushes it when dropped.

/// A guard that keeps spans being exported. Dropping it sends the remaining spans, which blocks for
/// up to 2 seconds.
#[must_use]
pub struct Traces {
    pub(crate) flush: Box<dyn Fn() + Send + Sync>,
}

impl Drop for Traces {
    fn drop(&mut self) {
        (self.flush)();
    }
}
