//! The policy that limits how often an interrupted download is resumed.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use google_cloud_gax::error::Error;
use google_cloud_storage::read_resume_policy::{
    ReadResumePolicy, Recommended, ResumeQuery, ResumeResult,
};

/// The maximum number of consecutive resumes without receiving a byte.
const RESUMES_MAX: u32 = 5;

/// Resumes an interrupted download as long as the attempts make progress.
#[derive(Clone, Debug, Default)]
pub(crate) struct DownloadRetrier(Arc<AtomicU32>);

impl DownloadRetrier {
    /// Records that bytes were received, which resets the count.
    pub(crate) fn progressed(&self) {
        self.0.store(0, Ordering::Relaxed);
    }
}

impl ReadResumePolicy for DownloadRetrier {
    fn on_error(&self, query: &ResumeQuery, error: Error) -> ResumeResult {
        match Recommended.on_error(query, error) {
            ResumeResult::Continue(error)
                if self.0.fetch_add(1, Ordering::Relaxed) >= RESUMES_MAX =>
            {
                ResumeResult::Exhausted(error)
            }
            result => result,
        }
    }
}
