//! A SQLite cache of the data that search derives from file contents.

use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use nexus_kernel::{Error, Result};
use nexus_store_api::DerivedStore;
use rusqlite::{Connection, ErrorCode, OptionalExtension};

use crate::config::SqliteConfig;
use crate::engine::Engine;

/// The statements that initialise a connection. `secure_delete` overwrites freed pages:
/// <https://sqlite.org/pragma.html#pragma_secure_delete>.
const OPENING: &str = "PRAGMA auto_vacuum = INCREMENTAL; PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL; PRAGMA secure_delete = ON;
    CREATE TABLE IF NOT EXISTS derived (content TEXT, kind TEXT, value BLOB NOT NULL, PRIMARY KEY (content, kind))";

/// A [`DerivedStore`] in a SQLite file. The file is created on first use, and created again if it
/// is damaged or missing.
#[derive(Clone)]
pub struct SqliteDerivedStore(Arc<(SqliteConfig, Mutex<Option<Connection>>)>);

impl SqliteDerivedStore {
    /// Creates the store without opening its file.
    #[must_use]
    pub fn new(config: SqliteConfig) -> Self {
        Self(Arc::new((config, Mutex::default())))
    }

    async fn with<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Connection) -> rusqlite::Result<T> + Send + 'static,
    ) -> Result<T> {
        let store = self.clone();
        let done = tokio::task::spawn_blocking(move || store.blocking(work)).await;
        let failed = |cause: &dyn std::fmt::Display| {
            Error::unavailable("the search cache cannot be used; its file can safely be deleted")
                .with("file", self.0.0.file.display())
                .with("cause", cause)
        };
        done.map_err(|why| failed(&why))?
            .map_err(|why| failed(&why))
    }

    fn blocking<T>(
        &self,
        work: impl FnOnce(&mut Connection) -> rusqlite::Result<T>,
    ) -> rusqlite::Result<T> {
        let (config, open) = &*self.0;
        let mut open = open.lock().unwrap_or_else(PoisonError::into_inner);
        let attempt = || {
            let connection = match open.take().filter(|_| config.file.exists()) {
                Some(connection) => connection,
                None => Connection::open(&config.file)
                    .and_then(|new| new.execute_batch(OPENING).map(|()| new))?,
            };
            work(open.insert(connection))
        };
        attempt().inspect_err(|why| {
            if matches!(
                why.sqlite_error_code(),
                Some(ErrorCode::DatabaseCorrupt | ErrorCode::NotADatabase)
            ) {
                // If the file cannot be removed, the next attempt reports the same error.
                let _ = std::fs::remove_file(&config.file);
            }
        })
    }
}

#[async_trait]
impl DerivedStore for SqliteDerivedStore {
    fn is_in_use(&self) -> bool {
        self.0.0.file.exists()
    }

    async fn get(&self, content: &str, kind: &str) -> Result<Option<Vec<u8>>> {
        let key = [content.to_owned(), kind.to_owned()];
        self.with(|store| {
            store
                .query_row(
                    "SELECT value FROM derived WHERE content = ? AND kind = ?",
                    key,
                    |row| row.get(0),
                )
                .optional()
        })
        .await
    }

    async fn put(&self, content: &str, kind: &str, value: Vec<u8>) -> Result<()> {
        self.0.0.check_room()?;
        let row = (content.to_owned(), kind.to_owned(), value);
        self.with(|store| {
            store
                .execute("INSERT OR REPLACE INTO derived VALUES (?, ?, ?)", row)
                .map(drop)
        })
        .await
    }

    async fn contents(&self, after: &str, limit: usize) -> Result<Vec<String>> {
        let page = (after.to_owned(), i64::try_from(limit).unwrap_or(i64::MAX));
        self.with(|store| {
            let mut next = store.prepare(
                "SELECT DISTINCT content FROM derived WHERE content > ? ORDER BY content LIMIT ?",
            )?;
            next.query_map(page, |row| row.get(0))?.collect()
        })
        .await
    }

    async fn erase(&self, contents: Vec<String>) -> Result<()> {
        self.with(move |store| {
            let all = store.transaction()?;
            for content in contents {
                all.execute("DELETE FROM derived WHERE content = ?", [content])?;
            }
            all.commit()?;
            // The write-ahead log still contains the old pages.
            store.execute_batch("PRAGMA incremental_vacuum; PRAGMA wal_checkpoint(TRUNCATE)")
        })
        .await
    }
}
