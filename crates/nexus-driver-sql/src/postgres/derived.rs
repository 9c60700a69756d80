//! The derived store of one zone in PostgreSQL.
//!
//! A zone has a table of entries and a table of passages beside its SQL tables. Their names contain
//! a hash of the zone's creation time, so a cluster never reads those that another one left.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::future::BoxFuture;
use nexus_kernel::{Result, Timestamp};
use nexus_store_api::{DerivedStore, EmbeddedContent, NearestQuery, Neighbour};
use parking_lot::Mutex;
use sea_orm::DatabaseConnection;
use sqlx::{AssertSqlSafe, Executor, PgPool};
use tokio::time::timeout;

use crate::derived::{Access, bits_of, common_bits, distinct, sql_limit};
use crate::error::{no_rights, of_sqlx};
use catalog::{Catalog, Model};
pub(crate) use connections::Connections;
use indexer::Indexer;

mod catalog;
mod connections;
mod indexer;
mod vectors;

/// How long [`DerivedStore::limitation`] waits for the database before it uses what it last saw.
const LIMITATION_WITHIN: Duration = Duration::from_secs(1);

/// The schema that holds a zone's tables.
#[async_trait]
pub(super) trait Schema: Send + Sync + 'static {
    /// Returns the schema's name, quoted if necessary, or `None` if it does not exist.
    async fn find(&self, db: &DatabaseConnection) -> Result<Option<String>>;

    /// Checks that the zone may add tables to the database, and creates the schema if it is missing.
    async fn prepare(&self, db: &DatabaseConnection) -> Result<()>;
}

#[derive(nexus_macros::SendSync)]
pub(super) struct PostgresDerivedStore {
    connections: Arc<Connections>,
    schema: Box<dyn Schema>,
    /// The start of the names of the zone's tables and indexes.
    prefix: String,
    catalog: Mutex<Option<Arc<Catalog>>>,
    indexer: Indexer,
}

impl PostgresDerivedStore {
    pub(super) fn new(connections: Arc<Connections>, schema: impl Schema, zone: Timestamp) -> Self {
        let hash = blake3::hash(&zone.0.to_be_bytes()).to_hex();
        Self {
            indexer: Indexer::new(Arc::clone(&connections)),
            connections,
            schema: Box::new(schema),
            prefix: format!("nexus_search_{}", &hash[..16]),
            catalog: Mutex::default(),
        }
    }

    fn pool(&self) -> &PgPool {
        self.connections.pool()
    }

    fn recent_catalog(&self) -> Option<Arc<Catalog>> {
        self.catalog
            .lock()
            .clone()
            .filter(|catalog| catalog.is_recent())
    }

    async fn read_catalog(&self) -> Result<Arc<Catalog>> {
        let schema = self.schema.find(&self.connections.orm()).await?;
        let catalog = Catalog::read(self.pool(), schema, &self.prefix).await;
        let catalog = Arc::new(catalog.map_err(|why| of_sqlx(&why))?);
        *self.catalog.lock() = Some(Arc::clone(&catalog));
        Ok(catalog)
    }

    /// Returns the current catalogue if the tables exist, or if `access` creates them.
    async fn find_tables(&self, access: Access) -> Result<Option<Arc<Catalog>>> {
        let catalog = self.read_catalog().await?;
        if catalog.has_tables || access != Access::Create {
            return Ok(Some(catalog).filter(|catalog| catalog.has_tables));
        }
        self.schema.prepare(&self.connections.orm()).await?;
        let create = self
            .read_catalog()
            .await?
            .creation()
            .ok_or_else(no_rights)?;
        let created = self.pool().execute(AssertSqlSafe(create)).await;
        created.map_err(|why| of_sqlx(&why))?;
        self.read_catalog().await.map(Some)
    }

    /// Runs `work`. Returns `None` if the tables are missing and `access` does not create them.
    async fn with<'call, T: Send>(
        &self,
        access: Access,
        work: impl Fn(Arc<Catalog>) -> BoxFuture<'call, sqlx::Result<T>> + Send + Sync,
    ) -> Result<Option<T>> {
        let attempt = async {
            // That the tables are missing is never assumed, because another node may create them.
            if let Some(catalog) = self.recent_catalog().filter(|catalog| catalog.has_tables) {
                match work(catalog).await {
                    Err(why) if is_dropped(&why) => {}
                    done => return done.map(Some).map_err(|why| of_sqlx(&why)),
                }
            }
            match self.find_tables(access).await? {
                Some(catalog) => work(catalog).await.map(Some).map_err(|why| of_sqlx(&why)),
                None => Ok(None),
            }
        };
        let done = self.connections.admit(access, Box::pin(attempt)).await;
        done.map_err(|error| error.with("while", "using the tables of search"))
    }
}

/// Returns whether a statement named a schema, table or function that no longer exists.
fn is_dropped(error: &sqlx::Error) -> bool {
    let code = error
        .as_database_error()
        .and_then(sqlx::error::DatabaseError::code);
    matches!(code.as_deref(), Some("3F000" | "42P01" | "42883"))
}

#[async_trait]
impl DerivedStore for PostgresDerivedStore {
    fn is_in_use(&self) -> bool {
        true
    }

    fn is_shared(&self) -> bool {
        true
    }

    async fn stored_bytes(&self) -> Result<u64> {
        const SIZE: &str =
            "SELECT pg_total_relation_size($1::regclass) + pg_total_relation_size($2::regclass)";
        let size = self.with(Access::Read, |catalog| {
            let size = sqlx::query_scalar(SIZE).bind(catalog.entries.clone());
            Box::pin(size.bind(catalog.passages.clone()).fetch_one(self.pool()))
        });
        Ok(size.await?.map_or(0, i64::cast_unsigned))
    }

    async fn get(&self, content: &str, kind: &str) -> Result<Option<Vec<u8>>> {
        let keys = vec![(content.to_owned(), kind.to_owned())];
        Ok(self.get_all(keys).await?.pop().flatten())
    }

    async fn get_all(&self, keys: Vec<(String, String)>) -> Result<Vec<Option<Vec<u8>>>> {
        let (contents, kinds): (Vec<_>, Vec<_>) = keys.into_iter().unzip();
        let values = self.with(Access::Read, |catalog| {
            let get = format!(
                "SELECT (SELECT value FROM {} WHERE content = k.content AND kind = k.kind) \
                 FROM unnest($1, $2) WITH ORDINALITY k(content, kind, place) ORDER BY place",
                catalog.entries
            );
            let get = sqlx::query_scalar(AssertSqlSafe(get));
            Box::pin(get.bind(&contents).bind(&kinds).fetch_all(self.pool()))
        });
        Ok(values.await?.unwrap_or_else(|| vec![None; kinds.len()]))
    }

    async fn put(&self, content: &str, kind: &str, value: Vec<u8>) -> Result<()> {
        let done = self.with(Access::Create, |catalog| {
            let put = sqlx::query(catalog.upsert()).bind([content]).bind([kind]);
            self.pool().execute(put.bind([&value[..]]))
        });
        done.await.map(drop)
    }

    async fn put_vectors(&self, model: &str, entries: Vec<EmbeddedContent>) -> Result<()> {
        let model = common_bits(&entries)?.map(|bits| Model::new(model, bits));
        // Writers that lock rows in the same order cannot deadlock.
        let entries = &distinct(entries);
        let done = self.with(Access::Create, |catalog| {
            Box::pin(async move {
                vectors::put(self.pool(), &catalog, model, entries).await?;
                if let Some(model) = model {
                    self.indexer.ensure(&catalog, model);
                }
                Ok(())
            })
        });
        done.await.map(drop)
    }

    async fn nearest(&self, query: NearestQuery) -> Result<Option<Vec<Neighbour>>> {
        let (model, query) = (Model::new(&query.model, bits_of(&query.signs)?), &query);
        let found = self.with(Access::Read, |catalog| {
            Box::pin(async move {
                let found = vectors::nearest(self.pool(), &catalog, model, query).await?;
                if found.as_ref().is_some_and(|found| !found.is_empty()) {
                    self.indexer.ensure(&catalog, model);
                }
                Ok(found)
            })
        });
        Ok(found.await?.unwrap_or(Some(Vec::new())))
    }

    async fn limitation(&self) -> Option<String> {
        if self.recent_catalog().is_none() {
            let read = self
                .connections
                .admit(Access::Read, Box::pin(self.read_catalog()));
            if let Ok(Err(error)) = timeout(LIMITATION_WITHIN, read).await {
                return Some(error.message().to_owned());
            }
        }
        let catalog = self.catalog.lock().clone()?;
        catalog.limitation().or_else(|| self.indexer.failure())
    }

    async fn contents(&self, after: &str, limit: usize) -> Result<Vec<String>> {
        let page = self.with(Access::Read, |catalog| {
            let next = format!(
                "SELECT DISTINCT content FROM {} WHERE content > $1 ORDER BY content LIMIT $2",
                catalog.entries
            );
            let next = sqlx::query_scalar(AssertSqlSafe(next));
            Box::pin(
                next.bind(after)
                    .bind(sql_limit(limit))
                    .fetch_all(self.pool()),
            )
        });
        Ok(page.await?.unwrap_or_default())
    }

    async fn erase(&self, contents: Vec<String>) -> Result<()> {
        let done = self.with(Access::Delete, |catalog| {
            // The rows are locked in the same order as in `put_vectors`.
            let delete = format!(
                "DELETE FROM {0} WHERE (content, kind) IN \
                 (SELECT content, kind FROM {0} WHERE content = ANY ($1) ORDER BY content, kind FOR UPDATE)",
                catalog.entries
            );
            self.pool().execute(sqlx::query(AssertSqlSafe(delete)).bind(&contents))
        });
        done.await.map(drop)
    }
}
