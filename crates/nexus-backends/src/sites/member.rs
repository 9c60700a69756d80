//! This site's running member of one zone's Raft group. Its failure stops only that zone.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt;
use nexus_api::CopyStatus;
use nexus_app::mechanisms::SiteId;
use nexus_app::site_groups::SiteMember;
use nexus_driver_raft::{Cluster, Following, Lane, Operator, sites};
use nexus_host::OpenStores;
use nexus_kernel::{Error, Kind, Result, Revision};
use nexus_service_api::{Clock, SystemClock, SystemEntropy};
use nexus_store_api::Managed;
use parking_lot::Mutex;
use tokio::io::{DuplexStream, copy_bidirectional_with_sizes, duplex};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::folder::Folder;
use crate::member_disk::MemberDisk;
use crate::raft::{Scope, followed, led, start_member};

const PIPE_BYTES: usize = 64 << 10;
/// The interval at which the leader and the free space are checked.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// The pause after a leader with a full disk has handed over, in case all disks are full.
const HAND_OVER_EVERY: Duration = Duration::from_secs(10);
/// The interval at which deleted contents are removed from the packs in the site's bucket.
const SCRUB_EVERY: Duration = Duration::from_secs(3600);
/// How long a removal waits for an election.
const PATIENCE: Duration = Duration::from_secs(10);

/// A token is used at once, and a site must not be able to keep one for after its removal.
const TOKEN_LASTS_NS: i64 = 30_000_000_000;

type Arrivals = mpsc::Sender<(String, DuplexStream)>;

#[derive(nexus_macros::SendSync)]
pub(super) struct Member {
    cluster: Cluster,
    disk: Arc<MemberDisk>,
    folder: Folder,
    opened: Mutex<Option<Opened>>,
    /// Why the member can no longer run.
    pub(super) failure: OnceLock<Error>,
    stopped: CancellationToken,
}

/// The role in which the zone was last opened.
enum Opened {
    Leader { term: u64 },
    Follower(Box<Following>),
}

#[nexus_macros::compile_once]
impl Member {
    pub(super) async fn start(
        folder: Folder,
        zone: String,
        arrivals: Arrivals,
    ) -> Result<Arc<Self>> {
        let (credentials, disk) = (folder.credentials()?, Arc::new(folder.disk().await?));
        let started = start_member(credentials, disk.clone(), folder.member()).await;
        if started.is_err() {
            drop(disk.close_all().await);
        }
        let member = Arc::new(Self {
            cluster: started?,
            disk,
            folder,
            opened: Mutex::default(),
            failure: OnceLock::new(),
            stopped: CancellationToken::new(),
        });
        tokio::spawn(Arc::clone(&member).run(zone, arrivals));
        Ok(member)
    }

    async fn run(self: Arc<Self>, zone: String, arrivals: Arrivals) {
        tokio::select! {
            error = self.cluster.failed() => { self.failure.get_or_init(|| error); }
            () = self.accept(zone, &arrivals) => {}
            () = self.hand_over_when_unfit() => {}
            () = self.scrub_bucket() => {}
            () = self.stopped.cancelled() => {}
            () = arrivals.closed() => {}
        }
        self.stopped.cancel();
        self.cluster.stop().await;
    }

    async fn accept(&self, zone: String, arrivals: &Arrivals) {
        let (mut connections, mut pipes) = (self.cluster.connections(), JoinSet::new());
        while let Some((lane, mut stream)) = connections.next().await {
            let (mut near, far) = duplex(PIPE_BYTES);
            // Only this kind of connection ends when its site is removed.
            if lane == Lane::Members && arrivals.send((zone.clone(), far)).await.is_ok() {
                pipes.spawn(async move {
                    copy_bidirectional_with_sizes(&mut stream, &mut near, PIPE_BYTES, PIPE_BYTES)
                        .await
                });
            }
            while pipes.try_join_next().is_some() {}
        }
    }

    fn is_full(&self) -> bool {
        self.disk.spare_bytes() == Some(0)
    }

    fn has_failing_uploads(&self) -> bool {
        let bucket = self.disk.bucket.as_ref();
        bucket.is_some_and(|it| it.has_failing_uploads())
    }

    /// A leader with a full disk would refuse the writes of all sites. One without its bucket can
    /// still write, so it hands over only once, in case all buckets are down.
    async fn hand_over_when_unfit(&self) {
        let mut was_failing = false;
        loop {
            self.cluster.leadership().await;
            sleep(LOOK_EVERY).await;
            let is_failing = self.has_failing_uploads();
            if self.is_full() || is_failing && !was_failing {
                self.cluster.hand_over().await;
                sleep(HAND_OVER_EVERY).await;
            }
            was_failing = is_failing;
        }
    }

    /// A follower cannot tell an erasure from another deletion, and a pack could keep either for ever.
    async fn scrub_bucket(&self) {
        loop {
            sleep(SCRUB_EVERY).await;
            let Some(objects) = self.disk.bucket.as_ref().map(|it| it.objects()) else {
                continue;
            };
            if let Err(error) = objects.scrub().await {
                tracing::warn!(%error, "cannot remove deleted contents from a replica's bucket; will retry");
            }
        }
    }

    pub(super) async fn stop(&self) {
        self.cluster.hand_over().await;
        self.stopped.cancel();
        self.cluster.stop().await;
        *self.opened.lock() = None;
        if let Err(error) = self.disk.close_all().await {
            tracing::warn!(?error, "the stores of a replica did not close cleanly");
        }
    }

    pub(super) async fn open(&self) -> Result<OpenStores> {
        let mut open = self.open_in_role().await?;
        if let Some(bucket) = &self.disk.bucket {
            open.managed.push(bucket.clone());
        }
        Ok(open)
    }

    async fn open_in_role(&self) -> Result<OpenStores> {
        if let Some(term) = self.cluster.leads() {
            *self.opened.lock() = Some(Opened::Leader {
                term: term.number(),
            });
            return Box::pin(led(term, Scope::Sites)).await;
        }
        let following = self.cluster.follow_unconfirmed().await?;
        if following.metastore().sync().await? == Revision::ZERO {
            return Err(Error::unavailable(
                "this site is still fetching its copy of the zone; see `nexus zones status`",
            ));
        }
        let zone = followed(&following);
        *self.opened.lock() = Some(Opened::Follower(Box::new(following)));
        Ok(zone)
    }

    fn operator(&self) -> Result<Operator> {
        Operator::new(self.folder.credentials()?)
    }

    async fn pipe_to_leader(self: Arc<Self>, mut near: DuplexStream) -> Option<()> {
        let leader = self.cluster.leader()?;
        let mut stream = self.cluster.connect(leader, Lane::Members).await.ok()?;
        // A leader that hangs would keep the requests waiting. One that has handed over gets time to respond.
        let deposed = async {
            while self.cluster.leader() == Some(leader) {
                sleep(LOOK_EVERY).await;
            }
            sleep(LOOK_EVERY).await;
        };
        tokio::select! {
            _ = copy_bidirectional_with_sizes(&mut stream, &mut near, PIPE_BYTES, PIPE_BYTES) => None,
            _ = self.stopped.run_until_cancelled(deposed) => None,
        }
    }
}

#[async_trait]
impl SiteMember for Member {
    async fn evict(&self, site: SiteId) -> Result<()> {
        self.cluster.evict_site(site).await
    }

    fn leader(&self) -> Option<SiteId> {
        let leader = self.cluster.leader()?;
        self.cluster
            .members()
            .iter()
            .find(|it| it.id == leader)
            .map(|it| it.site)
    }

    fn votes(&self) -> bool {
        self.cluster.health().is_caught_up
    }

    fn is_current(&self) -> bool {
        match (&*self.opened.lock(), self.cluster.leads()) {
            _ if self.stopped.is_cancelled() => false,
            (Some(Opened::Leader { term }), Some(now)) => *term == now.number(),
            (Some(Opened::Follower(following)), None) => !following.has_ended(),
            _ => false,
        }
    }

    fn connect(self: Arc<Self>) -> DuplexStream {
        let (near, far) = duplex(PIPE_BYTES);
        tokio::spawn(self.pipe_to_leader(near));
        far
    }

    async fn invite(&self, site: SiteId) -> Result<String> {
        let until = SystemClock.now().plus_nanos(TOKEN_LASTS_NS);
        sites::invite(&self.operator()?, site, until, &SystemEntropy).await
    }

    async fn remove(&self, site: SiteId) -> Result<()> {
        let (operator, end) = (self.operator()?, Instant::now() + PATIENCE);
        // Only the leader's list of members is current.
        while Instant::now() < end {
            let status = operator.status().await?;
            match status.members.iter().find(|it| it.site == site) {
                _ if status.leader.is_none() => sleep(LOOK_EVERY).await,
                Some(member) => match operator.remove(&member.id).await {
                    // This member has not heard of the other one yet.
                    Err(error) if error.kind() == Kind::NotFound => sleep(LOOK_EVERY).await,
                    removed => return removed,
                },
                None => return Ok(()),
            }
        }
        Err(Error::unavailable(
            "the zone's sites can change only while a majority of them is connected; start the \
             others, or go on alone with `nexus zones leave --force`",
        ))
    }

    async fn copies(&self) -> Result<Vec<(SiteId, CopyStatus)>> {
        let (status, own) = (
            self.operator()?.status().await?,
            self.folder.credentials()?.id(),
        );
        let leader = status.leader;
        Ok(Vec::from_iter(status.members.into_iter().map(|it| {
            let role = match it.votes {
                _ if it.is_witness => "witness",
                _ if leader.as_ref() == Some(&it.id) => "leader",
                true => "voter",
                false => "follower",
            };
            let problem = match it.answers {
                false => Some(format!(
                    "it does not answer at {}; start it, or remove it with `nexus zones \
                     remove-site`",
                    it.address
                )),
                true if it.id == own && self.cluster.health().is_unconfirmed => Some(
                    "its data folder was copied and may be old, so it votes only when enough other \
                     sites have answered; start them"
                        .to_owned(),
                ),
                true if it.id == own && self.is_full() => Some(
                    "its disk is nearly full, so it avoids leading; free some space".to_owned(),
                ),
                true if it.id == own && self.has_failing_uploads() => Some(
                    "uploads to its bucket fail, so new contents wait on its disk; check the \
                     bucket, and see the node's log"
                        .to_owned(),
                ),
                true => None,
            };
            let copy = CopyStatus {
                here: it.id == own,
                name: it.address,
                role: role.to_owned(),
                behind: leader.as_ref().map(|_| it.behind),
                lag_ms: None,
                problem,
            };
            (it.site, copy)
        })))
    }
}
