//! Gives a sandbox a network namespace, and opens the sockets in it that `nexus run` serves from outside.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use nexus_kernel::{Error, Result};
use parking_lot::Mutex;
use rustix::thread::{self, UnshareFlags};

use super::channel::{Channel, Message};
pub(crate) use super::layout::NetworkLayout;
use super::netlink;
use crate::failure::Context;

/// The sandbox's own address. The made-up addresses of names follow it. Some programs refuse private
/// and reserved addresses, so these are from a public range that hosts no services.
pub(crate) const OWN_ADDRESS: Ipv4Addr = Ipv4Addr::new(11, 77, 0, 1);
/// The port that connections are redirected to. It is unassigned, and no command may listen on it.
const REDIRECTED_PORT: u16 = 4;
const DNS_PORT: u16 = 53;
const DIAL_WITHIN: Duration = Duration::from_secs(5);

/// Sockets that belong to the sandbox's namespace.
pub(crate) struct Sockets {
    pub(crate) dialer: Dialer,
    pub(crate) names: UdpSocket,
    pub(crate) redirected: TcpListener,
    /// The listeners for the ports that lead to this machine's own.
    pub(crate) local: Vec<TcpListener>,
}

impl Sockets {
    /// Takes the descriptors in the order of [`enter`].
    pub(super) fn received(mut files: impl Iterator<Item = OwnedFd>) -> Option<Self> {
        Some(Self {
            dialer: Dialer(Mutex::new(Channel(files.next()?))),
            names: files.next()?.into(),
            redirected: files.next()?.into(),
            local: files.map(Into::into).collect(),
        })
    }
}

/// Connects from outside to the ports of a sandbox, by asking its process 1.
pub(crate) struct Dialer(Mutex<Channel>);

impl Dialer {
    pub(crate) fn connect(&self, port: u16) -> io::Result<TcpStream> {
        let channel = self.0.lock();
        channel.send(&Message::Dial(port), &[])?;
        let socket = channel.receive()?.and_then(|(_, mut files)| files.pop());
        Ok(socket.ok_or(io::ErrorKind::ConnectionRefused)?.into())
    }
}

/// Serves a [`Dialer`] until it is closed.
pub(super) fn serve_dialer(channel: &Channel) {
    while let Ok(Some((Message::Dial(port), _))) = channel.receive() {
        let mut own = loopback(port).into_iter();
        let stream = own.find_map(|address| TcpStream::connect_timeout(&address, DIAL_WITHIN).ok());
        if channel
            .send(&Message::Done, stream.as_ref().map(AsFd::as_fd).as_slice())
            .is_err()
        {
            return;
        }
    }
}

fn loopback(port: u16) -> [SocketAddr; 2] {
    [
        (Ipv4Addr::LOCALHOST, port).into(),
        (Ipv6Addr::LOCALHOST, port).into(),
    ]
}

/// Moves this process into a new network namespace. Returns the sockets for the outside, and the
/// inner end of the dialer.
pub(super) fn enter(layout: &NetworkLayout) -> Result<(Vec<OwnedFd>, Channel)> {
    let refused = |what: &str, error: io::Error, advice: &str| {
        Error::unavailable(format!(
            "the network rules cannot be enforced, because this system does not allow {what} ({error}); \
             {advice}, or run without rules"
        ))
    };
    leave_namespace()
        .and_then(|()| netlink::start_loopback(OWN_ADDRESS))
        .map_err(|error| {
            refused(
                "a network namespace",
                error,
                "check the setting user.max_net_namespaces",
            )
        })?;
    match netlink::redirect(OWN_ADDRESS, REDIRECTED_PORT, DNS_PORT) {
        Err(error) if layout.needs_redirection => {
            return Err(refused(
                "NAT in a namespace",
                error,
                "load the kernel modules nft_chain_nat and nft_redir",
            ));
        }
        // Without the redirection, no connection leaves the namespace at all.
        _ => {}
    }
    let open = || -> io::Result<(Vec<OwnedFd>, Channel)> {
        let (dialer, outer) = Channel::pair()?;
        let mut sockets = vec![
            outer,
            UdpSocket::bind((Ipv4Addr::LOCALHOST, DNS_PORT))?.into(),
        ];
        sockets.push(listen((Ipv4Addr::LOCALHOST, REDIRECTED_PORT).into())?);
        for [v4, v6] in layout.local_ports.iter().map(|port| loopback(*port)) {
            sockets.push(listen(v4)?);
            // The kernel may lack IPv6.
            sockets.extend(listen(v6).ok());
        }
        Ok((sockets, dialer))
    };
    open().could_not("open the sockets of the sandbox", "localhost")
}

/// Listens with the longest queue that the system allows, because every connection passes through it.
fn listen(address: SocketAddr) -> io::Result<OwnedFd> {
    let listener = TcpListener::bind(address)?;
    rustix::net::listen(&listener, i32::MAX)?;
    Ok(listener.into())
}

#[expect(unsafe_code, reason = "there is no safe wrapper for unshare(2)")]
fn leave_namespace() -> io::Result<()> {
    // SAFETY: the descriptor table is not unshared.
    Ok(unsafe { thread::unshare_unsafe(UnshareFlags::NEWNET) }?)
}
