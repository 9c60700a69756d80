//! The work of process 1 once the sandbox is assembled: it starts the first command and those that join
//! it, forwards signals, and exits when all of them have ended.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode, Stdio};
use std::sync::mpsc::{self, SyncSender};
use std::sync::{Arc, OnceLock};

use nexus_kernel::{Error, Result};
use parking_lot::Mutex;
use rustix::io::retry_on_intr;
use rustix::process::{
    self, Pid, Resource, Rlimit, Signal, WaitId, WaitIdOptions, WaitOptions, WaitStatus,
};

use super::channel::{Channel, Joining, Message};
use super::jobs;
use super::layout::{Layout, ResourceLimits};
use super::prefetch::Prefetch;
use crate::failure::Context;

/// The number of directories that may wait to be read ahead.
const PREFETCHES_MAX: usize = 64;

/// The commands that have joined, with the channels to their `nexus run` processes. It is locked while
/// a command starts, because reaping one that fails to start would confuse `Command::spawn`.
type Joined = Arc<Mutex<HashMap<Pid, Channel>>>;

/// The process group of the first command, if that is not the group of process 1.
static FOREGROUND: OnceLock<Pid> = OnceLock::new();

/// Returns an exit status as a shell would report it.
pub(super) fn status_of(status: WaitStatus) -> u8 {
    status
        .exit_status()
        .unwrap_or_else(|| 128 + status.terminating_signal().unwrap_or(0)) as u8
}

/// Starts the first command, and returns its exit status when it and all others have ended.
pub(super) fn run(
    outside: &Channel,
    words: &[impl AsRef<OsStr>],
    streams: Vec<OwnedFd>,
    layout: &Layout,
) -> Result<ExitCode> {
    let limits = layout.limits;
    let talk = "communicate with `nexus run`";
    let (joined, listening) = (
        Joined::default(),
        outside.try_clone().could_not(talk, "sandbox")?,
    );
    let (others, starting) = (Arc::clone(&joined), joined.lock());
    // The threads come first, because the command may use up the limit of processes.
    let (prefetch, directories) = mpsc::sync_channel::<Prefetch>(PREFETCHES_MAX);
    let reader =
        std::thread::Builder::new().spawn(move || directories.into_iter().for_each(Prefetch::run));
    reader.could_not("start a thread", "sandbox")?;
    let listener =
        std::thread::Builder::new().spawn(move || listen(&listening, &others, &prefetch, limits));
    listener.could_not("start a thread", "sandbox")?;
    let mut first = command(words, streams, limits)?;
    if layout.terminal.is_some() {
        jobs::put_in_foreground(&mut first);
    }
    let first = spawn(first)?;
    if layout.terminal.is_some() {
        FOREGROUND.get_or_init(|| first);
    }
    drop(starting);
    outside
        .send(&Message::Done, &[])
        .could_not(talk, "sandbox")?;
    let mut status = None;
    loop {
        let peek = WaitIdOptions::EXITED | WaitIdOptions::STOPPED | WaitIdOptions::NOWAIT;
        let waited = retry_on_intr(|| process::waitid(WaitId::All, peek));
        let (mut joined, was_running) = (joined.lock(), status.is_none());
        while let Ok(Some((ended, how))) =
            process::wait(WaitOptions::NOHANG | WaitOptions::UNTRACED)
        {
            if how.stopped() {
                let channel = joined.get(&ended).or((ended == first).then_some(outside));
                channel.map(|channel| channel.send(&Message::Stopped, &[]));
            } else if ended == first {
                status = Some(status_of(how));
            } else if let Some(channel) = joined.remove(&ended) {
                // Its `nexus run` may be gone.
                let _ = channel.send(&Message::Exited(status_of(how)), &[]);
                channel.close();
            }
        }
        match status {
            Some(status) if joined.is_empty() => {
                // No command may join any more.
                std::mem::forget(joined);
                if let names @ [_, ..] = &jobs::left_behind()[..] {
                    outside
                        .send(&Message::Abandoned(names.to_vec()), &[])
                        .could_not(talk, "sandbox")?;
                }
                return Ok(ExitCode::from(status));
            }
            Some(_) if was_running => outside
                .send(&Message::Waiting, &[])
                .could_not(talk, "sandbox")?,
            _ => drop(waited.could_not("wait for the command", "sandbox")?),
        }
    }
}

fn listen(
    outside: &Channel,
    joined: &Joined,
    prefetch: &SyncSender<Prefetch>,
    limits: ResourceLimits,
) {
    while let Ok(Some((message, mut files))) = outside.receive() {
        match (message, files.pop().map(Channel)) {
            (Message::Signal(signal @ (libc::SIGSTOP | libc::SIGCONT)), _) => {
                match FOREGROUND.get() {
                    Some(group) => send(signal, *group),
                    // Process 1 is immune to signals from its own namespace.
                    None => drop(
                        Signal::from_named_raw(signal).map(process::kill_current_process_group),
                    ),
                }
            }
            // Process group 1 becomes -1 for kill(2), which means all other processes.
            (Message::Signal(signal), _) => send(signal, Pid::INIT),
            (Message::Join(joining), Some(channel)) => {
                if let Err(error) = join(&joining, files, &channel, joined, limits) {
                    let _ = channel.send(&Message::of(&error), &[]);
                }
            }
            // A directory that does not fit into the queue is only slower.
            (Message::Prefetch(directory), _) => drop(prefetch.try_send(directory)),
            _ => {}
        }
    }
    std::process::exit(128 + libc::SIGKILL);
}

fn send(signal: i32, group: Pid) {
    // This fails if the processes have just ended.
    let _ = Signal::from_named_raw(signal).map(|signal| process::kill_process_group(group, signal));
    // A suspended process must run to end.
    if matches!(signal, libc::SIGTERM | libc::SIGHUP) {
        send(libc::SIGCONT, group);
    }
}

fn join(
    joining: &Joining,
    streams: Vec<OwnedFd>,
    channel: &Channel,
    joined: &Joined,
    limits: ResourceLimits,
) -> Result<()> {
    let words: Vec<_> = joining.command.iter().map(|word| &word.0).collect();
    let mut command = command(&words, streams, limits)?;
    command.env_clear().envs(
        joining
            .environment
            .iter()
            .map(|(name, value)| (&name.0, &value.0)),
    );
    if joining.directory.0.is_dir() {
        command.current_dir(&joining.directory.0);
    }
    jobs::start_session(&mut command, joining.has_terminal);
    let clones = channel
        .try_clone()
        .and_then(|one| Ok((one, channel.try_clone()?)));
    let (signals, results) = clones.could_not("start the command", "sandbox")?;
    let (mut running, others) = (joined.lock(), Arc::clone(joined));
    let child = spawn(command)?;
    let forwarding = std::thread::Builder::new().spawn(move || {
        while let Ok(Some((Message::Signal(signal), _))) = signals.receive() {
            send(signal, child);
        }
        if others.lock().contains_key(&child) {
            send(libc::SIGKILL, child);
        }
    });
    forwarding
        .inspect_err(|_| send(libc::SIGKILL, child))
        .could_not("start the command", "sandbox")?;
    // Its `nexus run` may be gone, and the thread then kills the command.
    let _ = channel.send(&Message::Done, &[]);
    running.insert(child, results);
    Ok(())
}

#[expect(unsafe_code, reason = "`Command` cannot set resource limits")]
fn command(
    words: &[impl AsRef<OsStr>],
    streams: Vec<OwnedFd>,
    limits: ResourceLimits,
) -> Result<Command> {
    let (program, arguments) = words
        .split_first()
        .ok_or_else(|| Error::invalid("no command was given"))?;
    let mut streams = streams.into_iter().map(stream);
    let mut next = || streams.next().unwrap_or_else(Stdio::null);
    let mut command = Command::new(program);
    command
        .args(arguments)
        .stdin(next())
        .stdout(next())
        .stderr(next());
    for (resource, most) in [
        (Resource::Data, limits.memory),
        (Resource::Nproc, limits.processes),
    ] {
        if let Some(most) = most {
            let most = Some(
                process::getrlimit(resource)
                    .current
                    .map_or(most, |inherited| inherited.min(most)),
            );
            let limit = move || {
                Ok(process::setrlimit(
                    resource,
                    Rlimit {
                        current: most,
                        maximum: most,
                    },
                )?)
            };
            // SAFETY: the closure only makes a system call.
            unsafe { command.pre_exec(limit) };
        }
    }
    Ok(command)
}

pub(super) fn spawn(mut command: Command) -> Result<Pid> {
    match command.spawn() {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let message = "there is no such program, or the run hides it, as it does those in /tmp \
                           and /var/tmp; `--read-only FOLDER` shows a folder";
            Err(Error::not_found(message).with("program", command.get_program().display()))
        }
        child => Ok(Pid::from_child(
            &child.could_not("start the command", command.get_program())?,
        )),
    }
}

/// Converts a descriptor to a standard stream. The host's `/dev/null` is replaced, because its mode
/// could be changed through the descriptor.
fn stream(file: OwnedFd) -> Stdio {
    let device = |stat: rustix::io::Result<rustix::fs::Stat>| stat.ok().map(|stat| stat.st_rdev);
    match device(rustix::fs::fstat(&file)) == device(rustix::fs::stat("/dev/null")) {
        true => Stdio::null(),
        false => file.into(),
    }
}

/// Waits for the only child of the launcher.
pub(super) fn wait_for(child: Pid) -> io::Result<ExitCode> {
    let ended = retry_on_intr(|| process::waitpid(Some(child), WaitOptions::empty()))?;
    Ok(ended.map_or(ExitCode::FAILURE, |(_, status)| status_of(status).into()))
}
