//! Produces the stream of grep matches. Batches are searched two at a time, off the async runtime's
//! threads, and their matches are returned in order.

use std::sync::Arc;

use async_stream::try_stream;
use futures::stream::{BoxStream, StreamExt};
use nexus_kernel::Result;

use super::batches::batches;
use super::lines::{Batch, Found, Plan};
use super::missed::SkippedFiles;
use super::{GrepMatch, GrepQuery};
use crate::compute::compute;
use crate::session::Session;

/// The number of batches searched concurrently.
const PARALLEL: usize = 2;

pub(super) fn grep(
    session: Session,
    query: GrepQuery,
    all_is_text: bool,
) -> BoxStream<'static, Result<GrepMatch>> {
    Box::pin(try_stream! {
        let plan = Arc::new(Plan::new(&query, all_is_text)?);
        let missed = Arc::new(SkippedFiles::default());
        let mut quota = Quota::new(plan.max_per_file);
        let reserved = nexus_resources::memory::Growing::default();
        let batches =
            batches(session, Arc::clone(&plan), query, Arc::clone(&missed), reserved.clone());
        let mut searched =
            batches.map(|batch| search(Arc::clone(&plan), batch)).buffered(PARALLEL);
        while let Some(found) = searched.next().await {
            let mut found = found?;
            loop {
                for matched in found.matches {
                    if quota.admits(&matched) {
                        yield matched;
                    }
                }
                if found.rest.is_empty() {
                    break;
                }
                found = search(Arc::clone(&plan), Ok(found.rest)).await?;
            }
        }
        missed.report()?;
    })
}

async fn search(plan: Arc<Plan>, batch: Result<Batch>) -> Result<Found> {
    let batch = batch?;
    compute(move || plan.search(batch)).await?
}

/// Enforces the limit of matches per file across its pieces, which are searched independently.
struct Quota {
    max: u64,
    path: String,
    left: u64,
}

impl Quota {
    fn new(max: u64) -> Self {
        Self {
            max,
            path: String::new(),
            left: max,
        }
    }

    fn admits(&mut self, matched: &GrepMatch) -> bool {
        if self.path != matched.path {
            self.path.clone_from(&matched.path);
            self.left = self.max;
        }
        let Some(left) = self.left.checked_sub(1) else {
            return false;
        };
        // A binary match represents all remaining matches in the file.
        self.left = if matched.binary { 0 } else { left };
        true
    }
}
