//! Lets a shell suspend a run without suspending the process that serves it.
//!
//! The shell's child is only a stand-in, which starts this program again and waits. Ctrl-Z stops the stand-in and
//! the command, so the user gets a prompt, and can review, keep or join the run from there.

use std::fs::File;
use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};

use rustix::process::{self, Pid, Signal};
use signal_hook::consts::{SIGCHLD, SIGCONT, SIGHUP, SIGINT, SIGQUIT, SIGTERM};

use super::process::{Signals, not_ignored, status};

/// Set for the process that a stand-in has started.
pub(super) const VARIABLE: &str = "NEXUS_RUN_JOB";
/// How long a stand-in may take to react to a signal.
const REACTION: Duration = Duration::from_secs(5);

/// Makes this process a stand-in if it has a terminal, and returns the exit code. Otherwise returns `None`. A
/// program that is going to start a [`Session`](crate::Session) calls this before it does anything else.
#[must_use]
pub fn become_job() -> Option<ExitCode> {
    if std::env::var_os(VARIABLE).is_some() {
        // This cannot fail for a valid signal.
        let _ = process::set_parent_process_death_signal(Some(Signal::KILL));
        return None;
    }
    File::open("/dev/tty").ok()?;
    Some(stand_in().unwrap_or_else(|error| {
        let _ = io::Write::write_fmt(
            &mut io::stderr(),
            format_args!("error: could not start the run: {error}\n"),
        );
        ExitCode::FAILURE
    }))
}

/// Returns whether this process has a stand-in that is stopped, once that has reacted to its signals.
pub(super) fn is_stopped() -> bool {
    let (Some(_), Ok(stand_in)) = (std::env::var_os(VARIABLE), status("self", "PPid:")) else {
        return false;
    };
    let started = Instant::now();
    loop {
        let state = status(&stand_in, "State:").unwrap_or_default();
        if !state.starts_with(['R', 'D']) || started.elapsed() > REACTION {
            return state.starts_with('T');
        }
        std::thread::park_timeout(Duration::from_millis(1));
    }
}

fn stand_in() -> io::Result<ExitCode> {
    let forwarded = not_ignored(&[SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGCONT])?;
    let mut signals = Signals::new(forwarded.into_iter().chain([SIGCHLD]))?;
    let (mut words, mut command) = (std::env::args_os(), Command::new(std::env::current_exe()?));
    let mut child = command
        .arg0(words.next().unwrap_or_default())
        .args(words)
        .env(VARIABLE, "1")
        .spawn()?;
    loop {
        if let Some(status) = child.try_wait()? {
            status
                .signal()
                .map(signal_hook::low_level::emulate_default_handler);
            return Ok(ExitCode::from(status.code().unwrap_or(1) as u8));
        }
        // The keys of the terminal signal the whole process group, which includes the child.
        let is_own = |it: &libc::siginfo_t| it.si_code == libc::SI_USER || it.si_signo == SIGHUP;
        for signal in signals
            .wait()
            .filter(is_own)
            .filter_map(|it| Signal::from_named_raw(it.si_signo))
        {
            process::kill_process(Pid::from_child(&child), signal)?;
        }
    }
}
