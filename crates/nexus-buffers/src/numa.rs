//! The driver that keeps buffers in the memory that is nearest to the processor that asks for them.

use std::sync::Arc;
use std::{fs, io, ptr};

use crate::arena::Arena;
use crate::{Allocator, Buffer, Stats};

/// One pool on each NUMA node whose memory this process may use.
pub struct NumaPools(Vec<(usize, Arc<Arena>)>);

impl NumaPools {
    /// Creates pools that have this size together.
    ///
    /// # Errors
    ///
    /// If the kernel has no NUMA support or refuses `mbind`, as in many containers.
    pub fn new(bytes: usize) -> io::Result<Self> {
        let status = fs::read_to_string("/proc/self/status")?;
        let list = status
            .lines()
            .find_map(|line| line.strip_prefix("Mems_allowed_list:"));
        let nodes = list.and_then(parse_list).ok_or_else(|| {
            io::Error::new(io::ErrorKind::Unsupported, "the kernel lists no NUMA nodes")
        })?;
        let pool = |node: &usize| {
            let arena = Arena::private(bytes / nodes.len())?;
            arena.prefer_node(*node)?;
            Ok((*node, arena))
        };
        nodes.iter().map(pool).collect::<io::Result<_>>().map(Self)
    }
}

impl Allocator for NumaPools {
    fn allocate(&self, capacity: usize) -> Buffer {
        let here = current_node();
        // A node can have processors and no memory.
        let pool = self.0.iter().find(|(node, _)| *node == here);
        pool.unwrap_or(&self.0[0]).1.allocate(capacity)
    }

    fn stats(&self) -> Stats {
        let each = self.0.iter().map(|(_, arena)| arena.stats());
        each.fold(Stats::default(), |all, one| Stats {
            pooled: all.pooled + one.pooled,
            from_heap: all.from_heap + one.from_heap,
            used_bytes: all.used_bytes + one.used_bytes,
            resident_bytes: all.resident_bytes + one.resident_bytes,
        })
    }
}

/// Parses a list such as `0-1,4`. The result is never empty.
pub(crate) fn parse_list(list: &str) -> Option<Vec<usize>> {
    let mut nodes = Vec::new();
    for part in list.trim().split(',') {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        nodes.extend(first.parse::<usize>().ok()?..=last.parse().ok()?);
    }
    Some(nodes).filter(|nodes| !nodes.is_empty())
}

#[expect(unsafe_code, reason = "no dependency returns the node from getcpu(2)")]
fn current_node() -> usize {
    let (mut node, unused): (libc::c_uint, *mut libc::c_uint) = (0, ptr::null_mut());
    // SAFETY: The call writes one number to `node`, and skips the null pointers.
    unsafe { libc::syscall(libc::SYS_getcpu, unused, &raw mut node, unused) };
    node as usize
}
