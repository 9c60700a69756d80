//! Runs async code that computes much between its waits, such as a walk over a large tree. Each poll
//! is a job in the queue, so the code holds no slot while it waits.

use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryStreamExt};
use nexus_kernel::{Error, Result};
use tokio::sync::Notify;

use super::compute;
use crate::Tenant;

/// The number of items that a stream may produce in one turn.
const ITEMS_PER_TURN: usize = 256;

#[derive(Default)]
struct Woken(Notify);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}

/// Runs `work` as heavy work of the current tenant. It does not see the caller's other task-local values.
pub fn offload<T: Send + 'static>(
    work: BoxFuture<'static, Result<T>>,
) -> BoxFuture<'static, Result<T>> {
    Box::pin(async move {
        let (mut work, woken) = (
            Tenant::current().scope(work).boxed(),
            Arc::<Woken>::default(),
        );
        loop {
            let waker = Waker::from(Arc::clone(&woken));
            let polled = compute(move || (work.poll_unpin(&mut Context::from_waker(&waker)), work));
            match polled.await.map_err(Error::outcome_unknown)? {
                (Poll::Ready(output), _) => return output,
                (Poll::Pending, rest) => work = rest,
            }
            woken.0.notified().await;
        }
    })
}

/// Produces the items of a stream as heavy work of the tenant that is current now.
#[must_use]
pub fn offload_stream<T: Send + 'static>(
    items: BoxStream<'static, Result<T>>,
) -> BoxStream<'static, Result<T>> {
    let tenant = Tenant::current();
    let turns = stream::try_unfold(items.ready_chunks(ITEMS_PER_TURN), move |mut chunks| {
        let next = async move {
            Ok(chunks
                .next()
                .await
                .map(|chunk| (stream::iter(chunk), chunks)))
        };
        tenant.scope(offload(next.boxed()))
    });
    turns.try_flatten().boxed()
}
