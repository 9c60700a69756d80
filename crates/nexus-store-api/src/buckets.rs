//! Helpers that bucket drivers share: key prefixes, listings, and conversions between objects and
//! blobs.

use nexus_kernel::{Blob, Error, ObjectKey, ObjectMeta, ObjectPage, PutMode, PutOutcome, Result};

use crate::{Changed, Condition, ExternalBlob, ExternalObject, KEY_BYTES_MAX, Listing};

/// Checks that a prefix leaves room for the longest possible blob key.
///
/// # Errors
///
/// `InvalidArgument` if the prefix is too long.
pub fn check_blob_prefix(prefix: &str) -> Result<()> {
    if prefix.len() + ObjectKey::BYTES_MAX <= KEY_BYTES_MAX {
        return Ok(());
    }
    Err(Error::invalid(
        "the prefix is longer than 511 bytes; choose a shorter one",
    ))
}

/// Returns the object key prefix for a configured folder: the folder followed by `/`, or an empty
/// string for the top level.
#[doc(hidden)]
#[must_use]
pub fn folder_prefix(folder: &str) -> String {
    match folder.trim_matches('/') {
        "" => String::new(),
        folder => format!("{folder}/"),
    }
}

/// Returns whether the host of a URL is this machine.
#[doc(hidden)]
#[must_use]
pub fn is_loopback(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<std::net::IpAddr>();
    host == "localhost" || address.is_ok_and(|address| address.is_loopback())
}

/// Lists up to `limit` blobs after the object key `after`, for a store whose listings start at or
/// before that key. `page` receives the continuation token and the number of names that are still
/// needed.
///
/// # Errors
///
/// The errors of `page`.
pub async fn list_blobs<F: Future<Output = Result<Listing>>>(
    after: Option<&ObjectKey>,
    limit: usize,
    page: impl Fn(Option<String>, usize) -> F,
) -> Result<ObjectPage> {
    let mut objects = Vec::new();
    let mut next = None;
    loop {
        // Request two extra names: one to detect a further page, and one because the first page
        // includes `after`.
        let listing = page(next, (limit - objects.len()).saturating_add(2)).await?;
        let blobs = listing.objects.iter().filter_map(ExternalObject::as_blob);
        objects.extend(blobs.filter(|blob| Some(&blob.key) > after));
        next = listing.next;
        let more = objects.len() > limit;
        if more || next.is_none() {
            objects.truncate(limit);
            return Ok(ObjectPage { objects, more });
        }
    }
}

impl Listing {
    /// Creates a page of the entries below `prefix`, and strips the prefix from the names in
    /// `folders`.
    #[must_use]
    pub fn below(
        prefix: &str,
        objects: impl Iterator<Item = ExternalObject>,
        folders: Vec<String>,
        next: Option<String>,
    ) -> Self {
        let below = |name: String| name.strip_prefix(prefix).unwrap_or(&name).to_owned();
        Self {
            // Some tools mark a folder with an object of the same name, whose key is empty without
            // the prefix.
            objects: objects.filter(|object| !object.key.is_empty()).collect(),
            folders: folders.into_iter().map(below).collect(),
            next,
        }
    }
}

impl ExternalObject {
    /// Returns the object's metadata as that of the blob with this key.
    #[must_use]
    pub fn meta(&self, key: ObjectKey) -> ObjectMeta {
        ObjectMeta {
            key,
            size: self.size,
            modified: self.modified,
        }
    }

    /// Returns the object's metadata as that of a blob. Returns `None` if the key is not a valid
    /// blob key, which means that another program stored the object.
    #[must_use]
    pub fn as_blob(&self) -> Option<ObjectMeta> {
        Some(self.meta(ObjectKey::new(self.key.as_str()).ok()?))
    }
}

impl ExternalBlob {
    /// Converts the open object into the blob with this key.
    #[doc(hidden)]
    #[must_use]
    pub fn into_blob(self, key: &ObjectKey) -> Blob {
        Blob {
            meta: self.object.meta(key.clone()),
            range: self.range,
            body: self.body,
        }
    }
}

impl Condition {
    /// Returns whether the condition holds for an object with this etag. `None` means that the
    /// object does not exist.
    #[doc(hidden)]
    #[must_use]
    pub fn holds(&self, etag: Option<&str>) -> bool {
        match self {
            Self::None => true,
            Self::Absent => etag.is_none(),
            Self::Etag(expected) => etag == Some(expected.as_str()),
        }
    }
}

impl From<PutMode> for Condition {
    fn from(mode: PutMode) -> Self {
        match mode {
            PutMode::Overwrite => Self::None,
            PutMode::IfAbsent => Self::Absent,
        }
    }
}

impl Changed<ExternalObject> {
    /// Converts a driver's result, which holds either the new object or the existing object that
    /// failed the condition.
    pub fn of<T>(change: Result<T, Option<T>>, object: impl FnOnce(T) -> ExternalObject) -> Self {
        match change {
            Ok(made) => Self::Made(object(made)),
            Err(there) => Self::Refused(there.map(object)),
        }
    }
}

impl From<Changed<ExternalObject>> for PutOutcome {
    fn from(changed: Changed<ExternalObject>) -> Self {
        match changed {
            Changed::Made(object) => Self::Stored { size: object.size },
            Changed::Refused(_) => Self::AlreadyExists,
        }
    }
}
