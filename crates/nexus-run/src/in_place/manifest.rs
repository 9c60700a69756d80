//! [`Manifest`]: what a baseline has of each path, and the file that stores this list.
//!
//! The file is binary, because every command starts by reading all of it.

use std::collections::{BTreeMap, HashMap};
use std::ffi::{OsStr, OsString};
use std::fs::Metadata;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::FileType;

use crate::file_state::{self, Content};
use crate::files::access_lists::AccessLists;
use crate::paths::parent;

const HEADER: &[u8] = b"nexus baseline 2\n";

/// A fingerprint of a path. Unlike a `Stamp`, it has the ctime, which no program can set back.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Stat {
    pub(super) ino: u64,
    pub(super) size: u64,
    pub(super) modified: i64,
    /// The ctime, or 0 if it says nothing about the content.
    pub(super) changed: i64,
    /// The type and the permission bits.
    pub(super) mode: u32,
    pub(super) uid: u32,
    pub(super) gid: u32,
}

impl Stat {
    /// Only files and links get a size and a modification time. Those of a directory change with its entries, but
    /// its ctime is the only sign of a new access control list.
    pub(super) fn of(found: &Metadata) -> Self {
        let plain = Self {
            ino: found.ino(),
            changed: file_state::changed(found),
            mode: found.mode(),
            uid: found.uid(),
            gid: found.gid(),
            ..Self::default()
        };
        if !found.is_file() && !found.is_symlink() {
            return plain;
        }
        Self {
            size: found.len(),
            modified: file_state::modified(found),
            ..plain
        }
    }

    pub(super) fn kind(&self) -> FileType {
        FileType::from_raw_mode(self.mode)
    }

    pub(super) fn is_directory(&self) -> bool {
        self.kind() == FileType::Directory
    }

    pub(super) fn is_file(&self) -> bool {
        self.kind() == FileType::RegularFile
    }
}

/// What a baseline has of a path besides its [`Stat`].
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Saved {
    /// A file that has no copy, or a directory whose entries are not listed.
    Nothing,
    /// A pipe or a socket.
    Plain,
    /// A log of an SQLite database. The copy of the database has it applied.
    Log,
    /// The copy of a file, and its access control list.
    File(Content, Box<[u8]>),
    Link(PathBuf),
    Directory(Box<AccessLists>),
}

#[derive(Clone)]
pub(super) struct Item {
    pub(super) stat: Stat,
    pub(super) saved: Saved,
}

impl Item {
    pub(super) fn content(&self) -> Option<Content> {
        match self.saved {
            Saved::File(content, _) => Some(content),
            _ => None,
        }
    }

    /// Returns whether the same was saved of both, apart from a file's access control list.
    pub(super) fn has_body_of(&self, other: &Self) -> bool {
        match self.content() {
            None => self.is_protected() && self.saved == other.saved,
            content => content == other.content(),
        }
    }

    pub(super) fn is_protected(&self) -> bool {
        self.saved != Saved::Nothing
    }
}

pub(super) type Listing = BTreeMap<OsString, Item>;

/// The entries of each directory that has any, by the directory's absolute path.
#[derive(Default)]
pub(super) struct Manifest(HashMap<PathBuf, Listing>);

impl Manifest {
    pub(super) fn listing(&self, directory: &Path) -> Option<&Listing> {
        self.0.get(directory)
    }

    pub(super) fn get(&self, path: &Path) -> Option<&Item> {
        self.listing(parent(path))?.get(path.file_name()?)
    }

    pub(super) fn items(&self) -> impl Iterator<Item = &Item> {
        self.0.values().flat_map(BTreeMap::values)
    }

    /// Returns the paths of which nothing is saved, in order.
    pub(super) fn unprotected(&self) -> Vec<(PathBuf, Stat)> {
        let mut all = Vec::new();
        for (directory, listing) in &self.0 {
            let items = listing.iter().filter(|(_, item)| !item.is_protected());
            all.extend(items.map(|(name, item)| (directory.join(name), item.stat)));
        }
        all.sort_by(|a, b| a.0.cmp(&b.0));
        all
    }

    pub(super) fn set(&mut self, path: &Path, item: Option<Item>) {
        let (directory, name) = (parent(path), path.file_name().unwrap_or_default());
        let listing = self.0.entry(directory.to_owned()).or_default();
        match item {
            Some(item) => listing.insert(name.to_owned(), item),
            None => listing.remove(name),
        };
        if listing.is_empty() {
            self.0.remove(directory);
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Writer(HEADER.to_vec());
        out.number(self.0.len() as u64);
        for (directory, listing) in &self.0 {
            out.text(directory.as_os_str());
            out.number(listing.len() as u64);
            for (name, item) in listing {
                out.text(name);
                out.item(item);
            }
        }
        out.0
    }

    /// Returns `None` if the bytes are damaged, or of another format.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (mut from, mut all) = (Reader(bytes.strip_prefix(HEADER)?), HashMap::new());
        for _ in 0..from.number()? {
            let (directory, mut items) = (PathBuf::from(from.text()?), Vec::new());
            for _ in 0..from.number()? {
                items.push((from.text()?, from.item()?));
            }
            all.insert(directory, Listing::from_iter(items));
        }
        from.0.is_empty().then_some(Self(all))
    }
}

struct Writer(Vec<u8>);

impl Writer {
    fn number(&mut self, number: u64) {
        self.0.extend_from_slice(&number.to_le_bytes());
    }

    fn text(&mut self, text: &OsStr) {
        self.number(text.len() as u64);
        self.0.extend_from_slice(text.as_bytes());
    }

    fn item(&mut self, Item { stat, saved }: &Item) {
        self.number(stat.ino);
        self.number(stat.size);
        self.number(stat.modified.cast_unsigned());
        self.number(stat.changed.cast_unsigned());
        for number in [stat.mode, stat.uid, stat.gid] {
            self.number(number.into());
        }
        match saved {
            Saved::Nothing => self.number(0),
            Saved::Plain => self.number(1),
            Saved::Log => self.number(2),
            Saved::File(content, list) => {
                self.number(3);
                self.number(*content);
                self.text(OsStr::from_bytes(list));
            }
            Saved::Link(target) => {
                self.number(4);
                self.text(target.as_os_str());
            }
            Saved::Directory(lists) => {
                self.number(5);
                self.text(OsStr::from_bytes(&lists.access));
                self.text(OsStr::from_bytes(&lists.default));
            }
        }
    }
}

struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    fn number(&mut self) -> Option<u64> {
        let (first, rest) = self.0.split_first_chunk::<8>()?;
        self.0 = rest;
        Some(u64::from_le_bytes(*first))
    }

    fn text(&mut self) -> Option<OsString> {
        let length = usize::try_from(self.number()?).ok()?;
        let (text, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(OsStr::from_bytes(text).to_owned())
    }

    fn item(&mut self) -> Option<Item> {
        let stat = Stat {
            ino: self.number()?,
            size: self.number()?,
            modified: self.number()?.cast_signed(),
            changed: self.number()?.cast_signed(),
            mode: u32::try_from(self.number()?).ok()?,
            uid: u32::try_from(self.number()?).ok()?,
            gid: u32::try_from(self.number()?).ok()?,
        };
        let saved = match self.number()? {
            0 => Saved::Nothing,
            1 => Saved::Plain,
            2 => Saved::Log,
            3 => Saved::File(self.number()?, self.text()?.into_vec().into()),
            4 => Saved::Link(self.text()?.into()),
            5 => Saved::Directory(Box::new(AccessLists {
                access: self.text()?.into_vec(),
                default: self.text()?.into_vec(),
            })),
            _ => return None,
        };
        Some(Item { stat, saved })
    }
}
