//! The expected checksum of each page in the file, stored in eight bytes per page.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::RwLock;
use xxhash_rust::xxh3::xxh3_64;

use crate::format::{self, Link, PAGE_BYTES, Rows, Width};

/// One packed number per page, which holds its expected checksum and layout. The number is 0 if
/// nothing is known.
#[derive(Debug, Default)]
pub(crate) struct KnownPages(RwLock<Vec<AtomicU64>>);

/// The bits that record where the expected checksum came from.
const KIND_BITS: u64 = 0b11;
/// The page was written since the file was opened, and the checksum covers all its bytes.
const WRITTEN: u64 = 1;
/// The checksum is redb's own, and comes from the parent page.
const LINKED: u64 = 2;
const LINKED_TO_TABLES: u64 = 3;

const WIDTHS_SHIFT: u32 = 2;
const WIDTHS_BITS: u64 = 0xFFFF << WIDTHS_SHIFT;
const ANY_WIDTH: u8 = u8::MAX;

/// The result of verifying a page that was read.
pub(crate) enum Found {
    /// The page is intact, or nothing is known about it.
    Whole,
    /// The page is intact, and may reference other pages whose checksums are not yet known.
    WholeAndLinks(Rows),
    Damaged,
}

impl KnownPages {
    /// Resizes the table for a file of `file_bytes`, and forgets any pages beyond its end.
    pub(crate) fn resize(&self, file_bytes: u64) {
        let pages = usize::try_from(file_bytes).map_or(0, |bytes| bytes.div_ceil(PAGE_BYTES));
        self.0.write().resize_with(pages, AtomicU64::default);
    }

    /// Records the checksum of a page that is being written.
    pub(crate) fn written(&self, offset: u64, page: &[u8]) {
        if let Some(known) = self.0.read().get(number(offset)) {
            known.store(of_written(page), Ordering::Relaxed);
        }
    }

    /// Records the checksums of referenced pages, unless they are already known.
    pub(crate) fn linked<'a>(&self, links: impl IntoIterator<Item = &'a Link>) {
        let pages = self.0.read();
        for link in links {
            if let Some(known) = pages.get(number(link.offset)) {
                // An existing entry is at least as current, so failure is fine.
                let _ =
                    known.compare_exchange(0, of_link(link), Ordering::Relaxed, Ordering::Relaxed);
            }
        }
    }

    /// Verifies a page that was read against its expected checksum.
    pub(crate) fn compare(&self, offset: u64, page: &[u8]) -> Found {
        let pages = self.0.read();
        let known = pages.get(number(offset));
        let known = known.map_or(0, |known| known.load(Ordering::Relaxed));
        drop(pages);
        let (is_whole, links) = match known & KIND_BITS {
            0 => (true, None),
            WRITTEN => (of_written(page) == known, None),
            _ => {
                let rows = rows(known);
                let checksum = format::checksum(page, rows);
                let is_whole = checksum.is_some_and(|sum| packed(sum, rows) == known);
                (is_whole, Some(rows))
            }
        };
        match (is_whole, links) {
            (false, _) => Found::Damaged,
            (true, None) => Found::Whole,
            (true, Some(rows)) => Found::WholeAndLinks(rows),
        }
    }
}

fn number(offset: u64) -> usize {
    usize::try_from(offset / PAGE_BYTES as u64).unwrap_or(usize::MAX)
}

fn of_written(page: &[u8]) -> u64 {
    xxh3_64(page) & !KIND_BITS | WRITTEN
}

fn of_link(link: &Link) -> u64 {
    packed(link.checksum, link.rows)
}

fn packed(checksum: u128, rows: Rows) -> u64 {
    let width = |width: Width| u64::from(width.unwrap_or(ANY_WIDTH));
    let widths = (width(rows.key) << 8 | width(rows.value)) << WIDTHS_SHIFT;
    let kind = if rows.are_tables {
        LINKED_TO_TABLES
    } else {
        LINKED
    };
    let checksum = (checksum >> 64) as u64;
    checksum & !(WIDTHS_BITS | KIND_BITS) | widths | kind
}

fn rows(known: u64) -> Rows {
    let [key, value] = [8, 0].map(|shift| (known >> (WIDTHS_SHIFT + shift)) as u8);
    let width = |width: u8| (width != ANY_WIDTH).then_some(width);
    Rows {
        key: width(key),
        value: width(value),
        are_tables: known & KIND_BITS == LINKED_TO_TABLES,
    }
}
