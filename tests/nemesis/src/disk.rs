//! Gives each node an in-memory disk (tmpfs) that a fault can fill up.

use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::PathBuf;

use anyhow::Result;

use crate::shell::run;
use crate::{enclosure, network};

/// The size limit of each disk, which reserves no memory. It is far more than the free space that a
/// leader requires.
const SIZE: &str = "4g";

/// The space allowed for a node's writes between measuring its disk and shrinking it.
const SLACK: u64 = 16 << 20;

pub(crate) fn folder(node: usize) -> PathBuf {
    PathBuf::from(enclosure::FOLDER).join(network::name(node))
}

pub(crate) fn make(node: usize, on_disk: bool) -> Result<()> {
    std::fs::create_dir(folder(node))?;
    if on_disk {
        return Ok(());
    }
    let at = folder(node).display().to_string();
    run(&format!("mount -t tmpfs -o size={SIZE} disk {at}"))
}

/// Fills a node's disk. It shrinks the disk first, so that little data has to be written.
pub(crate) fn fill(node: usize) -> Result<()> {
    let disk = rustix::fs::statvfs(folder(node))?;
    let used = (disk.f_blocks - disk.f_bfree) * disk.f_frsize;
    resize(node, &(used + SLACK).to_string())?;
    let mut ballast = File::options()
        .create(true)
        .append(true)
        .open(ballast(node))?;
    match std::io::copy(&mut std::io::repeat(0).take(8 * SLACK), &mut ballast) {
        Err(error) if error.kind() != ErrorKind::StorageFull => Err(error.into()),
        _ => Ok(()),
    }
}

/// Frees the space on a node's disk, if the disk was filled.
pub(crate) fn make_room(node: usize) -> Result<()> {
    if ballast(node).exists() {
        resize(node, SIZE)?;
        std::fs::remove_file(ballast(node))?;
    }
    Ok(())
}

fn ballast(node: usize) -> PathBuf {
    folder(node).join("ballast")
}

fn resize(node: usize, size: &str) -> Result<()> {
    let at = folder(node).display().to_string();
    run(&format!("mount -o remount,size={size} {at}"))
}
