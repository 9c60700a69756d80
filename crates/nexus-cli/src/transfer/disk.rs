//! Walks a tree on the local disk, and compares local files with etags.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs::Metadata;
use std::io::Read;
use std::path::{MAIN_SEPARATOR, Path, PathBuf};
use std::time::UNIX_EPOCH;

use nexus_client::{Error, Result, Timestamp};

use crate::etag::hasher_like;
use crate::io::io_error;
use crate::os;

/// An entry that the walk found.
#[derive(Debug)]
pub(super) struct DiskEntry {
    /// The `/`-separated path relative to the top. It is empty for the top itself.
    pub(super) relative: String,
    pub(super) path: PathBuf,
    pub(super) kind: DiskKind,
    pub(super) size: u64,
    pub(super) mode: u32,
    pub(super) modified: Timestamp,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum DiskKind {
    Directory,
    File,
    Symlink {
        target: String,
    },
    /// A hard link to a file that the walk has already visited.
    HardLink {
        first: String,
    },
    /// An entry that a node cannot store, with the reason.
    LeftOut(&'static str),
}

/// Calls `visit` for every entry at or below `top`, until it returns [`Next::Stop`]. A directory
/// comes before its contents, and names are in byte order. If `top` is a symbolic link, it is
/// followed. `admits` gets the relative path of each entry below it, and whether that is a directory.
pub(super) fn walk(
    top: &Path,
    admits: &mut dyn FnMut(&Path, bool) -> bool,
    visit: &mut dyn FnMut(DiskEntry) -> Next,
) -> Result<()> {
    let mut walk = Walk::default();
    let metadata = std::fs::metadata(top).map_err(|error| cannot_read(top, &error))?;
    let first = walk.entry(String::new(), top.to_owned(), &metadata)?;
    let mut levels = Vec::new();
    if first.kind == DiskKind::Directory {
        levels.push(read_directory(top, "")?.into_iter());
    }
    if visit(first) == Next::Stop {
        return Ok(());
    }
    while let Some(level) = levels.last_mut() {
        let Some(name) = level.next() else {
            levels.pop();
            continue;
        };
        if !admits(
            &Path::new(&name.directory).join(&name.name),
            name.is_directory,
        ) {
            continue;
        }
        let entry = walk.named(name)?;
        if entry.kind == DiskKind::Directory {
            levels.push(read_directory(&entry.path, &entry.relative)?.into_iter());
        }
        if visit(entry) == Next::Stop {
            break;
        }
    }
    Ok(())
}

/// Whether the walk continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    Go,
    Stop,
}

/// A directory entry, with its parent's path relative to the top.
struct Named {
    name: OsString,
    path: PathBuf,
    directory: String,
    is_directory: bool,
}

/// Returns the entries of a local folder, sorted by name in byte order.
fn read_directory(path: &Path, relative: &str) -> Result<Vec<Named>> {
    let failed = |error| cannot_read(path, &error);
    let mut names = Vec::new();
    for entry in std::fs::read_dir(path).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        names.push(Named {
            name: entry.file_name(),
            path: entry.path(),
            directory: relative.to_owned(),
            is_directory: entry.file_type().map_err(failed)?.is_dir(),
        });
    }
    names.sort_by(|a, b| a.name.as_encoded_bytes().cmp(b.name.as_encoded_bytes()));
    Ok(names)
}

#[derive(Default)]
struct Walk {
    /// The first path seen for each file that has several hard links, by device and inode.
    first_names: HashMap<(u64, u64), String>,
}

impl Walk {
    fn named(
        &mut self,
        Named {
            name,
            path,
            directory,
            ..
        }: Named,
    ) -> Result<DiskEntry> {
        let metadata = std::fs::symlink_metadata(&path).map_err(|e| cannot_read(&path, &e))?;
        let relative = |name: &str| match directory.as_str() {
            "" => name.to_owned(),
            directory => format!("{directory}/{name}"),
        };
        match name.to_str() {
            Some(name) => self.entry(relative(name), path, &metadata),
            None => {
                let relative = relative(&name.to_string_lossy());
                Ok(entry(
                    relative,
                    path,
                    &metadata,
                    DiskKind::LeftOut("its name is not UTF-8"),
                ))
            }
        }
    }

    fn entry(&mut self, relative: String, path: PathBuf, metadata: &Metadata) -> Result<DiskEntry> {
        let kind = self.kind(&relative, &path, metadata)?;
        Ok(entry(relative, path, metadata, kind))
    }

    fn kind(&mut self, relative: &str, path: &Path, metadata: &Metadata) -> Result<DiskKind> {
        let file_type = metadata.file_type();
        if file_type.is_dir() {
            return Ok(DiskKind::Directory);
        }
        if file_type.is_symlink() {
            let target = std::fs::read_link(path).map_err(|e| cannot_read(path, &e))?;
            return Ok(match target.into_os_string().into_string() {
                Ok(target) => DiskKind::Symlink {
                    target: target.replace(MAIN_SEPARATOR, "/"),
                },
                Err(_) => DiskKind::LeftOut("its target is not UTF-8"),
            });
        }
        if !file_type.is_file() {
            return Ok(DiskKind::LeftOut(os::special(&file_type)));
        }
        if let Some(file) = os::linked_file(metadata) {
            if let Some(first) = self.first_names.get(&file) {
                return Ok(DiskKind::HardLink {
                    first: first.clone(),
                });
            }
            self.first_names.insert(file, relative.to_owned());
        }
        Ok(DiskKind::File)
    }
}

fn entry(relative: String, path: PathBuf, metadata: &Metadata, kind: DiskKind) -> DiskEntry {
    DiskEntry {
        relative,
        path,
        kind,
        size: metadata.len(),
        mode: os::mode(metadata) & 0o7777,
        modified: modified(metadata),
    }
}

/// Returns the modification time of a local file.
pub(super) fn modified(metadata: &Metadata) -> Timestamp {
    let time = metadata.modified().unwrap_or(UNIX_EPOCH);
    Timestamp(match time.duration_since(UNIX_EPOCH) {
        Ok(after) => i64::try_from(after.as_nanos()).unwrap_or(i64::MAX),
        Err(before) => i64::try_from(before.duration().as_nanos()).map_or(i64::MIN, |it| -it),
    })
}

/// Whether a local file's content has this etag.
pub(super) fn has_etag(path: &Path, etag: &str) -> Result<bool> {
    let failed = |error| cannot_read(path, &error);
    let mut file = std::fs::File::open(path).map_err(failed)?;
    let mut hasher = hasher_like(etag)?;
    let mut buffer = vec![0; 64 * 1024];
    loop {
        match file.read(&mut buffer).map_err(failed)? {
            0 => return Ok(hasher.finish().to_string() == etag),
            count => hasher.update(&buffer[..count]),
        }
    }
}

pub(super) fn cannot_read(path: &Path, error: &std::io::Error) -> Error {
    io_error("could not read from the local disk", error).with("path", path.display())
}

pub(super) fn cannot_write(path: &Path, error: &std::io::Error) -> Error {
    io_error("could not write to the local disk", error).with("path", path.display())
}

#[cfg(test)]
mod tests;
