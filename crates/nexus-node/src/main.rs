//! The `nexus-node` program, which runs a node until it receives a signal to stop.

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
}

fn main() -> std::process::ExitCode {
    let _freed = shrinking(FreedPages);
    nexus_node::run_program()
}
