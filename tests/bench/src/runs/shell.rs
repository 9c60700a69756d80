//! A long-lived shell for timing scripts, so that the times exclude the shell's startup.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

pub(super) struct Shell {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Shell {
    pub(super) fn start(command: &mut Command) -> Result<Self> {
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let output = BufReader::new(
            child
                .stdout
                .take()
                .context("the shell's standard output is not piped")?,
        );
        let mut shell = Self { child, output };
        shell.time("true")?;
        Ok(shell)
    }

    pub(super) fn time(&mut self, script: &str) -> Result<Duration> {
        let (line, mut status) = (
            format!("{{ {script}\n}} >/dev/null; echo $?\n"),
            String::new(),
        );
        let start = Instant::now();
        self.child
            .stdin
            .as_ref()
            .context("the shell's standard input is not piped")?
            .write_all(line.as_bytes())?;
        self.output.read_line(&mut status)?;
        ensure!(status == "0\n", "`{script}` failed");
        Ok(start.elapsed())
    }

    pub(super) fn pid(&self) -> u32 {
        self.child.id()
    }
}

impl Drop for Shell {
    /// Waiting closes its input, and it ends.
    fn drop(&mut self) {
        let _ = self.child.wait();
    }
}
