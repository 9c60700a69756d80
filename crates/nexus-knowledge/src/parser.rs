//! Documents are parsed in a process of their own, which a hostile one may bring down. Both of its sides are here.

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

/// The first argument of the parser; the second is a format.
pub const PARSE_COMMAND: &str = "parse-document";
/// The memory that the parser is to limit itself to.
pub const PARSER_BYTES_MAX: u64 = 1 << 30;
/// After so long it is killed.
pub const PARSER_TIME_MAX: Duration = Duration::from_secs(60);
/// It ends so when its output is no text but the reason why there is none.
const REFUSED: u8 = 3;
const AT_ONCE: usize = 2;

/// A text, or why a document has none.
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

    /// An error says nothing of the document.
    pub(crate) async fn parse(&self, format: Format, bytes: Bytes) -> Result<Parsed> {
        let _turn = self.turns.acquire().await;
        let cannot_run = |cause: std::io::Error| {
            Error::unsupported("the parser of documents cannot be run; it is `nexus-node`, beside this program or on the PATH").with("cause", cause)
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
            .expect("both are pipes");
        let mut said = Vec::new();
        let exchange = async {
            // If it dies meanwhile, its status tells.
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
            .map_err(|_| Error::limit("parsing it takes more than 60 seconds; split it"))?
            .map_err(cannot_run)?;
        let said = String::from_utf8_lossy(&said).into_owned();
        match status.code() {
            Some(0) => Ok(Ok(said)),
            Some(code) if code == i32::from(REFUSED) => Ok(Err(said)),
            _ => Err(Error::limit("its parser ended early: it takes more than 1 GiB of memory, or is damaged; split it or save it anew").with("parser", status)),
        }
    }
}

/// Is the parser: reads a document of a format, and writes its text.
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
