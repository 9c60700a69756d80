//! Gives the command a pseudo-terminal that is relayed to the user's terminal. The command
//! therefore cannot inject input into the user's shell, and can neither see nor answer a permission
//! prompt.

use std::fs::File;
use std::io::{self, IsTerminal, Read, Write, stdin, stdout};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::pty::{self, OpenptFlags};
use rustix::termios::{self, LocalModes, OptionalActions, QueueSelector, Termios};

use crate::rules::Access;

/// How long a shell may take to claim the terminal from a job that has stopped.
const HANDOVER: Duration = Duration::from_secs(1);
/// How often a suspended run checks whether it is in the foreground again.
const CHECK: Duration = Duration::from_millis(200);

pub(crate) struct Terminal {
    master: File,
    /// The original settings of the user's terminal.
    found: Termios,
    /// Grants exclusive use of the user's terminal.
    exclusive_use: Mutex<()>,
    /// How long a prompt waits for an answer.
    patience: Duration,
    /// When the user's terminal was given back to the shell, as long as the shell has it.
    suspended: Mutex<Option<Instant>>,
    /// Whether the command has read single keys, as a full-screen program does.
    is_interactive: AtomicBool,
}

/// The command's side of the pseudo-terminal.
pub(crate) struct Slave {
    pub(crate) file: OwnedFd,
    pub(crate) path: PathBuf,
}

pub(crate) struct Answer {
    pub(crate) access: Access,
    /// Whether the answer also applies to later runs in the project.
    pub(crate) is_for_good: bool,
}

/// Returns whether standard input is a terminal and this process is in its foreground group.
#[expect(
    unsafe_code,
    reason = "the safe wrappers cannot return 0, a group outside this PID namespace"
)]
pub(crate) fn is_in_foreground() -> bool {
    // SAFETY: neither call accesses memory.
    unsafe { libc::tcgetpgrp(libc::STDIN_FILENO) == libc::getpgrp() }
}

fn make_raw(found: &Termios) -> io::Result<()> {
    let mut raw = found.clone();
    raw.make_raw();
    Ok(termios::tcsetattr(stdin(), OptionalActions::Drain, &raw)?)
}

impl Terminal {
    /// Opens a pseudo-terminal, or returns `None` unless both input and output are interactive. The
    /// user's terminal stays in raw mode until [`restore`](Self::restore).
    pub(crate) fn open(patience: Duration) -> io::Result<Option<(Self, Slave)>> {
        if !is_in_foreground() || !stdout().is_terminal() {
            return Ok(None);
        }
        let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
        let master = pty::openpt(flags)?;
        pty::unlockpt(&master)?;
        let path = std::ffi::OsString::from_vec(pty::ptsname(&master, Vec::new())?.into_bytes());
        let slave = Slave {
            file: pty::ioctl_tiocgptpeer(&master, flags)?,
            path: path.into(),
        };
        let found = termios::tcgetattr(stdin())?;
        termios::tcsetattr(&slave.file, OptionalActions::Now, &found)?;
        make_raw(&found)?;
        let terminal = Self {
            master: master.into(),
            found,
            exclusive_use: Mutex::new(()),
            patience,
            suspended: Mutex::new(None),
            is_interactive: AtomicBool::new(false),
        };
        terminal.resize();
        Ok(Some((terminal, slave)))
    }

    pub(crate) fn restore(&self) {
        if !self.is_suspended() && is_in_foreground() {
            // Ignore errors, because the terminal may have been closed.
            let _ = termios::tcsetattr(stdin(), OptionalActions::Drain, &self.found);
        }
    }

    pub(crate) fn is_suspended(&self) -> bool {
        self.suspended.lock().is_some()
    }

    /// Returns whether the command goes on after `bg`. An interactive one would draw over the shell.
    pub(crate) fn may_run_in_background(&self) -> bool {
        self.is_suspended() && !self.is_interactive.load(Ordering::Relaxed)
    }

    /// Gives the user's terminal back to the shell, after the command has stopped.
    pub(crate) fn suspend(&self) {
        // A full-screen program has just left its screen, which must be shown before the shell's prompt.
        let started = Instant::now();
        while is_readable(self.master.as_fd(), Duration::ZERO) && started.elapsed() < HANDOVER {
            std::thread::yield_now();
        }
        let _floor = self.exclusive_use.lock();
        self.restore();
        // The lock is kept, so that whoever finds the terminal suspended also finds the job signalled.
        let mut suspended = self.suspended.lock();
        *suspended = Some(Instant::now());
        // This process catches the signal, and may always send it to itself.
        let _ = rustix::process::kill_current_process_group(rustix::process::Signal::TSTP);
    }

    /// Takes the user's terminal again if this process is in its foreground. Returns whether it did.
    pub(crate) fn resume(&self) -> bool {
        let is_resumed = self
            .suspended
            .lock()
            .take_if(|_| is_in_foreground() && make_raw(&self.found).is_ok())
            .is_some();
        self.resize();
        is_resumed
    }

    pub(crate) fn resize(&self) {
        let _ = termios::tcgetwinsize(stdin())
            .and_then(|size| termios::tcsetwinsize(&self.master, size));
    }

    /// Forwards input until it ends or `ended` is closed. `wake` continues a stopped command: no signal does that if
    /// there is no shell with job control.
    pub(crate) fn relay_input(&self, ended: BorrowedFd<'_>, wake: impl Fn()) {
        let (input, check) = (stdin(), Timespec::try_from(CHECK).ok());
        loop {
            if self
                .suspended
                .lock()
                .is_some_and(|since| since.elapsed() > HANDOVER)
                && self.resume()
            {
                wake();
            }
            let mut files =
                [ended, input.as_fd()].map(|file| PollFd::from_borrowed_fd(file, PollFlags::IN));
            let watched = if self.is_suspended() { 1 } else { 2 };
            let polled = rustix::io::retry_on_intr(|| poll(&mut files[..watched], check.as_ref()));
            if polled.is_err() || !files[0].revents().is_empty() || !self.pass_input() {
                return;
            }
        }
    }

    /// Forwards the available input to the command. Returns false at the end of the input.
    fn pass_input(&self) -> bool {
        let mut typed = [0; 1024];
        let exclusive_use = self.exclusive_use.lock();
        // A prompt may have consumed the input.
        let length = (!self.is_suspended())
            .then(|| read_within(Duration::ZERO, &mut typed))
            .flatten();
        drop(exclusive_use);
        if termios::tcgetattr(&self.master)
            .is_ok_and(|it| !it.local_modes.contains(LocalModes::ICANON))
        {
            self.is_interactive.store(true, Ordering::Relaxed);
        }
        match length {
            None => true,
            Some(length) => length > 0 && (&self.master).write_all(&typed[..length]).is_ok(),
        }
    }

    /// Forwards the command's output until no process has its terminal open.
    pub(crate) fn relay_output(&self) {
        let mut written = [0; 16 << 10];
        loop {
            match (&self.master).read(&mut written) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Ok(0) | Err(_) => return,
                Ok(length) => {
                    let _floor = self.exclusive_use.lock();
                    show(&written[..length]);
                }
            }
        }
    }

    pub(crate) fn say(&self, text: &str) {
        show(format!("\r\nnexus: {text}\r\n").as_bytes());
    }

    /// Prompts the user. Returns `None` if no answer arrives in time.
    pub(crate) fn ask(&self, question: &str) -> Option<Answer> {
        let asked = Instant::now();
        while self.is_suspended() {
            std::thread::park_timeout(self.patience.checked_sub(asked.elapsed())?.min(CHECK));
        }
        let _floor = self.exclusive_use.lock();
        // Discard earlier input, so that it is not taken as the answer.
        let _ = termios::tcflush(stdin(), QueueSelector::IFlush);
        self.say(question);
        let deadline = Instant::now() + self.patience;
        loop {
            show(
                b"  y: in this run   a: always for this project   n: no   v: never   then Enter: ",
            );
            let Some(line) = read_line(deadline) else {
                self.say("no answer; access is denied");
                return None;
            };
            let (access, is_for_good) = match line.trim().to_lowercase().as_str() {
                "y" | "yes" | "once" => (Access::Allow, false),
                "a" | "always" => (Access::Allow, true),
                "n" | "no" => (Access::Deny, false),
                "v" | "never" => (Access::Deny, true),
                _ => continue,
            };
            return Some(Answer {
                access,
                is_for_good,
            });
        }
    }
}

fn show(bytes: &[u8]) {
    let mut out = stdout().lock();
    // The command continues even if its output cannot be shown.
    let _ = out.write_all(bytes).and_then(|()| out.flush());
}

/// Reads input. Returns `None` on a timeout and 0 at the end of the input.
fn read_within(wait: Duration, into: &mut [u8]) -> Option<usize> {
    is_readable(stdin().as_fd(), wait).then(|| rustix::io::read(stdin(), into).unwrap_or(0))
}

fn is_readable(file: BorrowedFd<'_>, wait: Duration) -> bool {
    let (mut ready, wait) = (
        [PollFd::from_borrowed_fd(file, PollFlags::IN)],
        Timespec::try_from(wait).ok(),
    );
    rustix::io::retry_on_intr(|| poll(&mut ready, wait.as_ref())) != Ok(0)
}

/// Reads a line with echo and backspace, which a raw terminal lacks. Returns `None` on Ctrl-C or a
/// timeout.
fn read_line(deadline: Instant) -> Option<String> {
    let (mut line, mut key) = (String::new(), [0]);
    loop {
        read_within(deadline.checked_duration_since(Instant::now())?, &mut key)
            .filter(|length| *length > 0)?;
        match key[0] {
            b'\r' | b'\n' => break,
            3 => return None,
            8 | 127 if line.pop().is_some() => show(b"\x08 \x08"),
            letter if letter.is_ascii_alphabetic() => {
                line.push(letter.into());
                show(&key);
            }
            _ => {}
        }
    }
    show(b"\r\n");
    Some(line)
}
