//! The catalog: an in-memory tree of a zone's directories and files at one revision.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use nexus_fs::{Erased, Ino};
use nexus_kernel::{Revision, Timestamp};
use nexus_ranking::Name;

use super::Content;
use crate::budget::Reservation;

#[derive(Default)]
pub(super) struct Catalog {
    pub root: Directory,
    pub revision: Revision,
    /// The reason why files are missing from the catalog, if any are.
    pub lack: Option<String>,
    /// The erasures since edits were last applied.
    erased: Vec<Erased>,
}

#[derive(Default)]
pub(super) struct Directory {
    pub ino: u64,
    pub directories: BTreeMap<Box<str>, Directory>,
    /// Shared only with holders of the catalog's read lock, so that they can move it to another
    /// thread.
    pub files: Arc<Files>,
}

#[derive(Default)]
pub(super) struct Files {
    /// The path of the directory that contains the files, which is empty for the root.
    pub directory: Box<str>,
    pub by_name: BTreeMap<Box<str>, File>,
}

pub(crate) struct File {
    pub ino: Ino,
    pub modified: Timestamp,
    pub name: Name,
    pub content: Arc<Content>,
    pub(super) _room: Reservation,
}

pub(super) enum Edit {
    Gone(String, bool),
    Directory(String, Ino),
    File(String, File),
}

impl Directory {
    fn files_mut(&mut self) -> &mut BTreeMap<Box<str>, File> {
        &mut Arc::get_mut(&mut self.files)
            .expect("files are shared only while the catalog's read lock is held")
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

    /// Returns the directory at `path`, and creates it and its ancestors if necessary.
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

    /// Applies an edit. Returns any directory that was removed, because dropping it can be slow.
    pub(super) fn apply(&mut self, edit: Edit) -> Option<Directory> {
        match edit {
            Edit::Gone(path, true) if path == "/" => return Some(std::mem::take(&mut self.root)),
            Edit::Gone(path, with_all_below) => {
                let (above, name) = path.rsplit_once('/')?;
                self.directory(above)?;
                let above = self.made(above);
                above.files_mut().remove(name);
                // A directory that still exists is reported again by a later edit, and a directory
                // that was removed was empty.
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

    /// Repeats recent erasures. Call this after applying edits, which may have been read before an
    /// erasure.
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

    /// Returns the path of any file that has this content.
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
