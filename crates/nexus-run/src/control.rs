//! The socket of a run that a command works in: a request and its reply, a line of JSON each.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::fd::AsRawFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::time::Duration;

use nexus_kernel::{Error, Kind, Result};
use serde::{Deserialize, Serialize};

use crate::failure::Context;

/// Its name in the run's folder.
pub(crate) const SOCKET: &str = "control";
/// Where the commands in a run have it.
pub(crate) const SOCKET_INSIDE: &str = "/dev/nexus/control";

const REQUEST_BYTES_MAX: u64 = 1 << 20;
/// How long somebody who neither asks nor listens keeps the next one waiting.
const PATIENCE: Duration = Duration::from_secs(5);

/// The kinds of error that are told apart by who asks.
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

/// The address of a socket has 107 bytes at most, so its folder is named by a descriptor.
fn at<T>(folder: &Path, open: impl FnOnce(String) -> io::Result<T>) -> io::Result<T> {
    let folder = File::open(folder)?;
    open(format!("/proc/self/fd/{}/{SOCKET}", folder.as_raw_fd()))
}

/// For who has taken the run.
pub(crate) fn listen(folder: &Path) -> Result<UnixListener> {
    // That of the last command is still there, if there was one.
    let _ = fs::remove_file(folder.join(SOCKET));
    at(folder, UnixListener::bind).could_not("make the run's socket", folder)
}

pub(crate) fn connect(folder: &Path) -> io::Result<UnixStream> {
    at(folder, UnixStream::connect)
}

pub(crate) fn connect_inside() -> Result<UnixStream> {
    UnixStream::connect(SOCKET_INSIDE).could_not("reach the run that this is in", SOCKET_INSIDE)
}

pub(crate) fn ask<R: for<'de> Deserialize<'de>>(
    mut stream: UnixStream,
    request: &impl Serialize,
) -> Result<R> {
    let mut exchange = || -> io::Result<Result<R, Failure>> {
        write_line(&mut stream, request)?;
        Ok(serde_json::from_reader(BufReader::new(&stream))?)
    };
    exchange()
        .could_not("ask the run", SOCKET)?
        .map_err(|failure| {
            let kind = KINDS.into_iter().find(|kind| kind.as_str() == failure.kind);
            Error::new(kind.unwrap_or(Kind::Unavailable), failure.message)
        })
}

/// Answers one connection.
pub(crate) fn answer<Q: for<'de> Deserialize<'de>, R: Serialize>(
    mut stream: UnixStream,
    answer: impl FnOnce(Q) -> Result<R>,
) -> io::Result<()> {
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.set_write_timeout(Some(PATIENCE))?;
    let mut line = String::new();
    BufReader::new((&stream).take(REQUEST_BYTES_MAX)).read_line(&mut line)?;
    let reply = answer(serde_json::from_str(&line)?).map_err(|error| Failure {
        kind: error.kind().as_str().to_owned(),
        message: error.to_string(),
    });
    write_line(&mut stream, &reply)
}

fn write_line(stream: &mut UnixStream, message: &impl Serialize) -> io::Result<()> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    stream.write_all(&line)
}
