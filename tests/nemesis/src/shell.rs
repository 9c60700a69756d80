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
    within(30, &mut attempt)
}

pub(crate) fn within<T>(seconds: u64, attempt: &mut dyn FnMut() -> Result<T>) -> Result<T> {
    let begin = Instant::now();
    loop {
        match attempt() {
            Err(_) if begin.elapsed().as_secs() < seconds => pause(200),
            last => return last.with_context(|| format!("after {seconds} s")),
        }
    }
}

/// Runs `measure` for each number below `count`, each on its own thread.
pub(crate) fn concurrently(
    count: usize,
    measure: &(dyn Fn(usize) -> Result<f64> + Sync),
) -> Result<Vec<f64>> {
    std::thread::scope(|scope| {
        let threads = Vec::from_iter((0..count).map(|it| scope.spawn(move || measure(it))));
        threads
            .into_iter()
            .map(|it| it.join().expect("a panic ends the program"))
            .collect()
    })
}
