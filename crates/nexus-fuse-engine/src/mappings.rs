//! Which programs write to files through their memory.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::time::Duration;

use nexus_types::Ino;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// How long is waited to learn what a program has in its memory. That may be changing, and wait for
/// this very mount.
const PATIENCE: Duration = Duration::from_millis(50);

/// Whether the program of a thread may write to a file through its memory. Of other users' programs
/// that is not known to everybody.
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
    !matches!(timeout(PATIENCE, look).await, Ok(Ok(Ok(false))))
}

/// Whether a line of `maps`, as `proc_pid_maps(5)` has it, shares a file to write to it. Another file
/// of that number, on another disk, is taken for it.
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
