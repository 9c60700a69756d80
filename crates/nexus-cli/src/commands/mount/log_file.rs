//! The log file of a mount that runs in the background.

use std::env;
use std::fs::{DirBuilder, File};
use std::io::{Read, Seek, SeekFrom};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use nexus_client::Result;

use crate::io::io_error;
use crate::report::{aside, note};

/// The maximum length of the mount point's path in the file name. A longer path loses its
/// beginning.
const PATH_BYTES_MAX: usize = 200;

/// An open log file, which may already contain the output of earlier mounts.
pub(super) struct LogFile {
    file: File,
    /// The offset at which this mount's output begins.
    begin: u64,
}

impl LogFile {
    /// Opens the log for mounts on `directory`, in the XDG state folder. If that folder is not
    /// writable, creates a temporary file instead and prints its path.
    pub(super) fn open(directory: &Path) -> Result<Self> {
        let path = state_folder().map(|folder| folder.join(name(directory)));
        let opened = path.as_deref().map(append_to);
        let file = match opened {
            Some(Ok(file)) => Ok(file),
            _ => temporary(),
        };
        let opened = file.and_then(|mut file| {
            let begin = file.seek(SeekFrom::End(0))?;
            Ok(Self { file, begin })
        });
        opened.map_err(|error| {
            io_error(
                "could not create the mount's log file; set XDG_STATE_HOME to a writable \
                 folder",
                &error,
            )
        })
    }

    /// Returns a second handle to the file, for the background process.
    pub(super) fn writer(&self) -> Result<File> {
        let file = self.file.try_clone();
        file.map_err(|error| {
            io_error(
                "could not pass the log file to the background process",
                &error,
            )
        })
    }

    /// Copies this mount's output so far to standard error.
    pub(super) fn repeat(self) -> Result<()> {
        self.repeat_lines(|_| true)
    }

    /// Copies this mount's notes and warnings so far to standard error.
    pub(super) fn repeat_notes(self) -> Result<()> {
        self.repeat_lines(|line| line.starts_with("note: ") || line.starts_with("warning: "))
    }

    fn repeat_lines(mut self, is_wanted: impl Fn(&str) -> bool) -> Result<()> {
        let mut written = Vec::new();
        let read = self.file.seek(SeekFrom::Start(self.begin));
        let read = read.and_then(|_| self.file.read_to_end(&mut written));
        read.map_err(|error| io_error("the log of the mount could not be read", &error))?;
        let written = String::from_utf8_lossy(&written);
        written
            .lines()
            .filter(|line| is_wanted(line))
            .for_each(aside);
        Ok(())
    }
}

fn state_folder() -> Option<PathBuf> {
    let named = env::var_os("XDG_STATE_HOME").map(PathBuf::from);
    // The XDG specification requires a relative path to be ignored.
    let state = named.filter(|folder| folder.is_absolute());
    let state = state.or_else(|| Some(env::home_dir()?.join(".local/state")))?;
    Some(state.join("nexus"))
}

/// Returns the log's file name, such as `mount-home-ada-work.log`.
fn name(directory: &Path) -> String {
    let path = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
    let path = path.to_string_lossy().trim_matches('/').replace('/', "-");
    let begin = path.ceil_char_boundary(path.len().saturating_sub(PATH_BYTES_MAX));
    format!("mount-{}.log", &path[begin..])
}

fn append_to(path: &Path) -> std::io::Result<File> {
    let mut folders = DirBuilder::new();
    folders.recursive(true).mode(0o700);
    folders.create(path.parent().unwrap_or(path))?;
    let mut options = File::options();
    options.read(true).append(true).create(true).mode(0o600);
    options.open(path)
}

fn temporary() -> std::io::Result<File> {
    let file = tempfile::Builder::new()
        .prefix("nexus-mount-")
        .suffix(".log")
        .append(true)
        .tempfile()?;
    let (file, path) = file.keep()?;
    note(&format!("the mount's log is {}", path.display()));
    Ok(file)
}
