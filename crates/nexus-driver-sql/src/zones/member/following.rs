//! Reads the root zone while another member holds it.
//!
//! Rows come from the database, and the holder's feed keeps the observer up to date. The database may
//! be ahead of the feed, so a read is returned only when the observer has seen all that it shows.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::{
    Commit, CommitObserver, Error, FlushBarrier, Freshness, KeyRange, Limits, Metastore,
    MetastoreSnapshot, ObjectStore, Page, RestoreStep, Restoring, Result, Revision, Scan, Txn,
    Value,
};
use nexus_macros::compile_once;
use nexus_store_api::guards::read_only_objects;
use parking_lot::Mutex;
use sqlx::query_as;
use tokio::io::BufReader;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::directory::Directory;
use super::peers::{Connection, FEED, Peers};
use super::term::Term;
use crate::zones::blobs::Blobs;
use crate::zones::{ZoneDatabase, feed, reads};

/// How long a request waits for the zone's revision or for the feed.
const WAIT_MAX: Duration = Duration::from_secs(2);

/// The root zone, read-only. It ends when its observer cannot follow a commit, when the feed breaks or
/// is late, when the zone changes hands, and with this member's term.
#[derive(Clone, nexus_macros::SendSync)]
pub struct Following {
    view: Arc<View>,
    is_content: fn(u8) -> bool,
    _end_on_drop: Arc<DropGuard>,
}

struct View {
    database: ZoneDatabase,
    zone: i32,
    observer: Mutex<Option<Arc<dyn CommitObserver>>>,
    /// The observer has seen every commit up to this one.
    reached: watch::Sender<Revision>,
    /// The observer has seen every commit that was acknowledged before this time.
    confirmed: watch::Sender<Option<Instant>>,
    wanted: Notify,
    ended: CancellationToken,
}

impl Term {
    pub(super) async fn follow_root(
        &self,
        peers: &Peers,
        directory: Arc<Directory>,
        is_content: fn(u8) -> bool,
    ) -> Result<Following> {
        let leader = directory.leader().ok_or_else(behind)?;
        // The feed is opened first, so that it has every commit after the revision.
        let stream = peers.connect(leader, FEED).await?;
        let (zone, revision) = root(&self.database).await?;
        let view = Arc::new(View {
            database: self.database.clone(),
            zone,
            observer: Mutex::default(),
            reached: watch::Sender::new(revision),
            confirmed: watch::Sender::default(),
            wanted: Notify::new(),
            ended: self.ended.child_token(),
        });
        let following = Following {
            view: Arc::clone(&view),
            is_content,
            _end_on_drop: Arc::new(view.ended.clone().drop_guard()),
        };
        tokio::spawn(async move {
            let _ending = view.ended.clone().drop_guard();
            tokio::select! {
                () = view.ended.cancelled() => {}
                () = directory.until_deposed(leader) => {}
                why = view.apply(stream) => tracing::debug!(?why, "cannot follow the root zone's commits"),
                why = Box::pin(view.confirm_on_demand()) => tracing::debug!(?why, "cannot reach the root zone's revision"),
            }
        });
        Ok(following)
    }
}

/// Returns the number and the revision of the root zone, unless it is empty or being restored.
async fn root(database: &ZoneDatabase) -> Result<(i32, Revision)> {
    const ROOT: &str = "SELECT zone, revision FROM nexus_store_zones WHERE name = '' AND revision > 0 AND restoring IS NULL";
    let mut found = database.readers.fetch::<(i32, i64)>(query_as(ROOT)).await?;
    let (zone, revision) = found.pop().ok_or_else(behind)?;
    Ok((zone, reads::revision(revision)))
}

impl View {
    /// Shows the observer each commit, in order and without a gap, for as long as that is possible.
    async fn apply(&self, stream: Box<dyn Connection>) -> Result<()> {
        let (mut stream, mut early) = (BufReader::new(stream), HashMap::new());
        let mut next = self.reached.borrow().0 + 1;
        while early.len() < feed::BEHIND_MAX {
            let received = feed::receive(&mut stream).await;
            let (revision, ops) = received.map_err(|why| behind().with("cause", why))?;
            if revision.0 >= next {
                early.entry(revision.0).or_insert(ops);
            }
            while let Some(ops) = early.remove(&next) {
                if let Some(observer) = &*self.observer.lock() {
                    let after = observer.before(&ops).ok_or_else(behind)?;
                    after(Some(Revision(next)));
                }
                self.reached.send_replace(Revision(next));
                next += 1;
            }
        }
        Err(behind())
    }

    /// Runs one query for all who wait. They do not run it, because a cancelled read costs a connection.
    async fn confirm_on_demand(&self) -> Result<()> {
        loop {
            self.wanted.notified().await;
            let (began, reached) = (Instant::now(), *self.reached.borrow());
            let (zone, newest) = root(&self.database).await?;
            if zone != self.zone || newest < reached {
                return Err(behind());
            }
            self.reach(newest).await?;
            self.confirmed.send_replace(Some(began));
        }
    }

    async fn reach(&self, revision: Revision) -> Result<()> {
        let reached = self.until(&self.reached, |it| *it >= revision);
        timeout(WAIT_MAX, reached).await.map_err(|_| behind())?
    }

    async fn until<T>(&self, value: &watch::Sender<T>, is_so: impl Fn(&T) -> bool) -> Result<()> {
        let mut value = value.subscribe();
        tokio::select! {
            biased;
            _ = value.wait_for(is_so) => Ok(()),
            () = self.ended.cancelled() => Err(behind()),
        }
    }
}

#[compile_once]
impl Following {
    /// Returns the zone's stores, which refuse changes and ignore the requested freshness.
    #[must_use]
    pub fn stores(&self) -> (Arc<dyn Metastore>, Arc<dyn ObjectStore>) {
        let (database, zone) = (self.view.database.clone(), self.view.zone);
        let blobs = read_only_objects(Arc::new(Blobs { database, zone }));
        (Arc::new(self.clone()), blobs)
    }

    /// Waits until the observer has seen every commit that was acknowledged before `then`.
    ///
    /// # Errors
    ///
    /// `Unavailable` once the following has ended, or after two seconds.
    pub async fn confirm_since(&self, then: Instant) -> Result<()> {
        let view = &self.view;
        if *view.confirmed.borrow() <= Some(then) {
            view.wanted.notify_one();
            let confirmed = view.until(&view.confirmed, |it| *it > Some(then));
            timeout(WAIT_MAX, confirmed).await.map_err(|_| behind())??;
        }
        (!view.ended.is_cancelled())
            .then_some(())
            .ok_or_else(behind)
    }

    /// Returns a token that is cancelled when the following ends.
    #[must_use]
    pub fn ended(&self) -> CancellationToken {
        self.view.ended.child_token()
    }

    fn is_observed(&self, key: &[u8]) -> bool {
        !key.first().copied().is_some_and(self.is_content)
    }
}

#[async_trait]
impl Metastore for Following {
    fn limits(&self) -> Limits {
        Limits::STANDARD
    }

    async fn get(&self, key: &[u8], freshness: Freshness) -> Result<Option<Value>> {
        let keys = [Bytes::copy_from_slice(key)];
        Ok(self.get_many(&keys, freshness).await?.pop().flatten())
    }

    async fn get_many(&self, keys: &[Bytes], _: Freshness) -> Result<Vec<Option<Value>>> {
        self.limits().check_keys(keys)?;
        let values = self.view.database.lookups.get(self.view.zone, keys).await?;
        if keys.iter().any(|key| self.is_observed(key)) {
            let newest = (values.iter()).try_fold(Revision::ZERO, |newest, it| {
                Some(newest.max(it.as_ref()?.revision))
            });
            match newest {
                Some(newest) => self.view.reach(newest).await?,
                // Any commit until now may have deleted the missing row.
                None => self.confirm_since(Instant::now()).await?,
            }
        }
        Ok(values)
    }

    async fn scan(&self, scan: Scan, _: Freshness) -> Result<Page> {
        let (view, KeyRange { start, end }) = (&self.view, &scan.range);
        let found = view.database.readers.fetch(reads::scan(view.zone, &scan)?);
        let page = reads::page(found.await?, &scan);
        if self.is_observed(start) || start.first() != end.first() {
            view.reach(page.revision).await?;
        }
        Ok(page)
    }

    async fn commit(&self, _: Txn) -> Result<Commit> {
        Err(not_held())
    }

    async fn changed(&self, after: Revision) -> Result<Revision> {
        let view = &self.view;
        view.until(&view.reached, |it| *it > after).await?;
        Ok(*view.reached.borrow())
    }

    async fn sync(&self) -> Result<Revision> {
        Ok(*self.view.reached.borrow())
    }

    fn set_barrier(&self, _: Arc<dyn FlushBarrier>) {}

    async fn observe(&self, observer: Arc<dyn CommitObserver>) -> Result<()> {
        *self.view.observer.lock() = Some(observer);
        Ok(())
    }

    async fn snapshot(&self) -> Result<Arc<dyn MetastoreSnapshot>> {
        Err(not_held())
    }

    async fn restore(&self, _: RestoreStep) -> Result<()> {
        Err(not_held())
    }

    async fn restoring(&self) -> Result<Option<Restoring>> {
        Ok(None)
    }
}

fn behind() -> Error {
    Error::unavailable("this node is behind the leader of the root zone; retry the request")
}

fn not_held() -> Error {
    Error::unsupported("this node only reads the root zone; send the request to its leader")
}
