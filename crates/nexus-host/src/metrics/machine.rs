//! The metrics of a node's buffers and of its disk.

use std::path::Path;

use nexus_platform::folders::disk_space;
use nexus_store_api::{Metric, metrics};

pub(super) fn metrics(data: Option<&Path>) -> Vec<Metric> {
    let stats = nexus_buffers::installed().stats();
    let (free, total) = data.and_then(disk_space).unwrap_or_default();
    metrics! {
        "buffers_pooled" = Total(stats.pooled), "Large buffers that came from the buffer pool";
        "buffers_from_heap" = Total(stats.from_heap), "Large buffers that came from the heap, because the pool was full or there is none";
        "buffers_used_bytes" = Now(stats.used_bytes), "Bytes of the buffer pool that are in use";
        "buffers_resident_bytes" = Now(stats.resident_bytes), "Bytes of the buffer pool that take memory";
        "disk_free_bytes" = Now(free), "Free bytes of the disk that holds the data folder";
        "disk_size_bytes" = Now(total), "Size of that disk, or 0 without a data folder";
    }
}
