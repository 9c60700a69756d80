//! One pass of a split, which makes the new zone equal to the directory.

use std::collections::{BTreeMap, HashMap};

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::{Durability, Error, Result, Revision};

use super::Split;
use crate::cache::CachedInode;
use crate::content::Stored;
use crate::etag::Etag;
use crate::files::list::PAGE;
use crate::forks::is_forked;
use crate::history::log::ChangeKind;
use crate::path;
use crate::records::{InodeRecord, MOUNT};
use crate::resolve::End;
use crate::steps::{CustomStep, Slot, Step, clear_metadata};
use crate::tx::Tx;
use crate::types::{At, FileKind, Ino, RemoveOptions};
use crate::view::View;

/// The maximum number of entries in a split directory. The path of each is kept in memory.
const ENTRIES_MAX: usize = 2_000_000;
/// A commit in the new zone ends after this many steps, or this many bytes of metadata.
const STEPS_MAX: usize = 200;
const METADATA_BYTES_MAX: usize = 256 << 10;

/// The state of the original from which an entry was copied.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Copied {
    pub(super) ino: u64,
    revision: Revision,
    is_dir: bool,
}

struct Pass<'a> {
    split: &'a Split,
    view: View<'a>,
    /// The path of the directory in the old zone.
    origin: String,
    /// The entries of the previous pass that this one has not met yet.
    earlier: BTreeMap<String, Copied>,
    copied: BTreeMap<String, Copied>,
    /// For each file with hard links: its first path, and the number of its names not yet met.
    linked: HashMap<u64, (String, u32)>,
    outward_links: Vec<String>,
    steps: Vec<Step>,
    metadata_bytes: usize,
}

#[nexus_macros::compile_once]
pub(super) async fn copy_changes(split: &mut Split) -> Result<()> {
    let mut pass = Pass {
        earlier: std::mem::take(&mut split.copied),
        origin: split.from.caller.place_of(Ino(split.top)).await?.0,
        view: split.from.view(At::Latest).await?,
        split,
        copied: BTreeMap::new(),
        linked: HashMap::new(),
        outward_links: Vec::new(),
        steps: Vec::new(),
        metadata_bytes: 0,
    };
    pass.run().await?;
    (split.copied, split.outward_links) = (pass.copied, pass.outward_links);
    Ok(())
}

#[nexus_macros::declare_send]
impl Pass<'_> {
    async fn run(&mut self) -> Result<()> {
        let mut directories = Vec::new();
        if self.visit("/".to_owned(), self.split.top).await? {
            directories.push(("/".to_owned(), self.split.top));
        }
        while let Some((directory, ino)) = directories.pop() {
            let mut pages = self.view.child_pages(ino, PAGE);
            while let Some(children) = pages.next_page().await? {
                for child in children {
                    let path = path::join(&directory, &child.name);
                    if self.visit(path.clone(), child.dentry.ino).await? {
                        directories.push((path, child.dentry.ino));
                    }
                }
            }
        }
        while let Some((path, _)) = self.earlier.pop_first() {
            self.remove(&path).await?;
        }
        if let Some((path, _)) = self.linked.values().find(|(_, unseen)| *unseen > 0) {
            return Err(self.refusal("a file that has a hard link outside it", path));
        }
        self.commit().await
    }

    /// Copies an entry unless it is unchanged. Returns whether it is a directory.
    async fn visit(&mut self, path: String, ino: u64) -> Result<bool> {
        // The entry may have been removed since its name was read.
        let Some(inode) = self.view.inode(ino).await? else {
            return Ok(false);
        };
        let record = &inode.record;
        self.check(&path, ino, record)?;
        let now = Copied {
            ino,
            revision: inode.revision,
            is_dir: record.is_dir(),
        };
        let first_name = self.first_name(&path, ino, record);
        let target = self.link_target(&path, record);
        let before = self.earlier.remove(&path);
        if before != Some(now) {
            if before.is_some_and(|before| !(before.is_dir && now.is_dir)) {
                self.remove(&path).await?;
            }
            let step = match first_name {
                Some(existing) => Step::HardLink {
                    existing,
                    path: path.clone(),
                },
                None => self.copy_step(&path, ino, &inode, target).await?,
            };
            self.push(step).await?;
        }
        self.copied.insert(path, now);
        Ok(now.is_dir)
    }

    fn check(&self, path: &str, ino: u64, record: &InodeRecord) -> Result<()> {
        let stores = self.view.tree.external();
        if record.kind == MOUNT {
            return Err(self.refusal("a mount point", path));
        }
        if is_forked(ino) {
            return Err(self.refusal("a fork", path));
        }
        if record.external.is_some() || stores.is_some_and(|stores| stores.holds(ino)) {
            return Err(self.refusal("an attached store", path));
        }
        if self.copied.len() > ENTRIES_MAX {
            return Err(Error::limit(
                "the directory has too many entries; split its subdirectories",
            )
            .with("entries_max", ENTRIES_MAX));
        }
        Ok(())
    }

    fn refusal(&self, what: &str, path: &str) -> Error {
        Error::unsupported(format!(
            "the directory cannot become a zone, because it contains {what}; move that out first"
        ))
        .with("path", [&self.origin, path].concat())
    }

    /// Counts a name of a file with hard links, and returns its first name if this is a later one.
    fn first_name(&mut self, path: &str, ino: u64, record: &InodeRecord) -> Option<String> {
        if record.is_dir() || record.links < 2 {
            return None;
        }
        let new = || (path.to_owned(), record.links);
        let (first, unseen) = self.linked.entry(ino).or_insert_with(new);
        *unseen = unseen.saturating_sub(1);
        (first != path).then(|| first.clone())
    }

    /// Returns the target that a symbolic link gets in the new zone. An absolute target inside the
    /// directory becomes relative, so that it leads to the same file from every tree.
    fn link_target(&mut self, path: &str, record: &InodeRecord) -> Option<String> {
        if record.file_kind() != FileKind::Symlink {
            return None;
        }
        let target = String::from_utf8_lossy(&record.inline).into_owned();
        let (directory, _) = path::split(path)?;
        if let Some(inside) = nexus_api::path::below(&target, &self.origin) {
            return Some(nexus_api::path::relative(directory, inside));
        }
        if target.starts_with('/') || path::leaves_root(directory, &target) {
            self.outward_links.push(path.to_owned());
        }
        Some(target)
    }

    async fn copy_step(
        &mut self,
        path: &str,
        ino: u64,
        inode: &CachedInode,
        target: Option<String>,
    ) -> Result<Step> {
        let (original, store) = (&inode.record, &self.split.to.zone.content);
        let rename = |actor: &str| match actor {
            "" => String::new(),
            actor => (self.split.rename)(actor),
        };
        let mut record = InodeRecord {
            kind: original.kind,
            version: original.version.min(1),
            mode: original.mode,
            uid: original.uid,
            gid: original.gid,
            owner: rename(&original.owner),
            author: rename(&original.author),
            links: 1,
            created: original.created,
            modified: original.modified,
            changed: original.changed,
            accessed: original.accessed,
            ..InodeRecord::default()
        };
        let mut content = None;
        if let Some(target) = target {
            let etag = Etag::of(store.algorithm(), target.as_bytes());
            record.etag = Bytes::copy_from_slice(&etag.to_bytes());
            (record.size, record.inline) = (target.len() as u64, target.into());
        } else if !original.is_dir() {
            let body = self.view.tree.content.stream(original, 0..original.size);
            content = Some(store.store_stream(body.await?, Durability::Relaxed).await?);
        }
        let metadata = self.view.metadata_of(ino).await?;
        self.metadata_bytes += metadata
            .iter()
            .map(|(key, value)| key.len() + value.len())
            .sum::<usize>();
        Ok(Step::Custom(Box::new(PutEntry {
            path: path.to_owned(),
            record,
            content,
            metadata,
        })))
    }

    /// Removes a path of the new zone, with everything below it.
    async fn remove(&mut self, path: &str) -> Result<()> {
        // `0` is the character after the slash.
        let below = self
            .earlier
            .extract_if(format!("{path}/")..format!("{path}0"), |_, _| true);
        below.for_each(drop);
        let options = RemoveOptions {
            recursive: true,
            ..RemoveOptions::default()
        };
        self.push(Step::Remove {
            path: path.to_owned(),
            options,
            only_directory: false,
        })
        .await
    }

    async fn push(&mut self, step: Step) -> Result<()> {
        self.steps.push(step);
        if self.steps.len() >= STEPS_MAX || self.metadata_bytes >= METADATA_BYTES_MAX {
            self.commit().await?;
        }
        Ok(())
    }

    async fn commit(&mut self) -> Result<()> {
        let steps = std::mem::take(&mut self.steps);
        self.metadata_bytes = 0;
        let committed = self.split.to.caller.run_all(&steps, Durability::Relaxed);
        committed.await.map(drop)
    }
}

/// Creates an entry with all its attributes, or sets those of an existing directory.
struct PutEntry {
    path: String,
    record: InodeRecord,
    content: Option<Stored>,
    metadata: BTreeMap<String, Bytes>,
}

#[async_trait]
impl CustomStep for PutEntry {
    async fn apply(&self, tx: &mut Tx<'_>) -> Result<Option<u64>> {
        let place = tx.resolve(&self.path, false).await?;
        let mut record = self.record.clone();
        let (ino, parent, kind) = if let End::Found(dentry) = place.end {
            let present = tx.inode_mut(dentry.ino).await?;
            let parent = present.parent;
            (record.parent, record.name) = (parent, present.name.clone());
            if dentry.ino == Ino::ROOT.0 {
                // This time identifies the zone, for example to its SQL tables.
                record.created = present.created;
            }
            *present = record;
            clear_metadata(tx, dentry.ino).await?;
            (dentry.ino, parent, ChangeKind::AttributeChange)
        } else {
            let Slot { parent, name } = tx.slot(&place, false).await?;
            (record.parent, record.name) = (parent, name);
            if let Some(content) = &self.content {
                tx.place_content(content, &mut record).await?;
            }
            let kind = match record.file_kind() {
                FileKind::File => ChangeKind::FileWrite,
                FileKind::Directory => ChangeKind::DirCreate,
                FileKind::Symlink => ChangeKind::SymlinkCreate,
            };
            let ino = tx.new_ino(parent).await?;
            (tx.create_named(ino, record).await?, parent, kind)
        };
        for (key, value) in &self.metadata {
            tx.set_metadata(ino, key, Some(value.clone())).await?;
        }
        tx.note(kind, &self.path, ino, parent);
        Ok(Some(ino))
    }
}
