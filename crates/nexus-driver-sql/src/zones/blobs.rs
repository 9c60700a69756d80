//! The object store of one zone in PostgreSQL, with one row per blob. Every put is durable when it
//! is acknowledged.

use std::ops::Range;

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, stream};
use nexus_kernel::{
    Blob, ByteStream, Capabilities, Error, ObjectKey, ObjectMeta, ObjectPage, ObjectStore, PutMode,
    PutOptions, PutOutcome, Result, Timestamp,
};
use nexus_service_api::helpers::read_body;
use sqlx::query_as;

use super::ZoneDatabase;
use super::statement::{PIECE_BYTES, query};

/// The maximum size of a blob. The filesystem's blobs are at most 4 MiB.
const BLOB_BYTES_MAX: usize = 32 << 20;

macro_rules! facts {
    ($rest:literal) => {
        concat!(
            "SELECT key, octet_length(content), (extract(epoch FROM modified) * 1e9)::bigint",
            $rest
        )
    };
}

pub(super) struct Blobs {
    pub(super) database: ZoneDatabase,
    pub(super) zone: i32,
}

fn meta((key, size, modified): (String, i32, i64)) -> Result<ObjectMeta> {
    Ok(ObjectMeta {
        key: ObjectKey::new(key)?,
        size: size.cast_unsigned().into(),
        modified: Timestamp(modified),
    })
}

#[async_trait]
impl ObjectStore for Blobs {
    fn capabilities(&self) -> Capabilities {
        Capabilities {
            server_side_copy: false,
            blob_bytes_max: BLOB_BYTES_MAX as u64,
            durable: true,
        }
    }

    async fn put(
        &self,
        key: &ObjectKey,
        body: ByteStream,
        options: PutOptions,
    ) -> Result<PutOutcome> {
        const PUT: &str = "INSERT INTO nexus_store_blobs VALUES ($1, $2, $3) ON CONFLICT (zone, key) \
            DO UPDATE SET content = excluded.content, modified = excluded.modified WHERE $4 RETURNING 1";
        let content = read_body(body, BLOB_BYTES_MAX).await?.ok_or_else(|| {
            Error::limit("a blob in PostgreSQL can be at most 32 MiB; split it").with("key", key)
        })?;
        let size = content.len() as u64;
        let put = query(PUT)
            .independent()
            .bind(self.zone)
            .bind(key.as_str())
            .bind_bytes(&content)
            .bind(options.mode == PutMode::Overwrite);
        Ok(match self.database.writer.run(put).await? {
            Some(_) => PutOutcome::Stored { size },
            None => PutOutcome::AlreadyExists,
        })
    }

    async fn get(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<Blob> {
        // Return one row per piece, so that a slow connection shows progress. An empty range
        // returns one row without a piece.
        const GET: &str = facts!(
            ", at, substring(content FROM at + 1 FOR least($5, $3 + $4 - at)) FROM nexus_store_blobs \
            LEFT JOIN generate_series($3, least($3 + $4, octet_length(content)) - 1, $5) at ON true WHERE zone = $1 AND key = $2"
        );
        let wanted = range.clone().unwrap_or(0..u64::MAX);
        let length = wanted.end.saturating_sub(wanted.start);
        let [start, length, piece] = [wanted.start, length, PIECE_BYTES as u64]
            .map(|bytes| (bytes.min(BLOB_BYTES_MAX as u64) as u32).cast_signed());
        let asked = query_as::<_, (String, _, _, Option<i32>, Option<Vec<u8>>)>(GET)
            .bind(self.zone)
            .bind(key.as_str())
            .bind(start)
            .bind(length)
            .bind(piece);
        let mut found = self.database.readers.fetch(asked).await?;
        found.sort_by_key(|row| row.3);
        let (name, size, modified, ..) = found
            .first()
            .ok_or_else(|| Error::not_found("no such blob; check the key").with("key", key))?;
        let meta = meta((name.clone(), *size, *modified))?;
        let pieces = found.into_iter().filter_map(|row| row.4);
        let body = stream::iter(pieces.map(|piece| Ok(Bytes::from(piece)))).boxed();
        Ok(Blob {
            range: meta.select(range)?,
            meta,
            body,
        })
    }

    async fn head(&self, key: &ObjectKey) -> Result<ObjectMeta> {
        Ok(self.get(key, Some(0..0)).await?.meta)
    }

    async fn delete(&self, key: &ObjectKey) -> Result<bool> {
        let delete =
            query("DELETE FROM nexus_store_blobs WHERE zone = $1 AND key = $2 RETURNING 1");
        Ok(self
            .database
            .writer
            .run(delete.independent().bind(self.zone).bind(key.as_str()))
            .await?
            .is_some())
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&ObjectKey>,
        limit: usize,
    ) -> Result<ObjectPage> {
        // No object key contains a tilde or any higher character.
        const LIST: &str = facts!(
            " FROM nexus_store_blobs WHERE zone = $1 AND key >= $2 AND key < $2 || '~' AND key > $3 ORDER BY key LIMIT $4"
        );
        let one_more = i64::try_from(limit).unwrap_or(i64::MAX).saturating_add(1);
        let asked = query_as(LIST)
            .bind(self.zone)
            .bind(prefix)
            .bind(after.map_or("", ObjectKey::as_str))
            .bind(one_more);
        let found = self.database.readers.fetch(asked).await?;
        Ok(ObjectPage {
            more: found.len() > limit,
            objects: found
                .into_iter()
                .take(limit)
                .map(meta)
                .collect::<Result<_>>()?,
        })
    }

    async fn sync(&self) -> Result<()> {
        Ok(())
    }
}
