//! Makes commands jobs that can be suspended, and finds the processes that they leave behind.
//!
//! The kernel ignores Ctrl-Z unless the foreground process group has a parent in another group of its session. For
//! the first command, that is process 1. A command that joins has a session of its own, and gets a *leader*.
#![expect(unsafe_code, reason = "`Command` knows neither sessions nor terminals")]

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::mem::MaybeUninit;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::{Duration, Instant};

/// How long helpers of a command, such as MCP servers, get to end by themselves.
pub(super) const LINGERING: Duration = Duration::from_millis(100);
pub(super) const NAMES_MAX: usize = 10;

fn checked(answer: i32) -> io::Result<i32> {
    if answer < 0 {
        Err(io::Error::last_os_error())
    } else {
        Ok(answer)
    }
}

/// Blocks or unblocks all signals, and returns their set.
fn mask_signals(how: i32) -> libc::sigset_t {
    let mut all = MaybeUninit::zeroed();
    // SAFETY: the calls access only the set, for which zeros are valid.
    unsafe {
        libc::sigfillset(all.as_mut_ptr());
        libc::sigprocmask(how, all.as_ptr(), std::ptr::null_mut());
        all.assume_init()
    }
}

/// Gives the command a process group of its own, in the foreground of its standard input.
pub(super) fn put_in_foreground(command: &mut Command) {
    let claim = || {
        // A background process is stopped if it claims the terminal without blocking `SIGTTOU`.
        mask_signals(libc::SIG_BLOCK);
        // SAFETY: the calls access no memory.
        unsafe {
            checked(libc::setpgid(0, 0)).and_then(|_| checked(libc::tcsetpgrp(0, libc::getpid())))
        }?;
        mask_signals(libc::SIG_UNBLOCK);
        Ok(())
    };
    // SAFETY: the closure only makes system calls.
    unsafe { command.pre_exec(claim) };
}

/// Gives the command a session of its own. With a terminal, the process that `spawn` returns is its leader.
pub(super) fn start_session(command: &mut Command, has_terminal: bool) {
    // SAFETY: the closure only makes system calls, in a process with one thread.
    unsafe {
        command.pre_exec(move || {
            checked(libc::setsid())?;
            if has_terminal {
                checked(libc::ioctl(0, libc::TIOCSCTTY, 0))?;
                let signals = mask_signals(libc::SIG_BLOCK);
                if let child @ 1.. = checked(libc::fork())? {
                    lead(child, &signals);
                }
                checked(libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL))?;
            }
            Ok(())
        })
    };
    if has_terminal {
        put_in_foreground(command);
    }
}

/// Passes signals on to a child's group, and stops and exits when the child does.
fn lead(child: i32, signals: &libc::sigset_t) -> ! {
    let mut status = 0;
    // SAFETY: the calls access only `signals` and `status`. The function never returns to an owner of a descriptor.
    unsafe {
        libc::syscall(libc::SYS_close_range, 0, u32::MAX, 0);
        loop {
            match libc::sigwaitinfo(signals, std::ptr::null_mut()) {
                libc::SIGCHLD
                    if libc::waitpid(child, &raw mut status, libc::WNOHANG | libc::WUNTRACED)
                        != child =>
                {
                    continue;
                }
                libc::SIGCHLD if libc::WIFSTOPPED(status) => libc::raise(libc::SIGSTOP),
                libc::SIGCHLD if libc::WIFEXITED(status) => libc::_exit(libc::WEXITSTATUS(status)),
                libc::SIGCHLD => libc::_exit(128 + libc::WTERMSIG(status)),
                signal => libc::kill(-child, signal),
            };
        }
    }
}

/// Returns the names of the other processes of the sandbox that do not end soon.
pub(super) fn left_behind() -> Vec<String> {
    let name = |entry: fs::DirEntry| {
        entry
            .file_name()
            .to_str()?
            .parse::<u32>()
            .ok()
            .filter(|pid| *pid > 1)?;
        let stat = String::from_utf8_lossy(&fs::read(entry.path().join("stat")).ok()?).into_owned();
        let (name, state) = stat.split_once('(')?.1.rsplit_once(") ")?;
        (!state.starts_with(['Z', 'X'])).then(|| name.escape_debug().to_string())
    };
    let started = Instant::now();
    loop {
        let names: BTreeSet<String> = fs::read_dir("/proc")
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(name)
            .collect();
        if names.is_empty() || started.elapsed() > LINGERING {
            return names.into_iter().take(NAMES_MAX).collect();
        }
        std::thread::park_timeout(Duration::from_millis(5));
    }
}
