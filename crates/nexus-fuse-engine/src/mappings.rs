//! Detects whether a process has a writable shared memory mapping of a file.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::time::Duration;

use nexus_types::Ino;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// The timeout for reading a process's memory map. The map may be locked by a change that is
/// waiting for this mount.
const PROC_TIMEOUT: Duration = Duration::from_millis(50);

/// Returns whether the thread's process may write to the file through a mapping. Returns true if
/// the map cannot be read, as for other users' processes.
pub(crate) async fn may_be_written_through(thread: u32, ino: Ino) -> bool {
    let look = spawn_blocking(move || {
        let maps = File::open(format!("/proc/{thread}/maps"))?;
        for line in BufReader::new(maps).lines() {
            if maps_to_write(&line?, ino) {
                return Ok(true);
            }
        }
        std::io::Result::Ok(false)
    });
    !matches!(timeout(PROC_TIMEOUT, look).await, Ok(Ok(Ok(false))))
}

/// Returns whether a line of `maps` (see `proc_pid_maps(5)`) is a writable shared mapping of the
/// inode. The device is ignored, so a file with the same number on another filesystem also matches.
fn maps_to_write(line: &str, ino: Ino) -> bool {
    let mut fields = line.split_ascii_whitespace();
    let shares = fields.nth(1).is_some_and(|rights| {
        let rights = rights.as_bytes();
        rights.get(1) == Some(&b'w') && rights.get(3) == Some(&b's')
    });
    shares && fields.nth(2).and_then(|found| found.parse().ok()) == Some(ino.0)
}

#[cfg(test)]
mod tests;
