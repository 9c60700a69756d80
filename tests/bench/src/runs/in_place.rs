//! Compares the start of a repeated run in place with `git status`.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Result, ensure};

use super::{Bench, median, timed};
use crate::report::time;

const FILES: usize = 100_000;

impl Bench<'_> {
    pub(super) fn in_place(&mut self) -> Result<()> {
        let project = self.project("in-place", FILES, "", |number| format!("{number}\n"))?;
        let commit = "git init -q && git add . && git -c gc.auto=0 -c maintenance.auto=false \
                      -c user.name=a -c user.email=a@b commit -qm all && git gc -q";
        timed(
            Command::new("sh")
                .args(["-c", commit])
                .current_dir(&project),
        )?;
        let first = timed(&mut self.nexus(&project, &["--in-place", "--", "true"]))?;
        let (mut starts, mut statuses) = (Vec::new(), Vec::new());
        for _ in 0..11 {
            statuses.push(timed(
                Command::new("git").arg("status").current_dir(&project),
            )?);
            let mut nexus = self.nexus(&project, &["--in-place", "--", "echo"]);
            let started = Instant::now();
            let mut run = nexus.stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
            if let Some(output) = run.stdout.take() {
                BufReader::new(output).read_line(&mut String::new())?;
            }
            starts.push(started.elapsed());
            ensure!(run.wait()?.success(), "the run in place failed");
        }
        let (ours, git) = (median(starts), median(statuses));
        let ratio = ours.as_secs_f64() / git.as_secs_f64();
        self.report.row(
            "start of a repeated run in place on 100,000 files",
            time(ours),
            format!("git status {}, the first run {}", time(git), time(first)),
            Some(ratio),
            "<= 2",
            ratio <= 2.0,
        );
        Ok(())
    }
}
