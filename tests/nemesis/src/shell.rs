//! Helpers that run other programs, sleep and retry.

use std::ffi::OsStr;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

/// Runs a program and returns its standard output. Fails if the program fails.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let ended = command.stdin(Stdio::null()).output();
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    let line = Vec::from_iter(words.map(OsStr::to_string_lossy)).join(" ");
    let ended = ended.with_context(|| format!("could not start `{line}`"))?;
    let said = String::from_utf8_lossy(&ended.stderr);
    let status = ended.status;
    ensure!(status.success(), "`{line}`: {status}: {}", said.trim());
    Ok(String::from_utf8_lossy(&ended.stdout).into_owned())
}

/// Runs a command line whose arguments contain no spaces.
pub(crate) fn run(line: &str) -> Result<()> {
    let mut words = line.split(' ');
    let program = words.next().unwrap_or_default();
    output(Command::new(program).args(words)).map(drop)
}

#[expect(
    clippy::disallowed_methods,
    reason = "faults and client pauses have a fixed duration"
)]
pub(crate) fn pause(milliseconds: u64) {
    std::thread::sleep(Duration::from_millis(milliseconds));
}

/// Retries `attempt` until it succeeds, for as long as a healthy cluster on a busy machine could
/// need.
pub(crate) fn patiently<T>(mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    const SECONDS: u64 = 30;
    let begin = Instant::now();
    loop {
        match attempt() {
            Err(_) if begin.elapsed().as_secs() < SECONDS => pause(200),
            last => return last.with_context(|| format!("after {SECONDS} s")),
        }
    }
}
