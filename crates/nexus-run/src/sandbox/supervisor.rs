//! [`Supervisor`]: the parent of a command in place, which has no namespaces. It adopts the command's orphans, and
//! ends all of them when the command has ended or `nexus run` was killed, so that nothing changes the files later.

use std::collections::{BTreeSet, HashMap};
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, stdin};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, ExitCode};
use std::time::{Duration, Instant};

use nexus_kernel::{Error, Result};
use rustix::io::Errno;
use rustix::process::{self, Pid, Signal, WaitOptions};

use super::channel::{Channel, Message};
use super::commands::{spawn, status_of};
use super::jobs::{LINGERING, NAMES_MAX};
use crate::failure::Context;
use crate::{clock, mailbox};

/// The program name (`argv[0]`) under which the supervisor is started.
pub(super) const NAME: &str = "nexus-run-supervisor";
const START: &str = "start the command";
/// How long killed processes are waited for. Those of another user cannot be killed.
const KILL_WITHIN: Duration = Duration::from_secs(5);

pub(crate) struct Supervisor {
    process: Child,
    /// Carries `Signal` to the supervisor, and `Abandoned` and `Exited` from it.
    pub(crate) channel: Channel,
}

impl Supervisor {
    /// Starts a command on this process's terminal and standard streams. The supervisor touches `sign_of_life` when
    /// all processes have ended.
    pub(crate) fn start(
        command: &[OsString],
        environment: Vec<(OsString, OsString)>,
        directory: &Path,
        sign_of_life: &File,
        ruleset: Option<&OwnedFd>,
    ) -> Result<Self> {
        let (channel, theirs) = Channel::pair().could_not(START, NAME)?;
        let process = Command::new("/proc/self/exe")
            .arg0(NAME)
            .args(command)
            .env_clear()
            .envs(environment)
            .current_dir(directory)
            .stdin(theirs)
            .spawn();
        let supervisor = Self {
            process: process.could_not(START, "/proc/self/exe")?,
            channel,
        };
        let input = stdin();
        let mut files = vec![input.as_fd(), sign_of_life.as_fd()];
        files.extend(ruleset.map(AsFd::as_fd));
        let sent = supervisor.channel.send(&Message::Done, &files);
        let answer = sent.and_then(|()| supervisor.channel.receive());
        // Without an answer, the command may have started. It then counts as killed.
        if let Some((message, _)) = answer.could_not(START, NAME)? {
            message.checked()?;
        }
        Ok(supervisor)
    }

    /// Sends a signal to all processes of the command.
    pub(crate) fn signal(&self, signal: i32) {
        // Sending fails if they have ended.
        let _ = self.channel.send(&Message::Signal(signal), &[]);
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        self.channel.close();
        let _ = self.process.wait();
    }
}

/// The work of the supervisor's process.
pub(super) fn supervise(channel: &Channel, words: &[OsString]) -> Result<ExitCode> {
    let received = channel.receive().could_not(START, NAME)?;
    let mut files = received.into_iter().flat_map(|(_, files)| files);
    let (Some(input), Some(sign_of_life), Some((program, arguments))) =
        (files.next(), files.next(), words.split_first())
    else {
        return Err(Error::invalid("no command was given"));
    };
    let listening = channel.try_clone().could_not(START, NAME)?;
    // A kernel that lacks this, as old versions of gVisor do, gives the orphans to process 1.
    let _ = process::set_child_subreaper(Some(process::getpid()));
    let mut command = Command::new(program);
    command.args(arguments).stdin(input);
    confine(&mut command, files.next());
    let first = spawn(command)?;
    // The command stays in the user's job, and the supervisor must outlive the signals for that job.
    let _ = process::setpgid(None, None);
    // If `nexus run` is gone, the thread finds the channel closed.
    let _ = channel.send(&Message::Done, &[]);
    std::thread::spawn(move || {
        while let Ok(Some((Message::Signal(signal), _))) = listening.receive() {
            signal_all(signal);
            // A suspended process must run to end.
            signal_all(libc::SIGCONT);
        }
        signal_all(libc::SIGKILL);
    });
    let status = loop {
        match process::wait(WaitOptions::empty()) {
            Ok(Some((ended, how))) if ended == first => break status_of(how),
            Ok(_) | Err(Errno::INTR) => {}
            Err(_) => break 128 + libc::SIGKILL as u8,
        }
    };
    let abandoned = end_others();
    let _ = File::from(sign_of_life).set_modified(clock::time(clock::now()));
    if !abandoned.is_empty() {
        let _ = channel.send(&Message::Abandoned(abandoned), &[]);
    }
    if channel.send(&Message::Exited(status), &[]).is_err()
        && let Some(folder) = std::env::var_os(mailbox::VARIABLE)
    {
        let _ = fs::remove_dir_all(folder);
    }
    Ok(ExitCode::from(status))
}

/// Makes a command end with the supervisor, and applies a Landlock ruleset to it alone.
#[expect(
    unsafe_code,
    reason = "the ruleset is applied between fork and exec, and was created by another process"
)]
fn confine(command: &mut Command, ruleset: Option<OwnedFd>) {
    let restrict = move || -> io::Result<()> {
        process::set_parent_process_death_signal(Some(Signal::KILL))?;
        let Some(ruleset) = &ruleset else {
            return Ok(());
        };
        rustix::thread::set_no_new_privs(true)?;
        // SAFETY: the call takes a descriptor and flags, and accesses no memory.
        match unsafe { libc::syscall(libc::SYS_landlock_restrict_self, ruleset.as_raw_fd(), 0) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    };
    // SAFETY: the closure only makes system calls.
    unsafe { command.pre_exec(restrict) };
}

/// Kills the processes that do not end soon after the command, and returns their names.
fn end_others() -> Vec<String> {
    let (started, mut names) = (Instant::now(), BTreeSet::new());
    while started.elapsed() < KILL_WITHIN {
        match process::wait(WaitOptions::NOHANG) {
            Ok(Some(_)) => {}
            Ok(None) => {
                if started.elapsed() > LINGERING {
                    names.extend(signal_all(libc::SIGKILL));
                }
                std::thread::park_timeout(Duration::from_millis(5));
            }
            Err(_) => break,
        }
    }
    names.into_iter().take(NAMES_MAX).collect()
}

/// Sends a signal to all descendants of this process, parents first, and returns their names.
fn signal_all(signal: i32) -> Vec<String> {
    let describe = |entry: fs::DirEntry| -> Option<(i32, i32, String)> {
        let pid = entry.file_name().to_str()?.parse().ok()?;
        let stat = String::from_utf8_lossy(&fs::read(entry.path().join("stat")).ok()?).into_owned();
        let (name, fields) = stat.split_once('(')?.1.rsplit_once(") ")?;
        let parent = fields.split(' ').nth(1)?.parse().ok()?;
        Some((parent, pid, name.escape_debug().to_string()))
    };
    let mut children = HashMap::<i32, Vec<(i32, String)>>::new();
    let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
    for (parent, pid, name) in entries.filter_map(describe) {
        children.entry(parent).or_default().push((pid, name));
    }
    let (mut ahead, mut names) = (vec![process::getpid().as_raw_pid()], Vec::new());
    while let Some(parent) = ahead.pop() {
        for (pid, name) in children.remove(&parent).unwrap_or_default() {
            if let Some((target, signal)) = Pid::from_raw(pid).zip(Signal::from_named_raw(signal)) {
                // This fails if the process has just ended.
                let _ = process::kill_process(target, signal);
            }
            ahead.push(pid);
            names.push(name);
        }
    }
    names
}
