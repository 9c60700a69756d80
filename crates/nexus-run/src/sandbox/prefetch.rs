//! Reads a directory of the view from inside the sandbox, so that the kernel caches it.

use std::fs::{self, DirEntry, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt;

use rustix::fs::{Advice, fadvise};
use serde::{Deserialize, Serialize};

use crate::file_state;
use crate::paths::AnyPath;

/// The size of the largest file that is read ahead. For a larger one, waiting is a small part of the time.
const FILE_BYTES_MAX: u64 = 64 << 10;

#[derive(Deserialize, Serialize)]
pub(crate) struct Prefetch {
    pub(crate) directory: AnyPath,
    /// If present, the small files that last changed before this time are read too.
    pub(crate) files_before: Option<i64>,
}

impl Prefetch {
    /// Errors are ignored, because the command then asks for the same things itself.
    pub(super) fn run(self) {
        let entries = fs::read_dir(&self.directory.0).into_iter().flatten();
        for entry in entries.map_while(Result::ok) {
            let _ = self.files_before.map(|time| read_ahead(&entry, time));
        }
    }
}

fn read_ahead(entry: &DirEntry, before: i64) -> io::Result<()> {
    let found = entry.metadata()?;
    if found.is_file()
        && (1..=FILE_BYTES_MAX).contains(&found.len())
        && file_state::changed(&found) < before
    {
        // The command may have replaced the file with a link or a pipe.
        let file = File::options()
            .read(true)
            .custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK)
            .open(entry.path())?;
        fadvise(file, 0, None, Advice::WillNeed)?;
    }
    Ok(())
}
