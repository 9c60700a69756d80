//! Speeds up redb's repair scan after an unclean shutdown, and logs its progress.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use redb::Builder;

/// How often a long recovery logs its progress.
const REPORT_EVERY: Duration = Duration::from_secs(1);

/// Installs a repair callback that logs progress and first reads `file` sequentially into the page
/// cache. redb scans in tree order, which is slow on a disk.
pub(crate) fn follow(builder: &mut Builder, file: File) {
    builder.set_repair_callback(move |session| {
        if session.progress() == 0.0
            && let Err(cause) = read_through(&file)
        {
            tracing::warn!(%cause, "could not read the whole metastore file ahead of its check");
        }
        let percent = (session.progress() * 100.0).round();
        tracing::info!(percent, "the metastore was not closed cleanly; checking it");
    });
}

fn read_through(file: &File) -> io::Result<()> {
    let (length, mut reported) = (file.metadata()?.len(), Instant::now());
    let mut piece = vec![0; 1 << 20];
    let mut offset = 0;
    while offset < length {
        offset += file.read_at(&mut piece, offset)?.max(1) as u64;
        if reported.elapsed() >= REPORT_EVERY {
            reported = Instant::now();
            let percent = offset * 100 / length;
            tracing::info!(
                percent,
                "the metastore was not closed cleanly; it is read into the page cache before \
                 the check"
            );
        }
    }
    Ok(())
}
