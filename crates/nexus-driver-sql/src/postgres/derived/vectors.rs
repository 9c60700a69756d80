//! Stores and searches the signs of passages.

use nexus_store_api::{EmbeddedContent, NearestQuery, Neighbour};
use sqlx::postgres::PgRow;
use sqlx::{AssertSqlSafe, Executor, PgPool, Result, Row};

use super::catalog::{Catalog, Model, Pgvector};
use crate::derived::sql_limit;

/// For more results than this, a scan is used instead of the index.
const APPROXIMATE_MAX: usize = 5_000;
/// The index finds one result in about the time that a scan takes for this much of the table.
const SCANNED_BYTES_PER_RESULT: i64 = 20_000;
/// The bounds of `hnsw.ef_search`. Above pgvector's maximum, an iterative scan finds the rest.
const CANDIDATES_MIN: usize = 200;
const CANDIDATES_MAX: usize = 1_000;

/// Stores entries with distinct keys. Unchanged rows are not rewritten, because adding a row to
/// the index is slow.
pub(super) async fn put(
    pool: &PgPool,
    catalog: &Catalog,
    model: Option<Model>,
    entries: &[EmbeddedContent],
) -> Result<()> {
    let contents: Vec<_> = entries.iter().map(|entry| &*entry.content).collect();
    let kinds: Vec<_> = entries.iter().map(|entry| &*entry.kind).collect();
    let values: Vec<_> = entries.iter().map(|entry| &*entry.value).collect();
    let counts: Vec<_> = entries
        .iter()
        .map(|entry| sql_limit(entry.signs.len()))
        .collect();
    let signs: Vec<_> = entries.iter().map(|entry| entry.signs.concat()).collect();
    let passages = &catalog.passages;
    let of_keys = |sql| sqlx::query(sql).bind(&contents).bind(&kinds);
    let mut tx = pool.begin().await?;
    tx.execute(of_keys(catalog.upsert()).bind(values)).await?;
    let trim = format!(
        "DELETE FROM {passages} kept USING unnest($1, $2, $3) given(content, kind, count) \
         WHERE kept.content = ANY ($1) AND kept.content = given.content AND kept.kind = given.kind AND passage >= count"
    );
    tx.execute(of_keys(AssertSqlSafe(trim)).bind(counts))
        .await?;
    if let Some(Model { id, bits }) = model {
        let bytes = bits / 8;
        let add = format!(
            "INSERT INTO {passages} AS kept \
             SELECT {id}, passage, ('x' || encode(substr(signs, passage * {bytes} + 1, {bytes}), 'hex'))::varbit, content, kind \
             FROM unnest($1, $2, $3) given(content, kind, signs), generate_series(0, length(signs) / {bytes} - 1) passage \
             ON CONFLICT (content, kind, passage) DO UPDATE SET model = excluded.model, signs = excluded.signs \
             WHERE (kept.model, kept.signs) <> (excluded.model, excluded.signs)"
        );
        tx.execute(of_keys(AssertSqlSafe(add)).bind(signs)).await?;
    }
    tx.commit().await
}

pub(super) async fn nearest(
    pool: &PgPool,
    catalog: &Catalog,
    model: Model,
    query: &NearestQuery,
) -> Result<Option<Vec<Neighbour>>> {
    let (Model { id, bits }, passages) = (model, &catalog.passages);
    let (signs, limit) = (hex::encode(&query.signs), sql_limit(query.limit));
    if let Pgvector::Ready(pgvector) = &catalog.pgvector
        && !query.is_exact
        && query.among.is_none()
        && query.limit <= APPROXIMATE_MAX
        && limit * SCANNED_BYTES_PER_RESULT < catalog.passages_bytes
        && catalog.has_index(model)
    {
        let candidates = (2 * query.limit).clamp(CANDIDATES_MIN, CANDIDATES_MAX);
        // Statements that are sent together form one transaction, at whose end the settings expire.
        let search = format!(
            "SET LOCAL hnsw.ef_search = {candidates}; SET LOCAL hnsw.iterative_scan = relaxed_order; \
             SET LOCAL hnsw.max_scan_tuples = 100000; SET LOCAL hnsw.scan_mem_multiplier = 8; SET LOCAL enable_sort = off; \
             SELECT content, kind, signs::bit({bits}) OPERATOR({pgvector}.<~>) X'{signs}' FROM {passages} \
             WHERE model = {id} ORDER BY 3 LIMIT {limit}"
        );
        let rows = pool.fetch_all(AssertSqlSafe(search)).await?;
        // Callers take a short result for all that there is, which only a scan can confirm.
        if rows.len() == query.limit {
            return neighbours(&rows).map(Some);
        }
    }
    // The subquery converts the parameter once instead of for each row.
    let wanted = "(SELECT ('x' || $1)::varbit)";
    let distance = match &catalog.pgvector {
        Pgvector::Ready(pgvector) => format!("{pgvector}.hamming_distance(signs, {wanted})"),
        _ if catalog.has_bit_count => format!("bit_count(signs # {wanted})::float8"),
        _ => return Ok(None),
    };
    let scan = format!(
        "SELECT content, kind, {distance} FROM {passages} WHERE model = {id} AND ($2 IS NULL OR content = ANY ($2)) ORDER BY 3 LIMIT $3"
    );
    let scan = sqlx::query(AssertSqlSafe(scan))
        .bind(signs)
        .bind(&query.among);
    neighbours(&pool.fetch_all(scan.bind(limit)).await?).map(Some)
}

fn neighbours(rows: &[PgRow]) -> Result<Vec<Neighbour>> {
    let neighbour = |row: &PgRow| {
        Ok(Neighbour {
            content: row.try_get(0)?,
            kind: row.try_get(1)?,
            distance: row.try_get::<f64, _>(2)? as u32,
        })
    };
    let mut found = rows.iter().map(neighbour).collect::<Result<Vec<_>>>()?;
    // An iterative scan returns its rows only roughly in order.
    found.sort_by_key(|neighbour| neighbour.distance);
    Ok(found)
}
