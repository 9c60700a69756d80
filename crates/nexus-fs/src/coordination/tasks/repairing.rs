//! What a repair needs to know about the rows of work queues.

use bytes::Bytes;
use nexus_kernel::{Op, Result};

use super::rows::{self, Edit, Record};
use crate::keys::TASKS;

/// The kind of a row of a work queue.
pub enum TaskRow {
    /// The entry in the list of queues.
    Queue,
    /// The record of a task, with the key of its payload.
    Record(Bytes),
    /// The payload of a task, with the key of its record.
    Payload(Bytes),
    /// A row that follows from the records.
    Derived,
}

fn parts(key: &[u8]) -> Vec<&[u8]> {
    key[TASKS.len()..].split(|it| *it == b'/').collect()
}

impl TaskRow {
    /// Classifies a key that has the prefix of work queues.
    #[must_use]
    pub fn of(key: &Bytes) -> Self {
        const PAYLOAD: &[u8] = b"/payload";
        match parts(key)[..] {
            [b"queues", _] => Self::Queue,
            [_, b"task", _] => Self::Record([&key[..], PAYLOAD].concat().into()),
            [_, b"task", _, b"payload"] => Self::Payload(key.slice(..key.len() - PAYLOAD.len())),
            _ => Self::Derived,
        }
    }

    /// For a record, returns the operations that would add its task, with an empty payload.
    ///
    /// # Errors
    ///
    /// `Corrupt` if the record cannot be decoded.
    pub fn rebuild(key: &[u8], value: Bytes) -> Result<Vec<Op>> {
        let [directory, b"task", _] = parts(key)[..] else {
            return Ok(Vec::new());
        };
        let mut edit = Edit::new(rows::number(directory)?);
        edit.add(&Record::read(value)?, Bytes::new());
        Ok(edit.ops().collect())
    }
}
