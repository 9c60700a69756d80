//! [`Buffer`], which is filled once and then shared as `Bytes`.

use bytes::Bytes;

use crate::arena::Block;

/// A buffer of fixed capacity. Its memory returns to its allocator when the buffer, or the last
/// clone of its [frozen](Self::freeze) form, is dropped.
pub struct Buffer {
    memory: Memory,
    filled: usize,
    capacity: usize,
}

enum Memory {
    /// The vector has the capacity of the buffer, and is at least as long as the filled part.
    Heap(Vec<u8>),
    Block(Block),
}

impl Buffer {
    pub(crate) fn on_heap(capacity: usize) -> Self {
        Self::new(Memory::Heap(Vec::with_capacity(capacity)), capacity)
    }

    pub(crate) fn in_block(block: Block, capacity: usize) -> Self {
        Self::new(Memory::Block(block), capacity)
    }

    fn new(memory: Memory, capacity: usize) -> Self {
        Self {
            memory,
            filled: 0,
            capacity,
        }
    }

    /// Returns where the buffer begins in its pool's region, or `None` if it is on the heap.
    #[must_use]
    pub fn offset(&self) -> Option<usize> {
        match &self.memory {
            Memory::Heap(_) => None,
            Memory::Block(block) => Some(block.offset()),
        }
    }

    /// Returns the number of bytes that still fit.
    #[must_use]
    pub fn room(&self) -> usize {
        self.capacity - self.filled
    }

    /// Appends bytes.
    ///
    /// # Panics
    ///
    /// If they exceed the capacity.
    pub fn extend_from_slice(&mut self, bytes: &[u8]) {
        match &mut self.memory {
            Memory::Heap(heap) => {
                heap.truncate(self.filled);
                heap.extend_from_slice(bytes);
            }
            Memory::Block(_) => self.unfilled()[..bytes.len()].copy_from_slice(bytes),
        }
        self.advance(bytes.len());
    }

    /// Appends what one read from byte `at` of a file returns, without clearing the memory first.
    /// Returns the number of bytes.
    ///
    /// # Errors
    ///
    /// If the read fails or is interrupted.
    #[cfg(unix)]
    pub fn extend_from_file(&mut self, file: &std::fs::File, at: u64) -> std::io::Result<usize> {
        use rustix::buffer::spare_capacity;
        use rustix::io::pread;

        let read = match &mut self.memory {
            Memory::Heap(heap) => {
                heap.truncate(self.filled);
                pread(file, spare_capacity(heap), at)?
            }
            Memory::Block(_) => pread(file, self.unfilled(), at)?,
        };
        self.advance(read);
        Ok(read)
    }

    /// Returns the rest of the capacity, to read into. It may hold bytes of earlier buffers, so
    /// [`advance`](Self::advance) only over what was overwritten.
    pub fn unfilled(&mut self) -> &mut [u8] {
        let all = match &mut self.memory {
            Memory::Heap(heap) => {
                if heap.len() < self.capacity {
                    let mut zeroed = vec![0; self.capacity];
                    zeroed[..heap.len()].copy_from_slice(heap);
                    *heap = zeroed;
                }
                heap
            }
            Memory::Block(block) => block.as_mut(),
        };
        &mut all[self.filled..self.capacity]
    }

    /// Counts the first `count` bytes of the [unfilled](Self::unfilled) part as filled.
    ///
    /// # Panics
    ///
    /// If they exceed the capacity.
    pub fn advance(&mut self, count: usize) {
        assert!(count <= self.room(), "the buffer is full");
        self.filled += count;
    }

    /// Returns the filled part, without copying it.
    #[must_use]
    pub fn freeze(self) -> Bytes {
        let mut bytes = match self.memory {
            Memory::Heap(heap) => Bytes::from(heap),
            Memory::Block(block) => Bytes::from_owner(block),
        };
        bytes.truncate(self.filled);
        bytes
    }
}
