//! Messages between the outside and the sandbox, with open files.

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
    /// The first, with the command's standard streams.
    Layout(Layout),
    /// The next step is: the namespaces, their owners, the mount, the start of the command.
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

    /// For its clones too.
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

    /// None when the other side has gone.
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
