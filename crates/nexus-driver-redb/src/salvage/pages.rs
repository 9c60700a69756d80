//! Reads the pages of a file that may be damaged, by following its tree or from start to end.

use std::cell::RefCell;
use std::collections::HashSet;
use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::{iter, vec};

use bytes::Bytes;
use nexus_kernel::{Entry, KeyRange, Limits, Result};

use crate::checked_file::WAL_MARK_AT;
use crate::format::{self, BRANCH, LEAF, Link, PAGE_BYTES, Regions, Rows, count, number};
use crate::wal::MARK_BYTES;
use crate::{error, layout};

/// No page is larger, because a value has at most a megabyte.
const PAGE_BYTES_MAX: usize = 8 << 20;
/// A row with a higher revision is from another table, or damaged.
const REVISION_MAX: u64 = 1 << 52;
static AFTER_ALL_KEYS: [u8; Limits::STANDARD.key_bytes_max + 1] = [0xFF; _];

/// The layout of the pages that list the tables.
pub(super) const TABLES: Rows = Rows {
    key: None,
    value: None,
    are_tables: true,
};

pub(super) struct Pages {
    file: Option<File>,
    bytes: u64,
    /// The offsets of the pages that were found not to match their checksums.
    pub(super) damaged: RefCell<HashSet<u64>>,
}

impl Pages {
    pub(super) fn open(path: &Path) -> Result<Self> {
        let (bytes, file) = match File::open(path).and_then(|file| Ok((file.metadata()?, file))) {
            Ok((metadata, file)) => (metadata.len(), Some(file)),
            Err(cause) if cause.kind() == ErrorKind::NotFound => (0, None),
            Err(cause) => {
                let error = error::io(&cause).with("file", path.display());
                return Err(error.with("cause", cause));
            }
        };
        Ok(Self {
            file,
            bytes,
            damaged: RefCell::default(),
        })
    }

    /// Reads a part of the file. A block that the disk does not return reads as zeros, and so fails
    /// its checksum.
    pub(super) fn read(&self, offset: u64, length: usize) -> Vec<u8> {
        let mut bytes = vec![0; length];
        let offsets = (offset..self.bytes).step_by(PAGE_BYTES);
        for (block, offset) in bytes.chunks_mut(PAGE_BYTES).zip(offsets) {
            let read = self.file.as_ref().map(|file| file.read_at(block, offset));
            if let Some(Err(cause)) = read {
                tracing::warn!(%cause, offset, "a block of the metastore cannot be read");
            }
        }
        bytes
    }

    pub(super) fn beginning(&self, bytes_max: u64) -> Vec<u8> {
        self.read(0, self.bytes.min(bytes_max) as usize)
    }

    pub(super) fn wal_mark(&self) -> [u8; MARK_BYTES] {
        let mark = self.read(WAL_MARK_AT, MARK_BYTES);
        mark.try_into().expect("a read has the requested length")
    }

    /// Returns a page if it matches its checksum.
    pub(super) fn verified(&self, link: &Link) -> Option<Vec<u8>> {
        let page = self.read(link.offset, link.bytes.min(PAGE_BYTES_MAX));
        (format::checksum(&page, link.rows) == Some(link.checksum)).then_some(page)
    }

    /// Returns everything that has the form of a leaf with keys and values of any length.
    pub(super) fn leaves(&self) -> impl Iterator<Item = Vec<u8>> {
        let mut next = PAGE_BYTES as u64;
        iter::from_fn(move || {
            while next < self.bytes {
                let (offset, page) = (next, self.leaf_at(next));
                // The tail of a freed large page may have been reused, so no block is skipped.
                next += PAGE_BYTES as u64;
                if page.is_some() && !self.damaged.borrow().contains(&offset) {
                    return page;
                }
            }
            None
        })
    }

    fn leaf_at(&self, offset: u64) -> Option<Vec<u8>> {
        let mut page = Some(self.read(offset, PAGE_BYTES)).filter(|page| page[0] == LEAF)?;
        let end = number(&page, 8 * count(&page)?).filter(|end| *end <= PAGE_BYTES_MAX)?;
        if end > PAGE_BYTES {
            page = self.read(offset, end);
        }
        (offset + end as u64 <= self.bytes).then_some(page)
    }

    pub(super) fn stray_rows(&self) -> impl Iterator<Item = Entry> {
        let rows = self.leaves().filter_map(|page| rows_of(&page)).flatten();
        rows.filter(|row| (1..REVISION_MAX).contains(&row.value.revision.0))
    }
}

/// Returns the `count` consecutive byte strings whose end offsets are listed from `ends` on. They
/// follow that list.
pub(super) fn strings(page: &[u8], ends: usize, count: usize) -> Option<Vec<&[u8]>> {
    let mut start = ends + 4 * count;
    let string = |nth| {
        let end = number(page, ends + 4 * nth)?;
        page.get(std::mem::replace(&mut start, end)..end)
    };
    (0..count).map(string).collect()
}

fn rows_of(leaf: &[u8]) -> Option<Vec<Entry>> {
    let strings = strings(leaf, 4, 2 * count(leaf)?)?;
    let (keys, values) = strings.split_at(strings.len() / 2);
    let rows = keys.iter().zip(values).map(|(key, value)| {
        let (key, value) = (Bytes::copy_from_slice(key), layout::decode(value).ok()?);
        Some(Entry { key, value })
    });
    keys.is_sorted().then(|| rows.collect())?
}

/// Walks the tree of the rows in key order. A damaged page yields the range of its keys.
pub(super) struct Walk<'a> {
    pages: &'a Pages,
    /// The pages that are still to be read, last first. `None` stands for an unknown root.
    rest: Vec<(Option<Link>, KeyRange)>,
    rows: vec::IntoIter<Entry>,
}

impl<'a> Walk<'a> {
    pub(super) fn new(pages: &'a Pages, root: Option<Option<Link>>) -> Self {
        let all = KeyRange {
            start: Bytes::new(),
            end: Bytes::from_static(&AFTER_ALL_KEYS),
        };
        let rest = match root {
            Some(None) => Vec::new(),
            root => vec![(root.flatten(), all)],
        };
        let rows = vec::IntoIter::default();
        Self { pages, rest, rows }
    }

    fn enter(&mut self, link: &Link, range: &KeyRange) -> Option<()> {
        let page = self.pages.verified(link)?;
        if page[0] != BRANCH {
            self.rows = rows_of(&page)?.into_iter();
            return Some(());
        }
        let children = Regions::USUAL.links(&page, link.rows)?;
        // Each child but the last has the keys up to and including its separator.
        let mut separators = strings(&page, 8 + 24 * children.len(), children.len() - 1)?;
        let mut end = range.end.clone();
        for child in children.into_iter().rev() {
            let after = separators.pop().map(|key| [key, &[0]].concat().into());
            let start = after.unwrap_or_else(|| range.start.clone());
            let end = std::mem::replace(&mut end, start.clone());
            self.rest.push((Some(child), KeyRange { start, end }));
        }
        Some(())
    }
}

impl Iterator for Walk<'_> {
    type Item = Result<Entry, KeyRange>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.rows.len() == 0 {
            let (link, range) = self.rest.pop()?;
            if link.and_then(|link| self.enter(&link, &range)).is_none() {
                let offset = link.map(|link| link.offset);
                self.pages.damaged.borrow_mut().extend(offset);
                return Some(Err(range));
            }
        }
        self.rows.next().map(Ok)
    }
}
