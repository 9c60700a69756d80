//! Outgoing connections to the other members: the gRPC implementation of `Network`.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use nexus_kernel::{Error, Kind, Result};
use parking_lot::Mutex;
use protobuf::Message as _;
use raft::eraftpb::MessageType;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::{Dialer, Peer};
use crate::error::{answer, from_status};
use crate::network::{Envelope, Network, SnapshotParts};
use crate::wire::{
    BlobName, BlobOfZone, Delivery, Examination, Finding, Listing, LogEnds, Member, Nothing,
    ZoneId, ZoneIds,
};

/// The maximum number of messages in each queue for one member. Raft resends dropped messages.
const WAITING_MAX: usize = 4096;
/// The maximum bytes of entries queued for one member. A larger message is queued alone.
const WAITING_BYTES_MAX: u32 = 64 << 20;
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// A queued message with its share of the memory budget.
type Waiting = (Delivery, OwnedSemaphorePermit);

pub(crate) struct Links {
    dialer: Dialer,
    own_address: String,
    links: Mutex<HashMap<u64, Link>>,
    /// The member's runtime. A link carries heartbeats, so it runs there whoever uses it first.
    runtime: Handle,
    /// Receives an error when another member reports that this member was removed.
    removed: mpsc::Sender<Error>,
}

struct Link {
    peer: Peer,
    /// Entries have their own stream, so that heartbeats never wait behind megabytes of data.
    entries: mpsc::Sender<Waiting>,
    others: mpsc::Sender<Waiting>,
    room: Arc<Semaphore>,
    _tasks: JoinSet<()>,
}

impl Links {
    pub(crate) fn new(dialer: Dialer, own_address: String, removed: mpsc::Sender<Error>) -> Self {
        Self {
            dialer,
            own_address,
            links: Mutex::default(),
            runtime: Handle::current(),
            removed,
        }
    }

    fn peer(&self, member: &Member) -> Peer {
        self.with(member, |link| link.peer.clone())
    }

    fn with<T>(&self, member: &Member, work: impl FnOnce(&Link) -> T) -> T {
        work(self.links.lock().entry(member.id).or_insert_with(|| {
            let _entered = self.runtime.enter();
            let (peer, mut tasks) = (
                self.dialer.peer(&member.address, Some(member.id)),
                JoinSet::new(),
            );
            let [entries, others] = [None, Some(member.address.clone())].map(|told| {
                let (sender, waiting) = mpsc::channel(WAITING_MAX);
                tasks.spawn(deliver(peer.clone(), waiting, told, self.removed.clone()));
                sender
            });
            Link {
                peer,
                entries,
                others,
                room: Arc::new(Semaphore::new(WAITING_BYTES_MAX as usize)),
                _tasks: tasks,
            }
        }))
    }
}

/// Streams queued messages to one member, and reconnects after a failure. If `address` is given,
/// failures are logged.
async fn deliver(
    mut peer: Peer,
    waiting: mpsc::Receiver<Waiting>,
    address: Option<String>,
    removed: mpsc::Sender<Error>,
) {
    let (waiting, mut said) = (Arc::new(tokio::sync::Mutex::new(waiting)), String::new());
    loop {
        let Some((first, _)) = waiting.lock().await.recv().await else {
            return;
        };
        // The connection may keep the stream for a while after the call has ended.
        let (ended, rest) = (CancellationToken::new(), Arc::clone(&waiting));
        let is_open = ended.clone();
        let messages: BoxStream<'static, Delivery> = Box::pin(async_stream::stream! {
            yield first;
            while let Some(Some((next, _))) = is_open.run_until_cancelled(async { rest.lock().await.recv().await }).await {
                yield next;
            }
        });
        let delivered = call(&mut peer, messages).await.map_err(from_status);
        ended.cancel();
        match (delivered, &address) {
            (Err(error), _) if error.kind() == Kind::PermissionDenied => {
                drop(removed.try_send(error));
            }
            (Err(error), Some(address)) if error.message() != said => {
                tracing::warn!(address, cause = %error, "a member cannot be reached");
                error.message().clone_into(&mut said);
            }
            _ => {}
        }
        tokio::time::sleep(RETRY_AFTER).await;
        let mut stale = waiting.lock().await;
        while stale.len() > 1 {
            drop(stale.try_recv());
        }
    }
}

/// Boxes the call here, where the compiler can prove that it is `Send` (rust-lang/rust#102211).
fn call<'a>(
    peer: &'a mut Peer,
    messages: BoxStream<'static, Delivery>,
) -> BoxFuture<'a, Result<tonic::Response<Nothing>, tonic::Status>> {
    Box::pin(peer.deliver(messages))
}

#[async_trait]
impl Network for Links {
    fn send(&self, to: &Member, envelope: Envelope) {
        let message = envelope.message;
        self.with(to, |link| {
            let (queue, bytes) = match message.get_msg_type() {
                MessageType::MsgAppend => {
                    (&link.entries, message.compute_size().min(WAITING_BYTES_MAX))
                }
                _ => (&link.others, 0),
            };
            if let (Ok(place), Ok(room)) = (
                queue.try_reserve(),
                Arc::clone(&link.room).try_acquire_many_owned(bytes),
            ) {
                let message = message
                    .write_to_bytes()
                    .expect("a Raft message has no required fields")
                    .into();
                place.send((
                    Delivery {
                        message,
                        address: self.own_address.clone(),
                        zone: envelope.zone.to_string(),
                        declines: envelope.declines,
                        kept_by_all: envelope.kept_by_all,
                        epoch: envelope.epoch,
                        recovered_at: envelope.recovered_at,
                        incarnations: envelope.incarnations,
                    },
                    room,
                ));
            }
        });
    }

    async fn snapshot(&self, from: &Member, zone: &str) -> Result<SnapshotParts> {
        let parts = answer(self.peer(from).snapshot(ZoneId { id: zone.into() }).await)?;
        Ok(parts.map_err(from_status).boxed())
    }

    async fn blob(&self, from: &Member, zone: &str, key: &str) -> Result<Option<Bytes>> {
        let blob = BlobOfZone {
            zone: zone.into(),
            key: key.into(),
        };
        Ok(answer(self.peer(from).get_blob(blob).await)?.data)
    }

    async fn blobs(&self, from: &Member, zone: &str, after: &str) -> Result<Vec<BlobName>> {
        let after = BlobOfZone {
            zone: zone.into(),
            key: after.into(),
        };
        Ok(answer(self.peer(from).list_blobs(after).await)?.names)
    }

    async fn zones(&self, from: &Member) -> Result<Listing> {
        answer(self.peer(from).list_zones(Nothing {}).await)
    }

    async fn logs(&self, from: &Member, ids: Vec<String>) -> Result<LogEnds> {
        match self.peer(from).list_logs_of(ZoneIds { ids }).await {
            // An older version can only describe all logs.
            Err(status) if status.code() == tonic::Code::Unimplemented => {
                answer(self.peer(from).list_logs(Nothing {}).await)
            }
            listed => answer(listed),
        }
    }

    async fn check(&self, leader: &Member, zone: &str) -> Result<Vec<Finding>> {
        let zone = ZoneId { id: zone.into() };
        Ok(answer(self.peer(leader).check_zone(zone).await)?.findings)
    }

    async fn examine(&self, who: &Member, zone: &str, index: u64) -> Result<Finding> {
        answer(
            self.peer(who)
                .examine(Examination {
                    zone: zone.into(),
                    index,
                })
                .await,
        )
    }

    async fn quarantine(&self, who: &Member) -> Result<()> {
        answer(self.peer(who).quarantine(Nothing {}).await).map(drop)
    }
}
