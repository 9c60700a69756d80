//! A disk for each node, in memory, which can be made full.

use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::PathBuf;

use anyhow::Result;

use crate::shell::run;
use crate::{enclosure, network};

/// A limit, which takes no memory. Far more than a leader wants to have free.
const SIZE: &str = "4g";

/// What a node may write between a look at its disk and the shrinking of it.
const SLACK: u64 = 16 << 20;

pub(crate) fn folder(node: usize) -> PathBuf {
    PathBuf::from(enclosure::FOLDER).join(network::name(node))
}

pub(crate) fn make(node: usize) -> Result<()> {
    std::fs::create_dir(folder(node))?;
    let at = folder(node).display().to_string();
    run(&format!("mount -t tmpfs -o size={SIZE} disk {at}"))
}

/// Shrinks it first, so that there is little to fill.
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

/// Answers whether it was full.
pub(crate) fn make_room(node: usize) -> Result<bool> {
    let was_full = ballast(node).exists();
    if was_full {
        resize(node, SIZE)?;
        std::fs::remove_file(ballast(node))?;
    }
    Ok(was_full)
}

fn ballast(node: usize) -> PathBuf {
    folder(node).join("ballast")
}

fn resize(node: usize, size: &str) -> Result<()> {
    let at = folder(node).display().to_string();
    run(&format!("mount -o remount,size={size} {at}"))
}
