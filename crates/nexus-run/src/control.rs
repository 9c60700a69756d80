//! The control socket of an active run. Each connection carries one request and one reply, as one
//! line of JSON each.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::time::Duration;

use nexus_kernel::{Error, Kind, Result};
use serde::{Deserialize, Serialize};

use crate::failure::Context;

/// The name of the socket in the run's folder.
const SOCKET: &str = "control";
const SEND: &str = "send a request to the run";
/// The first byte of a connection that a command in the run has opened.
const FROM_COMMAND: char = '>';

const REQUEST_BYTES_MAX: u64 = 16 << 20;
/// The read and write timeout, which limits how long a stalled client blocks the next one.
const IO_TIMEOUT: Duration = Duration::from_secs(5);

/// The error kinds that clients distinguish. Any other kind becomes `Unavailable`.
const KINDS: [Kind; 4] = [
    Kind::NotFound,
    Kind::Conflict,
    Kind::LimitExceeded,
    Kind::InvalidArgument,
];

#[derive(Deserialize, Serialize)]
struct Failure {
    kind: String,
    message: String,
}

/// Calls `open` with a short path to the socket. A socket address is limited to 107 bytes, so the
/// path names the folder by a descriptor.
pub(crate) fn at<T>(
    folder: &Path,
    socket: &str,
    open: impl FnOnce(String) -> io::Result<T>,
) -> io::Result<T> {
    let folder = File::open(folder)?;
    open(format!("/proc/self/fd/{}/{socket}", folder.as_raw_fd()))
}

/// Creates the socket. The caller must hold the run's lock.
pub(crate) fn listen(folder: &Path) -> Result<UnixListener> {
    // Remove the socket that an earlier command may have left.
    let _ = fs::remove_file(folder.join(SOCKET));
    at(folder, SOCKET, UnixListener::bind).could_not("create the run's control socket", folder)
}

pub(crate) fn connect(folder: &Path) -> io::Result<UnixStream> {
    at(folder, SOCKET, UnixStream::connect)
}

pub(crate) fn connect_for_command(folder: &Path) -> io::Result<UnixStream> {
    let mut stream = connect(folder)?;
    write!(stream, "{FROM_COMMAND}").map(|()| stream)
}

pub(crate) fn ask<R: for<'de> Deserialize<'de>>(
    mut stream: impl Read + Write,
    request: &impl Serialize,
) -> Result<R> {
    write_line(&mut stream, request).could_not(SEND, SOCKET)?;
    read_reply(stream)
}

pub(crate) fn read_reply<R: for<'de> Deserialize<'de>>(stream: impl Read) -> Result<R> {
    let reply: serde_json::Result<Result<R, Failure>> =
        serde_json::from_reader(BufReader::with_capacity(64 << 10, stream));
    reply.could_not(SEND, SOCKET)?.map_err(|failure| {
        let kind = KINDS.into_iter().find(|kind| kind.as_str() == failure.kind);
        Error::new(kind.unwrap_or(Kind::Unavailable), failure.message)
    })
}

/// Serves one connection. `answer` learns whether the request comes from a command in the run.
pub(crate) fn answer<Q: for<'de> Deserialize<'de>, R: Serialize>(
    stream: UnixStream,
    answer: impl FnOnce(Q, bool) -> Result<R>,
) -> io::Result<()> {
    stream.set_read_timeout(Some(IO_TIMEOUT))?;
    stream.set_write_timeout(Some(IO_TIMEOUT))?;
    respond(&stream, &mut &stream, answer)
}

/// Reads one request, and writes its reply.
pub(crate) fn respond<Q: for<'de> Deserialize<'de>, R: Serialize>(
    input: impl Read,
    output: &mut impl Write,
    answer: impl FnOnce(Q, bool) -> Result<R>,
) -> io::Result<()> {
    let mut line = String::new();
    BufReader::new(input.take(REQUEST_BYTES_MAX)).read_line(&mut line)?;
    let request = serde_json::from_str(line.trim_start_matches(FROM_COMMAND))?;
    let reply = answer(request, line.starts_with(FROM_COMMAND)).map_err(|error| Failure {
        kind: error.kind().as_str().to_owned(),
        message: error.to_string(),
    });
    write_line(output, &reply)
}

fn write_line(stream: &mut impl Write, message: &impl Serialize) -> io::Result<()> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    stream.write_all(&line)
}
