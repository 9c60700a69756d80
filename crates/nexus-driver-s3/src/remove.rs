//! Conditional and unconditional deletion of S3 objects.

use std::sync::Arc;

use futures::FutureExt;
use nexus_kernel::Result;
use nexus_store_api::{Changed, Condition};

use crate::bucket::Bucket;
use crate::calls::RequestError;
use crate::upload::holds;

impl Bucket {
    pub(crate) async fn remove(
        self: &Arc<Self>,
        key: &str,
        condition: &Condition,
    ) -> Result<Changed<bool>> {
        let (name, condition) = (self.name(key)?, condition.clone());
        let key = name.clone();
        let bucket = Arc::clone(self);
        let remove = async move { bucket.remove_locked(&key, &condition).await };
        self.turns.run(&name, remove.boxed()).await
    }

    async fn remove_locked(&self, name: &str, condition: &Condition) -> Result<Changed<bool>> {
        // Look the object up first, because the response to a delete does not show whether it
        // existed.
        let seen = self.head_object(name).await?;
        if !holds(condition, seen.as_ref()) {
            return Ok(Changed::Refused(seen.map(|seen| seen.object)));
        }
        if seen.is_none() {
            return Ok(Changed::Made(false));
        }
        let checked = self.if_match(condition).filter(|_| self.checks_deletes);
        match self.delete(name, checked).await {
            Ok(()) => Ok(Changed::Made(true)),
            Err(failure) if failure.is_missing() => Ok(Changed::Made(failure.maybe_done)),
            Err(failure) if failure.is_precondition_failed() => {
                let instead = self.head_object(name).await?;
                if instead.is_some() && holds(condition, instead.as_ref()) {
                    return Err(self.refused_unchanged(name, failure));
                }
                Ok(Changed::Refused(instead.map(|seen| seen.object)))
            }
            Err(failure) => Err(self.write_failed(failure)),
        }
    }

    pub(crate) async fn delete(
        &self,
        name: &str,
        etag: Option<String>,
    ) -> Result<(), RequestError> {
        let request = self.s3.delete_object().bucket(&self.config.bucket);
        let request = request.key(name).set_if_match(etag);
        self.calls.ask(|| request.clone().send()).await.map(drop)
    }
}
