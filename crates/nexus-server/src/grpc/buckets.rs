//! The gRPC method `Buckets.Forward`, which serves the S3 requests that arrive through a mount, or
//! that another member or site forwards.

use futures::{StreamExt, TryStreamExt};
use nexus_dispatch::requests::serve_bucket_frames;
use nexus_kernel::{Error, Result};
use nexus_proto::v1::BucketFrame;
use tonic::{Request, Streaming};

use super::content::interrupted;
use super::{Answers, status};
use crate::shared::{FromMember, Shared};

/// This is enough for the longest keys in a batch, and for the most parts of an upload.
pub(super) const FRAME_BYTES_MAX: usize = 4 << 20;

pub(super) async fn send(
    shared: Shared,
    request: Request<Streaming<BucketFrame>>,
) -> Result<Answers<BucketFrame>> {
    let zone = shared.client_of(request.extensions(), None)?;
    // The S3 gateway of the forwarding node has made its checks. No client can set this extension.
    let is_forwarded = request.extensions().get::<FromMember>().is_some();
    if !is_forwarded && zone.context().principal.guest().is_none() {
        return Err(Error::denied(
            "this method serves only mounts; use the S3 protocol",
        ));
    }
    let frames = request
        .into_inner()
        .map_ok(|frame| frame.data)
        .map_err(interrupted);
    let answer = serve_bucket_frames(zone, Box::pin(frames)).await?;
    Ok(answer
        .map_ok(|data| BucketFrame { data })
        .map_err(status)
        .boxed())
}
