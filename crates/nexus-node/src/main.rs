//! The `nexus-node` program, which runs a node until it receives a signal to stop.

use mimalloc::sys::mi_option_allow_thp;
use nexus_resources::memory::{Shrink, shrinking};

/// With the C library's allocator, a busy node spends a fifth of its time allocating.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The freed memory that the allocator keeps for reuse.
struct FreedPages;

impl Shrink for FreedPages {
    fn shrink(&self) {
        mimalloc::collect(true);
    }

    fn expire(&self) {
        self.shrink();
    }
}

fn main() -> std::process::ExitCode {
    // By default (2), mimalloc returns only whole huge pages to the system, so the small, long-lived
    // allocations of many zones keep the freed memory between them resident.
    mimalloc::option_set(
        mi_option_allow_thp,
        mimalloc::option_get(mi_option_allow_thp).min(1),
    );
    let _freed = shrinking(FreedPages);
    nexus_node::run_program()
}
