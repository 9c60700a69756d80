//! Reads a secret from a file, an environment variable or a command, so that settings never contain
//! the secret itself.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use nexus_kernel::{Error, Result};

/// The source from which a secret is read.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum KeySource {
    /// A file that contains the secret.
    File(PathBuf),
    /// An environment variable that contains the secret.
    Variable(String),
    /// A command line for `sh`, or for `cmd` on Windows, that prints the secret.
    Command(String),
}

impl KeySource {
    /// Parses `file:PATH`, `env:VARIABLE` or `command:LINE`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        match text.split_once(':')? {
            ("file", path) => Some(Self::File(path.into())),
            ("env", name) => Some(Self::Variable(name.into())),
            ("command", line) => Some(Self::Command(line.into())),
            _ => None,
        }
    }

    /// Reads the secret. Blocks while a command runs.
    pub fn read(&self) -> Result<String> {
        let read = match self {
            Self::File(path) => {
                std::fs::read_to_string(path).map_err(|why| format!("{}: {why}", path.display()))
            }
            Self::Variable(name) => std::env::var_os(name)
                .and_then(|value| value.into_string().ok())
                .ok_or_else(|| format!("{name} is not set")),
            Self::Command(line) => output_of(line),
        };
        let text = read.map_err(|why| {
            Error::invalid(
                "cannot read a secret from its configured source, which must provide \
                 UTF-8 text",
            )
            .with("cause", why)
        })?;
        Ok(text.trim_start_matches('\u{feff}').trim().to_owned())
    }
}

#[cfg(unix)]
fn shell(line: &str) -> Command {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", line]);
    shell
}

#[cfg(windows)]
fn shell(line: &str) -> Command {
    use std::os::windows::process::CommandExt;
    let mut shell = Command::new("cmd");
    shell.raw_arg(format!("/d /s /c \"{line}\""));
    shell
}

fn output_of(line: &str) -> Result<String, String> {
    let output = shell(line).stderr(Stdio::inherit()).output();
    match output.map_err(|why| why.to_string())? {
        output if output.status.success() => {
            String::from_utf8(output.stdout).map_err(|_| "the command's output is not UTF-8".into())
        }
        output => Err(format!("the command failed with {}", output.status)),
    }
}
