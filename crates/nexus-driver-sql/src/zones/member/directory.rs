//! The directory, which is a member's cached copy of the table of nodes.

use std::collections::HashMap;
use std::time::Duration;

use nexus_kernel::{Error, Result};
use sqlx::query_as;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::zones::position::Position;
use crate::zones::readers::Readers;

const REFRESH_EVERY: Duration = Duration::from_millis(250);
/// The shortest pause between two reads, however many callers request one.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const REREAD_WITHIN: Duration = Duration::from_millis(1500);

/// A node that is registered in the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatabaseNode {
    /// The id, which is derived from the address.
    pub id: u64,
    /// The `HOST:PORT` at which other nodes reach the node.
    pub address: String,
    /// Whether the node has its writer connection.
    pub is_connected: bool,
}

pub(super) struct Entry {
    pub(super) node: DatabaseNode,
    pub(super) certificate: Vec<u8>,
    term: i64,
    has_root: bool,
}

#[derive(Default)]
struct View {
    entries: Vec<Entry>,
    /// The last write that was seen of each node.
    positions: HashMap<u64, Position>,
    /// When the query began.
    read: Option<Instant>,
}

#[derive(Default)]
pub(super) struct Directory {
    view: watch::Sender<View>,
    wanted: Notify,
}

impl Directory {
    pub(super) fn nodes(&self) -> Vec<DatabaseNode> {
        let view = self.view.borrow();
        view.entries.iter().map(|it| it.node.clone()).collect()
    }

    pub(super) fn leader(&self) -> Option<u64> {
        self.cached(|it| (it.has_root && it.node.is_connected).then_some(it.node.id))
    }

    /// Waits until `leader` is seen not to hold the root zone.
    pub(super) async fn until_deposed(&self, leader: u64) {
        let mut view = self.view.subscribe();
        while self.leader() == Some(leader) {
            _ = view.changed().await;
        }
    }

    pub(super) fn is_live(&self, term: i64) -> bool {
        self.cached(|it| (it.term == term).then_some(it.node.is_connected)) == Some(true)
    }

    pub(super) fn positions(&self) -> Vec<Position> {
        self.view.borrow().positions.values().cloned().collect()
    }

    fn cached<T>(&self, select: impl Fn(&Entry) -> Option<T>) -> Option<T> {
        self.view.borrow().entries.iter().find_map(select)
    }

    /// Returns the first result of `select`. If there is none, the table is read again first.
    pub(super) async fn find<T>(&self, select: impl Fn(&Entry) -> Option<T>) -> Option<T> {
        if self.cached(&select).is_none() {
            self.reread().await;
        }
        self.cached(select)
    }

    /// Waits for a refresh, but not for a database that is away.
    async fn reread(&self) {
        let (now, mut view) = (Some(Instant::now()), self.view.subscribe());
        self.wanted.notify_one();
        _ = timeout(REREAD_WITHIN, view.wait_for(|view| view.read > now)).await;
    }

    /// Waits until it is time for the next refresh.
    pub(super) async fn refresh_due(&self) {
        sleep(PAUSE_MIN).await;
        _ = timeout(REFRESH_EVERY - PAUSE_MIN, self.wanted.notified()).await;
    }

    pub(super) async fn refresh(&self, readers: &Readers) -> Result<()> {
        const NODES: &str = "SELECT n.id, address, certificate, term, nexus_store_is_live(term), \
            term IS NOT DISTINCT FROM (SELECT term FROM nexus_store_leases WHERE zone = ''), t.id::text, writes \
            FROM nexus_store_nodes n, LATERAL (SELECT id, writes FROM nexus_store_terms WHERE term = n.term LIMIT 1) t ORDER BY address";
        let began = Instant::now();
        let read = query_as::<_, (i64, String, Vec<u8>, i64, bool, bool, String, i64)>(NODES);
        let rows = readers.fetch(read).await?;
        self.view.send_modify(|view| {
            let mut earlier = std::mem::take(view).positions;
            view.read = Some(began);
            for (id, address, certificate, term, is_connected, has_root, term_id, writes) in rows {
                let id = id.cast_unsigned();
                let position = (earlier.remove(&id))
                    .filter(|seen| writes == 0 || (seen.0 == term_id && seen.1 > writes));
                view.positions
                    .insert(id, position.unwrap_or((term_id, writes)));
                let node = DatabaseNode {
                    id,
                    address,
                    is_connected,
                };
                view.entries.push(Entry {
                    node,
                    certificate,
                    term,
                    has_root,
                });
            }
        });
        Ok(())
    }

    pub(super) async fn remove(&self, readers: &Readers, id: u64) -> Result<()> {
        const REMOVE: &str = "WITH removed AS (DELETE FROM nexus_store_nodes WHERE id = $1 AND NOT nexus_store_is_live(term) RETURNING 1) \
            SELECT address FROM nexus_store_nodes WHERE id = $1 AND NOT EXISTS (TABLE removed)";
        let remove = query_as::<_, (String,)>(REMOVE).bind(id.cast_signed());
        if let Some((address,)) = readers.fetch(remove).await?.pop() {
            let message = "cannot remove a node that is connected to the database; stop it first";
            return Err(Error::conflict(message).with("address", address));
        }
        self.reread().await;
        Ok(())
    }
}

/// Records that the node of `term` is present, and forgets nodes that have been away for an hour.
pub(super) async fn sweep(readers: &Readers, term: i64) -> Result<()> {
    const SWEEP: &str = "WITH forgotten AS (DELETE FROM nexus_store_nodes WHERE id = ANY (ARRAY (SELECT id FROM nexus_store_nodes \
        WHERE seen < now() - interval '1 hour' AND NOT nexus_store_is_live(term) FOR UPDATE SKIP LOCKED))) \
        UPDATE nexus_store_nodes SET seen = now() WHERE term = $1";
    readers
        .fetch::<()>(query_as(SWEEP).bind(term))
        .await
        .map(drop)
}
