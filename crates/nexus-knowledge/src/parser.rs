//! Parses documents in a child process, so that a hostile document cannot crash the node. This
//! module contains both the parent's and the child's side.

use std::io::{Read, Write};
use std::path::PathBuf;
use std::process::{ExitCode, Stdio};
use std::time::Duration;

use bytes::Bytes;
use nexus_documents::{Format, TEXT_BYTES_MAX};
use nexus_kernel::{Error, Result};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Command;
use tokio::sync::Semaphore;

/// The first argument of the parser process. The second argument is the name of a format.
pub const PARSE_COMMAND: &str = "parse-document";
/// The memory limit that the parser process must set for itself.
pub const PARSER_BYTES_MAX: u64 = 1 << 30;
/// The time after which the parser process is killed.
pub const PARSER_TIME_MAX: Duration = Duration::from_secs(60);
/// The parser's exit status when its output is an error message rather than the document's text.
const REFUSED: u8 = 3;
const AT_ONCE: usize = 2;

/// A document's text, or the reason why it cannot be extracted.
pub(crate) type Parsed = Result<String, String>;

pub(crate) struct Parser {
    program: PathBuf,
    turns: Semaphore,
}

impl Parser {
    pub(crate) fn new(program: PathBuf) -> Self {
        Self {
            program,
            turns: Semaphore::new(AT_ONCE),
        }
    }

    /// Parses a document. An outer error means that the parser failed, and is not a verdict on the
    /// document.
    pub(crate) async fn parse(&self, format: Format, bytes: Bytes) -> Result<Parsed> {
        let _turn = self.turns.acquire().await;
        let cannot_run = |cause: std::io::Error| {
            Error::unsupported(
                "cannot run the document parser; `nexus-node` must be next to this program or \
                 on the PATH",
            )
            .with("cause", cause)
        };
        let mut command = Command::new(&self.program);
        command
            .args([PARSE_COMMAND, format.as_str()])
            .env_clear()
            .kill_on_drop(true);
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .map_err(cannot_run)?;
        let (mut input, output) = child
            .stdin
            .take()
            .zip(child.stdout.take())
            .expect("stdin and stdout are piped");
        let mut said = Vec::new();
        let exchange = async {
            // A write error is ignored, because the exit status reports a parser that has died.
            let _ = input.write_all(&bytes).await;
            drop(input);
            output
                .take(TEXT_BYTES_MAX as u64 + 1)
                .read_to_end(&mut said)
                .await?;
            child.wait().await
        };
        let status = tokio::time::timeout(PARSER_TIME_MAX, exchange).await;
        let status = status
            .map_err(|_| Error::limit("parsing the document took more than 60 seconds; split it"))?
            .map_err(cannot_run)?;
        let said = String::from_utf8_lossy(&said).into_owned();
        match status.code() {
            Some(0) => Ok(Ok(said)),
            Some(code) if code == i32::from(REFUSED) => Ok(Err(said)),
            _ => Err(Error::limit(
                "the parser crashed, because the document needs more than 1 GiB of memory or \
                 is damaged; split it or save it again",
            )
            .with("parser", status)),
        }
    }
}

/// Runs the parser process: reads a document in the given format from standard input, and writes
/// its text to standard output.
#[must_use]
pub fn parse_standard_input(format: &str) -> ExitCode {
    let mut bytes = Vec::new();
    let Some(format) =
        Format::called(format).filter(|_| std::io::stdin().read_to_end(&mut bytes).is_ok())
    else {
        return ExitCode::FAILURE;
    };
    let (said, code) = match nexus_documents::text(format, &bytes) {
        Ok(text) => (text, 0),
        Err(refusal) => (crate::why(&refusal), REFUSED),
    };
    let mut output = std::io::stdout().lock();
    output
        .write_all(said.as_bytes())
        .and_then(|()| output.flush())
        .map_or(ExitCode::FAILURE, |()| code.into())
}
