//! Reads what is left of a damaged store, without opening it and without writing anything.

mod commits;
mod pages;

use std::iter::{self, Peekable};
use std::path::Path;

use bytes::Bytes;
use nexus_kernel::{Entry, KeyRange, RestoreStep, Result, Revision};

use self::commits::Commit;
use self::pages::{Pages, Walk};
use crate::format::Link;
use crate::memtable::Memtable;
use crate::open::with_suffix;
use crate::{RedbConfig, error, restore};

/// Clients may know the revisions of lost commits, so this many are never used again.
const SKIPPED_REVISIONS: u64 = 1 << 20;

/// The readable parts of a store that may be damaged. This type is internal to Nexus.
pub struct Salvage {
    /// The highest revision that a reader may have seen, as far as the files say.
    pub revision: Revision,
    /// Set if commits may be missing altogether: the revision after which they were made, and why.
    pub lost_commits: Option<(Revision, &'static str)>,
    pages: Pages,
    /// The root page of the rows: `None` if it is unknown, and `Some(None)` if there are no rows.
    root: Option<Option<Link>>,
    logged: Memtable,
}

impl Salvage {
    /// Finds the newest state of the store at `path`. The file may be missing.
    ///
    /// # Errors
    ///
    /// `Unsupported` for a newer format, and `Unavailable` if a file exists but cannot be opened.
    pub fn open(path: &Path) -> Result<Self> {
        let real = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let (pages, wal) = (Pages::open(path)?, with_suffix(&real, ".wal"));
        let named = Commit::in_header(&pages);
        let is_certain = named.is_some();
        let commit = named.or_else(|| Commit::search(&pages, wal.exists()));
        let mut salvage = Self {
            revision: Revision::ZERO,
            lost_commits: None,
            root: commit.map(|commit| commit.rows),
            logged: Memtable::default(),
            pages,
        };
        let Some(facts) = commit.and_then(|commit| commit.facts) else {
            let rows = salvage.rows().flatten();
            let newest = rows.map(|row| row.value.revision).max().unwrap_or_default();
            // Commits that only deleted rows, and reserved revisions, have left no trace.
            salvage.revision = Revision(newest.0 + SKIPPED_REVISIONS);
            let why = "the metastore is missing, or its description of the last commit is damaged";
            salvage.lost_commits = (!is_certain || wal.exists()).then_some((newest, why));
            return Ok(salvage);
        };
        if facts.format > crate::layout::FORMAT {
            return Err(error::newer_or_older().with("file", path.display()));
        }
        let mut complete = facts.stored;
        salvage.revision = facts.stored.max(facts.reserved);
        if let Some(log) = facts.wal {
            let bytes = Pages::open(&wal)?.beginning(log.capacity);
            let mark = salvage.pages.wal_mark();
            let (replayed, broken) = crate::wal::salvage(bytes, log, &mark, facts.stored);
            complete = broken.unwrap_or(replayed.newest);
            salvage.revision = salvage.revision.max(replayed.newest).max(replayed.reserved);
            salvage.logged = replayed.rows;
            if broken.is_some() || !wal.exists() {
                let why = "the metastore's write-ahead log is damaged or missing";
                salvage.lost_commits = Some((complete, why));
            }
        }
        if !is_certain {
            let why = "the metastore's header, or the page that it refers to, is damaged";
            salvage.lost_commits = Some((complete, why));
        }
        if salvage.lost_commits.is_some() {
            salvage.revision.0 += SKIPPED_REVISIONS;
        }
        Ok(salvage)
    }

    /// Returns the rows that match their checksums, and the key ranges that cannot be read. The
    /// ranges are in key order. The rows of the write-ahead log come last, and may be in a range.
    pub fn rows(&self) -> impl Iterator<Item = Result<Entry, KeyRange>> {
        let is_current = |row: &Entry| self.logged.get(&row.key).is_none();
        let stored = Walk::new(&self.pages, self.root);
        let stored = stored.filter(move |row| row.as_ref().map_or(true, is_current));
        let logged = self.logged.iter().filter_map(|(key, value)| {
            let (key, value) = (key.clone(), value?.clone());
            Some(Ok(Entry { key, value }))
        });
        join_gaps(stored.peekable()).chain(logged)
    }

    /// Returns the rows of everything in the file that looks like a leaf page, except for the pages
    /// that [`rows`](Self::rows) found damaged. This includes the children of a damaged branch, but
    /// also freed pages. No checksum covers these rows, and they may be outdated.
    pub fn stray_rows(&self) -> impl Iterator<Item = Entry> {
        let rows = self.pages.stray_rows();
        rows.filter(|row| self.logged.get(&row.key) != Some(None))
    }

    /// Writes the rows that match their checksums into a new store.
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be written.
    pub fn copy_to(&self, path: &Path) -> Result<()> {
        let opened = crate::open::file(&RedbConfig::new(path))?;
        let (mut rest, note) = (self.rows().flatten(), Bytes::new);
        let rows = iter::from_fn(|| {
            let rows = Vec::from_iter(rest.by_ref().take(10_000));
            (!rows.is_empty()).then(|| RestoreStep::Rows { rows, note: note() })
        });
        let begin = RestoreStep::Begin {
            revision: self.revision,
            note: note(),
        };
        let mut begun = None;
        for step in iter::once(begin).chain(rows).chain([RestoreStep::Finish]) {
            begun = restore::take(opened.db(), &step, begun.as_ref()).map_err(error::storage)?;
        }
        Ok(())
    }
}

fn join_gaps(
    mut rows: Peekable<impl Iterator<Item = Result<Entry, KeyRange>>>,
) -> impl Iterator<Item = Result<Entry, KeyRange>> {
    iter::from_fn(move || {
        let mut row = rows.next()?;
        while let Err(gap) = &mut row
            && let Some(Err(next)) = rows.next_if(Result::is_err)
        {
            gap.end = next.end;
        }
        Some(row)
    })
}
