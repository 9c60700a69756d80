//! What the drivers of buckets have in common: keys lie below a prefix, and blobs are objects.

use nexus_kernel::{Blob, Error, ObjectKey, ObjectMeta, ObjectPage, PutMode, PutOutcome, Result};

use crate::{Changed, Condition, ExternalBlob, ExternalObject, KEY_BYTES_MAX, Listing};

/// Checks that the key of any blob has room behind a prefix.
///
/// # Errors
///
/// `InvalidArgument` if not.
pub fn check_blob_prefix(prefix: &str) -> Result<()> {
    if prefix.len() + ObjectKey::BYTES_MAX <= KEY_BYTES_MAX {
        return Ok(());
    }
    Err(Error::invalid(
        "the prefix has more than 511 bytes; choose a shorter one",
    ))
}

/// What the names of objects below a configured folder begin with: nothing, or the folder with its `/`.
#[doc(hidden)]
#[must_use]
pub fn folder_prefix(folder: &str) -> String {
    match folder.trim_matches('/') {
        "" => String::new(),
        folder => format!("{folder}/"),
    }
}

/// Whether the host of a URL is this machine.
#[doc(hidden)]
#[must_use]
pub fn is_loopback(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<std::net::IpAddr>();
    host == "localhost" || address.is_ok_and(|address| address.is_loopback())
}

/// Up to `limit` blobs after a key, of a store whose lists begin with that key, or before it. `page` is told
/// where to go on, and how many names are of use.
///
/// # Errors
///
/// Those of `page`.
pub async fn list_blobs<F: Future<Output = Result<Listing>>>(
    after: Option<&ObjectKey>,
    limit: usize,
    page: impl Fn(Option<String>, usize) -> F,
) -> Result<ObjectPage> {
    let mut objects = Vec::new();
    let mut next = None;
    loop {
        // One more tells whether there are more, and `after` is on the first page.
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
    /// A page of what is below a prefix, with which the names of `folders` still begin.
    #[must_use]
    pub fn below(
        prefix: &str,
        objects: impl Iterator<Item = ExternalObject>,
        folders: Vec<String>,
        next: Option<String>,
    ) -> Self {
        let below = |name: String| name.strip_prefix(prefix).unwrap_or(&name).to_owned();
        Self {
            // Some tools mark the folder of the prefix by an object of its name, which has no key here.
            objects: objects.filter(|object| !object.key.is_empty()).collect(),
            folders: folders.into_iter().map(below).collect(),
            next,
        }
    }
}

impl ExternalObject {
    /// As the blob with this key.
    #[must_use]
    pub fn meta(&self, key: ObjectKey) -> ObjectMeta {
        ObjectMeta {
            key,
            size: self.size,
            modified: self.modified,
        }
    }

    /// None if no blob can have its key: somebody else put it there.
    #[must_use]
    pub fn as_blob(&self) -> Option<ObjectMeta> {
        Some(self.meta(ObjectKey::new(self.key.as_str()).ok()?))
    }
}

impl ExternalBlob {
    /// As the blob with this key.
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
    /// Whether it holds where the object has this etag, or where there is none.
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
    /// Of what a change made, or else what stood against it, in the terms of a driver.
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
