//! The step `run`: a script in a fork, which is merged if that ends well.

use std::time::Duration;

use async_trait::async_trait;
use nexus_fs::{MergeOptions, Session};
use nexus_kernel::{Error, Result};
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use super::actions::{Attempt, TEXT_BYTES_MAX};
use super::step;

/// Of each output of a script that has failed.
const END_BYTES_MAX: usize = 3_000;
/// As `timeout` has it.
const TIMED_OUT: i32 = 124;

/// Commands at a time, of all zones.
static COMMANDS: Semaphore = Semaphore::const_new(4);

/// Runs the commands of `run` steps.
#[async_trait]
pub trait Sandbox: Send + Sync + 'static {
    /// Runs a script of bash in a new fork of a directory, with no more than the rights of `files` there. Dropped, it ends it.
    async fn run(
        &self,
        files: &Session,
        directory: &str,
        script: String,
        timeout: Duration,
    ) -> Result<Ran>;
}

/// What came of a script.
pub struct Ran {
    /// As a shell has it.
    pub status: i32,
    /// The beginning of its output.
    pub stdout: String,
    /// The beginning of its errors.
    pub stderr: String,
    /// Where its changes are.
    pub fork: String,
    /// The fork goes when this is dropped.
    pub hold: Box<dyn Send + Sync>,
}

impl Attempt<'_> {
    pub(super) async fn run(&self, run: &step::Run, timeout: Duration) -> Result<Value> {
        let ((workshop, _), directory) = (self.recorded()?, &self.workflow.directory);
        workshop.catalog.check_commands(directory)?;
        let sandbox = workshop.sandbox.as_ref();
        let sandbox = sandbox.ok_or_else(|| Error::unsupported("this node runs no commands"))?;
        let script = script(&run.script, self.pairs(&run.env)?);
        let _turn = COMMANDS.acquire().await;
        let ran = sandbox.run(&self.files, directory, script, timeout).await?;
        self.check(&ran, timeout)?;
        let [(stdout, more), (stderr, more_errors)] =
            [&ran.stdout, &ran.stderr].map(|text| self.cut(text, TEXT_BYTES_MAX / 2));
        let output =
            json!({ "stdout": stdout, "stderr": stderr, "truncated": more || more_errors });
        let files = self.finishing(&output)?;
        let merged = files.merge(&ran.fork, MergeOptions::default()).await?;
        let message = "others changed the same file while the command ran, and nothing of it is kept; give the step `retry`, or the workflow `concurrency: {}`";
        match merged.conflicts.iter().find(|conflict| !conflict.resolved) {
            Some(conflict) => Err(Error::conflict(message).with("path", &conflict.path)),
            None => Ok(output),
        }
    }

    /// The first line of the error says what happened, and the others what the script printed last.
    fn check(&self, ran: &Ran, timeout: Duration) -> Result<()> {
        let mut message = match (self.ground.means.refusals.of(&ran.fork), ran.status) {
            (None, 0) => return Ok(()),
            (Some(refusal), _) => format!("nothing of the command is kept, since {refusal}"),
            (None, TIMED_OUT) => {
                format!("the command did not end within {timeout:?}, and nothing of it is kept")
            }
            (None, status) => {
                format!("the command ended with status {status}, and nothing of it is kept")
            }
        };
        for (name, printed) in [("stdout", &ran.stdout), ("stderr", &ran.stderr)] {
            let (printed, _) = self.cut(printed.trim_end(), usize::MAX);
            let start = printed.ceil_char_boundary(printed.len().saturating_sub(END_BYTES_MAX));
            if !printed.is_empty() {
                message += &format!("\n{name}:\n{}", &printed[start..]);
            }
        }
        Err(Error::invalid(message))
    }
}

/// It comes by standard input, which its commands must not read.
fn script(written: &str, variables: Vec<(String, String)>) -> String {
    let quoted = |text: &str| format!("'{}'", text.replace('\0', "").replace('\'', r"'\''"));
    let export = |(name, value): (String, String)| format!("export {name}={}\n", quoted(&value));
    let exports: String = variables.into_iter().map(export).collect();
    format!(
        "{exports}umask 022\nset -eo pipefail\neval {} </dev/null\n",
        quoted(written)
    )
}
