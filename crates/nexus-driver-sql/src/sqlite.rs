//! The tables in a file.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use nexus_kernel::Result;
use nexus_store_api::{QueryLimits, Rows};
use rusqlite::{Connection, OpenFlags};
use sea_orm::{DatabaseConnection, SqlxSqliteConnector};
use sqlx::ConnectOptions;
use sqlx::sqlite::{SqliteConnectOptions, SqliteJournalMode, SqlitePoolOptions, SqliteSynchronous};
use tokio::sync::Mutex;

use crate::config::SqliteConfig;
use crate::driver::SqlRecordStore;
use crate::engine::{Dialect, Engine};
use crate::error::{cannot_open, full};

mod question;

const DIALECT: Dialect = Dialect {
    name: "sqlite",
    migrations: &[concat!(
        include_str!("migrations/sqlite-1.sql"),
        include_str!("migrations/both-1.sql")
    )],
    has_tables: "SELECT 1 FROM sqlite_schema WHERE name = 'nexus_progress'",
    lock: None,
    now_ms: None,
};

/// Memory for pages, and what the write-ahead log shrinks to.
const CACHE_BYTES: u64 = 16 << 20;
const CHECKPOINT_EVERY: Duration = Duration::from_millis(500);

struct Sqlite {
    config: SqliteConfig,
    /// When the last checkpoint ended; held while one runs.
    checkpoint: Arc<Mutex<Instant>>,
}

impl SqlRecordStore {
    /// The tables in a file of SQLite.
    #[must_use]
    pub fn sqlite(config: SqliteConfig) -> Self {
        let options = SqliteConnectOptions::new()
            .filename(&config.file)
            .create_if_missing(true)
            // Readers wait for no writer. A loss of power takes whole transactions, with their mark.
            .journal_mode(SqliteJournalMode::Wal)
            .synchronous(SqliteSynchronous::Normal)
            .pragma("cache_size", format!("-{}", CACHE_BYTES >> 10))
            .pragma("journal_size_limit", CACHE_BYTES.to_string())
            .pragma("wal_autocheckpoint", (CACHE_BYTES / 4096).to_string())
            .pragma("temp_store", "memory")
            .disable_statement_logging();
        let file = config.file.clone();
        let pool = SqlitePoolOptions::new()
            .max_connections(1)
            .test_before_acquire(false)
            // A file that was removed is made anew, and not written on where nobody finds it.
            .before_acquire(move |_, _| Box::pin(std::future::ready(Ok(file.exists()))))
            .connect_lazy_with(options);
        let checkpoint = Arc::new(Mutex::new(Instant::now()));
        Self::new(
            SqlxSqliteConnector::from_sqlx_sqlite_pool(pool),
            Sqlite { config, checkpoint },
        )
    }
}

#[async_trait]
impl Engine for Sqlite {
    fn dialect(&self) -> &'static Dialect {
        &DIALECT
    }

    fn check_room(&self) -> Result<()> {
        let folder = self.config.file.with_file_name(".");
        let disk = rustix::fs::statvfs(&folder);
        let disk = disk.map_err(|why| {
            cannot_open()
                .with("file", self.config.file.display())
                .with("cause", why)
        })?;
        let mut log = self.config.file.clone().into_os_string();
        log.push("-wal");
        // Pages in memory still go to the log, and all of the log into the file.
        let to_come = std::fs::metadata(log).map_or(0, |log| log.len()) + 2 * CACHE_BYTES;
        if disk.f_bavail.saturating_mul(disk.f_frsize)
            < self.config.reserve_bytes.saturating_add(to_come)
        {
            return Err(full().with("file", self.config.file.display()).with(
                "needs free",
                format_args!("disk.reserve and {} MiB", to_come >> 20),
            ));
        }
        Ok(())
    }

    async fn check(&self, _: &DatabaseConnection) -> Result<bool> {
        self.check_room()?;
        Ok(self.config.file.exists())
    }

    /// Moves the log into the file beside the next updates. Left to the commit that finds the log full,
    /// its flushes would hold the tables up.
    fn updated(&self) {
        let turn = Arc::clone(&self.checkpoint).try_lock_owned().ok();
        let Some(mut last) = turn.filter(|last| last.elapsed() >= CHECKPOINT_EVERY) else {
            return;
        };
        let file = self.config.file.clone();
        tokio::task::spawn_blocking(move || {
            let moved = Connection::open_with_flags(file, OpenFlags::SQLITE_OPEN_READ_WRITE)
                .and_then(|connection| {
                    connection.query_row("PRAGMA wal_checkpoint(PASSIVE)", [], |_| Ok(()))
                });
            if let Err(error) = moved {
                tracing::debug!(%error, "a checkpoint is left to a later commit");
            }
            *last = Instant::now();
        });
    }

    async fn query(&self, sql: &str, limits: QueryLimits) -> Result<Rows> {
        question::answer(self.config.file.clone(), sql.to_owned(), limits).await
    }
}
