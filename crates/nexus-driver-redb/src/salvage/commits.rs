//! Finds the newest commit of a file that may be damaged.

use nexus_kernel::Revision;

use super::pages::{Pages, TABLES, Walk, strings};
use crate::format::{COMMITS_AT, FLAGS_AT, Header, Link, Regions, array, count, number};
use crate::layout::{FORMAT_FACT, RESERVED_FACT, REVISION_FACT, WAL_FACTS};
use crate::wal::WalFacts;

/// The offsets in a commit slot of the link to the tables, and of redb's transaction id.
const TABLES_AT: usize = 8;
const TRANSACTION_AT: usize = 104;

#[derive(Clone, Copy)]
pub(super) struct Commit {
    pub(super) rows: Option<Link>,
    /// `None` if their page is damaged.
    pub(super) facts: Option<Facts>,
}

#[derive(Clone, Copy)]
pub(super) struct Facts {
    pub(super) format: u64,
    pub(super) stored: Revision,
    pub(super) reserved: Revision,
    pub(super) wal: Option<WalFacts>,
}

impl Commit {
    /// Returns the commit from which the store would start, if the header leaves no doubt about it.
    pub(super) fn in_header(pages: &Pages) -> Option<Self> {
        let bytes = pages.read(0, Header::BYTES);
        let header = Header::read(&bytes).filter(|header| !header.has_damaged_flags())?;
        let mut slots = COMMITS_AT;
        slots.rotate_left(usize::from(bytes[FLAGS_AT] & 1));
        let commits = slots.map(|slot| {
            let tables = Regions::USUAL.root(&bytes, slot + TABLES_AT, TABLES)?;
            Self::read(pages, &pages.verified(&tables)?)
        });
        if header.is_whole() {
            return commits[0];
        }
        // A crash may have interrupted the newest commit. The one before it then counts.
        let ids = slots.map(|slot| array(&bytes, slot + TRANSACTION_AT).map(u64::from_le_bytes));
        let mut commits = commits.into_iter().flatten();
        let whole = commits.find(|commit| commit.is_whole(pages));
        whole.filter(|_| ids[0] >= ids[1])
    }

    /// Searches the file for its newest commit. Returns `None` if some rows are newer still.
    pub(super) fn search(pages: &Pages, has_wal: bool) -> Option<Self> {
        let commits = pages.leaves().filter_map(|page| Self::read(pages, &page));
        let newest = commits.max_by_key(|commit| {
            let facts = commit.facts?;
            let start = facts.wal.map(|wal| wal.start);
            Some((facts.stored, start.is_some() == has_wal, start))
        })?;
        let (stored, mut rows) = (newest.facts?.stored, pages.stray_rows());
        rows.all(|row| row.value.revision <= stored)
            .then_some(newest)
    }

    /// Parses the page that lists the tables. An unfinished restore does not count as a commit.
    fn read(pages: &Pages, page: &[u8]) -> Option<Self> {
        let [b"facts", b"recent", b"rows", _, _, _] = strings(page, 4, 2 * count(page)?)?[..]
        else {
            return None;
        };
        let facts = Regions::USUAL.table(page, 3, 0)?;
        Some(Self {
            rows: Regions::USUAL.table(page, 3, 2)?,
            facts: facts.and_then(|link| Facts::read(&pages.verified(&link)?)),
        })
    }

    fn is_whole(&self, pages: &Pages) -> bool {
        let are_rows_whole = Walk::new(pages, Some(self.rows)).all(|row| row.is_ok());
        // A page that does not belong to this commit may be intact.
        pages.damaged.take();
        are_rows_whole && self.facts.is_some()
    }
}

impl Facts {
    fn read(page: &[u8]) -> Option<Self> {
        let names = strings(page, 4, count(page)?)?;
        let values = number(page, 4 * names.len())?;
        let fact = |name: &str| {
            let nth = names.iter().position(|found| *found == name.as_bytes())?;
            array(page, values + 8 * nth).map(u64::from_le_bytes)
        };
        let wal = match WAL_FACTS.map(fact) {
            [Some(id), Some(capacity @ 1..), Some(start)] => Some(WalFacts {
                id,
                capacity,
                start,
            }),
            _ => None,
        };
        Some(Self {
            format: fact(FORMAT_FACT)?,
            stored: Revision(fact(REVISION_FACT).unwrap_or(0)),
            reserved: Revision(fact(RESERVED_FACT).unwrap_or(0)),
            wal,
        })
    }
}
