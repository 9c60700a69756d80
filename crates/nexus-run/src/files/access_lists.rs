//! Reads, inherits and sets POSIX access control lists (see `acl(5)`). With a list, the group bits of a mode are the
//! most that any of its entries grants, so an entry that is created again with the mode alone would give its group
//! that access.

use std::io;
use std::path::Path;

use rustix::fs::{XattrFlags, fremovexattr, fsetxattr, lgetxattr};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use super::real;

pub(crate) const ACCESS: &str = "system.posix_acl_access";
const DEFAULT: &str = "system.posix_acl_default";

/// The kernel encodes a list as a version, and then entries of a tag, permission bits and an id, in little endian.
const VERSION: [u8; 4] = [2, 0, 0, 0];
const ENTRY_BYTES: usize = 8;
/// The offset of the permission bits in an entry.
const BITS: usize = 2;
/// The tags of the entries that a mode repeats.
const OWNER: u8 = 0x01;
const GROUP: u8 = 0x04;
const MASK: u8 = 0x10;
const OTHERS: u8 = 0x20;

/// The lists of a file or directory, as the kernel encodes them. A list that it lacks is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct AccessLists {
    /// The list as it would be after `chmod 700`, so that it does not change with the mode.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) access: Vec<u8>,
    /// The list that the new entries of a directory inherit.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) default: Vec<u8>,
}

impl AccessLists {
    /// Returns the lists of a real file or directory.
    pub(crate) fn of(path: &Path, is_directory: bool) -> Self {
        Self {
            access: without_mode(read(path, ACCESS)),
            default: match is_directory {
                true => read(path, DEFAULT),
                false => Vec::new(),
            },
        }
    }

    /// Returns the mode and the lists that an entry gets if it is created with `mode` in a directory with these lists.
    pub(crate) fn inherited(&self, is_directory: bool, mode: u32, umask: u32) -> (u32, Self) {
        if self.default.is_empty() {
            return (mode & !umask, Self::default());
        }
        let bits = |tag: u8| bits_of(&self.default, tag).map(u32::from);
        let classes = [bits(OWNER), bits(MASK).or(bits(GROUP)), bits(OTHERS)];
        let [owner, group, others] = classes.map(Option::unwrap_or_default);
        let mut lists = Self::default();
        // A list without a mask says no more than a mode.
        if bits(MASK).is_some() {
            lists.access = without_mode(self.default.clone());
        }
        if is_directory {
            lists.default.clone_from(&self.default);
        }
        (mode & (0o7000 | owner << 6 | group << 3 | others), lists)
    }

    /// Replaces a list that differs from the other's by one that names nobody, and gives the group what both do.
    pub(crate) fn narrow_to(&mut self, other: &Self) {
        if self.default != other.default {
            self.default.clear();
        }
        if self.access == other.access {
            return;
        }
        self.limit_group(self.group_bits().unwrap_or(7) & other.group_bits().unwrap_or(7));
    }

    /// Returns the permission bits of the owning group, if there is a list.
    pub(crate) fn group_bits(&self) -> Option<u8> {
        bits_of(&self.access, GROUP)
    }

    /// Sets a list that names nobody, and gives the owning group at most these bits.
    pub(crate) fn limit_group(&mut self, bits: u8) {
        let entries = [(OWNER, 7), (GROUP, bits), (MASK, 0), (OTHERS, 0)];
        let entries = entries.map(|(tag, bits)| [tag, 0, bits, 0, 0xff, 0xff, 0xff, 0xff]);
        self.access = [&VERSION, entries.as_flattened()].concat();
    }

    /// Replaces the lists of a real file or directory, whose mode must be set afterwards.
    pub(crate) fn set_on(&self, path: &Path, is_directory: bool) -> io::Result<()> {
        let found = Self::of(path, is_directory);
        let lists = [
            (ACCESS, &found.access, &self.access),
            (DEFAULT, &found.default, &self.default),
        ];
        for (name, _, list) in lists.into_iter().filter(|(_, old, new)| old != new) {
            let opened = real::open(path)?;
            let set = match list.is_empty() {
                true => fremovexattr(&opened, name),
                false => fsetxattr(&opened, name, list, XattrFlags::empty()),
            };
            match set {
                // As with `mv`, a filesystem that has no lists gets the mode alone.
                Ok(()) | Err(Errno::NODATA | Errno::NOTSUP) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}

fn bits_of(list: &[u8], tag: u8) -> Option<u8> {
    let mut entries = list.get(VERSION.len()..)?.chunks_exact(ENTRY_BYTES);
    entries.find(|it| it[0] == tag).map(|it| it[BITS])
}

fn without_mode(mut list: Vec<u8>) -> Vec<u8> {
    let entries = list.get_mut(VERSION.len()..).unwrap_or_default();
    for entry in entries.chunks_exact_mut(ENTRY_BYTES) {
        match entry[0] {
            OWNER => entry[BITS] = 7,
            MASK | OTHERS => entry[BITS] = 0,
            _ => {}
        }
    }
    list
}

fn read(path: &Path, name: &str) -> Vec<u8> {
    // Most entries have no list, which an empty buffer shows.
    if lgetxattr(path, name, &mut [0_u8; 0]).is_err() {
        return Vec::new();
    }
    let mut buffer = vec![0; 64 << 10];
    let size = lgetxattr(path, name, &mut buffer[..]).unwrap_or(0);
    buffer[..size].to_vec()
}
