//! Estimates the size of log records in messages, and splits records that are too large for one
//! message.

use super::{Change, Record};

/// The maximum size in bytes of a page of the log, and of one part of a record. A gRPC client
/// accepts 4 MiB by default.
pub const PAGE_BYTES_MAX: usize = 3 << 20;

/// An upper bound on the encoded size of the numbers, etag and framing of a change or a record.
const FIXED_BYTES: usize = 192;

fn text_bytes<'a>(texts: impl IntoIterator<Item = &'a Option<String>>) -> usize {
    texts.into_iter().flatten().map(String::len).sum()
}

fn change_bytes(change: &Change) -> usize {
    let holder = change.lease.as_ref().map_or(0, |lease| lease.holder.len());
    FIXED_BYTES + change.path.len() + holder + text_bytes([&change.old_path, &change.subject])
}

fn head_bytes(record: &Record) -> usize {
    let texts = text_bytes([
        &record.on_behalf_of,
        &record.key_id,
        &record.session,
        &record.program,
        &record.request_id,
        &record.operation,
    ]);
    let rows = record.service_rows.iter().map(|row| row.name.len() + 16);
    FIXED_BYTES + record.actor.len() + texts + 10 * record.about.len() + rows.sum::<usize>()
}

/// Returns an upper bound on the size of a record in a Protocol Buffers message.
pub fn bytes(record: &Record) -> usize {
    head_bytes(record) + record.changes.iter().map(change_bytes).sum::<usize>()
}

/// Removes and returns the changes of a record that do not fit in one page. At least one change
/// stays.
pub fn split_off(record: &mut Record) -> Vec<Change> {
    let mut bytes = head_bytes(record);
    let fitting = record.changes.iter().take_while(|change| {
        bytes += change_bytes(change);
        bytes <= PAGE_BYTES_MAX
    });
    let staying = fitting.count().max(1).min(record.changes.len());
    record.changes.split_off(staying)
}

/// Splits a record into one or more records that each fit in a 4 MiB message. They differ only in
/// their changes.
pub fn record_in_parts(record: Record) -> impl Iterator<Item = Record> {
    let mut rest = Some(record);
    std::iter::from_fn(move || {
        let mut part = rest.take()?;
        let changes = split_off(&mut part);
        if !changes.is_empty() {
            rest = Some(Record {
                changes,
                ..part.clone()
            });
        }
        Some(part)
    })
}
