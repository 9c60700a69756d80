//! The socket over which `nexus run` and its sandbox exchange messages and file descriptors.

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{BorrowedFd, OwnedFd};

use nexus_kernel::{Error, Kind};
use rustix::io::{Errno, retry_on_intr};
use rustix::net::{
    self, AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, Shutdown, SocketFlags, SocketType,
};
use serde::{Deserialize, Serialize};

use super::layout::Layout;
use super::prefetch::Prefetch;
use crate::paths::AnyPath;

/// The fact that marks an error if the system does not allow the namespaces of a run.
pub const NO_NAMESPACES: &str = "namespaces";

const MESSAGE_BYTES_MAX: usize = 208 << 10;
const FILES_MAX: usize = 64;

#[derive(Deserialize, Serialize)]
pub(crate) enum Message {
    /// The first message, which also carries the command's standard streams.
    Layout(Box<Layout>),
    /// The next step is complete. The steps are creating the namespaces, mapping ids, mounting, and
    /// starting the command.
    Done,
    Failed(String),
    NoProgram(String),
    NoNamespaces(String),
    Signal(i32),
    /// Starts another command. It carries that command's standard streams, and on its way into the
    /// sandbox also the channel to the process that asked for it.
    Join(Joining),
    /// The first command has ended, and others are still running.
    Waiting,
    /// The command was stopped, as by Ctrl-Z.
    Stopped,
    /// The names of the processes that are still running when the last command has ended.
    Abandoned(Vec<String>),
    /// A command that joined has ended with this status.
    Exited(u8),
    /// Asks for a connection to a port of the sandbox.
    Dial(u16),
    /// Asks for a directory to be read, which makes the kernel cache its entries.
    Prefetch(Prefetch),
}

/// A command that joins a sandbox.
#[derive(Deserialize, Serialize)]
pub(crate) struct Joining {
    pub(crate) command: Vec<AnyPath>,
    pub(crate) environment: Vec<(AnyPath, AnyPath)>,
    pub(crate) directory: AnyPath,
    /// Whether the command's standard input is a terminal of its own.
    pub(crate) has_terminal: bool,
}

impl Message {
    pub(crate) fn of(error: &Error) -> Self {
        match error.kind() {
            Kind::NotFound => Self::NoProgram(error.to_string()),
            _ if error.fact(NO_NAMESPACES).is_some() => {
                Self::NoNamespaces(error.message().to_owned())
            }
            _ => Self::Failed(error.to_string()),
        }
    }

    /// Turns the messages that report a failure into errors.
    pub(crate) fn checked(self) -> Result<Self, Error> {
        match self {
            Self::Failed(why) => Err(Error::unavailable(why)),
            Self::NoProgram(why) => Err(Error::not_found(why)),
            Self::NoNamespaces(why) => Err(no_namespaces(why)),
            other => Ok(other),
        }
    }
}

pub(super) fn no_namespaces(why: String) -> Error {
    Error::unavailable(why).with(NO_NAMESPACES, "forbidden")
}

pub(crate) struct Channel(pub(crate) OwnedFd);

impl Channel {
    pub(crate) fn pair() -> io::Result<(Self, OwnedFd)> {
        let (ours, theirs) = net::socketpair(
            AddressFamily::UNIX,
            SocketType::SEQPACKET,
            SocketFlags::CLOEXEC,
            None,
        )?;
        Ok((Self(ours), theirs))
    }

    pub(crate) fn try_clone(&self) -> io::Result<Self> {
        self.0.try_clone().map(Self)
    }

    /// Shuts down the channel, including its clones.
    pub(crate) fn close(&self) {
        let _ = net::shutdown(&self.0, Shutdown::Both);
    }

    pub(crate) fn send(&self, message: &Message, files: &[BorrowedFd<'_>]) -> io::Result<()> {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(FILES_MAX))];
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
    pub(crate) fn receive(&self) -> io::Result<Option<(Message, Vec<OwnedFd>)>> {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(FILES_MAX))];
        let mut attached = RecvAncillaryBuffer::new(&mut space);
        let mut bytes = vec![0; MESSAGE_BYTES_MAX];
        let length = loop {
            let buffers = &mut [IoSliceMut::new(&mut bytes)];
            match net::recvmsg(&self.0, buffers, &mut attached, RecvFlags::CMSG_CLOEXEC) {
                // A peer that exits with unread messages causes one reset, ahead of what it has sent.
                Err(Errno::INTR | Errno::CONNRESET) => {}
                received => break received?.bytes,
            }
        };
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

#[cfg(test)]
mod tests {
    use super::*;

    /// A short command can end before process 1 has read a request to prefetch.
    #[test]
    fn the_last_message_of_a_peer_that_left_one_unread_arrives() {
        let (ours, theirs) = Channel::pair().unwrap();
        ours.send(&Message::Signal(1), &[]).unwrap();
        Channel(theirs).send(&Message::Done, &[]).unwrap();
        assert!(matches!(ours.receive(), Ok(Some((Message::Done, _)))));
        assert!(ours.receive().unwrap().is_none());
    }
}
