//! Utilities that drivers and the filesystem share. They are internal and not part of any contract.

use std::future::poll_fn;
use std::sync::{Arc, PoisonError, RwLock};

use bytes::{Bytes, BytesMut};
pub use nexus_api::backoff::Backoff;
use nexus_kernel::{
    ByteStream, Entry, Error, FlushBarrier, Freshness, Kind, Metastore, Result, Scan,
};

/// Turns an error of this kind into `None`.
pub fn none_if<T>(kind: Kind, result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.kind() == kind => Ok(None),
        result => result.map(Some),
    }
}

/// Converts the result of a permission check to a boolean. Other errors are returned unchanged.
pub fn is_permitted(checked: Result<()>) -> Result<bool> {
    Ok(none_if(Kind::PermissionDenied, checked)?.is_some())
}

/// Reads a body into memory. Returns `None` as soon as it exceeds `bytes_max`.
pub async fn read_body(mut body: ByteStream, bytes_max: usize) -> Result<Option<Bytes>> {
    let mut bytes = BytesMut::new();
    while let Some(piece) = poll_fn(|task| body.as_mut().poll_next(task)).await {
        let piece = piece?;
        if bytes.len() + piece.len() > bytes_max {
            return Ok(None);
        }
        bytes.extend_from_slice(&piece);
    }
    Ok(Some(bytes.freeze()))
}

/// Holds the barrier that a metastore receives through [`Metastore::set_barrier`].
#[derive(Default)]
pub struct BarrierSlot(RwLock<Option<Arc<dyn FlushBarrier>>>);

impl BarrierSlot {
    /// Replaces the barrier.
    pub fn set(&self, barrier: Arc<dyn FlushBarrier>) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Some(barrier);
    }

    /// Flushes the barrier, unless there is none or it is clean.
    pub async fn pass(&self) -> Result<()> {
        let barrier = self
            .0
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        let Some(barrier) = barrier.filter(|barrier| !barrier.is_clean()) else {
            return Ok(());
        };
        barrier.flush().await.map_err(|cause| {
            Error::unavailable(
                "the content that the change refers to could not be flushed to storage; try \
                 again later",
            )
            .because(cause)
        })
    }
}

/// Repeats a forward scan to the end of its range. Read it either by pages or by rows.
pub struct Scanner<'a> {
    store: &'a dyn Metastore,
    freshness: Freshness,
    /// The scan for the next page, or `None` after the last page.
    rest: Option<Scan>,
    rows: std::vec::IntoIter<Entry>,
}

impl<'a> Scanner<'a> {
    /// Creates a scanner. The limits of `scan` apply to each page.
    pub fn new(store: &'a dyn Metastore, scan: Scan, freshness: Freshness) -> Self {
        Self {
            store,
            freshness,
            rest: Some(scan),
            rows: Vec::new().into_iter(),
        }
    }

    /// Returns the next page. An empty range yields one empty page.
    pub async fn next_page(&mut self) -> Result<Option<Vec<Entry>>> {
        let Some(mut scan) = self.rest.clone() else {
            return Ok(None);
        };
        let page = self.store.scan(scan.clone(), self.freshness).await?;
        self.rest = page.entries.last().filter(|_| page.more).map(|last| {
            scan.range.start = [&last.key[..], &[0]].concat().into();
            scan
        });
        Ok(Some(page.entries))
    }

    /// Returns the next row.
    pub async fn next_row(&mut self) -> Result<Option<Entry>> {
        if self.rows.len() == 0 {
            self.rows = self.next_page().await?.unwrap_or_default().into_iter();
        }
        Ok(self.rows.next())
    }

    /// Returns all rows of the range.
    pub async fn all(mut self) -> Result<Vec<Entry>> {
        let mut all = Vec::new();
        while let Some(page) = self.next_page().await? {
            all.extend(page);
        }
        Ok(all)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn pauses_double_up_to_the_longest_and_never_overflow() {
        let mut backoff = Backoff::new(Duration::from_secs(3), Duration::from_secs(20));
        assert_eq!(
            [(); 5].map(|()| backoff.failed().as_secs()),
            [3, 6, 12, 20, 20]
        );
        assert_eq!(backoff.after(u32::MAX).as_secs(), 20);
        backoff.reset();
        assert_eq!(backoff.failed().as_secs(), 3);
    }
}
