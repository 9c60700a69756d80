//! Tests stores without creating a zone in them. The functions that time a round trip close the
//! store afterwards.

use std::sync::Arc;
use std::time::{Duration, Instant};

use nexus_kernel::{Error, Freshness, KeyRange, Metastore, ObjectStore, Result, Scan};

use crate::opened::{Opened, close};
use crate::{CacheStore, RecordStore};

/// The outcome of a store test that found no problem.
#[derive(Clone, Copy, Debug)]
pub enum Probed {
    /// The store was opened, and a round trip took this long.
    Answered(Duration),
    /// The store was not opened, for this reason.
    LeftAlone(&'static str),
}

/// Times a read from a metastore.
pub async fn metastore((store, driver): Opened<dyn Metastore>) -> Result<Probed> {
    let probed = timed(|| store.get(b"probe", Freshness::Linearizable)).await;
    drop(store);
    close(Vec::from_iter(driver)).await.and(probed)
}

/// Times a listing of an object store.
pub async fn objects((store, driver): Opened<dyn ObjectStore>) -> Result<Probed> {
    let probed = timed(|| store.list("", None, 1)).await;
    drop(store);
    close(Vec::from_iter(driver)).await.and(probed)
}

/// Times a record store's own health check.
pub async fn records(store: Arc<dyn RecordStore>) -> Result<Probed> {
    let probed = timed(|| store.check()).await;
    store.close().await;
    probed
}

/// Times a counter update in a cache store.
pub async fn cache((store, driver): Opened<dyn CacheStore>) -> Result<Probed> {
    let message = "cannot write to the cache store; check its URL and password, and that it is running \
         and writable";
    let count = || async {
        let count = store.add("probe", 1, Duration::from_secs(1)).await;
        count.ok_or_else(|| Error::unavailable(message))
    };
    let probed = timed(count).await;
    close(Vec::from_iter(driver)).await.and(probed)
}

/// Returns whether a metastore has any rows, or `None` while an import into it is unfinished.
pub async fn has_rows(metastore: &dyn Metastore) -> Result<Option<bool>> {
    if metastore.restoring().await?.is_some() {
        return Ok(None);
    }
    let everything = KeyRange {
        start: vec![0].into(),
        end: vec![u8::MAX].into(),
    };
    let first = metastore.scan(Scan::forward(everything, 1), Freshness::Linearizable);
    Ok(Some(!first.await?.entries.is_empty()))
}

/// Times the second call, since the first one connects.
async fn timed<T, F: Future<Output = Result<T>>>(call: impl Fn() -> F) -> Result<Probed> {
    call().await?;
    let began = Instant::now();
    call().await?;
    Ok(Probed::Answered(began.elapsed()))
}
