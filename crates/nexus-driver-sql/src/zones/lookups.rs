//! Reads rows by key. Small reads that wait at the same time, in any zones, share one statement.
//! The statement starts after each of them was requested, so it sees every earlier commit.

use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Result, Value};
use sqlx::query_as;
use tokio::sync::{Mutex, mpsc, oneshot};

use super::error::{lost, other_tables};
use super::readers::Readers;
use super::reads::revision;

/// The number of shared statements that may run at a time.
const WORKERS: usize = 2;
/// The maximum number of reads in one statement.
const READS_MAX: usize = 128;
/// A read of more keys gets its own statement, so that it does not delay others.
const SHARED_KEYS_MAX: usize = 8;

type Values = Vec<Option<Value>>;

struct Lookup {
    zone: i32,
    keys: Vec<Bytes>,
    reply: oneshot::Sender<Result<Values>>,
}

#[derive(Clone)]
pub(super) struct Lookups {
    readers: Arc<Readers>,
    queue: mpsc::Sender<Lookup>,
}

impl Lookups {
    /// Starts the workers, which end when the last clone is dropped.
    pub(super) fn start(readers: Arc<Readers>) -> Self {
        let (queue, waiting) = mpsc::channel(WORKERS * READS_MAX);
        let waiting = Arc::new(Mutex::new(waiting));
        for _ in 0..WORKERS {
            tokio::spawn(work(Arc::clone(&readers), Arc::clone(&waiting)));
        }
        Self { readers, queue }
    }

    /// Returns the values of `keys` in the same order.
    pub(super) async fn get(&self, zone: i32, keys: &[Bytes]) -> Result<Values> {
        if keys.len() > SHARED_KEYS_MAX {
            return fetch(&self.readers, &vec![zone; keys.len()], keys).await;
        }
        let ((reply, answer), keys) = (oneshot::channel(), keys.to_vec());
        let queued = self.queue.send(Lookup { zone, keys, reply }).await;
        queued.map_err(|_| lost())?;
        answer.await.map_err(|_| lost())?
    }
}

async fn work(readers: Arc<Readers>, waiting: Arc<Mutex<mpsc::Receiver<Lookup>>>) {
    let mut lookups = Vec::new();
    while waiting
        .lock()
        .await
        .recv_many(&mut lookups, READS_MAX)
        .await
        > 0
    {
        let (mut zones, mut keys) = (Vec::new(), Vec::new());
        for lookup in &lookups {
            keys.extend_from_slice(&lookup.keys);
            zones.resize(keys.len(), lookup.zone);
        }
        let mut found = fetch(&readers, &zones, &keys).await.map(Vec::into_iter);
        for lookup in lookups.drain(..) {
            _ = lookup.reply.send(match &mut found {
                Ok(values) => Ok(values.take(lookup.keys.len()).collect()),
                Err(error) => Err(error.to_not_applied()),
            });
        }
    }
}

async fn fetch(readers: &Readers, zones: &[i32], keys: &[Bytes]) -> Result<Values> {
    // With `= ANY`, a plan prepared for an empty table would read every row of the zone. The
    // subqueries hide the number of keys, so that the server keeps one plan even for a few.
    const ROWS: &str = "SELECT place - 1, r.* FROM unnest((SELECT $1::integer[]), (SELECT $2::bytea[])) \
        WITH ORDINALITY a (zone, key, place), \
        LATERAL (SELECT value, revision FROM nexus_store_rows WHERE zone = a.zone AND key = a.key LIMIT 1) r";
    let read = query_as::<_, (i64, Vec<u8>, i64)>(ROWS)
        .bind(zones)
        .bind(keys.iter().map(|key| &**key).collect::<Vec<_>>());
    let mut values = vec![None; keys.len()];
    for (place, bytes, written) in readers.fetch(read).await? {
        let (bytes, revision) = (bytes.into(), revision(written));
        *values.get_mut(place as usize).ok_or_else(other_tables)? = Some(Value { bytes, revision });
    }
    Ok(values)
}
