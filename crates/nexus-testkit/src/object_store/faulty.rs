//! An object store wrapper that injects faults.

use std::fs::File;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, stream};
use nexus_kernel::{
    Blob, ByteStream, Capabilities, Error, ObjectKey, ObjectMeta, ObjectPage, ObjectStore,
    PutOptions, PutOutcome, Result,
};
use parking_lot::Mutex;

use crate::injector::Injector;

/// The probability of each fault, in thousandths of the calls that it applies to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Faults {
    /// A call fails before it has any effect.
    pub before_per_mille: u32,
    /// A write takes effect, but the caller gets an error as if the response were lost.
    pub after_per_mille: u32,
    /// The body of an opened blob fails with an error halfway through.
    pub short_body_per_mille: u32,
    /// Every put and copy reports a full disk.
    pub disk_full: bool,
}

impl Faults {
    /// No faults.
    pub const OFF: Self = Self {
        before_per_mille: 0,
        after_per_mille: 0,
        short_body_per_mille: 0,
        disk_full: false,
    };
}

/// An object store that wraps another and injects [`Faults`] in a sequence determined by a seed.
/// With no faults enabled, it behaves like the inner store.
pub struct FaultyObjectStore {
    inner: Arc<dyn ObjectStore>,
    injector: Mutex<Injector<Faults>>,
}

impl FaultyObjectStore {
    /// Wraps `inner`. Print the seed when a test fails.
    #[must_use]
    pub fn new(inner: Arc<dyn ObjectStore>, seed: u64, faults: Faults) -> Self {
        let injector = Mutex::new(Injector::new(seed, faults));
        Self { inner, injector }
    }

    /// Sets the faults to inject into later calls.
    pub fn set_faults(&self, faults: Faults) {
        self.injector.lock().faults = faults;
    }

    /// Stops injecting faults.
    pub fn heal(&self) {
        self.set_faults(Faults::OFF);
    }

    /// Returns the number of faults injected so far.
    #[must_use]
    pub fn injected(&self) -> u64 {
        self.injector.lock().injected
    }

    fn strikes(&self, per_mille: impl Fn(&Faults) -> u32) -> bool {
        self.injector.lock().strikes(per_mille)
    }

    /// Returns the inner store, unless a fault strikes before the call.
    fn before(&self) -> Result<&dyn ObjectStore> {
        let mut injector = self.injector.lock();
        injector.before(|faults| faults.before_per_mille)?;
        Ok(&*self.inner)
    }

    fn before_storing(&self) -> Result<()> {
        self.before()?;
        if self.strikes(|faults| if faults.disk_full { 1000 } else { 0 }) {
            return Err(Error::limit(
                "the disk is full; free some space and try again",
            ));
        }
        Ok(())
    }

    fn after<T>(&self, answer: Result<T>) -> Result<T> {
        if answer.is_ok() && self.strikes(|faults| faults.after_per_mille) {
            let lost =
                Error::unavailable("a fault was injected after the call; read before a retry");
            return Err(lost.outcome_unknown());
        }
        answer
    }
}

#[nexus_macros::forward(self.before()?)]
#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl ObjectStore for FaultyObjectStore {
    fn capabilities(&self) -> Capabilities {
        self.inner.capabilities()
    }

    async fn put(
        &self,
        key: &ObjectKey,
        body: ByteStream,
        options: PutOptions,
    ) -> Result<PutOutcome> {
        self.before_storing()?;
        self.after(self.inner.put(key, body, options).await)
    }

    async fn get(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<Blob> {
        self.before()?;
        let mut blob = self.inner.get(key, range).await?;
        if self.strikes(|faults| faults.short_body_per_mille) {
            blob.body = cut_short(blob.body, (blob.range.end - blob.range.start) / 2);
        }
        Ok(blob)
    }

    async fn delete(&self, key: &ObjectKey) -> Result<bool> {
        self.before()?;
        self.after(self.inner.delete(key).await)
    }

    async fn copy(
        &self,
        from: &ObjectKey,
        to: &ObjectKey,
        options: PutOptions,
    ) -> Result<PutOutcome> {
        self.before_storing()?;
        self.after(self.inner.copy(from, to, options).await)
    }

    async fn sync(&self) -> Result<()> {
        self.before()?;
        self.after(self.inner.sync().await)
    }

    async fn head(&self, key: &ObjectKey) -> Result<ObjectMeta>;
    async fn get_uncached(&self, key: &ObjectKey) -> Result<Option<Blob>>;
    async fn local_file(&self, key: &ObjectKey) -> Result<Option<File>>;
    async fn list(
        &self,
        prefix: &str,
        after: Option<&ObjectKey>,
        limit: usize,
    ) -> Result<ObjectPage>;
    async fn purge(&self, key: &ObjectKey) -> Result<()>;
    async fn scrub(&self) -> Result<Vec<String>>;
}

/// Returns a body that yields the first `length` bytes of `body` and then an error.
fn cut_short(body: ByteStream, length: u64) -> ByteStream {
    let kept = body.scan(length, |left, piece| {
        let piece = piece.map(|bytes| take(left, bytes));
        std::future::ready((*left > 0 || matches!(&piece, Ok(b) if !b.is_empty())).then_some(piece))
    });
    let broken = Error::unavailable("an injected fault cut the body short; read it again");
    kept.chain(stream::iter([Err(broken)])).boxed()
}

fn take(left: &mut u64, mut bytes: Bytes) -> Bytes {
    let taken = bytes
        .len()
        .min(usize::try_from(*left).unwrap_or(usize::MAX));
    *left -= taken as u64;
    bytes.truncate(taken);
    bytes
}
