//! Replaces the drivers that need Linux on other systems. Creating any of them fails.
#![allow(
    missing_docs,
    dead_code,
    reason = "these types mirror those for Linux, and have no values"
)]

use std::convert::Infallible;
use std::io;
use std::sync::Arc;

use bytes::Bytes;

use crate::{Allocator, Buffer, Stats};

fn unsupported<T>() -> io::Result<T> {
    let why = "buffer pools and shared memory need Linux";
    Err(io::Error::new(io::ErrorKind::Unsupported, why))
}

pub(crate) struct Arena(Infallible);
pub(crate) struct Block(Infallible);
pub struct NumaPools(Infallible);
pub struct Rendezvous(Infallible);
pub struct SharedMemory(Infallible);
pub struct SharedPool(Infallible);

impl Arena {
    pub(crate) fn private(_: usize) -> io::Result<Arc<Self>> {
        unsupported()
    }

    pub(crate) fn use_huge_pages(&self) -> io::Result<()> {
        match self.0 {}
    }
}

impl Block {
    pub(crate) fn offset(&self) -> usize {
        match self.0 {}
    }
}

impl AsRef<[u8]> for Block {
    fn as_ref(&self) -> &[u8] {
        match self.0 {}
    }
}

impl AsMut<[u8]> for Block {
    fn as_mut(&mut self) -> &mut [u8] {
        match self.0 {}
    }
}

impl NumaPools {
    pub fn new(_: usize) -> io::Result<Self> {
        unsupported()
    }
}

impl Rendezvous {
    pub fn open(_: u128) -> io::Result<Self> {
        unsupported()
    }

    pub fn accept(self, _: u128) -> io::Result<SharedPool> {
        match self.0 {}
    }
}

impl SharedMemory {
    pub fn offer(_: u64, _: u128, _: u128) -> io::Result<Self> {
        unsupported()
    }

    pub fn read(&self, _: u64, _: usize) -> io::Result<Bytes> {
        match self.0 {}
    }

    pub fn write(&self, _: u64, _: &[u8]) -> io::Result<()> {
        match self.0 {}
    }
}

impl SharedPool {
    pub fn close(&self) {
        match self.0 {}
    }

    pub fn is_closed(&self) -> bool {
        match self.0 {}
    }
}

macro_rules! allocators {
    ($($name:ty),*) => {$(
        impl Allocator for $name {
            fn allocate(&self, _: usize) -> Buffer {
                match self.0 {}
            }

            fn stats(&self) -> Stats {
                match self.0 {}
            }
        }
    )*};
}

allocators!(Arena, NumaPools, SharedPool);
