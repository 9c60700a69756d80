//! How long and how much. None of it is a setting: all nodes of a cluster have to agree.

use std::time::Duration;

pub(crate) const TICK: Duration = Duration::from_millis(50);
/// A node that has not heard of a leader for once to twice so many ticks stands for election.
pub(crate) const ELECTION_TICKS: usize = 10;
pub(crate) const HEARTBEAT_TICKS: usize = 2;
/// A follower refuses its vote for `ELECTION_TICKS - 1` ticks after it has heard the leader, who counts on two thirds of that.
pub(crate) const LEASE: Duration = Duration::from_millis(300);
/// How long a follower waits to be sure of its state. Then the leader is quicker.
pub(crate) const CONFIRM_WITHIN: Duration = Duration::from_millis(500);
/// How long a blob that is to be on all nodes waits for the last.
pub(crate) const ON_ALL_WITHIN: Duration = Duration::from_secs(10);
/// A node whose log in memory has more takes no further entries until its state has caught up.
pub(crate) const LOG_BYTES_MAX: usize = 512 << 20;
/// A node whose disk has finished nothing for so many ticks, though it has work, is not fit to lead.
pub(crate) const STALL_TICKS: u64 = 200;
/// So much of the log stays after it was applied. A node that has missed more fetches a snapshot.
pub(crate) const KEPT_BYTES: usize = 64 << 20;
/// Other zones than the root zone keep this part of that: there may be many.
pub(crate) const KEPT_SHARE: usize = 4;
/// The leader of such a zone resigns when it has work, and has heard of no quorum for so many ticks. Its followers may have to
/// open their stores first.
pub(crate) const UNHEARD_TICKS: u64 = 100;
/// Such a zone is closed when nobody has held it or written to it for so long.
pub(crate) const IDLE: Duration = Duration::from_secs(10);
/// How fast a snapshot is taken in, and how fast a check reads.
pub(crate) const BACKGROUND_BYTES_PER_SECOND: f64 = 128e6;
/// How long each part and each blob of a snapshot may take.
pub(crate) const FETCH_STEP_MAX: Duration = Duration::from_secs(30);

/// What a simulation chooses.
#[derive(Clone, Copy)]
pub(crate) struct Tuning {
    /// So much of the log stays after it was applied, for nodes that were away.
    pub(crate) kept_bytes: usize,
    /// Of the times until elections.
    pub(crate) seed: u64,
}
