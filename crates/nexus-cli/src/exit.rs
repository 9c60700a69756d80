//! What the command's exit status says.

use std::os::unix::process::ExitStatusExt;
use std::process::{ExitCode, ExitStatus};

use nexus_client::Kind;

/// How a command ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// Done.
    Ok,
    /// Not done, for a reason without its own number; `grep`: nothing matched.
    Failure,
    /// The command was not understood, or asks for what there is not.
    Usage,
    /// What it names does not exist.
    NotFound,
    /// Things are not as the command needs them: a stale etag, a name taken, a directory not empty.
    Conflict,
    /// No valid key, or not allowed with it.
    Denied,
    /// A limit was reached: a size, a count, a full disk.
    Limit,
    /// The node cannot be reached, or failed.
    Unavailable,
    /// Data is not what was written.
    Corrupt,
    /// As the command that it ran.
    Of(u8),
}

impl Exit {
    /// The text of `nexus help exit-status`.
    pub(crate) const HELP: &str = "\
Exit status:
  0  The command succeeded.
  1  The command failed for another reason, or `grep`, `search` or `recall` found nothing.
  2  The command line or an argument is invalid, or the operation is not supported.
  3  A file or another named object does not exist.
  4  There is a conflict, such as a stale etag, a name in use or a directory that is not empty.
  5  The API key is missing or invalid, or it does not allow the operation.
  6  A limit was reached, or the disk is full.
  7  The node is unreachable or unavailable.
  8  Stored data is corrupt.

`nexus run` and `nexus locks run` exit with the status of the program that they started.";
}

impl From<Kind> for Exit {
    fn from(kind: Kind) -> Self {
        match kind {
            Kind::NotFound => Self::NotFound,
            Kind::AlreadyExists | Kind::Conflict | Kind::NotEmpty | Kind::WrongType => {
                Self::Conflict
            }
            Kind::InvalidArgument | Kind::Unsupported => Self::Usage,
            Kind::Unauthenticated | Kind::PermissionDenied => Self::Denied,
            Kind::LimitExceeded => Self::Limit,
            Kind::Unavailable => Self::Unavailable,
            Kind::Corrupt => Self::Corrupt,
        }
    }
}

impl From<ExitStatus> for Exit {
    /// As shells have it: the command's own status, or 128 and the signal that ended it.
    fn from(status: ExitStatus) -> Self {
        let code = status.code().or_else(|| Some(128 + status.signal()?));
        let code = code.and_then(|code| u8::try_from(code).ok());
        code.map_or(Self::Failure, Self::Of)
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(match exit {
            Exit::Ok => 0,
            Exit::Failure => 1,
            Exit::Usage => 2,
            Exit::NotFound => 3,
            Exit::Conflict => 4,
            Exit::Denied => 5,
            Exit::Limit => 6,
            Exit::Unavailable => 7,
            Exit::Corrupt => 8,
            Exit::Of(code) => code,
        })
    }
}
