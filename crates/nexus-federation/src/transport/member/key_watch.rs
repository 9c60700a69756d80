//! Ends a caller's work on another node when its key is revoked, which only this node can see.

use std::sync::Arc;
use std::time::Duration;

use async_stream::try_stream;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, future};
use nexus_api::{DirEntry, GrepMatch, Record};
use nexus_dispatch::requests::{Body, Content, Feed, WriteFile, object_content};
use nexus_dispatch::{AnyAnswer, AnyRequest};
use nexus_kernel::{Error, Result};
use nexus_service_api::{Clock, Context, Principal};
use nexus_types::objects::OpenedObject;

use crate::mounts::feeds;

/// The interval at which the key of a waiting caller is checked.
const CHECK_EVERY: Duration = Duration::from_millis(250);

#[derive(Clone)]
pub(crate) struct KeyWatch {
    who: Arc<Principal>,
    clock: Arc<dyn Clock>,
}

impl KeyWatch {
    pub(crate) fn new(who: &Context, clock: &Arc<dyn Clock>) -> Self {
        Self {
            who: Arc::clone(&who.principal),
            clock: Arc::clone(clock),
        }
    }

    fn check(&self) -> Result<()> {
        self.who.check_in_force(|| self.clock.now())
    }

    async fn until_ended(&self) -> Error {
        loop {
            tokio::time::sleep(CHECK_EVERY).await;
            if let Err(error) = self.check() {
                return error;
            }
        }
    }

    /// Waits for `work` while the key is in force. A change that was made is reported in any case.
    pub(crate) async fn during<T>(
        &self,
        is_change: bool,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        tokio::select! {
            biased;
            done = work => if is_change { done } else { self.check().and(done) },
            error = self.until_ended() => Err(if is_change { error.outcome_unknown() } else { error }),
        }
    }

    /// The end of the stream is checked too, because it commits an upload.
    fn guard<T: Send + 'static>(&self, items: &mut BoxStream<'static, Result<T>>) {
        let (key, mut inner) = (
            self.clone(),
            std::mem::replace(items, stream::empty().boxed()),
        );
        *items = Box::pin(try_stream! {
            while let Some(item) = key.during(false, async { inner.next().await.transpose() }).await? {
                yield item;
            }
        });
    }

    pub(super) fn guard_request(&self, request: &mut AnyRequest) {
        if let Some(write) = request.get_mut::<WriteFile>()
            && let Body::Streamed(pieces) = &mut write.body
        {
            self.guard(pieces);
        } else if let Some((Some(pieces), _)) = object_content(request) {
            self.guard(pieces);
        }
    }

    pub(super) fn guard_answer(self, answer: &mut AnyAnswer) {
        if let Some(content) = answer.get_mut::<Content>() {
            self.guard(&mut content.body);
        } else if let Some(opened) = answer.get_mut::<OpenedObject>() {
            self.guard(&mut opened.body.0);
        } else if let Some(entries) = answer.get_mut() {
            self.guard::<DirEntry>(entries);
        } else if let Some(matches) = answer.get_mut() {
            self.guard::<GrepMatch>(matches);
        } else if let Some(records) = answer.get_mut() {
            self.guard::<Record>(records);
        } else if let Some(feed) = answer.get_mut::<Box<dyn Feed>>() {
            feeds::guard(feed, move || {
                future::ready(self.check().map(|()| true)).boxed()
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use nexus_api::{FeedPosition, WriteOptions};
    use nexus_kernel::{Kind, Outcome};
    use nexus_service_api::SystemClock;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn revoking_a_key_ends_its_uploads_results_feeds_and_waits() {
        let key = KeyWatch::new(&Context::system(), &(Arc::new(SystemClock) as _));
        let mut write = AnyRequest::new(WriteFile {
            path: "/f".to_owned(),
            body: Body::Streamed(stream::iter([Ok(Bytes::from("all"))]).boxed()),
            options: WriteOptions::default(),
        });
        key.guard_request(&mut write);
        let Body::Streamed(mut upload) = write.into_inner::<WriteFile>().body else {
            unreachable!()
        };
        let mut results = AnyAnswer::new(stream::pending::<Result<Record>>().boxed());
        let mut feed = AnyAnswer::new::<Box<dyn Feed>>(Box::new(nexus_dispatch::requests::Silent(
            FeedPosition::default(),
        )));
        key.clone().guard_answer(&mut results);
        key.clone().guard_answer(&mut feed);
        assert_eq!(upload.next().await.unwrap().unwrap(), "all");

        key.who.revocation.revoke();
        let mut results: BoxStream<'static, Result<Record>> = results.into_inner();
        let mut feed: Box<dyn Feed> = feed.into_inner();
        for error in [
            upload.next().await.unwrap().err(),
            results.next().await.unwrap().err(),
            feed.next_within(CHECK_EVERY).await.err(),
        ] {
            assert_eq!(error.unwrap().kind(), Kind::Unauthenticated);
        }
        let waited = key.during(true, future::pending::<Result<()>>()).await;
        assert_eq!(waited.unwrap_err().outcome(), Outcome::Unknown);
    }
}
