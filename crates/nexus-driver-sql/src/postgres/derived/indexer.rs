//! Builds a zone's HNSW indexes, one for each model, while reads and writes continue.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use sqlx::{AssertSqlSafe, Connection, Executor, Row};
use tokio::task::JoinSet;

use super::Connections;
use super::catalog::{Catalog, Model, Pgvector, RECENT_FOR};
use crate::postgres::session;

const RETRY_AFTER: Duration = Duration::from_secs(60);

pub(super) struct Indexer {
    connections: Arc<Connections>,
    task: Mutex<JoinSet<()>>,
    /// Why the last build failed, until the index exists.
    failure: Arc<Mutex<Option<String>>>,
}

impl Indexer {
    pub(super) fn new(connections: Arc<Connections>) -> Self {
        Self {
            connections,
            task: Mutex::default(),
            failure: Arc::default(),
        }
    }

    pub(super) fn failure(&self) -> Option<String> {
        self.failure.lock().clone()
    }

    /// Starts to build the model's index if it is missing, unless a build is in progress.
    pub(super) fn ensure(&self, catalog: &Arc<Catalog>, model: Model) {
        if catalog.has_index(model) {
            *self.failure.lock() = None;
            return;
        }
        let mut task = self.task.lock();
        task.try_join_next();
        if !task.is_empty() || matches!(catalog.pgvector, Pgvector::Missing | Pgvector::Unusable) {
            return;
        }
        let (connections, catalog) = (Arc::clone(&self.connections), Arc::clone(catalog));
        let failure = Arc::clone(&self.failure);
        task.spawn(async move {
            let Err(cause) = build(&connections, &catalog, model).await else {
                // Until then, callers may still see a catalogue without the index.
                return tokio::time::sleep(RECENT_FOR).await;
            };
            tracing::warn!(%cause, "cannot build a vector index; will retry");
            *failure.lock() = Some(format!(
                "PostgreSQL could not build the vector index, so semantic search compares every vector; \
                 see the server's log ({cause})"
            ));
            tokio::time::sleep(RETRY_AFTER).await;
        });
    }
}

async fn build(connections: &Connections, catalog: &Catalog, model: Model) -> sqlx::Result<()> {
    const LOCK: &str = "SELECT pg_try_advisory_lock(hashtextextended($1, 0))";
    const INSPECT: &str = "SELECT extnamespace::regnamespace::text, \
        EXISTS (SELECT FROM pg_index WHERE indexrelid = to_regclass($1) AND indisvalid) FROM pg_extension WHERE extname = 'vector'";
    let _building = connections.building.lock().await;
    let mut db = session::connect(&connections.address).await?;
    session::configure(&mut db, &[("statement_timeout", "0")]).await?;
    let name = catalog.index_name(model);
    let qualified = format!("{}.{name}", catalog.schema.as_deref().unwrap_or_default());
    // The lock distinguishes another node's build from one that was interrupted.
    if !db
        .fetch_one(sqlx::query(LOCK).bind(&qualified))
        .await?
        .try_get::<bool, _>(0)?
    {
        return db.close().await;
    }
    if matches!(catalog.pgvector, Pgvector::Creatable) {
        db.execute("DO $$ BEGIN CREATE EXTENSION IF NOT EXISTS vector; EXCEPTION WHEN unique_violation THEN END $$").await?;
    }
    let found = db.fetch_one(sqlx::query(INSPECT).bind(&qualified)).await?;
    let (pgvector, is_built): (String, bool) = (found.try_get(0)?, found.try_get(1)?);
    if !is_built {
        let (Model { id, bits }, passages) = (model, &catalog.passages);
        db.execute(AssertSqlSafe(format!(
            "DROP INDEX CONCURRENTLY IF EXISTS {qualified}"
        )))
        .await?;
        let create = format!(
            "CREATE INDEX CONCURRENTLY {name} ON {passages} USING hnsw ((signs::bit({bits})) {pgvector}.bit_hamming_ops) WHERE model = {id}"
        );
        db.execute(AssertSqlSafe(create)).await?;
    }
    db.close().await
}
