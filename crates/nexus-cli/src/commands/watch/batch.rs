//! Queues changes for `nexus watch --exec`, and splits them into batches.

use std::collections::{HashSet, VecDeque};

use nexus_client::{FeedPosition, Record};

use crate::json;

/// The maximum total size of the paths that one command receives as arguments. It is half of the
/// smallest limit on Linux: `ARG_MAX` in execve(2) is a quarter of the stack limit, and at least
/// 128 KiB.
const ARGUMENT_BYTES_MAX: usize = 64 << 10;
/// When the queue holds this many bytes, no more changes are read from the feed.
const GATHERED_BYTES_MAX: usize = 8 << 20;

/// The queue of changes that have not been passed to the command yet.
#[derive(Default)]
pub(super) struct ChangeQueue {
    events: VecDeque<Event>,
    bytes: usize,
}

struct Event {
    /// The path of the change, and the old path if there is one.
    paths: Vec<String>,
    json: String,
    until: FeedPosition,
}

/// The changes that one execution of the command handles.
#[derive(Debug)]
pub(super) struct Batch {
    /// The distinct paths, in the order in which they first changed.
    pub(super) paths: Vec<String>,
    /// The changes, in the format of `watch --json`.
    pub(super) events: String,
    /// The feed position after the last change of the batch.
    pub(super) until: FeedPosition,
}

impl ChangeQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= GATHERED_BYTES_MAX
    }

    pub(super) fn add(&mut self, record: &Record, zone: &str) {
        for change in &record.changes {
            let event = Event {
                paths: [Some(&change.path), change.old_path.as_ref()]
                    .into_iter()
                    .flatten()
                    .cloned()
                    .collect(),
                json: json::event(record, change, zone).to_string() + "\n",
                until: FeedPosition {
                    revision: record.revision,
                    sequence: Some(change.sequence),
                },
            };
            self.bytes += event.json.len();
            self.events.push_back(event);
        }
        if let Some(last) = self
            .events
            .back_mut()
            .filter(|last| last.until.revision == record.revision)
        {
            last.until = record.revision.into();
        }
    }

    /// Removes and returns as many changes as fit in one batch, and always at least one.
    pub(super) fn take(&mut self) -> Batch {
        let mut batch = Batch {
            paths: Vec::new(),
            events: String::new(),
            until: FeedPosition {
                revision: nexus_client::Revision(0),
                sequence: None,
            },
        };
        let (mut seen, mut bytes) = (HashSet::new(), 0);
        while let Some(event) = self.events.front() {
            let new = event.paths.iter().filter(|path| !seen.contains(*path));
            bytes += new.map(|path| path.len() + 1).sum::<usize>();
            if bytes > ARGUMENT_BYTES_MAX && !batch.paths.is_empty() {
                break;
            }
            let event = self
                .events
                .pop_front()
                .expect("the queue has a front element");
            self.bytes -= event.json.len();
            batch.events += &event.json;
            batch.until = event.until;
            let paths = event.paths.into_iter();
            batch
                .paths
                .extend(paths.filter(|path| seen.insert(path.clone())));
        }
        batch
    }
}

#[cfg(test)]
mod tests;
