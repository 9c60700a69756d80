//! Downloads a file or a tree from the node to the local disk.

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};

use futures::TryStreamExt;
use nexus_client::{At, ByteStream, Client, DirEntry, Error, FileKind, ReadOptions, Result, Stat};
use tempfile::NamedTempFile;
use tokio::io::AsyncWriteExt;

use super::common::{Summary, holds, no_attributes, pin, progress_of, whole_tree};
use super::disk::cannot_write;
use super::progress::Progress;
use super::tasks::{Tasks, blocking};
use crate::archive::check_path;
use crate::etag::hasher_like;
use crate::location::below;
use crate::os::{self, Links, LocalNames};
use crate::report::warn;

mod place;

use place::{is_there, make_directory, make_special, remove_existing, set_attributes};

/// The number of files that are downloaded concurrently.
const IN_FLIGHT: usize = 32;
/// The maximum number of deferred hard links and directory attributes.
const LEFT_MAX: usize = 4096;

/// The options of a download.
pub(crate) struct Download {
    /// The absolute path on the node.
    pub(crate) from: String,
    pub(crate) at: At,
    /// The local file or folder to create.
    pub(crate) to: PathBuf,
    /// Whether a directory may be copied with its contents.
    pub(crate) recursive: bool,
    /// Whether to show progress.
    pub(crate) watch: bool,
}

/// Copies a file or a tree to the local disk, reading all of it at one revision.
pub(crate) async fn download(client: Client, options: Download) -> Result<Summary> {
    let at = pin(&client, &options.from, options.at).await?;
    let top = client.stat(&options.from, at.clone()).await?;
    if top.is_dir() && !options.recursive {
        return Err(
            Error::wrong_type("this is a directory; add -r to copy all of it")
                .with("path", &options.from),
        );
    }
    let progress = progress_of(&client, &options.from, &at, options.watch).await?;
    let mut writer = DiskWriter::new(client.clone(), at.clone(), options.to, progress.clone());
    if !top.is_dir() {
        writer.file(options.from, "", top).await?;
    } else {
        writer.directory("", top)?;
        let mut entries = client.list_all(&options.from, whole_tree(at));
        while let Some(entry) = entries.try_next().await? {
            writer.entry(entry, &options.from).await?;
        }
    }
    let summary = writer.finish().await;
    progress.end();
    summary
}

/// Creates the entries of a tree on the local disk, each directory before its contents. Nothing is
/// written outside the top: this writer has either created each directory below the top or checked
/// that it is not a link, and it creates entries only directly inside such a directory.
struct DiskWriter {
    client: Client,
    at: At,
    top: PathBuf,
    progress: Progress,
    tasks: Tasks,
    /// The ancestors of the next entry, relative to the top.
    open: Vec<(String, Stat)>,
    left: Vec<(String, Stat)>,
    /// The first local path of each file that has several hard links, by inode.
    first_names: HashMap<u64, PathBuf>,
    links: Vec<(PathBuf, PathBuf)>,
    names: LocalNames,
}

impl DiskWriter {
    fn new(client: Client, at: At, top: PathBuf, progress: Progress) -> Self {
        Self {
            client,
            at,
            top,
            progress,
            tasks: Tasks::new(IN_FLIGHT),
            open: Vec::new(),
            left: Vec::new(),
            first_names: HashMap::new(),
            links: Vec::new(),
            names: LocalNames::new(),
        }
    }

    async fn entry(&mut self, entry: DirEntry, from: &str) -> Result<()> {
        let relative = below(&entry.path, from)?.to_owned();
        // The node guarantees valid paths, but the safety of the local disk must not depend on
        // that.
        check_path(&relative)?;
        self.names.admit(&relative)?;
        let stat = entry.stat.ok_or_else(no_attributes)?;
        self.close_directories_for(&relative).await?;
        if self.open.is_empty() {
            return Err(
                Error::corrupt("the node listed an entry before the directory it is in")
                    .with("path", entry.path.escape_debug()),
            );
        }
        match stat.kind {
            FileKind::Directory => self.directory(&relative, stat),
            FileKind::File => self.file(entry.path, &relative, stat).await,
            FileKind::Symlink => self.symlink(&relative, &stat),
        }
    }

    fn place(&self, relative: &str) -> PathBuf {
        if relative.is_empty() {
            self.top.clone()
        } else {
            self.top.join(relative)
        }
    }

    fn directory(&mut self, relative: &str, stat: Stat) -> Result<()> {
        if make_directory(&self.place(relative), links_at(relative))? {
            self.tasks.count(Summary {
                directories: 1,
                ..Summary::default()
            });
        }
        self.open.push((relative.to_owned(), stat));
        Ok(())
    }

    async fn file(&mut self, path: String, relative: &str, stat: Stat) -> Result<()> {
        let place = self.place(relative);
        if stat.special.is_some() && !os::HAS_SPECIAL_FILES {
            self.leave_out(&place, "named pipes and sockets");
            return Ok(());
        }
        if stat.links > 1 {
            if let Some(first) = self.first_names.get(&stat.ino) {
                self.links.push((first.clone(), place));
                return Ok(());
            }
            self.first_names.insert(stat.ino, place.clone());
        }
        if let Some(special) = stat.special {
            let is_new = make_special(&place, special, &stat)?;
            self.tasks.count(Summary {
                files: u64::from(is_new),
                unchanged: u64::from(!is_new),
                ..Summary::default()
            });
            return Ok(());
        }
        let options = ReadOptions {
            at: self.at.clone(),
            ..ReadOptions::default()
        };
        let fetch = Fetch {
            path,
            options,
            stat,
            place,
        };
        self.tasks
            .spawn(fetch.run(self.client.clone(), self.progress.clone()))
            .await
    }

    fn symlink(&mut self, relative: &str, stat: &Stat) -> Result<()> {
        let place = self.place(relative);
        if !os::HAS_SYMLINKS {
            self.leave_out(&place, "symbolic links");
            return Ok(());
        }
        let target = stat.target.as_deref().unwrap_or_default();
        if fs::read_link(&place).is_ok_and(|there| there == Path::new(target)) {
            return Ok(());
        }
        remove_existing(&place)?;
        os::symlink(target, &place).map_err(|error| cannot_write(&place, &error))?;
        self.tasks.count(Summary {
            links: 1,
            ..Summary::default()
        });
        Ok(())
    }

    fn leave_out(&mut self, place: &Path, kind: &str) {
        let place = place.display();
        self.progress.aside(|| {
            warn(&format!(
                "left out {place}: {kind} are not created on this system"
            ));
        });
        self.tasks.count(Summary {
            left_out: 1,
            ..Summary::default()
        });
    }

    async fn close_directories_for(&mut self, path: &str) -> Result<()> {
        while let Some((directory, stat)) = self.open.pop() {
            if holds(&directory, path) {
                self.open.push((directory, stat));
                break;
            }
            self.left.push((directory, stat));
        }
        if self.left.len() + self.links.len() >= LEFT_MAX {
            self.flush_deferred().await
        } else {
            Ok(())
        }
    }

    /// Waits for the downloads, creates the hard links, and then sets the attributes of
    /// directories. The attributes come last because creating an entry changes its directory's
    /// modification time.
    async fn flush_deferred(&mut self) -> Result<()> {
        self.tasks.join_all().await?;
        for (first, place) in std::mem::take(&mut self.links) {
            remove_existing(&place)?;
            fs::hard_link(&first, &place).map_err(|error| cannot_write(&place, &error))?;
            self.tasks.count(Summary {
                links: 1,
                ..Summary::default()
            });
        }
        for (relative, stat) in std::mem::take(&mut self.left) {
            let place = self.place(&relative);
            os::open_directory_for_attributes(&place, links_at(&relative))
                .and_then(|directory| set_attributes(&directory, &stat))
                .map_err(|error| cannot_write(&place, &error))?;
        }
        Ok(())
    }

    async fn finish(mut self) -> Result<Summary> {
        while let Some((directory, stat)) = self.open.pop() {
            self.left.push((directory, stat));
        }
        self.flush_deferred().await?;
        Ok(self.tasks.summary())
    }
}

/// Follows a symbolic link only at the top, because the user chose that path.
fn links_at(relative: &str) -> Links {
    match relative.is_empty() {
        true => Links::Follow,
        false => Links::Refuse,
    }
}

/// The download of one file.
struct Fetch {
    path: String,
    options: ReadOptions,
    stat: Stat,
    place: PathBuf,
}

impl Fetch {
    async fn run(self, client: Client, progress: Progress) -> Result<Summary> {
        progress.file();
        let Self {
            path,
            options,
            stat,
            place,
        } = self;
        let place = os::unlimited(&place).map_err(|error| cannot_write(&place, &error))?;
        let (there, expected) = (place.clone(), stat.clone());
        if blocking(move || is_there(&there, &expected)).await? {
            progress.advance(stat.size);
            return Ok(Summary {
                unchanged: 1,
                ..Summary::default()
            });
        }
        let content = client.open(&path, options).await?;
        let (bytes, stat) = (content.stat.size, content.stat);
        let hash = stat.etag.as_deref().filter(|_| !stat.external);
        let part = receive(&place, content.body, hash, &progress).await?;
        blocking(move || {
            set_attributes(part.as_file(), &stat).map_err(|error| cannot_write(&place, &error))?;
            part.persist(&place)
                .map_err(|error| cannot_write(&place, &error.error))
        })
        .await?;
        Ok(Summary {
            files: 1,
            bytes,
            ..Summary::default()
        })
    }
}

/// Writes the content to a temporary file beside `place`, so that `place` never holds a partial
/// file.
async fn receive(
    place: &Path,
    mut body: ByteStream,
    etag: Option<&str>,
    progress: &Progress,
) -> Result<NamedTempFile> {
    let failed = |error| cannot_write(place, &error);
    let directory = place
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty());
    let part = NamedTempFile::with_prefix_in(".nexus-part-", directory.unwrap_or(Path::new(".")));
    let part = part.map_err(failed)?;
    let mut file = tokio::fs::File::from_std(part.reopen().map_err(failed)?);
    let mut hasher = etag.map(hasher_like).transpose()?;
    while let Some(piece) = body.try_next().await? {
        if let Some(hasher) = &mut hasher {
            hasher.update(&piece);
        }
        file.write_all(&piece).await.map_err(failed)?;
        progress.advance(piece.len() as u64);
    }
    file.flush().await.map_err(failed)?;
    match (hasher.map(|hasher| hasher.finish().to_string()), etag) {
        (Some(received), Some(etag)) if received != etag => Err(Error::corrupt(
            "the downloaded content does not match the file's etag; run the command again",
        )
        .with("path", place.display())),
        _ => Ok(part),
    }
}

#[cfg(test)]
mod tests;
