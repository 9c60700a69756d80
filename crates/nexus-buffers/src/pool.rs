//! The drivers that use the heap or one region of private memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fs, io};

use crate::arena::Arena;
use crate::{Allocator, Buffer, Stats};

const HUGE_PAGES_SETTING: &str = "/sys/kernel/mm/transparent_hugepage/enabled";

/// Takes every buffer from the program's heap.
#[derive(Default)]
pub struct System(AtomicU64);

impl System {
    /// Creates the allocator.
    #[must_use]
    pub const fn new() -> Self {
        Self(AtomicU64::new(0))
    }
}

impl Allocator for System {
    fn allocate(&self, capacity: usize) -> Buffer {
        self.0.fetch_add(1, Ordering::Relaxed);
        Buffer::on_heap(capacity)
    }

    fn stats(&self) -> Stats {
        Stats {
            from_heap: self.0.load(Ordering::Relaxed),
            ..Stats::default()
        }
    }
}

/// Reuses one region of memory. A page takes memory from its first use until the pool is dropped.
pub struct Pool(Arc<Arena>);

impl Pool {
    /// Creates a pool of this size.
    ///
    /// # Errors
    ///
    /// If the region cannot be mapped.
    pub fn new(bytes: usize) -> io::Result<Self> {
        Arena::private(bytes).map(Self)
    }

    /// Creates a pool of this size on transparent huge pages.
    ///
    /// # Errors
    ///
    /// `Unsupported` if the system has them turned off, and the errors of [`new`](Self::new).
    pub fn on_huge_pages(bytes: usize) -> io::Result<Self> {
        // The kernel accepts the advice even if it will never follow it.
        if !fs::read_to_string(HUGE_PAGES_SETTING).is_ok_and(|mode| !mode.contains("[never]")) {
            let why = format!("transparent huge pages are not enabled in {HUGE_PAGES_SETTING}");
            return Err(io::Error::new(io::ErrorKind::Unsupported, why));
        }
        let arena = Arena::private(bytes)?;
        arena.use_huge_pages()?;
        Ok(Self(arena))
    }
}

impl Allocator for Pool {
    fn allocate(&self, capacity: usize) -> Buffer {
        self.0.allocate(capacity)
    }

    fn stats(&self) -> Stats {
        self.0.stats()
    }
}
