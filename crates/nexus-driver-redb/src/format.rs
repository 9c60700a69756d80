//! Parses as much of redb's file format as is needed to verify page checksums.
//!
//! This is version 3 of the format. It has a header with two commit slots (redb's
//! `page_store/header.rs`), and B-trees in which each page reference includes the page's checksum
//! (`btree_base.rs`, `table_tree_base.rs`). redb verifies the checksums only when it scans a whole
//! file, never on an ordinary read.

use xxhash_rust::xxh3::xxh3_128;

/// The smallest page size. Larger pages are this size times a power of two.
pub(crate) const PAGE_BYTES: usize = 4096;
/// The offset of the header's flags. No checksum covers them, and the following byte is unused.
pub(crate) const FLAGS_AT: usize = 9;

const MAGIC: &[u8] = b"redb\x1A\x0A\xA9\x0D\x0A";
const VERSION: u8 = 3;
const SECOND_IS_NEWEST: u8 = 1;
/// redb's two-phase commit flag: the newest commit was flushed before it was marked as the newest.
const IS_WHOLE: u8 = 4;
pub(crate) const COMMITS_AT: [usize; 2] = [64, 192];
/// For each of a commit slot's two table trees, the offsets of its "is present" byte and of its
/// root.
const ROOTS_AT: [(usize, usize); 2] = [(1, 8), (2, 40)];

pub(crate) const LEAF: u8 = 1;
pub(crate) const BRANCH: u8 = 2;
/// The only kind of table that this store uses.
const PLAIN_TABLE: u8 = 3;

/// The header at the start of a redb file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Header([u8; Self::BYTES]);

/// The fixed size of a tree's keys or values, or `None` if the size varies.
pub(crate) type Width = Option<u8>;

/// The layout of the entries in a tree's pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Rows {
    pub(crate) key: Width,
    pub(crate) value: Width,
    /// Whether the values are table definitions.
    pub(crate) are_tables: bool,
}

/// A reference to a page, as stored in its parent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Link {
    pub(crate) offset: u64,
    pub(crate) bytes: usize,
    pub(crate) checksum: u128,
    pub(crate) rows: Rows,
}

/// The geometry of the file, whose pages are arranged in regions of equal size.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Regions {
    header_bytes: u64,
    bytes: u64,
}

impl Header {
    pub(crate) const BYTES: usize = 320;

    /// Parses a header. Returns `None` if the bytes are not a header of this format.
    pub(crate) fn read(bytes: &[u8]) -> Option<Self> {
        let header = Self(bytes.try_into().ok()?);
        let versions = COMMITS_AT.map(|at| header.0[at]);
        (header.0.starts_with(MAGIC) && versions == [VERSION; 2]).then_some(header)
    }

    /// Returns whether the newest commit is known to be complete. If it is not, redb rolls back to
    /// the previous commit when it finds a fault in the newest.
    pub(crate) fn is_whole(&self) -> bool {
        self.0[FLAGS_AT] & IS_WHOLE != 0
    }

    /// Marks the newest commit as complete. Returns the two bytes to write: the flags and their
    /// complement, which redb itself does not write. Returns `None` if the header already has them.
    pub(crate) fn set_whole(&mut self) -> Option<[u8; 2]> {
        let flags = self.0[FLAGS_AT] | IS_WHOLE;
        let noted = [flags, !flags];
        let place = &mut self.0[FLAGS_AT..FLAGS_AT + 2];
        (*place != noted).then(|| {
            place.copy_from_slice(&noted);
            noted
        })
    }

    /// Returns whether the flags disagree with their stored complement.
    pub(crate) fn has_damaged_flags(&self) -> bool {
        let inverse = self.0[FLAGS_AT + 1];
        inverse != 0 && inverse != !self.0[FLAGS_AT]
    }

    pub(crate) fn regions(&self) -> Option<Regions> {
        let [own, data] = [16, 20].map(|at| number(&self.0, at));
        let pages = |count: usize| (count * PAGE_BYTES) as u64;
        Some(Regions {
            header_bytes: pages(own?),
            bytes: pages(own? + data?),
        })
    }

    /// Returns the roots of the newest commit's two table trees: the store's tables and redb's
    /// system tables. An empty tree has no root.
    pub(crate) fn roots(&self) -> Option<[Option<Link>; 2]> {
        let regions = self.regions()?;
        let newest = COMMITS_AT[usize::from(self.0[FLAGS_AT] & SECOND_IS_NEWEST)];
        let tables = Rows {
            key: None,
            value: None,
            are_tables: true,
        };
        let mut roots = [None; 2];
        for (root, (there, at)) in roots.iter_mut().zip(ROOTS_AT) {
            if self.0[newest + there] != 0 {
                *root = Some(regions.root(&self.0, newest + at, tables)?);
            }
        }
        Some(roots)
    }
}

impl Regions {
    /// The geometry of every file that this driver creates.
    pub(crate) const USUAL: Self = Self {
        header_bytes: 0,
        bytes: (PAGE_BYTES as u64) << 20,
    };

    /// Parses a page number that is directly followed by its checksum.
    pub(crate) fn root(&self, bytes: &[u8], at: usize, rows: Rows) -> Option<Link> {
        self.link(bytes, at, at + 8, rows)
    }

    fn link(&self, bytes: &[u8], page: usize, checksum: usize, rows: Rows) -> Option<Link> {
        const INDEX: u64 = 0xF_FFFF;
        let page = u64::from_le_bytes(array(bytes, page)?);
        let order = page >> 59;
        let bytes_of_page = (PAGE_BYTES as u64) << order;
        let in_region = (page & (INDEX >> order)) * bytes_of_page + self.header_bytes;
        let region = ((page >> 20) & INDEX).checked_mul(self.bytes)?;
        Some(Link {
            offset: region.checked_add(in_region + PAGE_BYTES as u64)?,
            bytes: usize::try_from(bytes_of_page).ok()?,
            checksum: u128::from_le_bytes(array(bytes, checksum)?),
            rows,
        })
    }

    /// Returns the pages that `page` references, or `None` if it is not a page of this format.
    pub(crate) fn links(&self, page: &[u8], rows: Rows) -> Option<Vec<Link>> {
        let count = count(page)?;
        match page[0] {
            BRANCH => {
                let checksums = 8;
                let pages = checksums + 16 * (count + 1);
                let link = |nth| self.link(page, pages + 8 * nth, checksums + 16 * nth, rows);
                (0..=count).map(link).collect()
            }
            LEAF if rows.are_tables => {
                let tables = (0..count).map(|nth| self.table(page, count, nth));
                let roots: Vec<Option<Link>> = tables.collect::<Option<_>>()?;
                Some(roots.into_iter().flatten().collect())
            }
            LEAF => Some(Vec::new()),
            _ => None,
        }
    }

    /// Returns the root of the `nth` table, or `Some(None)` if the table is empty.
    pub(crate) fn table(&self, page: &[u8], count: usize, nth: usize) -> Option<Option<Link>> {
        // The end offsets of all keys come first, followed by those of all values.
        let start = number(page, 4 * (count + nth))?;
        let table = page.get(start..)?;
        if *table.first()? != PLAIN_TABLE {
            return None;
        }
        if *table.get(9)? == 0 {
            return Some(None);
        }
        let rows = Rows {
            key: width(table, 42)?,
            value: width(table, 47)?,
            are_tables: false,
        };
        self.root(table, 10, rows).map(Some)
    }
}

/// Computes the checksum of the used part of a page. Returns `None` if it is not a page of this
/// format.
pub(crate) fn checksum(page: &[u8], rows: Rows) -> Option<u128> {
    let count = count(page)?;
    let end = match page[0] {
        BRANCH => {
            let keys = 8 + 24 * (count + 1);
            match rows.key {
                Some(width) => keys + usize::from(width) * count,
                None => number(page, keys + 4 * (count - 1))?,
            }
        }
        LEAF => leaf_end(page, count, rows)?,
        _ => return None,
    };
    Some(xxh3_128(page.get(..end)?))
}

fn leaf_end(page: &[u8], count: usize, rows: Rows) -> Option<usize> {
    let ends = |width: Width| if width.is_none() { 4 * count } else { 0 };
    let (key_ends, value_ends) = (ends(rows.key), ends(rows.value));
    let Some(value) = rows.value else {
        return number(page, 4 + key_ends + 4 * (count - 1));
    };
    let keys_end = match rows.key {
        Some(key) => 4 + key_ends + value_ends + usize::from(key) * count,
        None => number(page, 4 + 4 * (count - 1))?,
    };
    Some(keys_end + usize::from(value) * count)
}

/// Returns the number of keys in a page, which must be at least one.
pub(crate) fn count(page: &[u8]) -> Option<usize> {
    let count = u16::from_le_bytes(array(page, 2)?);
    (count > 0).then_some(count.into())
}

fn width(bytes: &[u8], at: usize) -> Option<Width> {
    match bytes.get(at)? {
        0 => Some(None),
        _ => Some(Some(number(bytes, at + 1)?.try_into().ok()?)),
    }
}

pub(crate) fn number(bytes: &[u8], at: usize) -> Option<usize> {
    usize::try_from(u32::from_le_bytes(array(bytes, at)?)).ok()
}

pub(crate) fn array<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}
