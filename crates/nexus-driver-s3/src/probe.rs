//! What is tried before a store is used: a bucket that is written to later should fail now.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, stream};
use nexus_kernel::{Error, Kind, Result};
use nexus_store_api::Condition;

use crate::bucket::Bucket;
use crate::multipart::Upload;
use crate::parts::Parts;
use crate::properties::Properties;
use crate::upload::Written;

/// An etag that no object has.
const NO_ETAG: &str = "\"nexus-probe\"";
const CONTENT: Bytes = Bytes::from_static(b"Nexus tries whether it can write here.");

/// What has to be checked for the other writers of a store to be safe.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Needs {
    /// Blobs are created, and replaced by nobody who has read them.
    Absent,
    /// Objects are also edited.
    AbsentAndEtag,
}

/// How an object is uploaded. Servers check conditions separately for each.
#[derive(Clone, Copy)]
enum Way {
    AtOnce,
    InParts,
}

const WAYS: [Way; 2] = [Way::AtOnce, Way::InParts];

impl Bucket {
    /// Stores a small object and removes it again. Returns the bucket, adapted to what the server accepts.
    ///
    /// # Errors
    ///
    /// Also when the store should check conditions of puts, and does not check them correctly.
    pub(crate) async fn probe(self: &Arc<Self>, needs: Needs) -> Result<Self> {
        // No blob has a `~` in its key, so no list of blobs shows it.
        let name = self.name(&format!(".nexus~probe-{}", self.mark()))?;
        self.put_at_once(&name, CONTENT, &Condition::None, Arc::default())
            .await?;
        let adapted = Box::pin(self.adapted(&name, needs)).await;
        let removed = self.delete(&name, None).await;
        let adapted = adapted?;
        match removed {
            Err(trouble) if !trouble.is_missing() => Err(self.failed(trouble)),
            _ => Ok(adapted),
        }
    }

    async fn adapted(self: &Arc<Self>, name: &str, needs: Needs) -> Result<Self> {
        let mut bucket = self.clone();
        let is_edited = needs == Needs::AbsentAndEtag;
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

    /// A condition that does not hold must stop a put.
    async fn check_refused(self: &Arc<Self>, name: &str, condition: &Condition) -> Result<()> {
        for way in WAYS {
            let written = self.put_by(way, name, condition).await;
            if written
                .map_err(|error| self.unimplemented(error))?
                .is_some()
            {
                return Err(self.without_conditions(
                    "ignores the conditions of puts, so that two writers could overwrite each other",
                ));
            }
        }
        Ok(())
    }

    /// `If-None-Match` must let a put create an object.
    async fn check_created(self: &Arc<Self>, name: &str) -> Result<()> {
        for way in WAYS {
            let removed = self.delete(name, None).await;
            removed.map_err(|trouble| self.failed(trouble))?;
            if self.put_by(way, name, &Condition::Absent).await?.is_none() {
                return Err(self.without_conditions("refuses `If-None-Match` for a new object"));
            }
        }
        Ok(())
    }

    /// Finds the form of `If-Match` that lets a put replace an object. Ceph and DigitalOcean Spaces refuse the
    /// quotes that HTTP prescribes.
    async fn with_accepted_etags(self: &Arc<Self>, name: &str) -> Result<Arc<Self>> {
        let mut error = self.without_conditions("refuses `If-Match` even when the etag is right");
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
        for way in WAYS {
            let current = self.current(name).await?;
            if self.put_by(way, name, &current).await?.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether a delete is refused with a wrong etag, and succeeds with the right one.
    async fn deletes_conditionally(&self, name: &str) -> Result<bool> {
        let stale = self.if_match(&Condition::Etag(NO_ETAG.into()));
        let answer = self.delete(name, stale).await;
        if !answer.is_err_and(|trouble| trouble.is_refusal()) {
            return Ok(false);
        }
        let current = self.if_match(&self.current(name).await?);
        Ok(self.delete(name, current).await.is_ok())
    }

    /// The condition that the object is as it is now.
    async fn current(&self, name: &str) -> Result<Condition> {
        let seen = self.look(name).await?.ok_or_else(|| {
            self.named(Error::unavailable(
                "the store does not show an object that was just stored; use one with read-after-write consistency",
            ))
        })?;
        Ok(Condition::Etag(seen.object.etag))
    }

    async fn put_by(
        self: &Arc<Self>,
        way: Way,
        name: &str,
        condition: &Condition,
    ) -> Result<Option<Written>> {
        if let Way::AtOnce = way {
            let put = self.put_at_once(name, CONTENT, condition, Arc::default());
            return put.await;
        }
        let upload = Upload::begin(self, name, &Properties::default()).await?;
        let body = stream::iter([Ok(CONTENT)]);
        let mut parts = Parts::new(body.boxed(), self.config.part_bytes);
        let first = parts.next().await?;
        let sent = upload.send(first, parts).await?;
        upload.complete(sent, condition).await
    }

    /// The put worked without a condition, so the condition is what the server rejects. Backblaze B2 does.
    fn unimplemented(&self, error: Error) -> Error {
        if !is_about_the_request(&error) {
            return error;
        }
        self.without_conditions("does not implement conditional puts")
            .because(error)
    }

    fn without_conditions(&self, fault: &str) -> Error {
        self.named(Error::unsupported(format!(
            "the store {fault}; if this is the only writer, set `conditional_puts = false` \
             (`?conditional_puts=false` in the store's URL): then Nexus looks before it writes"
        )))
    }
}

/// Whether the server rejects the request itself, as opposed to the credentials or being unavailable.
fn is_about_the_request(error: &Error) -> bool {
    matches!(error.kind(), Kind::Unsupported | Kind::InvalidArgument)
}
