//! The gRPC method `Files.Watch`, which encodes each commit once for all subscribers that receive
//! the same batch.
//!
//! Generated code would encode a message again for each stream. This method is therefore served
//! separately, with a codec that sends pre-encoded messages.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use nexus_api::FeedPosition;
use nexus_app::encoded::unknown;
use nexus_dispatch::LeftOut;
use nexus_dispatch::requests::{FeedBatch, Raw, Watch, WatchQuery, WatchStart};
use nexus_kernel::{Error, Result, Revision};
use nexus_proto::Wire;
use nexus_proto::v1::{self, WatchRequest};
use nexus_types::parts::record_in_parts;
use nexus_types::{ChangeKind, Record};
use tonic::{Request, Response, Status};

use super::{Answers, status};
use crate::observe::RequestId;
use crate::pausing::streamed;
use crate::shared::Shared;

/// The default message size limit of gRPC clients.
const MESSAGE_BYTES_MAX: usize = 4 << 20;
/// How long a watch rests after commits that all have its own request id, as a mount's commits do.
/// The watcher knows them already, and would otherwise be woken once more for each of its changes.
const REST_AFTER_OWN: Duration = Duration::from_millis(5);

/// Streams the commits of the feed, one message each, until the node stops.
pub(super) async fn watch(
    shared: Shared,
    request: Request<Bytes>,
) -> Result<(Answers<Bytes>, LeftOut)> {
    let mut zone = shared.client_of(request.extensions(), None)?;
    let notes = zone.take_notes();
    let pause = request.extensions().get().cloned();
    let id = request.extensions().get::<RequestId>().cloned();
    let Raw(request) = Raw::<WatchRequest>::decode(request.into_inner())?;
    let in_parts = request.in_parts;
    let (feed, ended) = streamed(zone.call(parse(request)?).await?, &shared, pause);
    let batches = stream::try_unfold((feed, id, false), move |(mut feed, id, rests)| async move {
        if rests {
            tokio::time::sleep(REST_AFTER_OWN).await;
        }
        let batch = feed.next().await.map_err(status)?;
        let rests = id.as_ref().is_some_and(|id| is_made_by(&batch, id));
        let mut messages = encoded(&batch);
        if in_parts && messages.0.iter().any(|one| one.len() > MESSAGE_BYTES_MAX) {
            let parts = batch.records().iter().cloned().flat_map(record_in_parts);
            messages = Arc::new(Messages(parts.map(message).collect()));
        }
        let each = (0..messages.0.len()).map(move |number| Ok(messages.0[number].clone()));
        Ok::<_, Status>(Some((stream::iter(each), (feed, id, rests))))
    });
    let messages = batches.try_flatten().take_until(ended.cancelled_owned());
    Ok((messages.boxed(), notes.left_out.clone()))
}

fn is_made_by(batch: &FeedBatch, id: &RequestId) -> bool {
    let mut records = batch.records().iter();
    records.all(|record| record.request_id.as_deref() == Some(&*id.0))
}

/// Moves the mounts that a watch leaves out into the headers of its response.
pub(super) fn naming_left_out<T>(
    response: Result<Response<(T, LeftOut)>, Status>,
) -> Result<Response<T>, Status> {
    let (messages, left_out) = response?.into_inner();
    let mut response = Response::new(messages);
    left_out.write_to(response.metadata_mut().as_mut());
    Ok(response)
}

/// The commits of a batch, each encoded as a message.
pub struct Messages(pub Vec<Bytes>);

/// Encodes a batch. Subscribers that receive the same batch share one encoding.
pub fn encoded(batch: &FeedBatch) -> Arc<Messages> {
    batch.derived(|records| Messages(records.iter().cloned().map(message).collect()))
}

fn message(record: Record) -> Bytes {
    nexus_api::Record::from(record).encode()
}

fn parse(request: WatchRequest) -> Result<Watch> {
    let start = match (request.after, request.after_sequence, request.cursor) {
        (None, None, None) => WatchStart::Now,
        (Some(after), sequence, None) => WatchStart::After(FeedPosition {
            revision: Revision(after),
            sequence,
        }),
        (None, None, Some(name)) => WatchStart::Cursor(name),
        (Some(_), _, Some(_)) => {
            return Err(Error::invalid(
                "`after` and `cursor` cannot be combined; send one",
            ));
        }
        (None, Some(_), _) => {
            return Err(Error::invalid(
                "`after_sequence` is a position within the revision `after`; send `after` \
                 too",
            ));
        }
    };
    let kind = |value: i32| {
        let kind = v1::ChangeKind::try_from(value).map_err(|_| unknown("kind", value))?;
        let name = kind.as_str_name().trim_start_matches("CHANGE_KIND_");
        name.to_lowercase().parse::<ChangeKind>().map(Into::into)
    };
    let query = WatchQuery {
        patterns: request.patterns,
        kinds: request.kinds.into_iter().map(kind).collect::<Result<_>>()?,
        actor: request.actor,
        session: request.session,
        start,
        durable: request.durable,
    };
    let zone = request.zone;
    Ok(Watch { query, zone })
}
