//! What is told of trouble.

use std::time::Duration;

use nexus_kernel::{Error, ObjectKey};

const WAYS_ON: &str = "start the newest data folder instead, or read this one with --set \
    read_only=true. If the other node is gone for good, start once with --set object_adopt=true";

pub(crate) fn damaged(what: &'static str) -> Error {
    Error::corrupt(
        "a pack of the far store is damaged; restore it there, from a version or a backup",
    )
    .with("problem", what)
}

pub(crate) fn missing(key: &ObjectKey) -> Error {
    Error::not_found("no such blob; check the key").with("key", key)
}

/// Of a put that found no room to wait in.
pub(crate) fn falls_behind(waited: Duration) -> Error {
    Error::unavailable(
        "the far store takes nothing, and too much waits for it; check that it can be reached",
    )
    .with("waited", format_args!("{} s", waited.as_secs()))
}

/// Of a put whose upload did not end in time. It goes on.
pub(crate) fn not_uploaded(waited: Duration) -> Error {
    Error::unavailable(
        "the far store has not taken this yet; check that it can be reached, then try again",
    )
    .with("waited", format_args!("{} s", waited.as_secs()))
    .outcome_unknown()
}

pub(crate) fn moved_wrong(key: &ObjectKey) -> Error {
    Error::corrupt(
        "the new store gives back something else than it got; look into that store first",
    )
    .with("key", key)
}

pub(crate) fn of_another() -> Error {
    Error::conflict(
        "this bucket prefix has the contents of another node, and this data folder lacks their \
         metadata; choose another prefix, or restore that node's backup. If that node is gone for \
         good, start once with --set object_adopt=true",
    )
}

pub(crate) fn stale() -> Error {
    Error::conflict(format!(
        "this data folder is a stale copy: another node has used its bucket prefix since; {WAYS_ON}"
    ))
}

pub(crate) fn copied_while_running() -> Error {
    Error::conflict(format!(
        "this data folder was copied from a node that had not been stopped, and that node owns the \
         bucket prefix; {WAYS_ON}"
    ))
}

pub(crate) fn superseded() -> Error {
    Error::conflict(
        "another node has taken over this node's bucket prefix, or the owner record was deleted; \
         stop this node, and use the other one",
    )
}

pub(crate) fn read_only() -> Error {
    Error::unsupported("the bucket is open read-only; make changes on the node that owns it")
}

pub(crate) fn emptied() -> Error {
    Error::corrupt(
        "the far store has nothing of what this node stored there; check its address and prefix",
    )
}
