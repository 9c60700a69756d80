//! The errors that the tiered store returns.

use std::time::Duration;

use nexus_kernel::{Error, ObjectKey};

const RECOVERY_ADVICE: &str = "start the node on the newest data folder instead, or open this folder with --set \
     read_only=true. If the other node is permanently gone, start once with --set \
     object_adopt=true";

pub(crate) fn damaged(what: &'static str) -> Error {
    Error::corrupt(
        "a pack in the bucket is damaged; restore the pack from an earlier object version \
         or a backup",
    )
    .with("problem", what)
}

pub(crate) fn missing(key: &ObjectKey) -> Error {
    Error::not_found("no such blob; check the key").with("key", key)
}

/// Returns the error for a put that timed out waiting for space in the backlog.
pub(crate) fn backlog_full(waited: Duration) -> Error {
    Error::unavailable(
        "uploads to the bucket are failing and the backlog is full; check that the bucket \
         is reachable",
    )
    .with("waited", format_args!("{} s", waited.as_secs()))
}

/// Returns the error for a put whose upload timed out. The upload continues in the background.
pub(crate) fn not_uploaded(waited: Duration) -> Error {
    Error::unavailable(
        "the upload to the bucket has not finished; check that the bucket is reachable, \
         then try again",
    )
    .with("waited", format_args!("{} s", waited.as_secs()))
    .outcome_unknown()
}

pub(crate) fn moved_wrong(key: &ObjectKey) -> Error {
    Error::corrupt(
        "a blob read back from the new store differs from the original; check the new \
         store before continuing the move",
    )
    .with("key", key)
}

pub(crate) fn owned_by_another_node() -> Error {
    Error::conflict(
        "this bucket prefix holds the contents of another node, and this data folder \
         lacks their metadata; choose another prefix, or restore that node's backup. If \
         that node is permanently gone, start once with --set object_adopt=true",
    )
}

pub(crate) fn owned_by_a_cluster() -> Error {
    Error::conflict(
        "this bucket prefix holds the contents of a cluster or a database, which a single \
         node cannot use; choose another prefix, or join this node to that cluster",
    )
}

pub(crate) fn stale() -> Error {
    Error::conflict(format!(
        "this data folder is a stale copy: another node has used its bucket prefix since; {RECOVERY_ADVICE}"
    ))
}

pub(crate) fn copied_while_running() -> Error {
    Error::conflict(format!(
        "this data folder was copied from a node that had not been stopped, and that node owns the \
         bucket prefix; {RECOVERY_ADVICE}"
    ))
}

pub(crate) fn superseded() -> Error {
    Error::conflict(
        "another node has taken over this node's bucket prefix, or the owner record was \
         deleted; stop this node and use the other node",
    )
}

pub(crate) fn read_only() -> Error {
    Error::unsupported("the bucket is open read-only; make changes on the node that owns it")
}

pub(crate) fn emptied() -> Error {
    Error::corrupt(
        "the bucket has none of the data that this node stored there; check the bucket's \
         URL and prefix",
    )
}
