//! Runs a further command in a run that is live. It shares the first command's files, processes and
//! network.
//!
//! The `nexus run` of the new command connects to a socket in the run's folder, which commands cannot
//! see. The first `nexus run` passes that connection on to process 1 of the sandbox.

use std::ffi::OsString;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use nexus_kernel::{Error, Result};
use rustix::net::{self, AddressFamily, SocketAddrUnix, SocketFlags, SocketType, sockopt};

use super::process::{self, GRACE};
use super::{Session, directory_in};
use crate::control;
use crate::controls::Controls;
use crate::failure::Context;
use crate::paths::AnyPath;
use crate::runs::Runs;
use crate::sandbox::channel::{Channel, Joining, Message};
use crate::terminal::Terminal;

const SOCKET: &str = "join";
const JOIN: &str = "join the run";
const STOP_WITHIN: Duration = Duration::from_secs(20);
const REQUEST_WITHIN: Duration = Duration::from_secs(5);
/// How long output is still relayed after the command has ended, if it left processes on its terminal.
const LAST_OUTPUT_WITHIN: Duration = Duration::from_millis(300);

fn socket() -> io::Result<OwnedFd> {
    Ok(net::socket_with(
        AddressFamily::UNIX,
        SocketType::SEQPACKET,
        SocketFlags::CLOEXEC,
        None,
    )?)
}

/// Creates the socket. The caller must hold the run's lock.
pub(super) fn listen(folder: &Path) -> Result<OwnedFd> {
    // Remove the socket that an earlier command may have left.
    let _ = std::fs::remove_file(folder.join(SOCKET));
    let listening = control::at(folder, SOCKET, |path| {
        let socket = socket()?;
        net::bind(&socket, &SocketAddrUnix::new(path)?)?;
        net::listen(&socket, 64)?;
        Ok(socket)
    });
    listening.could_not("create the run's socket for further commands", folder)
}

/// Receives a signal, or a command with its standard streams and the connection for its results.
pub(super) fn accept(listener: &OwnedFd) -> io::Result<Option<(Message, Vec<OwnedFd>)>> {
    let channel = Channel(net::accept_with(listener, SocketFlags::CLOEXEC)?);
    sockopt::set_socket_timeout(&channel.0, sockopt::Timeout::Recv, Some(REQUEST_WITHIN))?;
    let Some((message, mut files)) = channel.receive()? else {
        return Ok(None);
    };
    sockopt::set_socket_timeout(&channel.0, sockopt::Timeout::Recv, None)?;
    files.push(channel.0);
    Ok(Some((message, files)))
}

pub(super) fn portable(environment: Vec<(OsString, OsString)>) -> Vec<(AnyPath, AnyPath)> {
    let variables = environment.into_iter();
    variables
        .map(|(name, value)| (AnyPath(name.into()), AnyPath(value.into())))
        .collect()
}

fn connect(folder: &Path) -> io::Result<Channel> {
    control::at(folder, SOCKET, |path| {
        let socket = socket()?;
        net::connect(&socket, &SocketAddrUnix::new(path)?)?;
        Ok(Channel(socket))
    })
}

impl Runs {
    /// Asks the processes of a run to end, and kills those that have not after a few seconds. Returns
    /// whether any was running.
    ///
    /// # Errors
    ///
    /// Returns `NotFound` if the run does not exist, and `Unavailable` if it does not stop.
    pub fn stop(&self, name: &str) -> Result<bool> {
        let was_running = self.fork(name).map(|_| self.is_running(name))?;
        for (signal, patience) in [(libc::SIGTERM, GRACE), (libc::SIGKILL, STOP_WITHIN)] {
            // The run may have ended already.
            let _ =
                connect(&self.folder(name)).and_then(|run| run.send(&Message::Signal(signal), &[]));
            let started = Instant::now();
            while started.elapsed() < patience {
                if self.take(name).is_ok() {
                    return Ok(was_running);
                }
                std::thread::park_timeout(Duration::from_millis(20));
            }
        }
        Err(Error::unavailable(
            "the run does not stop; its `nexus run` may be suspended, so resume or kill that",
        )
        .with("run", name))
    }
}

impl Session {
    /// Runs the command beside the one that is running in a run, and returns its exit status. Returns
    /// `None` if no command is running there, or if it ended before this one could start.
    ///
    /// # Errors
    ///
    /// Returns `Conflict` if this command has other rules than the run, and `NotFound` if the program
    /// does not exist.
    pub fn join(&self, runs: &Runs, name: &str) -> Result<Option<u8>> {
        let Ok(channel) = connect(&runs.folder(name)) else {
            return Ok(None);
        };
        let run = runs.look(name)?;
        let mut controls: Controls = run.state.controls.clone();
        controls.extend(self.controls.clone());
        let flags = super::whole(
            &run.places,
            &super::current_directory(&run.state.project),
            &self.rules,
        )?;
        let is_known = |flag: &crate::rules::Rule| {
            run.state
                .rules
                .iter()
                .any(|it| (it.access, &it.path) == (flag.access, &flag.path))
        };
        if controls != run.state.controls || !flags.iter().all(is_known) {
            return Err(Error::conflict(
                "a command is running in this run, so its rules and limits cannot change; leave them out, or wait for it",
            ));
        }
        let (terminal, slave) = Terminal::open(self.patience)
            .could_not(JOIN, "/dev/ptmx")?
            .unzip();
        let joining = Joining {
            command: self
                .command
                .iter()
                .map(|word| AnyPath(word.into()))
                .collect(),
            environment: portable(process::environment(
                name,
                &run.state.project,
                slave.is_some(),
            )),
            directory: AnyPath(directory_in(&run.state.project)),
            has_terminal: slave.is_some(),
        };
        let terminal = terminal.map(Arc::new);
        let status = process::streams(slave)
            .could_not(JOIN, name)
            .and_then(|streams| {
                let sent = channel.send(
                    &Message::Join(joining),
                    &streams.each_ref().map(AsFd::as_fd),
                );
                drop(streams);
                match sent.and_then(|()| channel.receive()) {
                    Ok(Some((started, _))) => started
                        .checked()
                        .and_then(|_| follow(&channel, terminal.as_ref()).could_not(JOIN, name))
                        .map(Some),
                    Err(error) if error.raw_os_error() == Some(libc::EMSGSIZE) => {
                        Err(error).could_not("pass so large an environment to the run", name)
                    }
                    _ => Ok(None),
                }
            });
        terminal.inspect(|terminal| terminal.restore());
        status
    }
}

/// Relays the terminal and signals until the command has ended.
fn follow(channel: &Channel, terminal: Option<&Arc<Terminal>>) -> io::Result<u8> {
    let (mut signals, (ended, ending)) = (process::signals()?, io::pipe()?);
    let (last_signal, (relaying, relayed)) = (signals.handle(), mpsc::channel::<()>());
    let output = terminal.cloned();
    std::thread::spawn(move || {
        output.inspect(|terminal| terminal.relay_output());
        drop(relaying);
    });
    let terminal = terminal.map(Arc::as_ref);
    let result = std::thread::scope(|scope| {
        // A signal cannot be sent once the command has ended.
        scope.spawn(|| {
            process::forward(&mut signals, terminal, |signal| {
                drop(channel.send(&Message::Signal(signal), &[]));
            });
        });
        if let Some(terminal) = terminal {
            scope.spawn(|| {
                terminal.relay_input(ended.as_fd(), || {
                    drop(channel.send(&Message::Signal(libc::SIGCONT), &[]));
                });
            });
        }
        let mut result = channel.receive();
        while let Ok(Some((Message::Stopped, _))) = result {
            terminal.inspect(|terminal| terminal.suspend());
            result = channel.receive();
        }
        drop(ending);
        last_signal.close();
        result
    });
    let _ = relayed.recv_timeout(LAST_OUTPUT_WITHIN);
    Ok(match result {
        Ok(Some((Message::Exited(status), _))) => status,
        // The whole run was killed.
        _ => 128 + libc::SIGKILL as u8,
    })
}
