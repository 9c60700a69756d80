//! Stores that keep their own layout, and that other programs change, too.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{ByteStream, Error, Kind, Result, Timestamp};

/// Most bytes in the key of an object, as on S3 and GCS.
pub const KEY_BYTES_MAX: usize = 1024;

/// Checks the length of a key, the same way in every driver.
///
/// # Errors
///
/// `InvalidArgument` when it is empty or longer than [`KEY_BYTES_MAX`].
pub fn check_key(key: &str) -> Result<()> {
    if (1..=KEY_BYTES_MAX).contains(&key.len()) {
        return Ok(());
    }
    Err(
        Error::invalid("the key of an object has 1 to 1,024 bytes; choose another name")
            .with("bytes", key.len()),
    )
}

/// A bucket or a folder, or the part of one below a prefix, as its owners see it.
///
/// # Contract
///
/// * Keys are UTF-8 text of 1 to [`KEY_BYTES_MAX`] bytes that the store takes literally: `a//b`, `..`
///   and control characters name objects like any other, and never reach outside the prefix. `/` parts
///   folders. A folder on disk has only the names that its filesystem can hold, and its empty directories
///   are folders, too, which a bucket does not have.
/// * Others may change anything at any time. An etag stands for one content of one object: it is
///   another after each change, and text without a meaning of its own.
/// * An object becomes visible whole or not at all; a failed, cut short or cancelled put leaves what
///   was there before.
/// * A change is durable when it returns.
/// * [`Condition`]s are checked by the store at the moment of the change where
///   [`ExternalCapabilities`] says so, else just before.
///
/// # Errors
///
/// An object that is not there, or went between two calls, is `NotFound`; a key that the store cannot
/// hold and a range that begins beyond the end `InvalidArgument`; a refused credential
/// `PermissionDenied`; a missing bucket `NotFound` with what to do; trouble on the way `Unavailable`,
/// marked as unknown when a change may have been made. Each names the store, and none a credential.
#[async_trait]
pub trait ExternalStore: Send + Sync + 'static {
    /// Where it is, for people: `s3://bucket/prefix`. Holds no credential.
    fn address(&self) -> &str;

    /// What this store can do.
    fn capabilities(&self) -> ExternalCapabilities;

    /// One page of a folder, or of all that is below it.
    async fn list(&self, ask: &ListRequest) -> Result<Listing>;

    /// What is known of an object without opening it; none if there is none.
    async fn head(&self, key: &str) -> Result<Option<ExternalObject>>;

    /// Opens an object, whole or a range of it, which is cut at its end. With an `etag` it is
    /// `Conflict` if the object has another by now.
    async fn get(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        etag: Option<&str>,
    ) -> Result<ExternalBlob>;

    /// Stores an object. A `body` that yields an error aborts the put and returns that error.
    async fn put(
        &self,
        key: &str,
        body: ByteStream,
        condition: &Condition,
    ) -> Result<Changed<ExternalObject>>;

    /// Removes an object; says whether there was one.
    async fn delete(&self, key: &str, condition: &Condition) -> Result<Changed<bool>>;

    /// Copies an object inside the store.
    async fn copy(
        &self,
        from: &str,
        to: &str,
        condition: &Condition,
    ) -> Result<Changed<ExternalObject>>;

    /// As [`put`](Self::put), of a file that comes from the key `like`. If that object is still there, the new one
    /// gets what the store keeps beside its bytes: type, metadata, encryption.
    async fn put_like(
        &self,
        key: &str,
        body: ByteStream,
        condition: &Condition,
        like: &str,
    ) -> Result<Changed<ExternalObject>> {
        let _ = like;
        self.put(key, body, condition).await
    }

    /// Whether there is a folder with this key, which has no slash at its end.
    async fn has_folder(&self, key: &str) -> Result<bool> {
        Ok(first_in_folder(self, key).await?.is_some())
    }

    /// Whether a folder can be there with nothing in it, as on a disk.
    fn has_empty_folders(&self) -> bool {
        false
    }

    /// Makes a folder with nothing in it. In a bucket that is nothing: a folder is there as long as
    /// something is in it.
    async fn make_folder(&self, _key: &str) -> Result<()> {
        Ok(())
    }

    /// Makes a folder that others see although it stays empty: in a bucket, the marker object `key/`.
    async fn mark_folder(&self, key: &str) -> Result<()> {
        if self.has_empty_folders() {
            return self.make_folder(key).await;
        }
        let (marker, empty) = (format!("{key}/"), Box::pin(futures::stream::empty()));
        self.put(&marker, empty, &Condition::Absent).await.map(drop)
    }

    /// Removes a folder with nothing in it. In a bucket that removes its markers: the objects `key/` and `key`,
    /// if they are empty.
    async fn remove_folder(&self, key: &str) -> Result<()> {
        // `InvalidArgument`: the store holds no object of such a name.
        let removed = async {
            let (marker, first) = (format!("{key}/"), first_in_folder(self, key).await?);
            match first.is_some_and(|first| first.key == marker && first.size > 0) {
                true => Ok(()),
                false => self.delete(&marker, &Condition::None).await.map(drop),
            }
        };
        match removed.await {
            Err(error) if error.kind() != Kind::InvalidArgument => return Err(error),
            _ => {}
        }
        match self.head(key).await {
            Ok(Some(marker)) if marker.size == 0 => {
                let unchanged = Condition::Etag(marker.etag);
                self.delete(key, &unchanged).await.map(drop)
            }
            Err(error) if error.kind() != Kind::InvalidArgument => Err(error),
            _ => Ok(()),
        }
    }
}

/// A page may be empty although more follows.
async fn first_in_folder<S: ExternalStore + ?Sized>(
    store: &S,
    key: &str,
) -> Result<Option<ExternalObject>> {
    let mut ask = ListRequest {
        prefix: format!("{key}/"),
        recursive: true,
        limit: 1,
        ..ListRequest::default()
    };
    loop {
        let page = store.list(&ask).await?;
        if !page.objects.is_empty() || page.next.is_none() {
            return Ok(page.objects.into_iter().next());
        }
        ask.page = page.next;
    }
}

/// Opens external stores by their addresses.
#[async_trait]
pub trait OpenExternal: Send + Sync + 'static {
    /// Checks an address without going there.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for an address that leads nowhere or holds a credential, `Unsupported` for a
    /// kind of store that this build does not know, `PermissionDenied` for one that may not be mounted.
    fn check(&self, address: &str) -> Result<()>;

    /// Opens one; to be written to, if `writable`.
    ///
    /// # Errors
    ///
    /// As [`check`](Self::check); those of [`ExternalStore`].
    async fn open(&self, address: &str, writable: bool) -> Result<Arc<dyn ExternalStore>>;
}

/// What a store can do beyond the contract.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExternalCapabilities {
    /// Puts check their condition at the moment of the change.
    pub conditional_put: bool,
    /// So do deletes.
    pub conditional_delete: bool,
    /// `copy` happens inside the store, without the bytes passing through this process.
    pub server_side_copy: bool,
    /// Largest object, in bytes.
    pub object_bytes_max: u64,
}

/// What has to be true of an object for a change to be made.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    /// Nothing.
    #[default]
    None,
    /// There is none.
    Absent,
    /// It has this etag.
    Etag(String),
}

/// What came of a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Changed<T> {
    /// It was made.
    Made(T),
    /// The condition did not hold, so nothing was changed. This is there instead.
    Refused(Option<ExternalObject>),
}

/// What is known of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExternalObject {
    /// Its name below the prefix.
    pub key: String,
    /// Its length in bytes.
    pub size: u64,
    /// When it was last changed, by the store's clock.
    pub modified: Timestamp,
    /// Which content it has.
    pub etag: String,
}

impl ExternalObject {
    /// The bytes that `range` selects of this object: all of them without a range, else the range cut
    /// at the object's end.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` when the range begins beyond the end or runs backwards.
    pub fn select(&self, range: Option<Range<u64>>) -> Result<Range<u64>> {
        let range = range.unwrap_or(0..self.size);
        if range.start > self.size || range.start > range.end {
            return Err(Error::invalid(
                "ask for a range that begins inside the object and runs forward",
            )
            .with("key", self.key.escape_debug())
            .with("range", format_args!("{}..{}", range.start, range.end))
            .with("size", self.size));
        }
        Ok(range.start..range.end.min(self.size))
    }
}

/// An open object.
pub struct ExternalBlob {
    /// Facts of the whole object.
    pub object: ExternalObject,
    /// Which bytes `body` carries.
    pub range: Range<u64>,
    /// The bytes.
    pub body: ByteStream,
}

/// What to list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListRequest {
    /// Only keys that begin with this: empty, or the name of a folder with the `/` at its end.
    pub prefix: String,
    /// Also what is in the folders below, instead of their names.
    pub recursive: bool,
    /// Where to go on: [`Listing::next`] of the page before.
    pub page: Option<String>,
    /// Most names in the answer; 0 is as many as the store gives at once.
    pub limit: usize,
}

/// One page of a list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    /// Objects, in the order of their keys.
    pub objects: Vec<ExternalObject>,
    /// Folders by their whole names below the store's prefix, in order, each with the `/` at its end. An
    /// object may have the same name without it.
    pub folders: Vec<String>,
    /// Where the next page begins; none after the last. A page may be empty and not the last.
    pub next: Option<String>,
}
