//! Detects a database that has lost acknowledged commits, as after a failover to a lagging replica.
//!
//! Each acquisition of the database begins a term, which is a row of `nexus_store_terms`, and each
//! statement that applies commits increments that row's count. A node keeps the newest term and
//! count that it knows in a file. A database without them has lost commits, however many other
//! commits it has received since.

use std::fs::{File, TryLockError};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use nexus_kernel::{Error, Result};
use sqlx::{Executor, PgConnection, query_as, query_scalar};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::Instant;

use super::error::failed;
use super::rollback::Evidence;

const HEADER: &str = "nexus database position, format 1\n";
const FILE_BYTES_MAX: u64 = 512;
const FLUSH_EVERY: Duration = Duration::from_secs(1);
const NO_TERM: &str = "00000000-0000-0000-0000-000000000000";

/// The id of a term, and a count of its writes.
pub(super) type Position = (String, i64);

/// The SQL that counts a write in the connection's term. More conditions may follow it.
macro_rules! count_write {
    () => {
        "UPDATE nexus_store_terms SET writes = writes + 1 WHERE term = current_setting('nexus.term')::bigint"
    };
}
pub(super) use count_write;

/// Begins a term, puts its number in the setting `nexus.term`, and returns its id. The session must
/// hold a lock that stops others from doing the same.
pub(super) async fn begin_term(session: &mut PgConnection) -> sqlx::Result<String> {
    if !has_terms(session).await? {
        session
            .execute(include_str!("../migrations/zones-terms.sql"))
            .await?;
    }
    let begin = query_scalar(
        "INSERT INTO nexus_store_terms DEFAULT VALUES RETURNING id::text, set_config('nexus.term', term::text, false)",
    );
    begin
        .fetch_all(session)
        .await?
        .pop()
        .ok_or(sqlx::Error::RowNotFound)
}

async fn has_terms(session: &mut PgConnection) -> sqlx::Result<bool> {
    query_scalar("SELECT to_regclass('nexus_store_terms') IS NOT NULL")
        .fetch_one(session)
        .await
}

/// The locked file with a node's position. It has a fixed size within one disk sector, and is
/// overwritten in place.
pub(super) struct PositionFile {
    path: PathBuf,
    file: Arc<File>,
    term: String,
    writes: i64,
    is_dirty: bool,
    is_failing: bool,
    last_flush: Option<(Instant, JoinHandle<()>)>,
}

impl PositionFile {
    /// Opens or creates the file. Returns `None` if another node has locked it.
    pub(super) async fn open(path: &Path) -> Result<Option<Self>> {
        let owned = path.to_owned();
        let opened = spawn_blocking(move || lock_and_read(&owned)).await;
        let opened = opened.unwrap_or_else(|stopped| Err(stopped.into())).map_err(|why| {
            Error::denied("cannot open the file that records the database's position; check its permissions and its disk")
                .with("file", path.display()).with("cause", why)
        })?;
        let Some((file, bytes)) = opened else {
            return Ok(None);
        };
        let (term, writes) = decode(&bytes).ok_or_else(|| {
            Error::corrupt(
                "the file that records the database's position is damaged or from a newer version; \
                 delete it to start without checking the database for lost commits",
            )
            .with("file", path.display())
        })?;
        Ok(Some(Self {
            path: path.to_owned(),
            file: Arc::new(file),
            term,
            writes,
            is_dirty: false,
            is_failing: false,
            last_flush: None,
        }))
    }

    /// Checks that the database has reached the stored position, and stores the database's own.
    pub(super) async fn compare(&mut self, session: &mut PgConnection) -> Result<()> {
        const NEWEST: &str = "SELECT id::text, writes, coalesce((SELECT writes FROM nexus_store_terms WHERE id = $1::uuid), 0) \
            FROM nexus_store_terms WHERE writes > 0 ORDER BY term DESC LIMIT 1";
        let mut found: Option<(String, i64, i64)> = None;
        if has_terms(session).await.map_err(failed)? {
            let newest = query_as(NEWEST).bind(&self.term);
            found = newest.fetch_optional(session).await.map_err(failed)?;
        }
        let (term, writes, kept) = found.unwrap_or((NO_TERM.into(), 0, 0));
        if kept < self.writes {
            return Err(self.loss(kept));
        }
        self.store(&term, writes);
        self.flush_if_due();
        Ok(())
    }

    /// Checks that the database has reached the stored position and `others`. A missing position is
    /// stored, so that the database is also refused after a restart.
    pub(super) async fn check(
        &mut self,
        session: &mut PgConnection,
        mut others: Vec<Position>,
    ) -> Result<()> {
        const KEPT: &str =
            "SELECT id::text, writes FROM nexus_store_terms WHERE id = ANY ($1::uuid[])";
        others.insert(0, (self.term.clone(), self.writes));
        let mut found: Vec<Position> = Vec::new();
        if has_terms(session).await.map_err(failed)? {
            let terms: Vec<_> = others.iter().map(|(term, _)| term.as_str()).collect();
            let kept = query_as(KEPT).bind(terms);
            found = kept.fetch_all(session).await.map_err(failed)?;
        }
        for (term, writes) in others {
            let kept = found.iter().find(|it| it.0 == term).map_or(0, |it| it.1);
            if kept < writes {
                self.store(&term, writes);
                self.flush_if_due();
                return Err(self.loss(kept));
            }
        }
        Ok(())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.writes == 0
    }

    pub(super) fn evidence(&self) -> Evidence {
        match self.is_empty() {
            true => Evidence::None,
            false => Evidence::Position,
        }
    }

    fn loss(&self, kept: i64) -> Error {
        Error::conflict(
            "the database lacks commits that were acknowledged: it failed over to a replica that \
             was behind, was restored, or is a different database; connect to a server that has \
             them, or accept the loss by deleting this file and starting the node again",
        )
        .with("file", self.path.display())
        .with("term", &self.term)
        .with("writes_seen", self.writes)
        .with("writes_found", kept)
    }

    /// Writes a position to the page cache, where it survives the end of this process. A failure is
    /// only logged, because the commits are already durable.
    pub(super) fn store(&mut self, term: &str, writes: i64) {
        if (term, writes) == (&self.term, self.writes) {
            return;
        }
        (self.term, self.writes, self.is_dirty) = (term.to_owned(), writes, true);
        let written = self.file.write_all_at(&encode(term, writes), 0);
        if let (Err(error), false) = (&written, self.is_failing) {
            report(&self.path, error);
        }
        self.is_failing = written.is_err();
    }

    /// Starts a flush in the background, so that no commit waits for the node's disk.
    pub(super) fn flush_if_due(&mut self) {
        let is_due = (self.last_flush.as_ref())
            .is_none_or(|(began, flush)| began.elapsed() >= FLUSH_EVERY && flush.is_finished());
        if self.is_dirty && is_due {
            let (file, path) = (Arc::clone(&self.file), self.path.clone());
            let flush = move || file.sync_data().unwrap_or_else(|why| report(&path, &why));
            self.last_flush = Some((Instant::now(), spawn_blocking(flush)));
            self.is_dirty = false;
        }
    }
}

impl Drop for PositionFile {
    fn drop(&mut self) {
        // A flush may keep the file open for longer.
        _ = self.file.unlock();
    }
}

fn lock_and_read(path: &Path) -> io::Result<Option<(File, Vec<u8>)>> {
    let mut options = File::options();
    options.read(true).write(true).create(true).truncate(false);
    let file = options.mode(0o600).open(path)?;
    match file.try_lock() {
        Err(TryLockError::WouldBlock) => return Ok(None),
        locked => locked?,
    }
    let mut bytes = Vec::new();
    if (&file).take(FILE_BYTES_MAX).read_to_end(&mut bytes)? == 0 {
        bytes = encode(NO_TERM, 0);
        file.write_all_at(&bytes, 0)?;
        file.sync_all()?;
        File::open(path.with_file_name("."))?.sync_all()?;
    }
    Ok(Some((file, bytes)))
}

fn encode(term: &str, writes: i64) -> Vec<u8> {
    format!("{HEADER}{term} {writes:020}\n").into()
}

fn decode(bytes: &[u8]) -> Option<(String, i64)> {
    let line = str::from_utf8(bytes).ok()?.strip_prefix(HEADER)?;
    let (term, writes) = line.strip_suffix('\n')?.split_once(' ')?;
    let is_uuid = term.replace(|c: char| c.is_ascii_hexdigit(), "0") == NO_TERM;
    is_uuid.then_some((term.to_owned(), writes.parse().ok()?))
}

fn report(path: &Path, error: &io::Error) {
    tracing::error!(
        %error,
        file = %path.display(),
        "cannot record the database's position, so this node may not notice lost commits; check the disk"
    );
}
