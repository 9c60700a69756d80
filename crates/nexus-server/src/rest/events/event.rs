//! The JSON encoding of change events, as pages, server-sent events and NDJSON lines.

use bytes::Bytes;
use nexus_api::FeedPosition;
use nexus_dispatch::requests::FeedBatch;
use nexus_types::{Change, Record};
use serde::Serialize;
use utoipa::ToSchema;

use crate::rest::model::Time;

/// The approximate size of an encoded event.
const EVENT_BYTES: usize = 384;

/// One change in the zone.
#[derive(Serialize, ToSchema)]
pub(in crate::rest) struct Event<'a> {
    /// The type of the change, such as `file_write`, `file_delete`, `file_rename` or `dir_create`.
    r#type: &'static str,
    path: &'a str,
    /// The source path of a rename or copy.
    #[serde(skip_serializing_if = "Option::is_none")]
    old_path: Option<&'a str>,
    zone: &'a str,
    /// The revision of the commit.
    revision: u64,
    /// The index of the change within its commit, starting at 0.
    sequence: u32,
    /// The etag of the content after the change.
    #[serde(skip_serializing_if = "Option::is_none")]
    etag: Option<String>,
    size: u64,
    version: u64,
    /// The other object that the change concerns: the name of a snapshot or workspace, or the
    /// pattern of a retention policy.
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<&'a str>,
    /// The principal that made the change, as `kind:id`.
    actor: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    on_behalf_of: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    session: Option<&'a str>,
    /// Present if a version of the path lost against a concurrent change at another site.
    #[serde(skip_serializing_if = "Option::is_none")]
    conflict: Option<bool>,
    time: Time,
}

impl<'a> Event<'a> {
    fn new(record: &'a Record, change: &'a Change, zone: &'a str) -> Self {
        Self {
            r#type: change.kind.as_str(),
            path: &change.path,
            old_path: change.old_path.as_deref(),
            zone,
            revision: record.revision.0,
            sequence: change.sequence,
            etag: change.etag.map(|etag| etag.to_string()),
            size: change.size,
            version: change.version,
            subject: change.subject.as_deref(),
            actor: &record.actor,
            on_behalf_of: record.on_behalf_of.as_deref(),
            session: record.session.as_deref(),
            conflict: (record.operation.as_deref() == Some(Record::CONFLICT)).then_some(true),
            time: Time(record.time),
        }
    }

    fn id(&self) -> FeedPosition {
        FeedPosition::within(nexus_kernel::Revision(self.revision), self.sequence)
    }

    fn write_to(&self, out: &mut Vec<u8>) {
        serde_json::to_writer(out, self).expect("an event always serialises to JSON");
    }
}

/// A split deletes and creates nothing that a reader of paths can see.
fn shown(records: &[Record]) -> impl Iterator<Item = &Record> {
    records
        .iter()
        .filter(|it| it.operation.as_deref() != Some(Record::SPLIT))
}

/// Returns the events of a batch.
fn events<'a>(records: &'a [Record], zone: &'a str) -> impl Iterator<Item = Event<'a>> {
    shown(records).flat_map(move |record| {
        let event = move |change| Event::new(record, change, zone);
        record.changes.iter().map(event)
    })
}

fn count(records: &[Record]) -> usize {
    shown(records).map(|record| record.changes.len()).sum()
}

fn buffer(records: &[Record]) -> Vec<u8> {
    Vec::with_capacity(count(records) * EVENT_BYTES)
}

/// Encodes a batch as one chunk of a stream of server-sent events.
pub(super) fn server_sent(batch: &FeedBatch, zone: &str) -> Bytes {
    struct ServerSent(Bytes);
    let make = |records: &[Record]| {
        let mut out = buffer(records);
        for event in events(records, zone) {
            out.extend_from_slice(format!("id: {}\ndata: ", event.id()).as_bytes());
            event.write_to(&mut out);
            out.extend_from_slice(b"\n\n");
        }
        ServerSent(out.into())
    };
    batch.derived(make).0.clone()
}

/// Encodes a batch as one event per line.
pub(super) fn lines(batch: &FeedBatch, zone: &str) -> Bytes {
    struct Lines(Bytes);
    let make = |records: &[Record]| {
        let mut out = buffer(records);
        for event in events(records, zone) {
            event.write_to(&mut out);
            out.push(b'\n');
        }
        Lines(out.into())
    };
    batch.derived(make).0.clone()
}

/// A page of events, with the position from which to continue.
#[derive(Serialize, ToSchema)]
#[schema(as = EventPage)]
pub(in crate::rest) struct PageBody<'a> {
    events: Vec<Event<'a>>,
    /// Pass this as `after` to get the following events.
    #[schema(value_type = String)]
    next: String,
}

/// Encodes a page with the first `limit` events of a batch.
pub(super) fn page(batch: &FeedBatch, limit: usize, zone: &str) -> Bytes {
    if count(batch.records()) <= limit {
        return whole_page(batch, zone);
    }
    let events: Vec<_> = events(batch.records(), zone).take(limit).collect();
    let next = events.last().expect("the limit is at least 1").id();
    written(events, next)
}

/// Encodes a page with all events of a batch.
pub(super) fn whole_page(batch: &FeedBatch, zone: &str) -> Bytes {
    struct Page(Bytes);
    let next = batch.position();
    let make = |records: &[Record]| Page(written(events(records, zone).collect(), next));
    batch.derived(make).0.clone()
}

pub(super) fn written(events: Vec<Event<'_>>, next: FeedPosition) -> Bytes {
    let next = next.to_string();
    let json = serde_json::to_vec(&PageBody { events, next });
    json.expect("a page of events always serialises to JSON")
        .into()
}
