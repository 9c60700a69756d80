//! The rows of work queues. They are settings, so they have no history and are not in the log.
//!
//! | name below `work/` | value |
//! | --- | --- |
//! | `bytes` | The size of all tasks in the zone |
//! | `queues/DIR` | Empty, or the time at which the directory was found deleted |
//! | `DIR/task/ID`, `DIR/task/ID/payload` | A [`Record`], and its JSON |
//! | `DIR/index/waiting/LANE/RANK/ID` | The submitter |
//! | `DIR/index/STATE/TIME/ID` | The submitter, for the other states |
//! | `DIR/taken/REQUEST` | The id of the running task that a request with an idempotency key took |
//! | `DIR/count/STATE`, `DIR/bytes/STATE` | The number of tasks, and the size of those that have ended |

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use nexus_api::{Task, TaskState};
use nexus_kernel::{Entry, Error, Freshness, KeyRange, Op, Result, Revision, Scan, Timestamp};
use nexus_service_api::helpers::Backoff;

use super::limits::{HOUR_MS, after};
use super::schedule::{Head, Lane, POINT};
use crate::keys::TASKS;
use crate::records::{self, unreadable};
use crate::tree::Tree;

/// The number of tasks that are read or changed at a time.
pub(super) const PAGE: usize = 128;
const ID_LENGTH: usize = 24;
/// The length of `TIME/ID` at the end of an index key.
pub(super) const POSITION_LENGTH: usize = 17 + ID_LENGTH;
/// About what the keys and the fixed fields of a task take.
const TASK_BYTES: usize = 400;

pub(super) fn zone_key(name: &str) -> Bytes {
    [TASKS, name.as_bytes()].concat().into()
}

pub(super) fn queue_key(directory: u64) -> Bytes {
    zone_key(&format!("queues/{directory:016x}"))
}

pub(super) fn key(directory: u64, parts: &[&str]) -> Bytes {
    zone_key(&format!("{directory:x}/{}", parts.join("/")))
}

pub(super) fn index(directory: u64, state: Option<TaskState>) -> KeyRange {
    KeyRange::prefix(match state {
        Some(state) => key(directory, &["index", state.as_str(), ""]),
        None => key(directory, &["index", ""]),
    })
}

/// Returns a name of fixed length for a list of values.
pub(super) fn hashed(parts: &[&[u8]]) -> String {
    let mut hasher = blake3::Hasher::new();
    for part in parts {
        hasher
            .update(&(part.len() as u64).to_be_bytes())
            .update(part);
    }
    hasher.finalize().to_hex()[..ID_LENGTH].to_owned()
}

fn sortable(time: i64) -> String {
    format!("{:016x}", time ^ i64::MIN)
}

pub(super) fn number(hex: &[u8]) -> Result<u64> {
    let number = str::from_utf8(hex)
        .ok()
        .and_then(|it| u64::from_str_radix(it, 16).ok());
    number.ok_or_else(|| unreadable("task key"))
}

pub(super) fn waiting_key(directory: u64, Head { rank, id, lane }: &Head) -> Bytes {
    let priority = lane.delayed_priority.unwrap_or(i32::MIN).to_be_bytes();
    let lane = hashed(&[
        lane.share.as_bytes(),
        lane.capabilities.join(",").as_bytes(),
        &priority,
    ]);
    key(
        directory,
        &["index", "waiting", &lane, &sortable(*rank), id],
    )
}

/// Returns the first key after the lane of a waiting task's index key.
pub(super) fn end_of_lane(key: &Bytes) -> Bytes {
    KeyRange::prefix(key.slice(..key.len() - POSITION_LENGTH)).end
}

/// Returns the time or rank, and the id, in an index row.
pub(super) fn position(row: &Entry) -> Result<(i64, String)> {
    let end = row
        .key
        .last_chunk::<POSITION_LENGTH>()
        .ok_or_else(|| unreadable("task key"))?;
    let id = String::from_utf8_lossy(&end[17..]).into_owned();
    Ok((number(&end[..16])?.cast_signed() ^ i64::MIN, id))
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Record {
    #[prost(string, tag = "1")]
    pub id: String,
    /// A position in [`TaskState::ALL`].
    #[prost(uint32, tag = "2")]
    pub state_code: u32,
    /// When the task is due, when its lease expires, or when it ended, according to the state.
    #[prost(int64, tag = "3")]
    pub time: i64,
    #[prost(bool, tag = "4")]
    pub is_delayed: bool,
    #[prost(string, tag = "5")]
    pub submitter: String,
    /// The principal that delegated to the submitter, and whose fair share the task uses.
    #[prost(string, optional, tag = "6")]
    pub delegator: Option<String>,
    #[prost(sint32, tag = "7")]
    pub priority: i32,
    #[prost(string, repeated, tag = "8")]
    pub capabilities: Vec<String>,
    #[prost(uint32, tag = "9")]
    pub attempts: u32,
    #[prost(uint32, tag = "10")]
    pub max_attempts: u32,
    #[prost(uint64, tag = "11")]
    pub retry_delay_ms: u64,
    #[prost(string, optional, tag = "12")]
    pub worker: Option<String>,
    #[prost(uint64, tag = "13")]
    pub token: u64,
    #[prost(uint64, tag = "14")]
    pub lease_ms: u64,
    /// The token of the last lease whose worker reported a failure.
    #[prost(uint64, optional, tag = "15")]
    pub failed_token: Option<u64>,
    #[prost(int64, tag = "16")]
    pub created: i64,
    #[prost(string, optional, tag = "17")]
    pub error: Option<String>,
    #[prost(bytes = "bytes", tag = "18")]
    pub result: Bytes,
    #[prost(uint64, tag = "19")]
    pub payload_bytes: u64,
    /// A hash by which a repeat is recognised: of the idempotency key of the request that took the
    /// task or, once the task is done, of the changes to files.
    #[prost(string, optional, tag = "20")]
    pub request: Option<String>,
    /// For a [copy](super::copies), the home site that had the task. Any change of state clears it.
    #[prost(uint64, optional, tag = "21")]
    pub copied_from: Option<u64>,
}

impl Record {
    pub(super) fn read(bytes: Bytes) -> Result<Self> {
        let record: Self = records::decode(bytes)?;
        match (record.state_code as usize) < TaskState::ALL.len() {
            true => Ok(record),
            false => Err(unreadable("task")),
        }
    }

    pub(super) fn state(&self) -> TaskState {
        TaskState::ALL[self.state_code as usize]
    }

    pub(super) fn enter(&mut self, state: TaskState, time: i64) {
        (self.state_code, self.time, self.is_delayed) = (state as u32, time, false);
        self.copied_from = None;
    }

    /// Schedules the next attempt, or sets the task aside.
    pub(super) fn fail(&mut self, error: &str, is_permanent: bool, now: i64) {
        self.error = Some(error.to_owned());
        if is_permanent || self.attempts >= self.max_attempts {
            return self.enter(TaskState::Failed, now);
        }
        let [first, longest] = [self.retry_delay_ms, HOUR_MS].map(std::time::Duration::from_millis);
        let pause = Backoff::new(first, longest)
            .after(self.attempts)
            .as_millis() as u64;
        self.enter(TaskState::Waiting, after(now, pause));
        self.is_delayed = pause > 0;
    }

    /// Returns the position of a waiting task.
    pub(super) fn head(&self) -> Head {
        Head {
            rank: self.time - i64::from(self.priority) * POINT,
            id: self.id.clone(),
            lane: Arc::new(Lane {
                share: self.delegator.as_ref().unwrap_or(&self.submitter).clone(),
                capabilities: self.capabilities.clone(),
                delayed_priority: self.is_delayed.then_some(self.priority),
            }),
        }
    }

    pub(super) fn index_key(&self, directory: u64) -> Bytes {
        match self.state() {
            TaskState::Waiting => waiting_key(directory, &self.head()),
            state => key(
                directory,
                &["index", state.as_str(), &sortable(self.time), &self.id],
            ),
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        let texts: usize = self
            .capabilities
            .iter()
            .chain(&self.error)
            .map(String::len)
            .sum();
        self.payload_bytes + (TASK_BYTES + self.result.len() + texts) as u64
    }

    pub(super) fn into_task(self, queue: &str, payload: &[u8]) -> Result<Task> {
        let parse = |json: &[u8]| {
            serde_json::from_slice::<serde_json::Value>(json).map_err(|_| unreadable("task"))
        };
        let (state, time) = (self.state(), Timestamp(self.time));
        Ok(Task {
            queue: queue.to_owned(),
            state,
            created: Timestamp(self.created),
            due: (state == TaskState::Waiting).then_some(time),
            expires: (state == TaskState::Running).then_some(time),
            ended: state.has_ended().then_some(time),
            result: (!self.result.is_empty())
                .then(|| parse(&self.result))
                .transpose()?,
            payload: parse(payload)?,
            id: self.id,
            submitter: self.submitter,
            priority: self.priority,
            capabilities: self.capabilities,
            attempts: self.attempts,
            max_attempts: self.max_attempts,
            worker: self.worker,
            token: self.token,
            lease_ms: self.lease_ms,
            error: self.error,
        })
    }
}

/// A task as it was read.
pub(super) struct Stored {
    pub record: Record,
    pub payload: Bytes,
    pub revision: Revision,
}

pub(super) fn no_such_task(id: &str) -> Error {
    Error::not_found("the queue has no such task, or it has been purged; see `nexus tasks list`")
        .with("id", crate::path::shown(id))
}

pub(super) async fn read(tree: &Tree, directory: u64, id: &str) -> Result<Option<Stored>> {
    if id.len() != ID_LENGTH {
        return Ok(None);
    }
    Ok(read_all(tree, directory, &[id.to_owned()]).await?.pop())
}

/// Reads tasks in the given order, and leaves out those that do not exist.
pub(super) async fn read_all(tree: &Tree, directory: u64, ids: &[String]) -> Result<Vec<Stored>> {
    let mut keys = Vec::new();
    for id in ids {
        keys.extend([
            key(directory, &["task", id]),
            key(directory, &["task", id, "payload"]),
        ]);
    }
    let mut tasks = Vec::new();
    for pair in tree
        .metastore
        .get_many(&keys, Freshness::Linearizable)
        .await?
        .chunks(2)
    {
        if let [Some(row), Some(payload)] = pair {
            let record = Record::read(row.bytes.clone())?;
            tasks.push(Stored {
                record,
                payload: payload.bytes.clone(),
                revision: row.revision,
            });
        }
    }
    Ok(tasks)
}

/// Reads the tasks of index rows, except those that have changed since.
pub(super) async fn read_indexed(
    tree: &Tree,
    directory: u64,
    rows: &[Entry],
) -> Result<Vec<Stored>> {
    if rows.is_empty() {
        return Ok(Vec::new());
    }
    let mut ids = Vec::new();
    for row in rows {
        ids.push(position(row)?.1);
    }
    let mut found = read_all(tree, directory, &ids)
        .await?
        .into_iter()
        .peekable();
    let mut tasks = Vec::new();
    for (row, id) in rows.iter().zip(&ids) {
        match found.next_if(|task| task.record.id == *id) {
            Some(task) if task.record.index_key(directory) == row.key => tasks.push(task),
            _ => {
                let now = tree
                    .metastore
                    .get(&row.key, Freshness::Linearizable)
                    .await?;
                if now.as_ref() == Some(&row.value) {
                    return Err(unreadable("index of tasks"));
                }
            }
        }
    }
    Ok(tasks)
}

/// Returns the number of tasks in each of [`TaskState::ALL`].
pub(super) async fn counts(tree: &Tree, directory: u64) -> Result<Vec<u64>> {
    let keys = TaskState::ALL.map(|state| key(directory, &["count", state.as_str()]));
    counters(tree, &keys).await
}

pub(super) async fn counters(tree: &Tree, keys: &[Bytes]) -> Result<Vec<u64>> {
    let rows = tree
        .metastore
        .get_many(keys, Freshness::Linearizable)
        .await?;
    let counts = rows
        .into_iter()
        .map(|row| u64::try_from(i64::from_be_bytes(*row?.bytes.first_chunk()?)).ok());
    Ok(counts.map(Option::unwrap_or_default).collect())
}

/// Returns the directory and the row of the queue that follows the directory `after`.
pub(super) async fn next_queue(tree: &Tree, after: u64) -> Result<Option<(u64, Entry)>> {
    let KeyRange { start: prefix, end } = KeyRange::prefix(zone_key("queues/"));
    let start = crate::keys::next_key(&queue_key(after));
    let row = tree
        .scan(Scan::forward(KeyRange { start, end }, 1))
        .await?
        .entries
        .pop();
    row.map(|row| Ok((number(&row.key[prefix.len()..])?, row)))
        .transpose()
}

/// Changes to the tasks of one queue, for one commit.
#[derive(Default)]
pub(super) struct Edit {
    directory: u64,
    /// The rows of the tasks, each with the revision that it must have.
    pub expected: Vec<(Bytes, Option<Revision>)>,
    ops: Vec<Op>,
    sums: BTreeMap<Bytes, i64>,
    /// The tasks that begin to wait.
    pub waiting: Vec<Head>,
    /// A task that the schedule has passed, and which still waits if the commit fails.
    pub taken: Option<Head>,
    pub expiry: Option<i64>,
    pub ended_bytes: u64,
}

impl Edit {
    pub(super) fn new(directory: u64) -> Self {
        Self {
            directory,
            ..Self::default()
        }
    }

    pub(super) fn add(&mut self, task: &Record, payload: Bytes) {
        if self.ops.is_empty() {
            self.ops
                .push(Op::Put(queue_key(self.directory), Bytes::new()));
        }
        self.expected.push((self.row(task), None));
        self.ops.push(Op::Put(self.payload_row(task), payload));
        self.put(task);
    }

    pub(super) fn replace(&mut self, old: &Stored, new: &Record) {
        self.unlist(old);
        self.put(new);
    }

    pub(super) fn overwrite(&mut self, old: &Stored, new: &Record, payload: Bytes) {
        self.replace(old, new);
        self.ops.push(Op::Put(self.payload_row(new), payload));
    }

    pub(super) fn lease(&mut self, old: &Stored, new: &Record, head: Head) {
        self.replace(old, new);
        self.expected
            .extend(self.request_row(new).map(|row| (row, None)));
        self.taken = Some(head);
    }

    pub(super) fn remove(&mut self, old: &Stored) {
        self.unlist(old);
        let rows = [self.row(&old.record), self.payload_row(&old.record)];
        self.ops.extend(rows.map(Op::Delete));
    }

    pub(super) fn ops(&self) -> impl Iterator<Item = Op> {
        let sums = self.sums.iter().filter(|(_, sum)| **sum != 0);
        self.ops
            .iter()
            .cloned()
            .chain(sums.map(|(key, sum)| Op::Add(key.clone(), *sum)))
    }

    fn row(&self, task: &Record) -> Bytes {
        key(self.directory, &["task", &task.id])
    }

    fn request_row(&self, task: &Record) -> Option<Bytes> {
        let request = task.request.as_ref()?;
        (task.state() == TaskState::Running).then(|| key(self.directory, &["taken", request]))
    }

    fn payload_row(&self, task: &Record) -> Bytes {
        key(self.directory, &["task", &task.id, "payload"])
    }

    fn unlist(
        &mut self,
        Stored {
            record, revision, ..
        }: &Stored,
    ) {
        self.expected.push((self.row(record), Some(*revision)));
        self.ops.push(Op::Delete(record.index_key(self.directory)));
        self.ops.extend(self.request_row(record).map(Op::Delete));
        self.count(record, -1);
    }

    fn put(&mut self, task: &Record) {
        self.ops
            .push(Op::Put(self.row(task), records::encode(task)));
        self.ops.push(Op::Put(
            task.index_key(self.directory),
            task.submitter.clone().into(),
        ));
        self.ops.extend(
            self.request_row(task)
                .map(|row| Op::Put(row, task.id.clone().into())),
        );
        self.count(task, 1);
        match task.state() {
            TaskState::Waiting => self.waiting.push(task.head()),
            TaskState::Running => self.expiry = Some(task.time),
            _ => self.ended_bytes += task.bytes(),
        }
    }

    fn count(&mut self, task: &Record, sign: i64) {
        let (state, bytes) = (task.state(), task.bytes().cast_signed());
        let mut add = |key, amount: i64| *self.sums.entry(key).or_default() += sign * amount;
        add(zone_key("bytes"), bytes);
        add(key(self.directory, &["count", state.as_str()]), 1);
        if state.has_ended() {
            add(key(self.directory, &["bytes", state.as_str()]), bytes);
        }
    }
}
