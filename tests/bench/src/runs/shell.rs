//! A shell that stays, so that what is timed in it leaves out how it was started.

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
        let output = BufReader::new(child.stdout.take().context("its output")?);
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
            .context("its input")?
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
