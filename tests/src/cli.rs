//! Runs the real `nexus` command in end-to-end tests.

use std::ffi::OsStr;
use std::io::Write;
use std::process::{Command, Output, Stdio};
use std::thread;

use tempfile::TempDir;

use crate::node::bare;
use crate::polling::Polling;
use crate::tools::binary;

/// The exit status of a command whose node is unreachable or unavailable.
const UNAVAILABLE: i32 = 7;

/// A runner for the `nexus` command. It puts a node's URL and an API key in the environment, and
/// has its own temporary working folder.
pub struct Cli {
    folder: TempDir,
    url: String,
    key: String,
}

impl Cli {
    /// Creates a runner that connects to the node at `url` with `key`.
    #[must_use]
    pub fn new(url: &str, key: &str) -> Self {
        let folder = TempDir::with_prefix("nexus-cli-").expect("the temporary folder is writable");
        Self {
            folder,
            url: url.to_owned(),
            key: key.to_owned(),
        }
    }

    /// Returns the working folder, against which relative local paths are resolved.
    #[must_use]
    pub fn folder(&self) -> &std::path::Path {
        self.folder.path()
    }

    /// Builds the command with these arguments, without starting it.
    pub fn command<A: AsRef<OsStr>>(&self, arguments: impl IntoIterator<Item = A>) -> Command {
        let mut command = bare(&binary("nexus"), self.folder());
        command
            .env("NEXUS_URL", &self.url)
            .env("NEXUS_API_KEY", &self.key)
            .args(arguments);
        command
    }

    /// Runs the command and returns its output, whether it succeeds or fails.
    #[track_caller]
    pub fn run<A: AsRef<OsStr>>(&self, arguments: impl IntoIterator<Item = A>) -> Output {
        self.run_with_input(arguments, b"")
    }

    /// Like [`run`](Self::run), but repeats the command while the node is unavailable, as it may be on a
    /// busy machine.
    #[track_caller]
    pub fn run_patiently<A: AsRef<OsStr>>(
        &self,
        arguments: impl IntoIterator<Item = A> + Clone,
    ) -> Output {
        let polling = Polling::by_process();
        loop {
            let output = self.run(arguments.clone());
            if output.status.code() != Some(UNAVAILABLE) || !polling.pause() {
                return output;
            }
        }
    }

    /// Like [`ok`](Self::ok), but [repeats](Self::run_patiently) the command while the node is unavailable.
    #[track_caller]
    pub fn ok_patiently<A: AsRef<OsStr>>(
        &self,
        arguments: impl IntoIterator<Item = A> + Clone,
    ) -> String {
        succeeded(&self.run_patiently(arguments))
    }

    /// Runs the command with `input` on its standard input, and returns its output.
    #[track_caller]
    pub fn run_with_input<A: AsRef<OsStr>>(
        &self,
        arguments: impl IntoIterator<Item = A>,
        input: &[u8],
    ) -> Output {
        let mut child = self
            .command(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the `nexus` binary should start");
        let mut stdin = child.stdin.take().expect("stdin is piped");
        thread::scope(|scope| {
            // The write fails if the command does not read all of its input, which is allowed.
            scope.spawn(move || stdin.write_all(input));
            child
                .wait_with_output()
                .expect("waiting for the child process should succeed")
        })
    }

    /// Runs the command, asserts that it succeeds, and returns its standard output.
    #[track_caller]
    pub fn ok<A: AsRef<OsStr>>(&self, arguments: impl IntoIterator<Item = A>) -> String {
        succeeded(&self.run(arguments))
    }

    /// Runs the command with `input` on its standard input, asserts that it succeeds, and returns
    /// its standard output.
    #[track_caller]
    pub fn ok_with_input<A: AsRef<OsStr>>(
        &self,
        arguments: impl IntoIterator<Item = A>,
        input: &[u8],
    ) -> String {
        succeeded(&self.run_with_input(arguments, input))
    }

    /// Runs the command, asserts that it fails, and returns its standard error.
    #[track_caller]
    pub fn fails<A: AsRef<OsStr>>(&self, arguments: impl IntoIterator<Item = A>) -> String {
        let output = self.run(arguments);
        assert!(
            !output.status.success(),
            "the command should have failed, but it printed: {}",
            text(&output.stdout)
        );
        text(&output.stderr)
    }
}

#[track_caller]
fn succeeded(output: &Output) -> String {
    assert!(
        output.status.success(),
        "{}: {}",
        output.status,
        text(&output.stderr)
    );
    text(&output.stdout)
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
