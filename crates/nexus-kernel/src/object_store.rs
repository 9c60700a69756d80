//! The [`ObjectStore`] trait: a store of blobs by key, with streaming reads and writes.

use std::borrow::Borrow;
use std::fmt;
use std::fs::File;
use std::ops::Range;
use std::pin::Pin;

use async_trait::async_trait;
use bytes::Bytes;
use futures_core::Stream;

use crate::{Durability, Error, Result, Timestamp};

/// A stream of bytes, delivered in order in pieces of any size. An `Err` item ends the stream.
pub type ByteStream = Pin<Box<dyn Stream<Item = Result<Bytes>> + Send + 'static>>;

/// A flat store of blobs.
///
/// # Contract
///
/// * A blob becomes visible completely or not at all. A failed, interrupted or cancelled put leaves
///   the previous blob in place.
/// * With [`PutMode::IfAbsent`], exactly one of several concurrent puts creates the blob, and an
///   existing blob is never modified.
/// * A `Sync` put is durable when it returns. A `Relaxed` put is visible when it returns and
///   durable after the next [`sync`](Self::sync), so that many blobs can share one flush.
/// * No key can refer to a location outside the store.
///
/// # Errors
///
/// `NotFound` for a missing blob, `InvalidArgument` for a range that begins beyond the end of the
/// blob, `LimitExceeded` for a full disk, and `Unavailable` for other I/O failures.
///
/// # Cancel safety
///
/// Every future can be dropped. The contract above describes a dropped put. A dropped delete may
/// still take effect, but not after a later put of the same key has returned.
#[async_trait]
pub trait ObjectStore: Send + Sync + 'static {
    /// Returns the optional features and the limits of this store.
    fn capabilities(&self) -> Capabilities;

    /// Stores a blob. A `body` that yields an error aborts the put and returns that error.
    async fn put(
        &self,
        key: &ObjectKey,
        body: ByteStream,
        options: PutOptions,
    ) -> Result<PutOutcome>;

    /// Opens a blob, or a range of it, for reading. A range is truncated at the end of the blob.
    async fn get(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<Blob>;

    /// Opens a blob, bypassing the cache that [`get`](Self::get) reads from. If one of the two
    /// copies is damaged, the other may be intact. Returns `None` if `get` already reads the only
    /// copy.
    async fn get_uncached(&self, key: &ObjectKey) -> Result<Option<Blob>> {
        let _ = key;
        Ok(None)
    }

    /// Returns the metadata of a blob without opening it.
    async fn head(&self, key: &ObjectKey) -> Result<ObjectMeta>;

    /// Opens the local file that contains exactly this blob, so that the caller can read it
    /// directly. The store may return `None` at any time, for example while the bytes are still in
    /// a write-ahead log, and returns `None` for a missing blob. The opened file never changes,
    /// even if the blob is later replaced or deleted.
    async fn local_file(&self, key: &ObjectKey) -> Result<Option<File>> {
        let _ = key;
        Ok(None)
    }

    /// Removes a blob and returns whether it existed.
    async fn delete(&self, key: &ObjectKey) -> Result<bool>;

    /// Destroys the copies of a deleted blob that the store keeps for recovery. It does not affect a
    /// blob that exists.
    async fn purge(&self, key: &ObjectKey) -> Result<()> {
        let _ = key;
        Ok(())
    }

    /// Lists up to `limit` blobs whose keys begin with `prefix` and sort after `after`, in key
    /// order.
    async fn list(
        &self,
        prefix: &str,
        after: Option<&ObjectKey>,
        limit: usize,
    ) -> Result<ObjectPage>;

    /// Copies a blob inside the store. By default, it is read and stored again.
    async fn copy(
        &self,
        from: &ObjectKey,
        to: &ObjectKey,
        options: PutOptions,
    ) -> Result<PutOutcome> {
        let blob = self.get(from, None).await?;
        self.put(to, blob.body, options).await
    }

    /// Erases the remains of deleted blobs from the store's files. Returns one sentence for each
    /// place where such data may remain.
    async fn scrub(&self) -> Result<Vec<String>> {
        Ok(vec![
            "the service that stores the contents may keep deleted data, such as a bucket with versioning or soft delete, or PostgreSQL's dead rows".into(),
        ])
    }

    /// Makes every put and delete that returned before the call durable.
    async fn sync(&self) -> Result<()>;
}

/// The name of a blob. It has 1 to 512 bytes and consists of ASCII letters, digits and `-_.=/`. The
/// segments between slashes must not be empty, `.` or `..`.
///
/// ```
/// use nexus_kernel::ObjectKey;
/// assert!(ObjectKey::new("blobs/ab/abcdef").is_ok());
/// assert!(ObjectKey::new("../etc/passwd").is_err());
/// ```
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectKey(Box<str>);

impl ObjectKey {
    /// The maximum length of an object key in bytes.
    pub const BYTES_MAX: usize = 512;

    /// Validates a name and creates an object key from it.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` if the name breaks the rules of [`ObjectKey`].
    pub fn new(name: impl Into<Box<str>>) -> Result<Self> {
        let name = name.into();
        let legal = |b: u8| b.is_ascii_alphanumeric() || b"-_.=/".contains(&b);
        let whole = !name.is_empty() && name.len() <= Self::BYTES_MAX && name.bytes().all(legal);
        if whole && name.split('/').all(|part| !matches!(part, "" | "." | "..")) {
            return Ok(Self(name));
        }
        Err(Error::invalid(
            "invalid object key; use 1 to 512 ASCII letters, digits or -_.=/ and no \
             empty, . or .. segments",
        )
        .with("key", name.escape_debug()))
    }

    /// Returns the object key as a string.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for ObjectKey {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for ObjectKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The optional features and the limits of an object store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capabilities {
    /// Whether `copy` runs inside the store, without passing the bytes through this process.
    pub server_side_copy: bool,
    /// The maximum size of a blob in bytes.
    pub blob_bytes_max: u64,
    /// Whether blobs outlive the process.
    pub durable: bool,
}

/// What a put does if a blob with the same key exists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PutMode {
    /// Replaces the blob atomically.
    #[default]
    Overwrite,
    /// Keeps the existing blob and returns [`PutOutcome::AlreadyExists`].
    IfAbsent,
}

/// The options of a put.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PutOptions {
    /// What to do if a blob with the same key exists.
    pub mode: PutMode,
    /// Whether the blob must be durable before the put returns.
    pub durability: Durability,
}

/// The result of a put.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PutOutcome {
    /// The blob is stored.
    Stored {
        /// The size of the blob in bytes.
        size: u64,
    },
    /// The blob already existed and the mode was [`PutMode::IfAbsent`]. The existing blob has the
    /// requested durability.
    AlreadyExists,
}

/// The metadata of a blob.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectMeta {
    /// The object key.
    pub key: ObjectKey,
    /// The size in bytes.
    pub size: u64,
    /// The time at which the blob was stored, by the store's clock.
    pub modified: Timestamp,
}

impl ObjectMeta {
    /// Returns `range` truncated at the end of the blob, or the blob's full range if `range` is
    /// `None`.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` if the range starts after the end of the blob or after its own end.
    pub fn select(&self, range: Option<Range<u64>>) -> Result<Range<u64>> {
        let range = range.unwrap_or(0..self.size);
        if range.start > self.size || range.start > range.end {
            return Err(Error::invalid(
                "invalid range; it must start inside the blob and must not end before it \
                 starts",
            )
            .with("key", &self.key)
            .with("range", format_args!("{}..{}", range.start, range.end))
            .with("size", self.size));
        }
        Ok(range.start..range.end.min(self.size))
    }
}

/// An open blob.
pub struct Blob {
    /// The metadata of the whole blob.
    pub meta: ObjectMeta,
    /// The byte range that `body` contains.
    pub range: Range<u64>,
    /// The bytes.
    pub body: ByteStream,
}

/// One page of a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectPage {
    /// The blobs, in key order.
    pub objects: Vec<ObjectMeta>,
    /// Whether more blobs follow this page.
    pub more: bool,
}
