//! Collects what a protocol reports beside its response: how far the changes have been replicated, and
//! which mounts, sites and documents were left out.

use std::future::ready;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};
use nexus_api::{
    AtMount, BatchChanged, Changed, Edited, Grep, GrepMatch, MergedWrite, ReplicationLevel, Right,
    UndoReport,
};
use nexus_kernel::Result;

use crate::requests::Upload;
use crate::{Answering, AnyAnswer, AnyRequest, Caller, Dispatcher, Items, LeftOut};

/// Counts the documents that a grep skips, while its results are read. Clones share one count.
#[derive(Clone, Debug, Default)]
pub struct SkippedDocuments(Arc<AtomicU64>);

impl SkippedDocuments {
    /// Returns the count so far.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Removes the notices from the results of a grep, and counts them.
    fn take_from(self, found: &mut BoxStream<'static, Result<GrepMatch>>) {
        let is_match = move |entry: &GrepMatch| {
            if entry.notice.is_some() {
                self.0.fetch_add(1, Ordering::Relaxed);
            }
            ready(entry.notice.is_none())
        };
        let entries = std::mem::replace(found, stream::empty().boxed());
        *found = entries.try_filter(is_match).boxed();
    }
}

/// A dispatcher that takes notes on the responses that pass through it.
pub struct Notes {
    inner: Arc<dyn Dispatcher>,
    level: OnceLock<ReplicationLevel>,
    skipped: OnceLock<SkippedDocuments>,
    /// The mount points whose zones a response did not include, and its warnings.
    pub left_out: LeftOut,
}

impl Notes {
    pub(crate) fn new(inner: Arc<dyn Dispatcher>) -> Self {
        Self {
            inner,
            level: OnceLock::new(),
            skipped: OnceLock::new(),
            left_out: LeftOut::default(),
        }
    }

    /// Returns `None` unless an async or eventual zone was changed.
    #[must_use]
    pub fn level(&self) -> Option<ReplicationLevel> {
        self.level.get().copied()
    }

    /// Returns `None` unless a grep has asked for neither documents nor notices.
    #[must_use]
    pub fn skipped_documents(&self) -> Option<SkippedDocuments> {
        self.skipped.get().cloned()
    }

    /// Makes a grep that would skip documents silently ask for notices, which cross mounts as
    /// matches do, and returns their counter.
    fn ask_for_notices(&self, request: &mut AnyRequest) -> Option<SkippedDocuments> {
        let Items(grep) = request.get_mut::<Items<Grep>>()?;
        if grep.documents || grep.notices {
            return None;
        }
        grep.notices = true;
        Some(self.skipped.get_or_init(SkippedDocuments::default).clone())
    }
}

impl Dispatcher for Notes {
    fn dispatch<'a>(&'a self, caller: &'a Caller, mut request: AnyRequest) -> Answering<'a> {
        let is_whole = matches!(request.policy.at_mount, AtMount::Stays | AtMount::Crosses);
        if request.row.right == Right::Read && is_whole {
            return self.inner.dispatch(caller, request);
        }
        Box::pin(async move {
            let skipped = self.ask_for_notices(&mut request);
            let mut answer = self.inner.dispatch(caller, request).await?;
            if let Some(skipped) = skipped
                && let Some(found) = answer.get_mut::<BoxStream<'static, Result<GrepMatch>>>()
            {
                skipped.take_from(found);
            }
            answer.visit_replication(&|level| {
                if let Some(level) = *level {
                    self.level.get_or_init(|| level);
                }
            });
            self.left_out.extend(answer.left_out.iter().cloned());
            self.left_out.warn(answer.warnings.iter().cloned());
            Ok(answer)
        })
    }
}

impl AnyAnswer {
    /// Calls `visit` with the replication level of each change that the response reports. A response
    /// without a field for it counts as one change, whose level travels in a header.
    pub fn visit_replication(&mut self, visit: &dyn Fn(&mut Option<ReplicationLevel>)) {
        if let Some(changed) = self.get_mut::<Changed>() {
            visit(&mut changed.replication);
        } else if let Some(commit) = self.object_commit() {
            visit(&mut commit.replication);
        } else if let Some(written) = self.get_mut::<MergedWrite>() {
            visit(&mut written.changed.replication);
        } else if let Some(batch) = self.get_mut::<BatchChanged>() {
            for changed in &mut batch.changes {
                visit(&mut changed.replication);
            }
        } else if let Some(edited) = self.get_mut::<Edited>() {
            if edited.revision.is_some() {
                visit(&mut edited.replication);
            }
        } else if let Some(undone) = self.get_mut::<UndoReport>() {
            if !undone.revisions.is_empty() || undone.replication.is_some() {
                visit(&mut undone.replication);
            }
        } else if let Some((_, Some(written))) = self.get_mut::<(Upload, Option<Changed>)>() {
            visit(&mut written.replication);
        } else {
            visit(&mut self.replication);
        }
    }
}
