//! Allocators for the buffers of large reads and writes. This crate is internal to Nexus.
//!
//! A general-purpose allocator returns large blocks to the kernel, which then has to clear and map
//! fresh pages for the next block. The other drivers here reuse their memory instead.
//!
//! | driver | memory |
//! | --- | --- |
//! | [`System`] | The program's heap |
//! | [`Pool::new`] | One region that is reused |
//! | [`Pool::on_huge_pages`] | The same on transparent huge pages |
//! | [`NumaPools`] | One region on each NUMA node |
//! | [`SharedPool`] | A region that another process reads and writes as a [`SharedMemory`] |
//!
//! Every driver but [`System`] needs Linux.
//!
//! Like the heap's allocator, the allocator of buffers belongs to the process: a program
//! [installs](install) one when it starts, and libraries call [`allocate`].
#![deny(missing_docs)]

use std::sync::OnceLock;

use bytes::Bytes;

#[cfg(target_os = "linux")]
mod arena;
#[cfg_attr(
    not(target_os = "linux"),
    expect(dead_code, reason = "only pools have blocks")
)]
mod buffer;
#[cfg(target_os = "linux")]
mod numa;
mod pool;
#[cfg(target_os = "linux")]
mod shared;
#[cfg(test)]
mod tests;
#[cfg(not(target_os = "linux"))]
mod unsupported;

#[cfg(not(target_os = "linux"))]
use {unsupported as arena, unsupported as numa, unsupported as shared};

pub use buffer::Buffer;
pub use numa::NumaPools;
pub use pool::{Pool, System};
pub use shared::{Rendezvous, SharedMemory, SharedPool};

/// Smaller buffers always come from the heap, which reuses them well.
pub const LARGE_BYTES_MIN: usize = 128 << 10;

/// A source of buffers.
pub trait Allocator: Send + Sync {
    /// Returns an empty buffer with room for `capacity` bytes. An allocator whose own memory is used
    /// up takes the buffer from the heap, and counts that in its statistics.
    fn allocate(&self, capacity: usize) -> Buffer;

    /// Returns the allocator's current statistics.
    fn stats(&self) -> Stats;
}

/// The statistics of an [`Allocator`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    /// The number of buffers that came from the allocator's own memory.
    pub pooled: u64,
    /// The number of buffers that came from the heap.
    pub from_heap: u64,
    /// The bytes of the allocator's own memory that are in use.
    pub used_bytes: u64,
    /// The bytes of the allocator's own memory that were ever used, and so are resident.
    pub resident_bytes: u64,
}

static INSTALLED: OnceLock<Box<dyn Allocator>> = OnceLock::new();
static HEAP: System = System::new();

/// Makes `allocator` the source of this process's large buffers, unless one is already installed.
pub fn install(allocator: impl Allocator + 'static) {
    INSTALLED.get_or_init(|| Box::new(allocator));
}

/// Returns the process's allocator, which is [`System`] unless another is installed.
pub fn installed() -> &'static dyn Allocator {
    INSTALLED.get().map_or(&HEAP, |allocator| &**allocator)
}

/// Returns an empty buffer with room for `capacity` bytes.
#[must_use]
pub fn allocate(capacity: usize) -> Buffer {
    match capacity < LARGE_BYTES_MIN {
        true => Buffer::on_heap(capacity),
        false => installed().allocate(capacity),
    }
}

/// Copies bytes into a new buffer.
#[must_use]
pub fn copy(bytes: &[u8]) -> Bytes {
    let mut buffer = allocate(bytes.len());
    buffer.extend_from_slice(bytes);
    buffer.freeze()
}

/// Concatenates pieces. A single piece is not copied.
#[must_use]
pub fn concat(pieces: &[Bytes]) -> Bytes {
    if let [only] = pieces {
        return only.clone();
    }
    let mut buffer = allocate(pieces.iter().map(Bytes::len).sum());
    for piece in pieces {
        buffer.extend_from_slice(piece);
    }
    buffer.freeze()
}
