//! The `nexus-node` program, which runs a node until it receives a signal to stop.

use mimalloc::sys::mi_option_allow_thp;
use nexus_resources::memory::{Shrink, shrinking};

/// The version and the commit. It is not in the library, so that a new commit rebuilds only this file.
const VERSION: &str = git_version::git_version!(
    args = ["--always", "--exclude=*", "--abbrev=8"],
    prefix = concat!(env!("CARGO_PKG_VERSION"), " ("),
    suffix = ")",
    fallback = env!("CARGO_PKG_VERSION"),
);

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
    // Over hours, the kernel fills the heap's freed ranges again in order to form huge pages, and the
    // allocator does not know that they are resident. If a sandbox forbids the call, only memory is lost.
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    // By default (2), mimalloc returns memory only in units of a huge page.
    mimalloc::option_set(
        mi_option_allow_thp,
        mimalloc::option_get(mi_option_allow_thp).min(1),
    );
    let _freed = shrinking(FreedPages);
    nexus_node::run_program_with_version(VERSION)
}
