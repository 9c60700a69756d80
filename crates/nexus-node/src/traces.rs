//! Traces on their way to a collector.

/// Spans are sent for as long as this is kept. Dropping it sends the last ones, and blocks up to 2 seconds for that.
#[must_use]
pub struct Traces {
    pub(crate) flush: Box<dyn Fn() + Send + Sync>,
}

impl Drop for Traces {
    fn drop(&mut self) {
        (self.flush)();
    }
}
