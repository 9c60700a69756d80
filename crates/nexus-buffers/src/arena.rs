//! A mapped region that is lent out in blocks. Every pool is an arena on some kind of memory.
#![expect(unsafe_code, reason = "an allocator divides one mapping among owners")]

use std::collections::BTreeMap;
use std::ffi::c_void;
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::{io, ptr, slice};

use parking_lot::Mutex;
use rustix::mm::{Advice, MapFlags, ProtFlags, madvise, mmap, mmap_anonymous, munmap};

use crate::{Buffer, Stats};

/// The sizes of blocks are multiples of this.
const UNIT_BYTES: usize = 16 << 10;
const READ_WRITE: ProtFlags = ProtFlags::READ.union(ProtFlags::WRITE);

pub(crate) struct Arena {
    start: *mut c_void,
    bytes: usize,
    state: Mutex<State>,
}

// SAFETY: The mapping is accessed only through blocks, which do not overlap.
unsafe impl Send for Arena {}
// SAFETY: As for `Send`.
unsafe impl Sync for Arena {}

struct State {
    /// The start and end of each free range. No two ranges touch.
    free: BTreeMap<usize, usize>,
    is_closed: bool,
    stats: Stats,
}

/// A part of an arena that has one owner.
pub(crate) struct Block {
    arena: Arc<Arena>,
    range: Range<usize>,
}

impl Arena {
    /// Maps private memory. A page takes memory only once it is used.
    pub(crate) fn private(bytes: usize) -> io::Result<Arc<Self>> {
        let flags = MapFlags::PRIVATE | MapFlags::NORESERVE;
        // SAFETY: The kernel chooses an address that is not in use.
        let start = unsafe { mmap_anonymous(ptr::null_mut(), bytes, READ_WRITE, flags) }?;
        Ok(Self::new(start, bytes))
    }

    /// Maps a file of this size that cannot shrink.
    pub(crate) fn shared(file: BorrowedFd<'_>, bytes: usize) -> io::Result<Arc<Self>> {
        // SAFETY: The kernel chooses an address that is not in use. The other process writes to a
        // block only while the block's owner waits for that, and holds no reference to it.
        let start = unsafe {
            mmap(
                ptr::null_mut(),
                bytes,
                READ_WRITE,
                MapFlags::SHARED,
                file,
                0,
            )
        }?;
        Ok(Self::new(start, bytes))
    }

    fn new(start: *mut c_void, bytes: usize) -> Arc<Self> {
        let state = Mutex::new(State {
            free: BTreeMap::from([(0, bytes)]),
            is_closed: false,
            stats: Stats::default(),
        });
        Arc::new(Self {
            start,
            bytes,
            state,
        })
    }

    pub(crate) fn use_huge_pages(&self) -> io::Result<()> {
        // SAFETY: The range is this mapping, and the advice does not change its contents.
        Ok(unsafe { madvise(self.start, self.bytes, Advice::LinuxHugepage) }?)
    }

    /// Takes the arena's pages from a NUMA node for as long as that node has free memory.
    pub(crate) fn prefer_node(&self, node: usize) -> io::Result<()> {
        const BITS: usize = libc::c_ulong::BITS as usize;
        let mut mask: Vec<libc::c_ulong> = vec![0; node / BITS + 1];
        mask[node / BITS] = 1 << (node % BITS);
        // The kernel reads one bit less than it is told.
        let (nodes, bits) = (mask.as_ptr(), mask.len() * BITS + 1);
        let policy = libc::MPOL_PREFERRED as usize;
        // SAFETY: The range is this mapping, and the mask outlives the call.
        match unsafe {
            libc::syscall(
                libc::SYS_mbind,
                self.start,
                self.bytes,
                policy,
                nodes,
                bits,
                0_usize,
            )
        } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    }

    /// Lends out the free range with the lowest address, so that few pages are ever touched.
    pub(crate) fn allocate(self: &Arc<Self>, capacity: usize) -> Buffer {
        let bytes = capacity
            .max(1)
            .div_ceil(UNIT_BYTES)
            .saturating_mul(UNIT_BYTES);
        let mut state = self.state.lock();
        let found = state
            .free
            .iter()
            .find(|(start, end)| *end - *start >= bytes);
        let Some((&start, &free_end)) = found.filter(|_| !state.is_closed) else {
            state.stats.from_heap += 1;
            drop(state);
            return Buffer::on_heap(capacity);
        };
        let range = start..start + bytes;
        state.free.remove(&start);
        if range.end < free_end {
            state.free.insert(range.end, free_end);
        }
        state.stats.pooled += 1;
        state.stats.used_bytes += bytes as u64;
        state.stats.resident_bytes = state.stats.resident_bytes.max(range.end as u64);
        let arena = Arc::clone(self);
        Buffer::in_block(Block { arena, range }, capacity)
    }

    /// Lends out no more blocks.
    pub(crate) fn close(&self) {
        self.state.lock().is_closed = true;
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.state.lock().is_closed
    }

    pub(crate) fn stats(&self) -> Stats {
        self.state.lock().stats
    }
}

impl Drop for Arena {
    fn drop(&mut self) {
        // SAFETY: Each block holds a reference to the arena, so none is left.
        let unmapped = unsafe { munmap(self.start, self.bytes) };
        debug_assert!(unmapped.is_ok(), "a whole mapping can be removed");
    }
}

impl Block {
    pub(crate) fn offset(&self) -> usize {
        self.range.start
    }

    fn start(&self) -> *mut u8 {
        self.arena.start.cast::<u8>().wrapping_add(self.range.start)
    }
}

impl AsRef<[u8]> for Block {
    fn as_ref(&self) -> &[u8] {
        // SAFETY: The range is mapped, and so initialised, and belongs to this block alone.
        unsafe { slice::from_raw_parts(self.start(), self.range.len()) }
    }
}

impl AsMut<[u8]> for Block {
    fn as_mut(&mut self) -> &mut [u8] {
        // SAFETY: As in `as_ref`.
        unsafe { slice::from_raw_parts_mut(self.start(), self.range.len()) }
    }
}

impl Drop for Block {
    fn drop(&mut self) {
        let Range { start, end } = self.range;
        let mut state = self.arena.state.lock();
        state.stats.used_bytes -= (end - start) as u64;
        let end = state.free.remove(&end).unwrap_or(end);
        match state.free.range_mut(..start).next_back() {
            Some((_, before)) if *before == start => *before = end,
            _ => _ = state.free.insert(start, end),
        }
    }
}
