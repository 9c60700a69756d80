//! The allocator of the `nexus-node` program on Linux. It is no part of the library.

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

/// Tunes the allocator. It returns freed memory under pressure until the result is dropped.
pub(crate) fn set_up() -> impl Sized {
    // Over hours, the kernel fills the heap's freed ranges again in order to form huge pages, and the
    // allocator does not know that they are resident. If a sandbox forbids the call, only memory is lost.
    let _ = rustix::thread::disable_transparent_huge_pages(true);
    // By default (2), mimalloc returns memory only in units of a huge page.
    mimalloc::option_set(
        mi_option_allow_thp,
        mimalloc::option_get(mi_option_allow_thp).min(1),
    );
    shrinking(FreedPages)
}
