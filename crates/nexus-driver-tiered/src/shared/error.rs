//! The errors of a shared bucket.

use nexus_kernel::Error;

pub(super) fn of_another_cluster() -> Error {
    Error::conflict(
        "this bucket prefix holds the contents of another cluster or database; set \
         `object_store` to an unused prefix",
    )
}

pub(super) fn of_a_single_node() -> Error {
    Error::conflict(
        "this bucket prefix holds the contents of a single node; set `object_store` to an \
         unused prefix",
    )
}

pub(super) fn elsewhere(location: &str) -> Error {
    Error::conflict(
        "the zone's contents are in another bucket than this node's `object_store`; give all \
         nodes the same `object_store`",
    )
    .with("expected", location)
}

pub(super) fn behind() -> Error {
    Error::conflict(
        "the bucket has changes that the zone's metadata lacks, so the metadata is a copy or \
         has lost commits; use the newest metadata. If that is permanently gone, start with \
         --set object_adopt=true",
    )
}

pub(super) fn superseded() -> Error {
    Error::unavailable(
        "another writer has taken over the zone's contents in the bucket; try again. If this \
         persists, check that no copy of this cluster or database uses the same prefix",
    )
}

pub(super) fn unreachable() -> Error {
    Error::unavailable(
        "a request to the bucket that holds the file contents failed; check that the bucket is \
         reachable and accepts the node's credentials, then try again",
    )
}

pub(super) fn damaged_row() -> Error {
    Error::corrupt("a row of the bucket's index is damaged; restore the zone from a backup")
}
