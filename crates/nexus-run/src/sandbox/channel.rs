//! The socket over which `nexus run` and its sandbox exchange messages and file descriptors.

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{BorrowedFd, OwnedFd};

use rustix::io::retry_on_intr;
use rustix::net::{
    self, AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, Shutdown, SocketFlags, SocketType,
};
use serde::{Deserialize, Serialize};

use super::layout::Layout;

const MESSAGE_BYTES_MAX: usize = 128 << 10;

#[derive(Deserialize, Serialize)]
pub(super) enum Message {
    /// The first message, which also carries the command's standard streams.
    Layout(Layout),
    /// The next step is complete. The steps are creating the namespaces, mapping ids, mounting, and
    /// starting the command.
    Done,
    Failed(String),
    NoProgram(String),
    Signal(i32),
}

pub(super) struct Channel(pub(super) OwnedFd);

impl Channel {
    pub(super) fn pair() -> io::Result<(Self, OwnedFd)> {
        let (ours, theirs) = net::socketpair(
            AddressFamily::UNIX,
            SocketType::SEQPACKET,
            SocketFlags::CLOEXEC,
            None,
        )?;
        Ok((Self(ours), theirs))
    }

    pub(super) fn try_clone(&self) -> io::Result<Self> {
        self.0.try_clone().map(Self)
    }

    /// Shuts down the channel, including its clones.
    pub(super) fn close(&self) {
        let _ = net::shutdown(&self.0, Shutdown::Both);
    }

    pub(super) fn send(&self, message: &Message, files: &[BorrowedFd<'_>]) -> io::Result<()> {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(3))];
        let mut attached = SendAncillaryBuffer::new(&mut space);
        attached.push(SendAncillaryMessage::ScmRights(files));
        let bytes = serde_json::to_vec(message)?;
        retry_on_intr(|| {
            net::sendmsg(
                &self.0,
                &[IoSlice::new(&bytes)],
                &mut attached,
                SendFlags::NOSIGNAL,
            )
        })?;
        Ok(())
    }

    /// Receives a message, or returns `None` if the other side has closed the channel.
    pub(super) fn receive(&self) -> io::Result<Option<(Message, Vec<OwnedFd>)>> {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(3))];
        let mut attached = RecvAncillaryBuffer::new(&mut space);
        let mut bytes = vec![0; MESSAGE_BYTES_MAX];
        let length = retry_on_intr(|| {
            net::recvmsg(
                &self.0,
                &mut [IoSliceMut::new(&mut bytes)],
                &mut attached,
                RecvFlags::CMSG_CLOEXEC,
            )
        })?
        .bytes;
        if length == 0 {
            return Ok(None);
        }
        let mut files = Vec::new();
        for message in attached.drain() {
            if let RecvAncillaryMessage::ScmRights(rights) = message {
                files.extend(rights);
            }
        }
        Ok(Some((serde_json::from_slice(&bytes[..length])?, files)))
    }
}
