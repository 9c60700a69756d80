//! What a command inherits from `nexus run`: its environment, its standard streams and its signals.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{File, Metadata};
use std::io::{self, IsTerminal, stderr, stdin, stdout};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{getegid, geteuid};
use signal_hook::consts::{SIGCONT, SIGHUP, SIGINT, SIGQUIT, SIGSTOP, SIGTERM, SIGTSTP, SIGWINCH};
use signal_hook::iterator::SignalsInfo;
use signal_hook::iterator::exfiltrator::WithRawSiginfo;

use crate::RUN_VARIABLE;
use crate::paths::parent;
use crate::sandbox::PROGRAM_INSIDE;
use crate::terminal::{self, Slave, Terminal};

/// The time between asking the processes to end and killing them.
pub(super) const GRACE: Duration = Duration::from_secs(3);

pub(super) type Signals = SignalsInfo<WithRawSiginfo>;

/// Returns the variables of a command. Of two with the same name, the later one counts.
pub(super) fn environment(
    run: &str,
    project: &Path,
    has_terminal: bool,
) -> Vec<(OsString, OsString)> {
    let mut all = variables(run, Path::new(PROGRAM_INSIDE), has_terminal);
    all.extend(std::env::var_os("TMPDIR").map(|_| ("TMPDIR".into(), "/tmp".into())));
    let (me, mine) = (geteuid(), getegid());
    let is_shared = |it: Metadata| (it.uid(), it.gid()) != (me.as_raw(), mine.as_raw());
    if !me.is_root() && project.metadata().is_ok_and(is_shared) {
        // The view shows other owners' files as this user's. Git would take them for changed, and write them anew.
        all.extend(git_setting("core.checkStat", "minimal"));
    }
    all
}

/// Returns the variables that add a setting to those of git in this environment (see `git-config(1)`).
fn git_setting(key: &str, value: &str) -> [(OsString, OsString); 3] {
    let count = std::env::var_os("GIT_CONFIG_COUNT");
    let index: u16 = count.and_then(|it| it.to_str()?.parse().ok()).unwrap_or(0);
    [
        (format!("GIT_CONFIG_KEY_{index}").into(), key.into()),
        (format!("GIT_CONFIG_VALUE_{index}").into(), value.into()),
        (
            "GIT_CONFIG_COUNT".into(),
            (u32::from(index) + 1).to_string().into(),
        ),
    ]
}

/// The same without a sandbox. `program` is where the command finds `nexus`.
pub(super) fn variables(
    run: &str,
    program: &Path,
    has_terminal: bool,
) -> Vec<(OsString, OsString)> {
    let mut path =
        std::env::var_os("PATH").unwrap_or_else(|| "/usr/local/bin:/usr/bin:/bin".into());
    path.push(":");
    path.push(parent(program));
    // Withhold the API key, with which a command could change a node's files directly.
    let mut variables: Vec<_> = std::env::vars_os()
        .filter(|(name, _)| name != "NEXUS_API_KEY" && name != super::job::VARIABLE)
        .collect();
    variables.extend([(RUN_VARIABLE.into(), run.into()), ("PATH".into(), path)]);
    if has_terminal {
        // Bash runs this before each prompt, which creates a point after every command.
        let point = format!(
            r#"HISTTIMEFORMAT= history 1 | {{ read -r _ typed; '{}' run point -- "$typed"; }}"#,
            program.display()
        );
        variables.push(("PROMPT_COMMAND".into(), point.into()));
    }
    variables
}

/// Starts to catch the signals that are meant for the command.
pub(super) fn signals() -> io::Result<Signals> {
    Signals::new(not_ignored(&[
        SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGWINCH, SIGTSTP, SIGCONT,
    ])?)
}

/// Leaves out the signals that are ignored, as under `nohup`. The command inherits that.
pub(super) fn not_ignored(signals: &[i32]) -> io::Result<Vec<i32>> {
    let ignored = u64::from_str_radix(&status("self", "SigIgn:")?, 16);
    let ignored = ignored.unwrap_or(0);
    let is_caught = |signal: &i32| ignored >> (signal - 1) & 1 == 0;
    Ok(signals.iter().copied().filter(is_caught).collect())
}

/// Returns a field of a process's status, which is empty if the kernel lacks it.
pub(super) fn status(process: &str, field: &str) -> io::Result<String> {
    let status = std::fs::read_to_string(format!("/proc/{process}/status"))?;
    let value = status.lines().find_map(|line| line.strip_prefix(field));
    Ok(value.unwrap_or_default().trim().to_owned())
}

/// Returns whether this is the signal by which [`Terminal::suspend`] has stopped the rest of the job.
#[expect(unsafe_code, reason = "the sender of a signal is in a union")]
fn is_echo(signal: &libc::siginfo_t) -> bool {
    (signal.si_signo, signal.si_code) == (SIGTSTP, libc::SI_USER)
        // SAFETY: a signal with the code `SI_USER` has a sender.
        && unsafe { signal.si_pid() }.cast_unsigned() == std::process::id()
}

/// Passes signals to `send` until `signals` is closed, and changes of the window's size to the terminal.
///
/// Signals are read late and not in the order of their arrival, and `SIGCONT` comes both from the shell and from the
/// stand-in. So it is handled last, and only counts while the command is stopped and the job is not.
pub(super) fn forward(signals: &mut Signals, terminal: Option<&Terminal>, send: impl Fn(i32)) {
    let mut has_sent_stop = false;
    while !signals.is_closed() {
        let arrived = signals.wait().filter(|it| !is_echo(it));
        let mut arrived: BTreeSet<i32> = arrived.map(|it| it.si_signo).collect();
        let is_continued = arrived.remove(&SIGCONT);
        for signal in arrived {
            match signal {
                SIGWINCH => terminal.into_iter().for_each(Terminal::resize),
                SIGTSTP if terminal.is_some_and(Terminal::is_suspended) => {}
                SIGTSTP => {
                    has_sent_stop = true;
                    send(SIGSTOP);
                }
                signal => send(signal),
            }
        }
        match terminal {
            _ if !is_continued => {}
            // A late `SIGCONT` makes the kernel discard a `SIGTSTP` that is still pending.
            None if super::job::is_stopped() => send(SIGSTOP),
            None => send(SIGCONT),
            Some(it) if !(has_sent_stop || it.is_suspended()) || super::job::is_stopped() => {
                it.resize();
            }
            Some(it) => {
                let is_unreported = std::mem::take(&mut has_sent_stop) && !it.is_suspended();
                if it.resume() || it.may_run_in_background() || is_unreported {
                    send(SIGCONT);
                }
            }
        }
    }
}

/// Calls `read` whenever `file` is readable, until `read` returns false or `ended` is closed.
pub(super) fn whenever_readable(
    file: BorrowedFd<'_>,
    ended: BorrowedFd<'_>,
    mut read: impl FnMut() -> bool,
) {
    loop {
        let mut both = [file, ended].map(|file| PollFd::from_borrowed_fd(file, PollFlags::IN));
        let polled = rustix::io::retry_on_intr(|| poll(&mut both, None));
        if polled.is_err() || !both[1].revents().is_empty() || !read() {
            return;
        }
    }
}

/// Returns the command's standard input, output and error.
pub(super) fn streams(slave: Option<Slave>) -> io::Result<[OwnedFd; 3]> {
    let errors = stderr().as_fd().try_clone_to_owned()?;
    if let Some(Slave { file, .. }) = slave {
        let errors = if errors.is_terminal() {
            file.try_clone()?
        } else {
            errors
        };
        return Ok([file.try_clone()?, file, errors]);
    }
    let mut input = File::from(stdin().as_fd().try_clone_to_owned()?);
    let kind = input.metadata()?.file_type();
    let input = if input.is_terminal() && !terminal::is_in_foreground() {
        File::open("/dev/null")?.into()
    } else if kind.is_file() || kind.is_dir() || kind.is_block_device() {
        // Use a pipe, because the command could reopen the real file for writing through
        // `/proc/self/fd`.
        let (piped, mut pipe) = io::pipe()?;
        std::thread::spawn(move || io::copy(&mut input, &mut pipe));
        piped.into()
    } else {
        input.into()
    };
    Ok([input, stdout().as_fd().try_clone_to_owned()?, errors])
}
