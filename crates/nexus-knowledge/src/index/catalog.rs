//! The names of a zone as of one revision.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use nexus_fs::{Erased, Ino};
use nexus_kernel::{Revision, Timestamp};
use nexus_ranking::Name;

use super::Content;
use crate::room::Taken;

#[derive(Default)]
pub(super) struct Catalog {
    pub root: Directory,
    pub revision: Revision,
    /// Why files are missing from it.
    pub lack: Option<String>,
    /// Since the last edits.
    erased: Vec<Erased>,
}

#[derive(Default)]
pub(super) struct Directory {
    pub ino: u64,
    pub directories: BTreeMap<Box<str>, Directory>,
    /// Shared only with those who hold the catalog, so that they can take it to another thread.
    pub files: Arc<Files>,
}

#[derive(Default)]
pub(super) struct Files {
    /// The path of their directory; empty for the root.
    pub directory: Box<str>,
    pub by_name: BTreeMap<Box<str>, File>,
}

pub(crate) struct File {
    pub ino: Ino,
    pub modified: Timestamp,
    pub name: Name,
    pub content: Arc<Content>,
    pub(super) _room: Taken,
}

pub(super) enum Edit {
    Gone(String, bool),
    Directory(String, Ino),
    File(String, File),
}

impl Directory {
    fn files_mut(&mut self) -> &mut BTreeMap<Box<str>, File> {
        &mut Arc::get_mut(&mut self.files)
            .expect("who reads files holds the catalog")
            .by_name
    }
}

impl Catalog {
    pub(super) fn as_of(revision: Revision) -> Self {
        Self {
            revision,
            ..Self::default()
        }
    }

    pub(super) fn directory(&self, path: &str) -> Option<&Directory> {
        path.split('/')
            .filter(|name| !name.is_empty())
            .try_fold(&self.root, |above, name| above.directories.get(name))
    }

    /// Those on the way are made.
    fn made(&mut self, path: &str) -> &mut Directory {
        let (mut directory, mut end) = (&mut self.root, 0);
        for name in path.split('/').filter(|name| !name.is_empty()) {
            end += 1 + name.len();
            let files = || {
                Arc::new(Files {
                    directory: path[..end].into(),
                    ..Files::default()
                })
            };
            directory = directory
                .directories
                .entry(name.into())
                .or_insert_with(|| Directory {
                    files: files(),
                    ino: 0,
                    directories: BTreeMap::new(),
                });
        }
        directory
    }

    /// Answers what it has taken out, which may take long to drop.
    pub(super) fn apply(&mut self, edit: Edit) -> Option<Directory> {
        match edit {
            Edit::Gone(path, true) if path == "/" => return Some(std::mem::take(&mut self.root)),
            Edit::Gone(path, with_all_below) => {
                let (above, name) = path.rsplit_once('/')?;
                self.directory(above)?;
                let above = self.made(above);
                above.files_mut().remove(name);
                // One that stays is told again, and one that has gone was empty.
                let is_empty =
                    |it: &Directory| it.directories.is_empty() && it.files.by_name.is_empty();
                if with_all_below || above.directories.get(name).is_some_and(is_empty) {
                    return above.directories.remove(name);
                }
            }
            Edit::Directory(path, ino) => self.made(&path).ino = ino.0,
            Edit::File(path, file) => {
                let (above, name) = path.rsplit_once('/')?;
                let above = self.made(above);
                above.files_mut().insert(name.into(), file);
                return above.directories.remove(name);
            }
        }
        None
    }

    pub(super) fn erase(&mut self, erased: Erased) {
        self.remove(&erased);
        self.erased.push(erased);
    }

    /// After edits that may have been read before an erasure.
    pub(super) fn erase_again(&mut self) {
        std::mem::take(&mut self.erased)
            .iter()
            .for_each(|erased| self.remove(erased));
    }

    fn remove(&mut self, erased: &Erased) {
        let inodes: HashSet<_> = erased.inodes.iter().collect();
        let contents: HashSet<_> = erased.contents.iter().collect();
        let mut directories = vec![&mut self.root];
        while let Some(directory) = directories.pop() {
            directory.files_mut().retain(|_, file| {
                !(inodes.contains(&file.ino) && contents.contains(&file.content.etag))
            });
            directories.extend(directory.directories.values_mut());
        }
    }

    /// Some path that has this content.
    pub(super) fn path_of(&self, content: &Arc<Content>) -> Option<String> {
        let mut directories = vec![&self.root];
        while let Some(directory) = directories.pop() {
            if let Some((name, _)) = directory
                .files
                .by_name
                .iter()
                .find(|(_, file)| Arc::ptr_eq(&file.content, content))
            {
                return Some(format!("{}/{name}", directory.files.directory));
            }
            directories.extend(directory.directories.values());
        }
        None
    }
}
