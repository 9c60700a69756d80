//! Gives the command a pseudo-terminal that is relayed to the user's terminal. The command
//! therefore cannot inject input into the user's shell, and can neither see nor answer a permission
//! prompt.

use std::fs::File;
use std::io::{self, IsTerminal, Read, Write, stdin, stdout};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::pty::{self, OpenptFlags};
use rustix::termios::{self, OptionalActions, QueueSelector, Termios};

use crate::rules::Access;

pub(crate) struct Terminal {
    master: File,
    /// The original settings of the user's terminal.
    found: Termios,
    /// Grants exclusive use of the user's terminal.
    exclusive_use: Mutex<()>,
    /// How long a prompt waits for an answer.
    patience: Duration,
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
pub(crate) fn is_in_foreground() -> bool {
    termios::tcgetpgrp(stdin()) == Ok(rustix::process::getpgrp())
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
        let mut raw = found.clone();
        raw.make_raw();
        termios::tcsetattr(stdin(), OptionalActions::Drain, &raw)?;
        let terminal = Self {
            master: master.into(),
            found,
            exclusive_use: Mutex::new(()),
            patience,
        };
        terminal.resize();
        Ok(Some((terminal, slave)))
    }

    pub(crate) fn restore(&self) {
        // Ignore errors, because the terminal may have been closed.
        let _ = termios::tcsetattr(stdin(), OptionalActions::Drain, &self.found);
    }

    pub(crate) fn resize(&self) {
        let _ = termios::tcgetwinsize(stdin())
            .and_then(|size| termios::tcsetwinsize(&self.master, size));
    }

    /// Forwards the available input to the command. Returns false at the end of the input.
    pub(crate) fn relay_input(&self) -> bool {
        let mut typed = [0; 1024];
        let exclusive_use = self.exclusive_use.lock();
        // A prompt may have consumed the input.
        let length = read_within(Duration::ZERO, &mut typed);
        drop(exclusive_use);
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
    let (input, wait) = (stdin(), Timespec::try_from(wait).ok()?);
    let mut ready = [PollFd::from_borrowed_fd(input.as_fd(), PollFlags::IN)];
    let is_ready = rustix::io::retry_on_intr(|| poll(&mut ready, Some(&wait))) != Ok(0);
    is_ready.then(|| rustix::io::read(&input, into).unwrap_or(0))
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
