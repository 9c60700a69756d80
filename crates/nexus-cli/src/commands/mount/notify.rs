//! Reports the state of a mount to a service manager, with the protocol of `sd_notify(3)`.

use std::ffi::OsString;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use nexus_client::Result;

use crate::io::io_error;

/// Reports that the zone is mounted.
pub(super) fn ready() -> Result<()> {
    notify(b"READY=1")
}

/// Reports that the zone is being unmounted.
pub(super) fn stopping() -> Result<()> {
    notify(b"STOPPING=1")
}

/// Sends a state to the service manager. Does nothing if `NOTIFY_SOCKET` is not set.
fn notify(state: &[u8]) -> Result<()> {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET") else {
        return Ok(());
    };
    let sent = address(&socket).and_then(|address| {
        let sender = UnixDatagram::unbound()?;
        sender.send_to_addr(state, &address)
    });
    sent.map(drop)
        .map_err(|error| io_error("could not notify the service manager", &error))
}

fn address(socket: &OsString) -> std::io::Result<SocketAddr> {
    match socket.as_bytes() {
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name),
        _ => SocketAddr::from_pathname(socket),
    }
}
