//! Replaces `page_cache.rs` and `write_back.rs` on macOS. Flushes need no substitute: redb and this
//! driver call `File::sync_data` and `File::sync_all`, which use `F_FULLFSYNC`.

use std::convert::Infallible;
use std::fs::File;
use std::io;
use std::path::Path;

/// macOS itself discards a page that it could not write back
/// (<https://wiki.postgresql.org/wiki/Fsync_Errors>), so after a flush the cache matches the disk.
pub(crate) fn drop_pages(file: &File, path: &Path) -> io::Result<()> {
    if let Err(cause) = file.sync_all() {
        let file = path.display();
        tracing::warn!(%file, %cause, "the last unacknowledged writes could not be flushed and are lost");
    }
    Ok(())
}

/// There is no `sync_file_range`, so the flush does all the work.
#[derive(Debug)]
pub(crate) struct WriteBack(Infallible);

impl WriteBack {
    pub(crate) fn of(_: File) -> Option<Self> {
        None
    }

    pub(crate) fn note(&self, _: u64, _: usize) {
        match self.0 {}
    }

    pub(crate) fn run(&self) -> io::Result<()> {
        match self.0 {}
    }
}
