//! Runs a child process and lets a test wait for its output or its exit.

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};

/// The timeout for waits in the harness. It is far longer than any step needs, to allow for heavily
/// loaded machines.
pub const WAIT_MAX: Duration = Duration::from_secs(60);

/// A running program. Dropping the value kills the process.
pub struct Process {
    name: String,
    child: Child,
    output: Arc<Output>,
}

impl Process {
    /// Starts a program and collects its standard output and standard error.
    #[track_caller]
    pub fn start(command: &mut Command) -> Self {
        let name = command.get_program().to_string_lossy().into_owned();
        let mut child = command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap_or_else(|error| panic!("could not start {name}: {error}"));
        let output = Arc::new(Output::default());
        output.collect(child.stdout.take().expect("stdout is piped"));
        output.collect(child.stderr.take().expect("stderr is piped"));
        Self {
            name,
            child,
            output,
        }
    }

    /// Waits until `found` returns a value for some line of output, including lines that were
    /// printed earlier.
    #[track_caller]
    pub fn wait_for_line<T>(
        &self,
        what: &str,
        wait: Duration,
        found: impl Fn(&str) -> Option<T>,
    ) -> T {
        self.wait_for_log(what, wait, |said| said.iter().find_map(|line| found(line)))
    }

    /// Waits until `found` returns a value for the whole output so far.
    #[track_caller]
    pub fn wait_for_log<T>(
        &self,
        what: &str,
        wait: Duration,
        found: impl Fn(&[String]) -> Option<T>,
    ) -> T {
        let lines = self.output.wait_until(wait, |lines| {
            lines.is_over() || found(&lines.said).is_some()
        });
        match found(&lines.said) {
            Some(value) => value,
            None if lines.is_over() => {
                panic!("{} exited without printing {what}; {lines}", self.name)
            }
            None => panic!(
                "{} did not print {what} within {wait:?}; {lines}",
                self.name
            ),
        }
    }

    /// Returns all output so far.
    #[must_use]
    pub fn log(&self) -> String {
        self.output.lines().said.join("\n")
    }

    /// Returns the process ID.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the most resident memory that the process has had, in bytes.
    #[must_use]
    pub fn peak_memory(&self) -> u64 {
        let peak = self.status_field("VmHWM:");
        let kilobytes = peak.strip_suffix(" kB").and_then(|kb| kb.parse().ok());
        kilobytes.map(|kb: u64| kb << 10).expect("a size in kB")
    }

    /// Returns the value after `label` in the process's `/proc/PID/status`.
    #[must_use]
    pub fn status_field(&self, label: &str) -> String {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.id()));
        let status = status.expect("the process runs");
        let value = status.lines().find_map(|line| line.strip_prefix(label));
        value.expect("the status has this field").trim().to_owned()
    }

    /// Kills the process with SIGKILL and waits until it has exited.
    #[track_caller]
    pub fn kill(mut self) {
        self.child
            .kill()
            .expect("killing a child that has not been reaped should succeed");
        self.child.wait().expect("a killed child should exit");
    }

    /// Sends SIGTERM and waits until the process exits.
    #[track_caller]
    pub fn terminate(self) -> ExitStatus {
        self.ask_to_end();
        self.wait_for_end(WAIT_MAX)
    }

    /// Sends SIGTERM without waiting.
    #[track_caller]
    pub fn ask_to_end(&self) {
        let pid = rustix::process::Pid::from_child(&self.child);
        rustix::process::kill_process(pid, rustix::process::Signal::TERM)
            .expect("signalling a child that has not been reaped should succeed");
    }

    /// Waits until the process exits, and returns its exit status.
    #[track_caller]
    pub fn wait_for_end(mut self, wait: Duration) -> ExitStatus {
        self.end_in(wait)
    }

    /// Waits until the process exits, asserts that it succeeded, and returns its output.
    #[track_caller]
    pub fn wait_for_success(mut self, wait: Duration) -> String {
        let status = self.end_in(wait);
        let said = self.log();
        assert!(status.success(), "{}: {status}\n{said}", self.name);
        said
    }

    /// Waits until the process exits with any status, and returns its output.
    #[track_caller]
    pub fn wait_for_last_words(mut self, wait: Duration) -> String {
        self.end_in(wait);
        self.log()
    }

    /// Kills the process with SIGKILL and returns its output.
    #[track_caller]
    pub fn kill_for_last_words(mut self) -> String {
        self.child
            .kill()
            .expect("killing a child that has not been reaped should succeed");
        self.end_in(WAIT_MAX);
        self.log()
    }

    #[track_caller]
    fn end_in(&mut self, wait: Duration) -> ExitStatus {
        let lines = self.output.wait_until(wait, Lines::is_over);
        assert!(
            lines.is_over(),
            "{} did not exit within {wait:?}; {lines}",
            self.name
        );
        drop(lines);
        self.child
            .wait()
            .expect("a child that closed its output streams should exit")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Errors are ignored because the process may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[derive(Default)]
struct Output {
    lines: Mutex<Lines>,
    changed: Condvar,
}

#[derive(Default)]
struct Lines {
    said: Vec<String>,
    readers: usize,
}

impl Lines {
    /// Returns whether both output streams are closed, which means that the process has exited or
    /// is about to.
    fn is_over(&self) -> bool {
        self.readers == 0
    }
}

impl std::fmt::Display for Lines {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "its output was:\n{}", self.said.join("\n"))
    }
}

impl Output {
    fn lines(&self) -> MutexGuard<'_, Lines> {
        self.lines
            .lock()
            .expect("no thread panics while holding the lock")
    }

    /// Reads a stream to its end on a separate thread.
    fn collect(self: &Arc<Self>, stream: impl Read + Send + 'static) {
        self.lines().readers += 1;
        let output = Arc::clone(self);
        thread::spawn(move || {
            for line in BufReader::new(stream).split(b'\n').map_while(Result::ok) {
                output
                    .lines()
                    .said
                    .push(String::from_utf8_lossy(&line).into_owned());
                output.changed.notify_all();
            }
            output.lines().readers -= 1;
            output.changed.notify_all();
        });
    }

    /// Waits until `done` returns true or the timeout expires, and returns the output at that
    /// moment.
    fn wait_until(&self, wait: Duration, done: impl Fn(&Lines) -> bool) -> MutexGuard<'_, Lines> {
        let deadline = Instant::now() + wait;
        let mut lines = self.lines();
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            if done(&lines) || left.is_zero() {
                return lines;
            }
            (lines, _) = self
                .changed
                .wait_timeout(lines, left)
                .expect("no thread panics while holding the lock");
        }
    }
}
