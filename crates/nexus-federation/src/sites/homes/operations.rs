//! The operations that a home serves, and the messages in which they travel.

use bytes::Bytes;
use nexus_api::{
    AcquireLock, CancelTask, ClearQueue, CompleteTask, ExtendLock, FailTask, ForceUnlock, GetTask,
    HeartbeatTask, InspectLock, ListLocks, ListQueues, ListTasks, NextTask, Operation, ReleaseLock,
    ReplicationLevel, RetryTask, ShareQueue, SubmitTask, SubmitTasks,
};
use nexus_dispatch::{AnyAnswer, AnyRequest};
use nexus_kernel::Result;
use nexus_proto::Wire;
use serde::{Deserialize, Serialize};

use super::copies::CopyCall;
use crate::sites::messages::Payload;
use crate::transport::sent::{SentContext, SentPrincipal};

/// A message to the home. Different versions exchange it, so it must keep its form.
#[derive(Serialize, Deserialize)]
pub(super) enum ToHome {
    Caller(Box<Message>),
    Copies(CopyCall),
}

/// What a caller at another site asks.
#[derive(Serialize, Deserialize)]
pub(super) struct Message {
    pub sender: Sender,
    /// The version vector of the changes that the home should have first.
    pub after: Option<Payload>,
    /// The name and the request of an operation. Without one, the home checks the sender's fences,
    /// and responds with the nanoseconds until the first of their leases expires.
    pub request: Option<(String, Payload)>,
}

/// A caller, without anything that has a meaning at only its own site.
#[derive(Serialize, Deserialize)]
pub(super) struct Sender {
    pub context: SentContext,
    /// The time at the caller's site, to which its deadline refers.
    pub now: i64,
    /// For a guest, the path of the mounted directory.
    pub mounted: Option<String>,
    /// For a delegated key of the zone, the delegator and the agents.
    pub delegation: Option<(SentPrincipal, Vec<String>)>,
    /// The idempotency key, and what identifies its request.
    pub idempotency: Option<(String, Payload)>,
}

/// The home's response to an operation.
#[derive(Serialize, Deserialize)]
pub(super) struct Reply {
    pub answer: Payload,
    pub replication: Option<ReplicationLevel>,
    pub warnings: Vec<String>,
    /// Whether the home had the changes that the message named.
    pub was_current: bool,
    /// The version vector of the changes that the caller should see next.
    pub after: Option<Payload>,
}

/// Which changes of files an operation waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Awaits {
    /// A renewal must not be late.
    Nothing,
    /// The home first gets those of the caller's site, such as a queue's directory or the work that
    /// was done under a lock.
    Ours,
    /// The caller's site then also gets those of the home.
    Both,
}

pub(super) struct Codec {
    pub name: &'static str,
    pub awaits: Awaits,
    pub encode_request: fn(AnyRequest) -> Bytes,
    pub decode_request: fn(Bytes) -> Result<AnyRequest>,
    pub encode_answer: fn(AnyAnswer) -> Bytes,
    pub decode_answer: fn(Bytes) -> Result<AnyAnswer>,
}

const fn codec<O: Operation<Answer: Wire> + Wire>(awaits: Awaits) -> Codec {
    Codec {
        name: O::ROW.name,
        awaits,
        encode_request: |request| Wire::encode(request.into_inner::<O>()),
        decode_request: |bytes| <O as Wire>::decode(bytes).map(AnyRequest::new),
        encode_answer: |answer| Wire::encode(answer.into_inner::<O::Answer>()),
        decode_answer: |bytes| <O::Answer as Wire>::decode(bytes).map(AnyAnswer::new),
    }
}

static CODECS: [Codec; 19] = [
    codec::<AcquireLock>(Awaits::Both),
    codec::<ExtendLock>(Awaits::Nothing),
    codec::<ReleaseLock>(Awaits::Ours),
    codec::<InspectLock>(Awaits::Ours),
    codec::<ListLocks>(Awaits::Ours),
    codec::<ForceUnlock>(Awaits::Ours),
    codec::<SubmitTask>(Awaits::Ours),
    codec::<SubmitTasks>(Awaits::Ours),
    codec::<NextTask>(Awaits::Both),
    codec::<HeartbeatTask>(Awaits::Nothing),
    codec::<CompleteTask>(Awaits::Both),
    codec::<FailTask>(Awaits::Ours),
    codec::<CancelTask>(Awaits::Ours),
    codec::<RetryTask>(Awaits::Ours),
    codec::<GetTask>(Awaits::Both),
    codec::<ListTasks>(Awaits::Ours),
    codec::<ListQueues>(Awaits::Ours),
    codec::<ShareQueue>(Awaits::Ours),
    codec::<ClearQueue>(Awaits::Ours),
];

impl Codec {
    pub(super) fn named(name: &str) -> Option<&'static Self> {
        CODECS.iter().find(|it| it.name == name)
    }
}

/// Returns whether an eventual zone serves a request at its home site.
#[must_use]
pub fn is_lock_or_task(request: &AnyRequest) -> bool {
    [AcquireLock::ROW.group, SubmitTask::ROW.group].contains(&request.row.group)
}
