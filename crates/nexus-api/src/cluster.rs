//! The headers by which clients and the members of a cluster know each other.

use std::time::Duration;

/// Marks the answers of a member: a client that finds it knows that a change may be sent again. Its value is `follower` where
/// one has answered from its own replica.
pub const MEMBER_HEADER: &str = "x-nexus-cluster";
/// Names a change of the Rust client. Only a cluster heeds it, since only there does the client send one again.
pub const CALL_HEADER: &str = "x-nexus-call";
/// By how many milliseconds a read may be behind.
pub const STALE_HEADER: &str = "x-nexus-stale-ms";
/// No read is further behind, whatever it allows: for so long a key that was revoked could go on reading.
pub const STALE_MAX: Duration = Duration::from_secs(10);
