//! Timeouts and size limits of the Raft driver. Most are constants and not settings, because all
//! members of a cluster must use the same values.

use std::time::Duration;

use nexus_kernel::{Error, Result};

pub(crate) const TICK: Duration = Duration::from_millis(50);
/// The default election timeout, which is also the shortest. The lease is derived from it, and is
/// therefore safe whichever timeouts the members have.
pub(crate) const ELECTION_TICKS: usize = 10;
/// With a longer election timeout, clients would stop retrying before a new leader is elected.
const ELECTION_TICKS_MAX: usize = 100;
pub(crate) const HEARTBEAT_TICKS: usize = 2;
/// The leader lease. A follower refuses to vote for `ELECTION_TICKS - 1` ticks after it hears from
/// the leader, and the leader relies on two thirds of that time.
pub(crate) const LEASE: Duration = Duration::from_millis(300);
/// In async mode, a leader acknowledges alone for this long after a quorum has confirmed its term.
pub(crate) const ASYNC_LEASE: Duration = Duration::from_secs(3);
/// It asks for a new confirmation at this interval.
pub(crate) const RENEW_TICKS: u64 = 5;
/// It acknowledges at most this many uncommitted entries, so a failover skips as many revisions. The
/// tests lower this limit so that they can reach it.
pub(crate) const EARLY_ENTRIES_MAX: u64 = if cfg!(test) { 16 } else { 4096 };
/// It acknowledges none while its log has more than this multiple of the bytes that it retains.
pub(crate) const EARLY_LOG_FACTOR: usize = 5;
/// How long a follower waits to confirm that its state is current. After that it is quicker to send
/// the request to the leader.
pub(crate) const CONFIRM_WITHIN: Duration = Duration::from_millis(500);
/// While a batch of entries is uncommitted, the leader collects the next batch for at most this long,
/// or until it has this size.
pub(crate) const GATHER_FOR: Duration = Duration::from_millis(10);
pub(crate) const GATHER_BYTES: usize = 128 << 10;
/// With at least this many callers, it may go on collecting after that batch is committed.
pub(crate) const BUSY_CALLERS: usize = 8;
/// How long a put that must reach all members waits for the slowest one.
pub(crate) const ON_ALL_WITHIN: Duration = Duration::from_secs(10);
/// A member whose in-memory log exceeds this size accepts no more entries until its state machine
/// has caught up.
pub(crate) const LOG_BYTES_MAX: usize = 512 << 20;
/// A member may not lead if its disk has pending work and has completed none for this many ticks.
pub(crate) const STALL_TICKS: u64 = 200;
/// How many bytes of applied entries the log retains for a member that lacks them. One that has
/// missed more fetches a snapshot.
pub(crate) const KEPT_BYTES: usize = 64 << 20;
/// A non-root zone retains `KEPT_BYTES` divided by this number, because there may be many zones.
pub(crate) const KEPT_SHARE: usize = 4;
/// The leader of a non-root zone steps down when it has work and has not heard from a quorum for
/// this many ticks. The wait is long because its followers may have to open their stores first.
pub(crate) const UNHEARD_TICKS: u64 = 100;
/// A non-root zone is closed when it has been neither held nor written to for this long.
pub(crate) const IDLE: Duration = Duration::from_secs(10);
/// The rate limit for receiving a snapshot and for the reads of a consistency check.
pub(crate) const BACKGROUND_BYTES_PER_SECOND: f64 = 128e6;
/// The timeout for fetching one part or one blob of a snapshot.
pub(crate) const FETCH_STEP_MAX: Duration = Duration::from_secs(30);

/// The settings in which the members of a cluster may differ.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RaftConfig {
    /// A member starts an election when it has not heard from the leader for between one and two
    /// times this long, and a leader steps down when it has not heard from a quorum. It must be
    /// between 500 ms, which is the default, and 5 s, and is rounded up to a multiple of 50 ms.
    pub election_timeout: Duration,
}

impl Default for RaftConfig {
    fn default() -> Self {
        Self {
            election_timeout: TICK * ELECTION_TICKS as u32,
        }
    }
}

impl RaftConfig {
    pub(crate) fn election_ticks(&self) -> Result<usize> {
        let [min, max] = [ELECTION_TICKS, ELECTION_TICKS_MAX].map(|ticks| TICK * ticks as u32);
        if !(min..=max).contains(&self.election_timeout) {
            let message = format!("the election timeout must be between {min:?} and {max:?}");
            return Err(Error::invalid(message));
        }
        Ok(self.election_timeout.as_nanos().div_ceil(TICK.as_nanos()) as usize)
    }
}

/// Parameters that the simulation tests override.
#[derive(Clone, Copy)]
pub(crate) struct Tuning {
    /// See [`RaftConfig::election_timeout`].
    pub(crate) election_ticks: usize,
    /// How many bytes of applied entries the log retains for members that were offline.
    pub(crate) kept_bytes: usize,
    /// The seed for the randomised election timeouts.
    pub(crate) seed: u64,
    /// See [`Disk::storage_id`](crate::Disk::storage_id).
    pub(crate) storage_id: Option<u64>,
}
