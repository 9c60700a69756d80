//! An in-memory implementation of [`ExternalStore`].

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::{Bytes, BytesMut};
use futures::TryStreamExt;
use nexus_kernel::{ByteStream, Error, Result, Timestamp};
use nexus_service_api::Clock;
use nexus_store_api::{
    Changed, Condition, ExternalBlob, ExternalCapabilities, ExternalObject, ExternalStore,
    ListRequest, Listing, check_key,
};
use parking_lot::RwLock;

use crate::object_store::pieces;

/// The maximum number of names in a page, as on S3.
const PAGE_NAMES_MAX: usize = 1000;

/// An in-memory bucket. It accepts every valid key, and checks every condition atomically with the
/// change.
pub struct MemoryExternalStore {
    clock: Arc<dyn Clock>,
    bucket: RwLock<Bucket>,
}

#[derive(Default)]
struct Bucket {
    objects: BTreeMap<String, Stored>,
    changes: u64,
}

#[derive(Clone)]
struct Stored {
    bytes: Bytes,
    modified: Timestamp,
    change: u64,
}

impl MemoryExternalStore {
    /// Creates an empty bucket. `clock` supplies the modification times of objects.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            bucket: RwLock::default(),
        }
    }

    fn find(&self, key: &str) -> Result<Stored> {
        check_key(key)?;
        let found = self.bucket.read().objects.get(key).cloned();
        found.ok_or_else(|| {
            Error::not_found("no such object; list the folder to see its contents")
                .with("key", key.escape_debug())
        })
    }

    fn insert(&self, key: &str, bytes: Bytes, condition: &Condition) -> Changed<ExternalObject> {
        let modified = self.clock.now();
        let mut bucket = self.bucket.write();
        if let Some(refused) = bucket.refuses(key, condition) {
            return Changed::Refused(refused);
        }
        bucket.changes += 1;
        let change = bucket.changes;
        let stored = Stored {
            bytes,
            modified,
            change,
        };
        let object = stored.object(key);
        bucket.objects.insert(key.to_owned(), stored);
        Changed::Made(object)
    }
}

#[async_trait]
impl ExternalStore for MemoryExternalStore {
    fn address(&self) -> &str {
        "memory:"
    }

    fn capabilities(&self) -> ExternalCapabilities {
        ExternalCapabilities {
            conditional_put: true,
            conditional_delete: true,
            server_side_copy: true,
            object_bytes_max: isize::MAX as u64,
        }
    }

    async fn list(&self, ask: &ListRequest) -> Result<Listing> {
        let most = match ask.limit {
            0 => PAGE_NAMES_MAX,
            limit => limit.min(PAGE_NAMES_MAX),
        };
        let objects = &self.bucket.read().objects;
        let mut listing = Listing::default();
        // The smallest key that can come next.
        let mut next = ask.page.clone().unwrap_or_else(|| ask.prefix.clone());
        while let Some((key, stored)) = objects.range(next.clone()..).next()
            && let Some(rest) = key.strip_prefix(&ask.prefix)
        {
            if listing.objects.len() + listing.folders.len() == most {
                listing.next = Some(next);
                break;
            }
            match rest.find('/').filter(|_| !ask.recursive) {
                Some(slash) => {
                    let folder = &key[..=ask.prefix.len() + slash];
                    listing.folders.push(folder.to_owned());
                    // `0` follows `/` in ASCII, so this sorts after every key in the folder.
                    next = format!("{}0", &folder[..folder.len() - 1]);
                }
                None => {
                    listing.objects.push(stored.object(key));
                    next = format!("{key}\0");
                }
            }
        }
        Ok(listing)
    }

    async fn head(&self, key: &str) -> Result<Option<ExternalObject>> {
        check_key(key)?;
        Ok(self.bucket.read().object(key))
    }

    async fn get(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        etag: Option<&str>,
    ) -> Result<ExternalBlob> {
        let stored = self.find(key)?;
        let object = stored.object(key);
        if etag.is_some_and(|etag| etag != object.etag) {
            return Err(Error::conflict(
                "the object has changed since its etag was read; read it again",
            )
            .with("key", key.escape_debug()));
        }
        let range = object.select(range)?;
        let index = |at: u64| usize::try_from(at).expect("the range is within an object in memory");
        let bytes = stored.bytes.slice(index(range.start)..index(range.end));
        Ok(ExternalBlob {
            object,
            range,
            body: pieces(bytes),
        })
    }

    async fn put(
        &self,
        key: &str,
        body: ByteStream,
        condition: &Condition,
    ) -> Result<Changed<ExternalObject>> {
        check_key(key)?;
        let bytes: BytesMut = body.try_collect().await?;
        Ok(self.insert(key, bytes.freeze(), condition))
    }

    async fn delete(&self, key: &str, condition: &Condition) -> Result<Changed<bool>> {
        check_key(key)?;
        let mut bucket = self.bucket.write();
        Ok(match bucket.refuses(key, condition) {
            Some(refused) => Changed::Refused(refused),
            None => Changed::Made(bucket.objects.remove(key).is_some()),
        })
    }

    async fn copy(
        &self,
        from: &str,
        to: &str,
        condition: &Condition,
    ) -> Result<Changed<ExternalObject>> {
        check_key(to)?;
        Ok(self.insert(to, self.find(from)?.bytes, condition))
    }
}

impl Bucket {
    fn object(&self, key: &str) -> Option<ExternalObject> {
        self.objects.get(key).map(|stored| stored.object(key))
    }

    /// Returns `None` if `condition` holds, and otherwise the current object, if there is one.
    fn refuses(&self, key: &str, condition: &Condition) -> Option<Option<ExternalObject>> {
        let there = self.object(key);
        let holds = condition.holds(there.as_ref().map(|there| &*there.etag));
        (!holds).then_some(there)
    }
}

impl Stored {
    fn object(&self, key: &str) -> ExternalObject {
        ExternalObject {
            key: key.to_owned(),
            size: self.bytes.len() as u64,
            modified: self.modified,
            etag: format!("{:x}", self.change),
        }
    }
}

#[cfg(test)]
mod tests {
    use nexus_service_api::SystemClock;

    use super::*;

    nexus_testkit::external_store_contract!((
        Arc::new(MemoryExternalStore::new(Arc::new(SystemClock))),
        ()
    ));
}
