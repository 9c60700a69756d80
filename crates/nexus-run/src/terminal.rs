//! A terminal of its own for the command, relayed to the real one. So the command cannot type into
//! the user's shell, and neither sees nor gives the answer to a question.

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
    /// How the real one was set.
    found: Termios,
    /// Who has this talks to the person.
    floor: Mutex<()>,
    /// How long a question waits.
    patience: Duration,
}

/// The command's side.
pub(crate) struct Slave {
    pub(crate) file: OwnedFd,
    pub(crate) path: PathBuf,
}

pub(crate) struct Answer {
    pub(crate) access: Access,
    /// Also for later runs in the project.
    pub(crate) is_for_good: bool,
}

/// Whether standard input is a terminal that this process may read now.
pub(crate) fn is_in_foreground() -> bool {
    termios::tcgetpgrp(stdin()) == Ok(rustix::process::getpgrp())
}

impl Terminal {
    /// None unless a person is at both ends. The real terminal is raw until [`restore`](Self::restore).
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
            floor: Mutex::new(()),
            patience,
        };
        terminal.resize();
        Ok(Some((terminal, slave)))
    }

    pub(crate) fn restore(&self) {
        // A terminal that is gone needs nothing.
        let _ = termios::tcsetattr(stdin(), OptionalActions::Drain, &self.found);
    }

    pub(crate) fn resize(&self) {
        let _ = termios::tcgetwinsize(stdin())
            .and_then(|size| termios::tcsetwinsize(&self.master, size));
    }

    /// Passes on what was typed, once there is something; false if there will be no more.
    pub(crate) fn relay_input(&self) -> bool {
        let mut typed = [0; 1024];
        let floor = self.floor.lock();
        // A question may have taken it.
        let length = read_within(Duration::ZERO, &mut typed);
        drop(floor);
        match length {
            None => true,
            Some(length) => length > 0 && (&self.master).write_all(&typed[..length]).is_ok(),
        }
    }

    /// Passes on what the command writes, until nobody has its terminal open.
    pub(crate) fn relay_output(&self) {
        let mut written = [0; 16 << 10];
        loop {
            match (&self.master).read(&mut written) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Ok(0) | Err(_) => return,
                Ok(length) => {
                    let _floor = self.floor.lock();
                    show(&written[..length]);
                }
            }
        }
    }

    pub(crate) fn say(&self, text: &str) {
        show(format!("\r\nnexus: {text}\r\n").as_bytes());
    }

    /// None if no answer came in time.
    pub(crate) fn ask(&self, question: &str) -> Option<Answer> {
        let _floor = self.floor.lock();
        // What was typed before is no answer.
        let _ = termios::tcflush(stdin(), QueueSelector::IFlush);
        self.say(question);
        let deadline = Instant::now() + self.patience;
        loop {
            show(
                b"  y: in this run   a: always for this project   n: no   v: never   then Enter: ",
            );
            let Some(line) = read_line(deadline) else {
                self.say("no answer, so no");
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
    // Without a terminal to show it on, the command goes on all the same.
    let _ = out.write_all(bytes).and_then(|()| out.flush());
}

/// None if nothing came; 0 if nothing will.
fn read_within(wait: Duration, into: &mut [u8]) -> Option<usize> {
    let (input, wait) = (stdin(), Timespec::try_from(wait).ok()?);
    let mut ready = [PollFd::from_borrowed_fd(input.as_fd(), PollFlags::IN)];
    let is_ready = rustix::io::retry_on_intr(|| poll(&mut ready, Some(&wait))) != Ok(0);
    is_ready.then(|| rustix::io::read(&input, into).unwrap_or(0))
}

/// With an echo and a backspace, which a raw terminal does not have. Ctrl-C is no answer.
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
