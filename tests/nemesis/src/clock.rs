//! Shifts the wall clock of one node with libfaketime. The monotonic clock is not affected.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::{enclosure, network};

/// Finds the variant of libfaketime for programs with threads.
pub(crate) fn library() -> Result<PathBuf> {
    let debian = format!("/usr/lib/{}-linux-gnu", std::env::consts::ARCH);
    let folders = [&debian, "/usr/lib64", "/usr/lib", "/usr/local/lib"];
    let paths = folders.map(|folder| Path::new(folder).join("faketime/libfaketimeMT.so.1"));
    paths.into_iter().find(|path| path.exists()).context(
        "clock jumps need libfaketime: apt-get install libfaketime, or pass --without clock-jump",
    )
}

/// Returns the `NAME=value` pairs that make a node follow [`shift`] within a second.
pub(crate) fn variables(library: &Path, node: usize) -> Vec<String> {
    vec![
        format!("LD_PRELOAD={}", library.display()),
        format!("FAKETIME_TIMESTAMP_FILE={}", file(node).display()),
        "FAKETIME_CACHE_DURATION=0".to_owned(),
        "FAKETIME_DONT_FAKE_MONOTONIC=1".to_owned(),
        "NO_FAKE_STAT=1".to_owned(),
    ]
}

/// Sets how far a node's clock is ahead of the real time.
pub(crate) fn shift(node: usize, seconds: i64) -> Result<()> {
    // The node must never read a half-written file.
    let new = file(node).with_extension("new");
    std::fs::write(&new, format!("{seconds:+}\n"))?;
    Ok(std::fs::rename(new, file(node))?)
}

fn file(node: usize) -> PathBuf {
    Path::new(enclosure::FOLDER).join(format!("{}.clock", network::name(node)))
}
