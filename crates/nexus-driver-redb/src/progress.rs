//! Finds the state from which a store resumes. It checks the file's format version, and moves the
//! commits that a crash left in the write-ahead log into the file.

use nexus_kernel::{Restoring, Result, Revision};
use redb::{Database, ReadableDatabase};

use crate::batch::{Batch, Facts};
use crate::layout::{
    FACTS, FORMAT, FORMAT_FACT, FORMAT_WITHOUT_WAL, RECENT, RESERVED_FACT, REVISION_FACT, WAL_FACTS,
};
use crate::open::Opened;
use crate::recent::RecentTxnIds;
use crate::wal::{self, WalFacts, WalPlace};
use crate::{damage, error, restore};

/// The state from which the committer resumes.
pub(crate) struct Progress {
    /// A revision at least as high as any that a reader has seen.
    pub(crate) revision: Revision,
    /// The revision of the last commit in the file.
    pub(crate) stored: Revision,
    pub(crate) recent: RecentTxnIds,
    pub(crate) restoring: Option<Restoring>,
}

impl Progress {
    /// Reads the state to resume from. Afterwards the file holds every durable commit, and has no
    /// log.
    pub(crate) fn recover(opened: &Opened, place: Option<&WalPlace>) -> Result<Self> {
        let read = damage::caught(|| Self::read(opened.db()));
        let (format, wal, mut progress) = read.map_err(error::storage)?;
        if !matches!(format, Some(FORMAT_WITHOUT_WAL | FORMAT)) {
            let found = format.map_or_else(|| "none".to_owned(), |format| format.to_string());
            let refusal = error::newer_or_older().with("format", found);
            return Err(refusal.with("supported format", FORMAT));
        }
        if let Some(wal) = wal {
            progress.replay(opened, place.ok_or_else(error::missing_wal)?, wal)?;
        }
        let removed = place.map_or(Ok(()), WalPlace::remove);
        removed.map_err(|cause| error::io(&cause))?;
        Ok(progress)
    }

    fn read(db: &Database) -> Result<(Option<u64>, Option<WalFacts>, Self), redb::Error> {
        let txn = db.begin_read()?;
        let facts = txn.open_table(FACTS)?;
        let fact = |name| Ok::<_, redb::Error>(facts.get(name)?.map(|fact| fact.value()));
        let stored = Revision(fact(REVISION_FACT)?.unwrap_or(0));
        let progress = Self {
            revision: stored.max(Revision(fact(RESERVED_FACT)?.unwrap_or(0))),
            stored,
            recent: RecentTxnIds::load(&txn.open_table(RECENT)?)?,
            restoring: restore::read(&txn)?,
        };
        let [id, capacity, start] = WAL_FACTS.map(fact);
        let wal = id?.zip(capacity?).zip(start?);
        let wal = wal.map(|((id, capacity), start)| WalFacts {
            id,
            capacity,
            start,
        });
        Ok((fact(FORMAT_FACT)?, wal, progress))
    }

    fn replay(&mut self, opened: &Opened, place: &WalPlace, wal: WalFacts) -> Result<()> {
        let mark = opened.checks.wal_mark();
        let mark = mark.map_err(|cause| error::io(&cause))?;
        let replayed = wal::replay(place, wal, &mark, self.stored)?;
        for (id, revision) in replayed.ids {
            if revision > self.stored {
                self.recent.remember(id, revision);
            }
        }
        self.stored = replayed.newest;
        self.revision = self.revision.max(replayed.newest).max(replayed.reserved);
        let ids = self.recent.take_fresh(self.stored);
        let batch = Batch {
            layers: &[&replayed.rows],
            ids: &Vec::from_iter(&ids),
            facts: Facts {
                newest: self.stored,
                reserved: self.revision,
                wal: None,
            },
            notes_free_pages: true,
        };
        let written = batch.write(opened);
        written.map(drop).map_err(|failure| failure.answer())
    }
}
