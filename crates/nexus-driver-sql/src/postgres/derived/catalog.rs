//! What PostgreSQL's catalogue says about a zone's search tables, their indexes and pgvector.

use std::time::Duration;

use sqlx::{AssertSqlSafe, Executor, PgPool, Row};
use tokio::time::Instant;

pub(super) const RECENT_FOR: Duration = Duration::from_secs(2);

/// Version 0.8 of pgvector added iterative scans.
const READ: &str = r"SELECT to_regclass($1) IS NOT NULL,
    ARRAY(SELECT relname::text FROM pg_index JOIN pg_class ON oid = indexrelid WHERE indrelid = to_regclass($1) AND indisvalid),
    current_setting('server_version_num')::integer >= 140000,
    extnamespace::regnamespace::text,
    CASE WHEN extname IS NOT NULL THEN extversion !~ '^0\.[0-7]\.' AND has_schema_privilege(extnamespace, 'USAGE')
        WHEN current_setting('is_superuser')::boolean THEN EXISTS (SELECT FROM pg_available_extensions WHERE name = 'vector')
        ELSE false END,
    coalesce(pg_relation_size(to_regclass($1)), 0)
    FROM (SELECT) one LEFT JOIN pg_extension ON extname = 'vector'";

pub(super) enum Pgvector {
    /// The extension is usable, and is in this schema.
    Ready(String),
    /// The server has the extension, and the node's role may add it to the database.
    Creatable,
    /// The extension is too old, or is in a schema that the node's role may not use.
    Unusable,
    Missing,
}

/// An embedding model, as the table of passages identifies it.
#[derive(Clone, Copy)]
pub(super) struct Model {
    pub id: i64,
    pub bits: usize,
}

impl Model {
    pub(super) fn new(name: &str, bits: usize) -> Self {
        let hash = blake3::hash(format!("{bits} {name}").as_bytes());
        let id = hash.as_bytes()[..7]
            .iter()
            .fold(0, |id, byte| id << 8 | i64::from(*byte));
        Self { id, bits }
    }
}

pub(super) struct Catalog {
    pub schema: Option<String>,
    prefix: String,
    /// The qualified names of the tables.
    pub entries: String,
    pub passages: String,
    pub has_tables: bool,
    pub passages_bytes: i64,
    pub has_bit_count: bool,
    pub pgvector: Pgvector,
    /// The names of the complete indexes of the passages.
    indexes: Vec<String>,
    read_at: Instant,
}

impl Catalog {
    pub(super) async fn read(
        db: &PgPool,
        schema: Option<String>,
        prefix: &str,
    ) -> sqlx::Result<Self> {
        let entries = format!("{}.{prefix}", schema.as_deref().unwrap_or_default());
        let (passages, read_at) = (format!("{entries}_passages"), Instant::now());
        let row = db
            .fetch_one(sqlx::query(READ).bind(schema.as_ref().map(|_| &passages)))
            .await?;
        Ok(Self {
            has_tables: row.try_get(0)?,
            indexes: row.try_get(1)?,
            has_bit_count: row.try_get(2)?,
            pgvector: match (row.try_get(3)?, row.try_get(4)?) {
                (Some(schema), true) => Pgvector::Ready(schema),
                (Some(_), false) => Pgvector::Unusable,
                (None, true) => Pgvector::Creatable,
                (None, false) => Pgvector::Missing,
            },
            passages_bytes: row.try_get(5)?,
            schema,
            prefix: prefix.to_owned(),
            entries,
            passages,
            read_at,
        })
    }

    pub(super) fn is_recent(&self) -> bool {
        self.read_at.elapsed() < RECENT_FOR
    }

    pub(super) fn index_name(&self, model: Model) -> String {
        format!("{}_hnsw_{:x}", self.prefix, model.id)
    }

    pub(super) fn has_index(&self, model: Model) -> bool {
        self.indexes.contains(&self.index_name(model))
    }

    /// Returns the statement that creates the tables, if their schema exists.
    pub(super) fn creation(&self) -> Option<String> {
        const CREATE: &str = include_str!("../../migrations/derived-postgres.sql");
        self.schema.as_ref()?;
        Some(
            CREATE
                .replace("ENTRIES", &self.entries)
                .replace("PASSAGES", &self.passages),
        )
    }

    /// Returns the statement that stores and locks entries, given arrays of contents, kinds and values.
    pub(super) fn upsert(&self) -> AssertSqlSafe<String> {
        AssertSqlSafe(format!(
            "INSERT INTO {} AS kept SELECT * FROM unnest($1, $2, $3) \
             ON CONFLICT (content, kind) DO UPDATE SET value = excluded.value WHERE kept.value <> excluded.value",
            self.entries
        ))
    }

    pub(super) fn limitation(&self) -> Option<String> {
        let remedy = match self.pgvector {
            Pgvector::Ready(_) | Pgvector::Creatable => return None,
            Pgvector::Unusable => {
                "run `ALTER EXTENSION vector UPDATE`, and grant the node's role USAGE on the extension's schema"
            }
            Pgvector::Missing => {
                "and run `CREATE EXTENSION vector` in that database as a superuser"
            }
        };
        Some(format!(
            "the record store's database has no usable pgvector, so semantic search compares every vector and is slow in \
             large zones; install pgvector 0.8 or later on the server, {remedy}"
        ))
    }
}
