//! Writes a tree to the node, given its entries in order. Uploads and imports both use it.

use std::collections::HashMap;
use std::path::Path;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use nexus_client::{
    At, Client, DirEntry, Durability, Error, FileKind, Kind, ListOptions, RemoveOptions, Result,
};

use super::common::{SMALL_BYTES_MAX, Summary, holds};
use super::origin;
use super::prepare::{Attributes, PlannedFile, Source, Step, send_batch, send_large};
use super::progress::Progress;
use super::tasks::Tasks;
use crate::location::{if_found, join};

/// A batch is sent when it reaches this number of steps, or the size below.
const BATCH_STEPS: usize = 256;
const BATCH_BYTES: u64 = 1 << 20;
/// The number of batches and large files that are sent concurrently.
const IN_FLIGHT: usize = 16;
/// The maximum number of links and attribute updates that are deferred until earlier files have
/// been written.
const LATER_MAX: usize = 4096;

/// Creates a tree on the node from its entries, each directory before its contents. It batches many
/// files into one commit, sends several commits concurrently, and skips content that the node
/// already has. All writes are `relaxed`, and [`finish`](Self::finish) makes them durable.
pub(crate) struct TreeWriter {
    client: Client,
    top: String,
    progress: Progress,
    /// The ancestors of the next entry.
    open: Vec<OpenDirectory>,
    batch: Vec<Step>,
    batch_bytes: u64,
    /// Whether the batch creates a directory in an existing one. No later write may overtake it, because the node
    /// refuses to create the former path of a restricted directory as a mere parent.
    begins_tree: bool,
    tasks: Tasks,
    links: Vec<Link>,
    left: Vec<(String, Attributes)>,
    /// The URL of the archive that is being imported, if it is a named file.
    archive: Option<String>,
}

struct OpenDirectory {
    /// The path relative to the top.
    path: String,
    attributes: Attributes,
    /// The directory's existing entries on the node, or `None` for a new directory.
    there: Option<HashMap<String, DirEntry>>,
}

enum Link {
    Symbolic { target: String, path: String },
    Hard { existing: String, path: String },
}

impl TreeWriter {
    /// Writes at and below `top`, an absolute path.
    pub(crate) fn new(client: Client, top: &str, progress: Progress) -> Self {
        Self {
            client,
            top: top.to_owned(),
            progress,
            open: Vec::new(),
            batch: Vec::new(),
            batch_bytes: 0,
            begins_tree: false,
            tasks: Tasks::new(IN_FLIGHT),
            links: Vec::new(),
            left: Vec::new(),
            archive: None,
        }
    }

    /// Sets the archive that the lineage of the files records as their source.
    pub(crate) fn reading(mut self, archive: Option<&Path>) -> Self {
        self.archive = archive.and_then(origin::of_file);
        self
    }

    /// Creates a directory. Paths are relative to the top, and the top itself is the empty path.
    pub(crate) async fn directory(&mut self, path: &str, attributes: Attributes) -> Result<()> {
        self.close_directories_for(path).await?;
        let there = match path.is_empty()
            || self
                .existing_unless_link(path)
                .await?
                .is_some_and(is_directory)
        {
            true => self.list(path).await?,
            false => None,
        };
        if there.is_none() {
            self.begins_tree |= self.open.last().is_none_or(|parent| parent.there.is_some());
            self.push(Step::Mkdir(join(&self.top, path)), 0).await?;
        }
        self.open.push(OpenDirectory {
            path: path.to_owned(),
            attributes,
            there,
        });
        Ok(())
    }

    /// Creates a file.
    pub(crate) async fn file(
        &mut self,
        path: &str,
        size: u64,
        attributes: Attributes,
        source: Source,
    ) -> Result<()> {
        self.close_directories_for(path).await?;
        let there = self.existing_unless_link(path).await?;
        let there = there.filter(|entry| entry.kind == FileKind::File);
        let there = there.and_then(|entry| entry.stat);
        let origin = match (&source, &self.archive) {
            (Source::Disk(file), _) => origin::of_file(file),
            (_, Some(archive)) => origin::of_member(archive, path),
            (_, None) => None,
        };
        let path = join(&self.top, path);
        let streamed = matches!(source, Source::Stream(_)) || size > SMALL_BYTES_MAX;
        let planned = PlannedFile {
            path,
            size,
            attributes,
            source,
            origin,
            there,
        };
        if streamed {
            if self.begins_tree {
                self.send().await?;
            }
            let send = send_large(self.client.clone(), planned, self.progress.clone());
            return self.tasks.spawn(send).await;
        }
        self.push(Step::File(Box::new(planned)), size).await
    }

    /// Returns whether the node already has a file with this size and etag at `path`.
    pub(crate) async fn has_file(&mut self, path: &str, size: u64, etag: &str) -> Result<bool> {
        self.close_directories_for(path).await?;
        let there = self
            .existing_unless_link(path)
            .await?
            .and_then(|entry| entry.stat);
        Ok(there.is_some_and(|stat| stat.size == size && stat.etag.as_deref() == Some(etag)))
    }

    /// Leaves a file's content unchanged, and updates only its attributes.
    pub(crate) async fn keep(
        &mut self,
        path: &str,
        size: u64,
        attributes: Attributes,
    ) -> Result<()> {
        self.progress.advance(size);
        self.progress.file();
        self.tasks.count(Summary {
            unchanged: 1,
            ..Summary::default()
        });
        self.left.push((join(&self.top, path), attributes));
        self.flush_deferred_if_full().await
    }

    /// Creates a symbolic link.
    pub(crate) async fn symlink(&mut self, path: &str, target: String) -> Result<()> {
        self.close_directories_for(path).await?;
        self.links.push(Link::Symbolic {
            target,
            path: join(&self.top, path),
        });
        self.flush_deferred_if_full().await
    }

    /// Creates a hard link to a file that was added earlier.
    pub(crate) async fn hard_link(&mut self, path: &str, existing: &str) -> Result<()> {
        self.close_directories_for(path).await?;
        let existing = join(&self.top, existing);
        self.links.push(Link::Hard {
            existing,
            path: join(&self.top, path),
        });
        self.flush_deferred_if_full().await
    }

    /// Counts an entry that the node cannot store.
    pub(crate) fn leave_out(&mut self) {
        self.tasks.count(Summary {
            left_out: 1,
            ..Summary::default()
        });
    }

    /// Waits until everything has been written and is durable.
    pub(crate) async fn finish(mut self) -> Result<Summary> {
        while let Some(OpenDirectory {
            path, attributes, ..
        }) = self.open.pop()
        {
            self.left.push((join(&self.top, &path), attributes));
        }
        self.flush_deferred().await?;
        self.client.sync().await?;
        Ok(self.tasks.summary())
    }

    /// Waits for the requests in flight, and returns the first error.
    pub(crate) async fn check(&mut self) -> Result<()> {
        self.tasks.join_all().await
    }

    /// Closes the open directories that are not ancestors of `path`.
    async fn close_directories_for(&mut self, path: &str) -> Result<()> {
        while let Some(last) = self.open.pop() {
            if holds(&last.path, path) {
                self.open.push(last);
                break;
            }
            self.left
                .push((join(&self.top, &last.path), last.attributes));
        }
        self.flush_deferred_if_full().await
    }

    /// Returns the existing entry at `path`, but removes it instead if it is a symbolic link,
    /// because writes through the link could leave the tree. The top may be a link, because the
    /// user chose that path.
    async fn existing_unless_link(&mut self, path: &str) -> Result<Option<DirEntry>> {
        let there = self.there(path).await?;
        let is_link = |entry: &DirEntry| entry.kind == FileKind::Symlink;
        if path.is_empty() || !there.as_ref().is_some_and(is_link) {
            return Ok(there);
        }
        let options = RemoveOptions {
            durability: Durability::Relaxed,
            ..RemoveOptions::default()
        };
        self.client.remove(&join(&self.top, path), options).await?;
        if let Some(names) = self
            .open
            .last_mut()
            .and_then(|parent| parent.there.as_mut())
        {
            names.remove(name(path));
        }
        Ok(None)
    }

    /// Returns the existing entry at `path` on the node, if any.
    async fn there(&self, path: &str) -> Result<Option<DirEntry>> {
        if let Some(directory) = self.open.last() {
            return Ok(directory
                .there
                .as_ref()
                .and_then(|names| names.get(name(path)))
                .cloned());
        }
        let path = join(&self.top, path);
        let stat = if_found(self.client.lstat(&path, At::latest()).await)?;
        Ok(stat.map(|stat| DirEntry {
            path,
            ino: stat.ino,
            kind: stat.kind,
            stat: Some(stat),
        }))
    }

    /// Lists a directory on the node. Returns `None` if it does not exist.
    async fn list(&self, path: &str) -> Result<Option<HashMap<String, DirEntry>>> {
        let options = ListOptions {
            details: true,
            ..ListOptions::default()
        };
        let entries = self.client.list_all(&join(&self.top, path), options);
        let named = entries.map_ok(|entry| (entry.name().to_owned(), entry));
        if_found(named.try_collect().await)
    }

    async fn push(&mut self, step: Step, bytes: u64) -> Result<()> {
        self.batch.push(step);
        self.batch_bytes += bytes;
        match self.batch.len() >= BATCH_STEPS || self.batch_bytes >= BATCH_BYTES {
            true => self.send().await,
            false => Ok(()),
        }
    }

    async fn send(&mut self) -> Result<()> {
        let steps = std::mem::take(&mut self.batch);
        self.batch_bytes = 0;
        if steps.is_empty() {
            return Ok(());
        }
        let send = send_batch(self.client.clone(), steps, self.progress.clone());
        if std::mem::take(&mut self.begins_tree) {
            self.tasks.count(send.await?);
            return Ok(());
        }
        self.tasks.spawn(send).await
    }

    async fn flush_deferred_if_full(&mut self) -> Result<()> {
        match self.links.len() + self.left.len() >= LATER_MAX {
            true => self.flush_deferred().await,
            false => Ok(()),
        }
    }

    /// Waits for the files, creates the links, and then sets the deferred attributes. The
    /// attributes come last because creating an entry changes its directory's modification time.
    async fn flush_deferred(&mut self) -> Result<()> {
        self.send().await?;
        self.tasks.join_all().await?;
        let (client, top) = (&self.client, self.top.as_str());
        let links = std::mem::take(&mut self.links);
        self.tasks.count(Summary {
            links: links.len() as u64,
            ..Summary::default()
        });
        let made =
            futures::stream::iter(links).map(|link| async move { link.make(client, top).await });
        made.buffer_unordered(IN_FLIGHT).try_collect::<()>().await?;
        let left = std::mem::take(&mut self.left);
        let set = futures::stream::iter(left)
            .map(|(path, attributes)| async move { attributes.apply(client, &path).await });
        set.buffer_unordered(IN_FLIGHT).try_collect::<()>().await
    }
}

impl Link {
    /// Creates the link, replacing an existing file or link.
    async fn make(&self, client: &Client, top: &str) -> Result<()> {
        if let Self::Hard { existing, .. } = self {
            check_ancestors(client, top, existing).await?;
        }
        match self.try_make(client).await {
            Err(error) if error.kind() == Kind::AlreadyExists => {
                if self.is_there(client).await? {
                    return Ok(());
                }
                self.replace(client, error).await
            }
            done => done,
        }
    }

    async fn try_make(&self, client: &Client) -> Result<()> {
        let relaxed = Durability::Relaxed;
        match self {
            Self::Symbolic { target, path } => client.symlink(target, path, relaxed).await?,
            Self::Hard { existing, path } => client.hard_link(existing, path, relaxed).await?,
        };
        Ok(())
    }

    async fn is_there(&self, client: &Client) -> Result<bool> {
        let there = client.lstat(self.path(), At::latest()).await?;
        match self {
            Self::Symbolic { target, .. } => Ok(there.target.as_ref() == Some(target)),
            Self::Hard { existing, .. } => {
                Ok(client.lstat(existing, At::latest()).await?.ino == there.ino)
            }
        }
    }

    /// Replaces the existing file or link. Returns `error` if the path is a directory.
    async fn replace(&self, client: &Client, error: Error) -> Result<()> {
        if client.lstat(self.path(), At::latest()).await?.is_dir() {
            return Err(error);
        }
        client.remove(self.path(), RemoveOptions::default()).await?;
        self.try_make(client).await
    }

    fn path(&self) -> &str {
        match self {
            Self::Symbolic { path, .. } | Self::Hard { path, .. } => path,
        }
    }
}

/// Checks that every ancestor of a hard link's target below the top is a real directory. Through a
/// symbolic link, the target could be any file on the node.
async fn check_ancestors(client: &Client, top: &str, existing: &str) -> Result<()> {
    let mut rest = existing;
    while let Some((directory, _)) = rest.rsplit_once('/')
        && directory.len() > top.len()
    {
        if !client.lstat(directory, At::latest()).await?.is_dir() {
            return Err(Error::invalid(
                "the target of a hard link is below something that is not a directory; \
                 export the tree again",
            )
            .with("path", existing));
        }
        rest = directory;
    }
    Ok(())
}

fn is_directory(entry: DirEntry) -> bool {
    entry.kind == FileKind::Directory
}

fn name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Converts metadata to the types that the client takes.
pub(super) fn shared(metadata: Vec<(String, Vec<u8>)>) -> Vec<(String, Bytes)> {
    metadata
        .into_iter()
        .map(|(key, value)| (key, value.into()))
        .collect()
}
