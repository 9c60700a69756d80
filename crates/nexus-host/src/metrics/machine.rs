//! The metrics of a node's CPU queue, memory, buffers and disk.

use std::path::Path;

use nexus_platform::folders::disk_space;
use nexus_resources::{cpu, memory};
use nexus_store_api::{Metric, metrics};

pub(super) fn metrics(data: Option<&Path>) -> Vec<Metric> {
    let stats = nexus_buffers::installed().stats();
    let (free, total) = data.and_then(disk_space).unwrap_or_default();
    metrics! {
        "heavy_work_running" = Now(cpu::load().held), "Pieces of heavy work, such as grep, that are running";
        "heavy_work_waiting" = Now(cpu::load().waiting), "Pieces of heavy work that wait for their turn";
        "memory_budget_bytes" = Now(memory::budget().unwrap_or_default()), "The node's memory budget";
        "memory_used_bytes" = Now(memory::in_use().unwrap_or_default()), "Resident memory, without mapped files";
        "memory_reserved_bytes" = Now(memory::load().held), "Memory that requests have reserved for their work";
        "memory_waiting" = Now(memory::load().waiting), "Requests that wait for memory";
        "memory_refusals" = Total(memory::refusals()), "Requests that were refused because no memory became free";
        "memory_pressure" = Now(memory::is_under_pressure().into()), "1 while caches are shrinking because memory is short";
        "buffers_pooled" = Total(stats.pooled), "Large buffers that came from the buffer pool";
        "buffers_from_heap" = Total(stats.from_heap), "Large buffers that came from the heap, because the pool was full or there is none";
        "buffers_used_bytes" = Now(stats.used_bytes), "Bytes of the buffer pool that are in use";
        "buffers_resident_bytes" = Now(stats.resident_bytes), "Bytes of the buffer pool that take memory";
        "disk_free_bytes" = Now(free), "Free bytes of the disk that holds the data folder";
        "disk_size_bytes" = Now(total), "Size of that disk, or 0 without a data folder";
    }
}
