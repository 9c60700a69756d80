//! The background task that counts the stores of a zone with a storage quota.

use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use futures::stream::BoxStream;
use nexus_kernel::{Entry, ObjectMeta, Result, Scan};
use tokio::time::{Instant, sleep};

use super::{Store, TICK};
use crate::content::BLOB_PREFIX;
use crate::keys;
use crate::tree::Tree;

/// The prefixes of blobs and of the parts of uploads, in key order.
const OBJECT_PREFIXES: [&str; 2] = [BLOB_PREFIX, "u/"];
const PAGE: usize = 500;
const PAGE_BYTES: usize = 1 << 20;
/// Derived data is measured for this many ticks after a change, and then once in so many ticks.
const TICKS_OF_INTEREST: u32 = 12;
/// A recount corrects the changes whose outcome was never reported.
const RECOUNT_EVERY: Duration = Duration::from_secs(3600);
/// Counting takes at most one part in so many of the time.
const RECOUNT_SHARE: u32 = 100;

#[nexus_macros::compile_once]
impl Tree {
    /// Keeps the zone's storage counted whenever it has a limit. It never returns.
    pub async fn count_storage_in_background(self: Arc<Self>) {
        let meter = &self.quotas.storage;
        let mut switched = meter.switched.subscribe();
        loop {
            if !meter.is_on() {
                _ = switched.changed().await;
                continue;
            }
            tokio::select! {
                biased;
                _ = switched.changed() => {}
                () = Box::pin(self.count_and_follow()) => {}
            }
        }
    }

    /// Counts the stores, and then measures derived data until a recount is due.
    async fn count_and_follow(&self) {
        let (meter, begun) = (&self.quotas.storage, Instant::now());
        let counted = self.count_stores().await;
        meter.first_count.send_replace(None);
        let pause = begun.elapsed() * RECOUNT_SHARE;
        if let Err(error) = counted {
            tracing::warn!(?error, "failed to count the storage of a zone; retrying");
            return sleep(pause.max(TICK)).await;
        }
        let mut quiet_ticks = 0;
        while quiet_ticks > 0 || begun.elapsed() < pause.max(RECOUNT_EVERY) {
            if quiet_ticks < TICKS_OF_INTEREST || quiet_ticks.is_multiple_of(TICKS_OF_INTEREST) {
                meter.measure_derived().await;
            }
            sleep(TICK).await;
            let has_changed = std::mem::take(&mut meter.state.lock().has_changed);
            quiet_ticks = if has_changed { 0 } else { quiet_ticks + 1 };
        }
    }

    async fn count_stores(&self) -> Result<()> {
        let objects = self.object_pages().map_ok(|page| {
            let last = page[page.len() - 1].key.to_string();
            (last.into(), page.iter().map(|object| object.size).sum())
        });
        self.quotas.storage.count(Store::Objects, objects).await?;
        let rows = self.row_pages().map_ok(|page| {
            let last = page[page.len() - 1].key.clone();
            (last, page.iter().map(|row| row.bytes() as u64).sum())
        });
        self.quotas.storage.count(Store::Rows, rows).await
    }

    /// Lists all objects of the zone in key order. No page is empty.
    pub fn object_pages(&self) -> BoxStream<'_, Result<Vec<ObjectMeta>>> {
        Box::pin(async_stream::try_stream! {
            for prefix in OBJECT_PREFIXES {
                let (mut after, mut more) = (None, true);
                while more {
                    let page = self.content.objects.list(prefix, after.as_ref(), PAGE).await?;
                    let Some(last) = page.objects.last() else { break };
                    (after, more) = (Some(last.key.clone()), page.more);
                    yield page.objects;
                }
            }
        })
    }

    /// Reads all rows of the zone in key order. No page is empty.
    pub fn row_pages(&self) -> BoxStream<'_, Result<Vec<Entry>>> {
        let scan = Scan::forward(keys::everything(), PAGE).bytes_max(PAGE_BYTES);
        Box::pin(async_stream::try_stream! {
            let mut rows = self.scanner(scan);
            while let Some(page) = rows.next_page().await?.filter(|page| !page.is_empty()) {
                yield page;
                tokio::task::yield_now().await;
            }
        })
    }
}
