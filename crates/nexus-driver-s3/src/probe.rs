//! The checks of an S3 server when a store is opened, so that an unsuitable bucket fails
//! immediately instead of at a later write.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, stream};
use nexus_kernel::{Error, Kind, Result};
use nexus_store_api::{Condition, Parts};

use crate::bucket::Bucket;
use crate::multipart::Upload;
use crate::properties::Properties;
use crate::upload::Written;

/// An etag that no object has.
const NO_ETAG: &str = "\"nexus-probe\"";
const CONTENT: Bytes = Bytes::from_static(b"Nexus tries whether it can write here.");

/// The conditions that the server must enforce for concurrent writers to be safe.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequiredConditions {
    /// Only `If-None-Match`, because blobs are never read and then replaced.
    Absent,
    /// Also `If-Match`, because objects are edited.
    AbsentAndEtag,
}

/// The method of an upload. Servers implement conditions separately for each method.
#[derive(Clone, Copy)]
enum UploadMethod {
    AtOnce,
    InParts,
}

const UPLOAD_METHODS: [UploadMethod; 2] = [UploadMethod::AtOnce, UploadMethod::InParts];

impl Bucket {
    /// Stores and deletes a small object. Returns the bucket, adapted to the features that the
    /// server supports.
    ///
    /// # Errors
    ///
    /// Fails if a request fails, or if conditional puts are enabled and the server does not enforce
    /// them correctly.
    pub(crate) async fn probe(self: &Arc<Self>, needs: RequiredConditions) -> Result<Self> {
        // Blob keys never contain `~`, so the probe never appears in a listing of blobs.
        let name = self.name(&format!(".nexus~probe-{}", self.mark()))?;
        self.put_at_once(&name, CONTENT, &Condition::None, Arc::default())
            .await?;
        let adapted = Box::pin(self.adapted(&name, needs)).await;
        let removed = self.delete(&name, None).await;
        let adapted = adapted?;
        match removed {
            Err(failure) if !failure.is_missing() => Err(self.failed(failure)),
            _ => Ok(adapted),
        }
    }

    async fn adapted(self: &Arc<Self>, name: &str, needs: RequiredConditions) -> Result<Self> {
        let mut bucket = self.clone();
        let is_edited = needs == RequiredConditions::AbsentAndEtag;
        if self.config.conditional_puts {
            self.check_refused(name, &Condition::Absent).await?;
            self.check_created(name).await?;
            if is_edited {
                bucket = self.with_accepted_etags(name).await?;
                let stale = Condition::Etag(NO_ETAG.into());
                bucket.check_refused(name, &stale).await?;
            }
        }
        Ok(Self {
            checks_deletes: is_edited && bucket.deletes_conditionally(name).await?,
            ..Arc::unwrap_or_clone(bucket)
        })
    }

    /// Checks that a put is rejected if its condition does not hold.
    async fn check_refused(self: &Arc<Self>, name: &str, condition: &Condition) -> Result<()> {
        for way in UPLOAD_METHODS {
            let written = self.put_by(way, name, condition).await;
            if written
                .map_err(|error| self.unimplemented(error))?
                .is_some()
            {
                return Err(self.without_conditions(
                    "ignores the conditions on puts, so two writers could overwrite each \
                     other's changes",
                ));
            }
        }
        Ok(())
    }

    /// Checks that a put with `If-None-Match` can create an object.
    async fn check_created(self: &Arc<Self>, name: &str) -> Result<()> {
        for way in UPLOAD_METHODS {
            let removed = self.delete(name, None).await;
            removed.map_err(|failure| self.failed(failure))?;
            if self.put_by(way, name, &Condition::Absent).await?.is_none() {
                return Err(self.without_conditions("rejects `If-None-Match` for a new object"));
            }
        }
        Ok(())
    }

    /// Finds the form of `If-Match` with which a put can replace an object. Ceph and DigitalOcean
    /// Spaces reject the quotes that HTTP requires.
    async fn with_accepted_etags(self: &Arc<Self>, name: &str) -> Result<Arc<Self>> {
        let mut error = self.without_conditions("rejects `If-Match` even when the etag is correct");
        for bare_etags in [false, true] {
            let bucket = Arc::new(Self {
                bare_etags,
                ..Self::clone(self)
            });
            match bucket.replaces(name).await {
                Ok(true) => return Ok(bucket),
                Ok(false) => {}
                Err(refused) if is_about_the_request(&refused) => error = error.because(refused),
                Err(other) => return Err(other),
            }
        }
        Err(error)
    }

    async fn replaces(self: &Arc<Self>, name: &str) -> Result<bool> {
        for way in UPLOAD_METHODS {
            let current = self.current(name).await?;
            if self.put_by(way, name, &current).await?.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns whether a delete fails with a wrong etag and succeeds with the correct one.
    async fn deletes_conditionally(&self, name: &str) -> Result<bool> {
        let stale = self.if_match(&Condition::Etag(NO_ETAG.into()));
        let answer = self.delete(name, stale).await;
        if !answer.is_err_and(|failure| failure.is_precondition_failed()) {
            return Ok(false);
        }
        let current = self.if_match(&self.current(name).await?);
        Ok(self.delete(name, current).await.is_ok())
    }

    /// Returns the condition that matches the object's current etag.
    async fn current(&self, name: &str) -> Result<Condition> {
        let seen = self.head_object(name).await?.ok_or_else(|| {
            self.named(Error::unavailable(
                "the S3 server does not return an object that was just stored; use a \
                 server with read-after-write consistency",
            ))
        })?;
        Ok(Condition::Etag(seen.object.etag))
    }

    async fn put_by(
        self: &Arc<Self>,
        way: UploadMethod,
        name: &str,
        condition: &Condition,
    ) -> Result<Option<Written>> {
        if let UploadMethod::AtOnce = way {
            let put = self.put_at_once(name, CONTENT, condition, Arc::default());
            return put.await;
        }
        let upload = Upload::begin(self, name, &Properties::default()).await?;
        let body = stream::iter([Ok(CONTENT)]);
        let mut parts = Parts::new(body.boxed(), self.config.part_bytes);
        let first = parts.take().await?;
        let sent = upload.send(first, parts).await?;
        upload.complete(sent, condition).await
    }

    /// Reports a rejected put as lack of support for conditions, because the same put succeeded
    /// without one. Backblaze B2 behaves this way.
    fn unimplemented(&self, error: Error) -> Error {
        if !is_about_the_request(&error) {
            return error;
        }
        self.without_conditions("does not implement conditional puts")
            .because(error)
    }

    fn without_conditions(&self, fault: &str) -> Error {
        self.named(Error::unsupported(format!(
            "the S3 server {fault}; if Nexus is the only writer, set `conditional_puts = \
             false` (`?conditional_puts=false` in the store's URL), and Nexus will check \
             each condition itself before it writes"
        )))
    }
}

/// Returns whether the server rejected the request itself, as opposed to rejecting the credentials
/// or being unavailable.
fn is_about_the_request(error: &Error) -> bool {
    matches!(error.kind(), Kind::Unsupported | Kind::InvalidArgument)
}
