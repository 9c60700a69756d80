//! The call with which one node passes a request of its S3 gateway to another.

use futures::channel::oneshot;
use futures::{StreamExt, TryStreamExt, future};
use nexus_api::Retry;
use nexus_kernel::{ByteStream, Result};
use nexus_macros::compile_once;
use nexus_proto::v1::BucketFrame;

use crate::connection::Client;
use crate::error::{from_status, from_status_of_change};
use crate::replay::Replay;

#[compile_once]
impl Client {
    /// Sends the frames of a request, and returns those of the response.
    #[doc(hidden)]
    pub async fn send_to_bucket(&self, frames: ByteStream, retry: Retry) -> Result<ByteStream> {
        let frames = Replay::of(frames);
        let send = |client: Self| client.try_bucket(frames.stream(), retry);
        Box::pin(self.retrying(retry, || frames.pause(), send)).await
    }

    async fn try_bucket(self, frames: ByteStream, retry: Retry) -> Result<ByteStream> {
        let (failed, failure) = oneshot::channel();
        let convert = if retry == Retry::Always {
            from_status
        } else {
            from_status_of_change
        };
        let mut buckets = self.buckets();
        tokio::select! {
            biased;
            Ok(error) = failure => Err(error),
            answer = buckets.forward(until_failure(frames, failed)) => {
                let frames = answer.map_err(convert)?.into_inner();
                Ok(frames.map_ok(|frame| frame.data).map_err(convert).boxed())
            }
        }
    }
}

/// The stream can simply end at an error, because the node commits nothing without the last frame.
fn until_failure(
    frames: ByteStream,
    failed: oneshot::Sender<nexus_kernel::Error>,
) -> impl futures::Stream<Item = BucketFrame> + Send + 'static {
    frames.scan(Some(failed), |failed, frame| {
        let data = frame.map_err(|error| failed.take().map(|it| it.send(error)));
        future::ready(data.ok().map(|data| BucketFrame { data }))
    })
}
