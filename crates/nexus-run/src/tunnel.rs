//! Carries requests from the commands in a run to its control socket, by `ioctl(2)` on a directory of the view.
//!
//! An agent's own sandbox forbids sockets and replaces `/dev`, but it shows the view. Commands never reach the
//! socket itself, so only the user can send the requests that change real files.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;

use fuser::{Errno, ReplyIoctl};
use parking_lot::Mutex;

use crate::control;

/// The bytes that each call carries. A message is JSON, so zeros can fill the rest.
type Packet = [u8; 8000];

const CONNECT: u32 = libc::_IOWR::<Packet>(b'n' as u32, 0xe0) as u32;
const SEND: u32 = CONNECT + 1;
const RECEIVE: u32 = CONNECT + 2;
const CONNECTIONS_MAX: usize = 256;

/// The view's end of the tunnel.
pub(crate) struct Tunnel {
    folder: PathBuf,
    /// The connection of each calling thread.
    connections: Mutex<HashMap<u32, UnixStream>>,
}

impl Tunnel {
    pub(crate) fn new(folder: PathBuf) -> Self {
        Self {
            folder,
            connections: Mutex::default(),
        }
    }

    pub(crate) fn serve(&self, thread: u32, command: u32, data: &[u8], reply: ReplyIoctl) {
        let mut stream = match self.connection(thread, command) {
            Ok(stream) => stream,
            Err(errno) => return reply.error(errno),
        };
        let mut data = data.to_vec();
        // Going back waits for other FUSE requests, which need this thread. Without a thread, the reply is `EIO`.
        let _ = std::thread::Builder::new().spawn(move || {
            let passed = match command {
                RECEIVE => stream.read(&mut data),
                _ => stream.write(data.split(|byte| *byte == 0).next().unwrap_or_default()),
            };
            match passed {
                Ok(length) => reply.ioctl(length as i32, &data[..length]),
                Err(error) => reply.error(error.into()),
            }
        });
    }

    fn connection(&self, thread: u32, command: u32) -> Result<UnixStream, Errno> {
        let mut connections = self.connections.lock();
        if command == CONNECT {
            connections
                .retain(|thread, _| std::fs::exists(format!("/proc/{thread}")).unwrap_or(true));
            if connections.len() >= CONNECTIONS_MAX {
                return Err(Errno::EBUSY);
            }
            connections.insert(thread, control::connect_for_command(&self.folder)?);
        }
        let stream = connections
            .get(&thread)
            .filter(|_| (CONNECT..=RECEIVE).contains(&command));
        Ok(stream.ok_or(Errno::ENOTTY)?.try_clone()?)
    }
}

/// A command's end of the tunnel. It must stay in the thread that opened it.
pub(crate) struct Entrance(File);

impl Entrance {
    pub(crate) fn open() -> io::Result<Self> {
        // A sandbox may have a root directory of its own.
        let places = ["/".into(), ".".into()]
            .into_iter()
            .chain(std::env::home_dir());
        let mut entrances = places.flat_map(File::open).map(Self);
        let open = entrances.find(|it| it.call(CONNECT, &mut [0; size_of::<Packet>()]).is_ok());
        open.ok_or_else(|| {
            io::Error::other(
                "this process is not in a run, or another sandbox hides the run's files",
            )
        })
    }

    #[expect(unsafe_code, reason = "the commands are Nexus's own")]
    fn call(&self, command: u32, packet: &mut Packet) -> io::Result<usize> {
        // SAFETY: the command states the size of the packet, and the kernel accesses no more.
        let length = unsafe {
            libc::ioctl(
                self.0.as_raw_fd(),
                command as libc::Ioctl,
                packet.as_mut_ptr(),
            )
        };
        usize::try_from(length).map_err(|_| io::Error::last_os_error())
    }
}

impl Write for Entrance {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut packet = [0; size_of::<Packet>()];
        let length = bytes.len().min(packet.len());
        packet[..length].copy_from_slice(&bytes[..length]);
        self.call(SEND, &mut packet)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Read for Entrance {
    /// The buffer must hold a whole packet.
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.call(
            RECEIVE,
            buffer
                .first_chunk_mut()
                .ok_or(io::ErrorKind::InvalidInput)?,
        )
    }
}
