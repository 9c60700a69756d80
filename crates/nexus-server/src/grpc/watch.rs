//! `Files.Watch`, which encodes each commit once for all who are told the same.
//!
//! Generated code encodes a message for each stream that it goes out on. So this call is served
//! beside the others, by a codec whose messages are encoded already.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{Stream, StreamExt, TryStreamExt, stream};
use nexus_fs::{Feed, FeedBatch, FeedPosition, FeedQuery, FeedStart, record_in_parts};
use nexus_kernel::{Error, Result, Revision};
use nexus_proto::Encoded;
use nexus_proto::v1::WatchRequest;
use prost::Message;
use tonic::Request;
use tonic::server::{Grpc, ServerStreamingService};

use super::{Answers, FEW_NAMES_BYTES_MAX, Reply, answer, convert, status};
use crate::shared::Shared;

/// Where it is served.
pub(super) const PATH: &str = "/nexus.v1.Files/Watch";

/// What a client of gRPC takes unless it is told otherwise.
const MESSAGE_BYTES_MAX: usize = 4 << 20;

pub(super) async fn serve(State(shared): State<Shared>, request: http::Request<Body>) -> Response {
    let bytes_max = FEW_NAMES_BYTES_MAX.min(shared.app.limits.message_bytes_max);
    let mut grpc = Grpc::new(Encoded).max_decoding_message_size(bytes_max);
    let response = grpc.server_streaming(Watch(shared), request).await;
    response.map(Body::new)
}

struct Watch(Shared);

impl ServerStreamingService<Bytes> for Watch {
    type Response = Bytes;
    type ResponseStream = Answers<Bytes>;
    type Future = BoxFuture<'static, Reply<Self::ResponseStream>>;

    fn call(&mut self, request: Request<Bytes>) -> Self::Future {
        let shared = self.0.clone();
        let closing = shared.app.closing.clone().cancelled_owned();
        Box::pin(async move {
            let watch = |files: nexus_fs::Session, ask: Bytes| async move {
                let ask = WatchRequest::decode(ask).map_err(|why| {
                    Error::invalid("this is no message of the interface").because(why)
                })?;
                let in_parts = ask.in_parts;
                let feed = files.feed(query(ask)?).await?;
                let told = messages(feed, in_parts).take_until(closing);
                Ok(told.map_err(status).boxed())
            };
            answer(&shared, request, watch).await
        })
    }
}

/// The commits that a feed tells, each as a message.
fn messages(feed: Feed, in_parts: bool) -> impl Stream<Item = Result<Bytes>> + Send + 'static {
    let batches = stream::try_unfold(feed, move |mut feed| async move {
        let batch = feed.next().await?;
        let whole = encoded(&batch);
        let is_split = in_parts && whole.0.iter().any(|one| one.len() > MESSAGE_BYTES_MAX);
        Ok(Some((if is_split { split(&batch) } else { whole }, feed)))
    });
    let each = |batch: Arc<Messages>| {
        let count = batch.0.len();
        stream::iter((0..count).map(move |number| Ok(batch.0[number].clone())))
    };
    batches.map_ok(each).try_flatten()
}

/// The commits of a batch, each as a message.
struct Messages(Vec<Bytes>);

fn message(record: nexus_fs::Record) -> Bytes {
    convert::record(record).encode_to_vec().into()
}

fn encoded(batch: &FeedBatch) -> Arc<Messages> {
    batch.derived(|records| Messages(records.iter().cloned().map(message).collect()))
}

fn split(batch: &FeedBatch) -> Arc<Messages> {
    let parts = batch.records().iter().cloned().flat_map(record_in_parts);
    Arc::new(Messages(parts.map(message).collect()))
}

/// What a watch asks for.
fn query(ask: WatchRequest) -> Result<FeedQuery> {
    let start = match (ask.after, ask.after_sequence, ask.cursor) {
        (None, None, None) => FeedStart::Now,
        (Some(after), sequence, None) => FeedStart::After(FeedPosition {
            revision: Revision(after),
            sequence,
        }),
        (None, None, Some(name)) => FeedStart::Cursor(name.parse()?),
        (Some(_), _, Some(_)) => {
            return Err(Error::invalid(
                "a watch begins after a revision or at a cursor; leave one of them out",
            ));
        }
        (None, Some(_), _) => {
            return Err(Error::invalid(
                "after_sequence names a change of the revision `after`; give that revision too",
            ));
        }
    };
    Ok(FeedQuery {
        patterns: ask.patterns,
        kinds: convert::change_kinds(&ask.kinds)?,
        actor: ask.actor,
        session: ask.session,
        zone: ask.zone,
        start,
        durable: ask.durable,
    })
}

#[cfg(test)]
mod tests;
