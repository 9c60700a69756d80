//! Memory that a node shares with a client on the same machine.
//!
//! The client opens a [`Rendezvous`] and tells the node its name. The node creates a
//! [`SharedMemory`], and sends its descriptor there together with a secret, which it also returns
//! to the client over their authenticated connection. The client maps the memory as a
//! [`SharedPool`]. The node never maps it and only copies in and out, so a client cannot change
//! bytes that the node has hashed. The client allocates the pages, so they count against its memory
//! limit and not the node's.

use std::fs::File;
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::AsFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::Arc;

use bytes::Bytes;
use rustix::fs::{
    FallocateFlags, MemfdFlags, SealFlags, fallocate, fcntl_add_seals, fcntl_get_seals,
    memfd_create,
};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};

use crate::arena::Arena;
use crate::{Allocator, Buffer, Stats};

const CONTROL_BYTES: usize = rustix::cmsg_space!(ScmRights(1));
/// The number of datagrams that are searched for the node's. Any local process can send others.
const DATAGRAMS_MAX: usize = 1024;

/// The prefix keeps a client from directing the node at another program's socket.
fn address(name: u128) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(format!("nexus-shared-memory-{name:032x}"))
}

/// The node's side of shared memory.
pub struct SharedMemory(File);

impl SharedMemory {
    /// Creates memory of a fixed size, and sends it to the [`Rendezvous`] with this name.
    ///
    /// # Errors
    ///
    /// `ConnectionRefused` if there is no such rendezvous in this machine's network namespace.
    pub fn offer(bytes: u64, name: u128, secret: u128) -> io::Result<Self> {
        let socket = UnixDatagram::unbound()?;
        socket.connect_addr(&address(name)?)?;
        let flags = MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING;
        let file = File::from(memfd_create("nexus-buffers", flags)?);
        file.set_len(bytes)?;
        fcntl_add_seals(&file, SealFlags::SHRINK | SealFlags::GROW | SealFlags::SEAL)?;
        let (descriptors, secret) = ([file.as_fd()], secret.to_be_bytes());
        let mut space = [MaybeUninit::uninit(); CONTROL_BYTES];
        let mut control = SendAncillaryBuffer::new(&mut space);
        control.push(SendAncillaryMessage::ScmRights(&descriptors));
        sendmsg(
            &socket,
            &[IoSlice::new(&secret)],
            &mut control,
            SendFlags::DONTWAIT,
        )?;
        Ok(Self(file))
    }

    /// Copies bytes out of the memory.
    ///
    /// # Errors
    ///
    /// If the range is not within the memory.
    pub fn read(&self, offset: u64, length: usize) -> io::Result<Bytes> {
        let mut buffer = crate::allocate(length);
        self.0.read_exact_at(buffer.unfilled(), offset)?;
        buffer.advance(length);
        Ok(buffer.freeze())
    }

    /// Copies bytes into the memory.
    ///
    /// # Errors
    ///
    /// If the range is not within the memory, or the client has not allocated all pages.
    pub fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let file = self.0.metadata()?;
        if file.blocks() * 512 < file.len() {
            return Err(io::Error::other(
                "the client must first allocate the memory with fallocate",
            ));
        }
        self.0.write_all_at(bytes, offset)
    }
}

/// The socket on which a client receives shared memory.
pub struct Rendezvous(UnixDatagram);

impl Rendezvous {
    /// Opens the socket under a name, which should be random.
    ///
    /// # Errors
    ///
    /// If the name is taken, or no socket can be opened.
    pub fn open(name: u128) -> io::Result<Self> {
        UnixDatagram::bind_addr(&address(name)?).map(Self)
    }

    /// Maps the memory that was sent with `secret`. It does not wait.
    ///
    /// # Errors
    ///
    /// `WouldBlock` if no such memory has arrived.
    pub fn accept(self, secret: u128) -> io::Result<SharedPool> {
        for _ in 0..DATAGRAMS_MAX {
            let (mut sent, mut space) = ([0; 16], [MaybeUninit::uninit(); CONTROL_BYTES]);
            let mut control = RecvAncillaryBuffer::new(&mut space);
            let flags = RecvFlags::DONTWAIT | RecvFlags::CMSG_CLOEXEC;
            recvmsg(
                &self.0,
                &mut [IoSliceMut::new(&mut sent)],
                &mut control,
                flags,
            )?;
            if sent == secret.to_be_bytes()
                && let Some(RecvAncillaryMessage::ScmRights(mut files)) = control.drain().next()
                && let Some(file) = files.next().map(File::from)
                && fcntl_get_seals(&file)?.contains(SealFlags::SHRINK)
            {
                let bytes = usize::try_from(file.metadata()?.len()).map_err(io::Error::other)?;
                fallocate(&file, FallocateFlags::empty(), 0, bytes as u64)?;
                return Arena::shared(file.as_fd(), bytes).map(SharedPool);
            }
        }
        Err(io::ErrorKind::WouldBlock.into())
    }
}

/// The client's side of shared memory. A buffer's [offset](Buffer::offset) names it to the node.
pub struct SharedPool(Arc<Arena>);

impl SharedPool {
    /// Stops handing out shared buffers. Call this before dropping a buffer that the node may still
    /// use.
    pub fn close(&self) {
        self.0.close();
    }

    /// Returns whether the pool was closed.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.0.is_closed()
    }
}

impl Allocator for SharedPool {
    fn allocate(&self, capacity: usize) -> Buffer {
        self.0.allocate(capacity)
    }

    fn stats(&self) -> Stats {
        self.0.stats()
    }
}
