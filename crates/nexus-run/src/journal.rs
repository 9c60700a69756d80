//! What a run stores: a file of JSON lines that only grows. A line is all or nothing.

use std::fs::{File, TryLockError};
use std::io::{self, BufRead, BufReader};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use nexus_kernel::{Error, Result};
use serde::{Deserialize, Serialize};

use crate::failure::Context;
use crate::paths::{self, AnyPath};
use crate::rules::Rule;
use crate::stage::{Change, Set};

/// Raised when a journal holds what earlier versions would misread.
pub(crate) const FORMAT: u32 = 1;

#[derive(Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Record {
    /// The first line.
    Begun {
        format: u32,
        #[serde(with = "paths::escaped")]
        project: PathBuf,
        fork: Option<Fork>,
    },
    /// A command starts.
    Entered {
        command: String,
        boot: String,
    },
    /// It has ended, and all that it wrote is durable; without a status it could not be started.
    Left {
        status: Option<u8>,
    },
    /// A rule for the rest of the run: a flag, or the answer to a question.
    Ruled {
        rule: Rule,
        asked: bool,
    },
    Changed {
        by: Process,
        did: Action,
        #[serde(with = "paths::escaped")]
        path: PathBuf,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        to: Option<AnyPath>,
        sets: Vec<Set>,
    },
    Refused {
        by: Process,
        #[serde(with = "paths::escaped")]
        path: PathBuf,
    },
    Point {
        label: String,
    },
    WentBack {
        point: usize,
        sets: Vec<Set>,
    },
    /// These steps are about to be taken in the real files.
    Keeping {
        steps: Vec<Change>,
    },
    /// They were, and these paths leave the stage.
    Kept {
        paths: Vec<AnyPath>,
    },
    /// The same for taking the last keep back.
    Undoing {
        steps: Vec<Change>,
    },
    Undone,
}

/// The directory of a node that a run works in, in place of a local folder.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Fork {
    /// The node.
    pub url: String,
    /// The directory that was named.
    pub origin: String,
    /// The run's fork of it.
    pub path: String,
    /// The revision that made the fork.
    pub revision: u64,
}

/// Who did something.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct Process {
    /// Its number outside of the run; 0 for the kernel, which writes mapped files back.
    pub pid: u32,
    /// The name of its program.
    pub name: String,
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Action {
    Create,
    Mkdir,
    Symlink,
    Link,
    Write,
    Chmod,
    Chown,
    Touch,
    Rename,
    Remove,
}

/// A record, and when it was made.
pub(crate) type Line = (i64, Record);

pub(crate) struct Journal {
    path: PathBuf,
    file: File,
    /// Where the last whole line ends.
    end: u64,
}

impl Journal {
    /// To be read, whoever else writes it.
    pub(crate) fn look(path: PathBuf) -> Result<Self> {
        let file = File::open(&path).could_not("read the run", &path)?;
        Ok(Self { path, file, end: 0 })
    }

    /// To be written, by one process at a time.
    pub(crate) fn take(path: PathBuf) -> Result<Self> {
        let file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path);
        let file = file.could_not("open the run", &path)?;
        match file.try_lock() {
            Ok(()) => Ok(Self { path, file, end: 0 }),
            Err(TryLockError::WouldBlock) => Err(Error::conflict(
                "a command still works in this run; wait for it, or end it",
            )),
            Err(TryLockError::Error(error)) => Err(error).could_not("lock the run", &path),
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Reads every line. Has to come before the first `append`.
    pub(crate) fn replay(&mut self, each: impl FnMut(Line) -> bool) -> Result<()> {
        self.end = read(&self.path, each)?;
        Ok(())
    }

    /// Cuts off what a crash left behind the last whole line.
    pub(crate) fn trim(&self) -> io::Result<()> {
        self.file.set_len(self.end)
    }

    /// What of a line fits a full disk has no line end, and the next one is written over it.
    pub(crate) fn append(&mut self, line: &Line) -> io::Result<()> {
        let mut bytes = serde_json::to_vec(line)?;
        bytes.push(b'\n');
        self.file.write_all_at(&bytes, self.end)?;
        self.end += bytes.len() as u64;
        Ok(())
    }

    pub(crate) fn file(&self) -> &File {
        &self.file
    }

    pub(crate) fn flush(&self) -> io::Result<()> {
        self.file.sync_data()
    }
}

/// Hands out lines while `each` wants more; answers where the last of them ends.
pub(crate) fn read(path: &Path, mut each: impl FnMut(Line) -> bool) -> Result<u64> {
    let mut file = BufReader::new(File::open(path).could_not("read the run", path)?);
    let (mut bytes, mut end) = (Vec::new(), 0);
    for number in 1_u64.. {
        bytes.clear();
        file.read_until(b'\n', &mut bytes)
            .could_not("read the run", path)?;
        // After a loss of power, what was never flushed is missing or reads as zeros.
        if !bytes.ends_with(b"\n") || bytes.contains(&0) {
            break;
        }
        let line = serde_json::from_slice(&bytes).map_err(|error| {
            Error::unsupported(
                "the run is damaged, or a later version of Nexus made it; use that, or drop the run",
            )
            .with("file", path.display())
            .with("line", number)
            .with("reason", error)
        })?;
        end += bytes.len() as u64;
        if !each(line) {
            break;
        }
    }
    Ok(end)
}
