//! The HTTP headers that clients and cluster members use for retries and stale reads.

use std::time::Duration;

/// The header that marks a response from a cluster member. It shows the client that a change can be
/// retried safely. Its value is `follower` if a follower served the response from its own replica.
pub const MEMBER_HEADER: &str = "x-nexus-cluster";
/// The header that carries the Rust client's unique id for a change. Only a cluster uses the id,
/// because the client retries changes only against a cluster.
pub const CALL_HEADER: &str = "x-nexus-call";
/// The header that sets how stale a read may be, in milliseconds.
pub const STALE_HEADER: &str = "x-nexus-stale-ms";
/// The maximum staleness of a read, whatever the request allows. It bounds how long a revoked key
/// can continue to read.
pub const STALE_MAX: Duration = Duration::from_secs(10);
/// The header in which the cluster member that a client is connected to states its id.
pub const NODE_HEADER: &str = "x-nexus-node";
/// The header that a forwarded response has. It holds the id of the member that served the request,
/// so that the client can send the zone's next request there.
pub const LEADER_HEADER: &str = "x-nexus-leader";
