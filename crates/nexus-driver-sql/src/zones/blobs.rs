//! The blobs of one zone, a row each. Every put is durable when it is acknowledged.

use std::fs::File;
use std::ops::Range;

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use nexus_kernel::{
    Blob, ByteStream, Capabilities, Error, ObjectKey, ObjectMeta, ObjectPage, ObjectStore, PutMode,
    PutOptions, PutOutcome, Result, Timestamp,
};
use sqlx::{query, query_as};

use super::ZoneDatabase;
use super::error::failed;

/// The filesystem's have 4 MiB.
const BLOB_BYTES_MAX: usize = 32 << 20;
const PIECE_BYTES: usize = 1 << 20;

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
        mut body: ByteStream,
        options: PutOptions,
    ) -> Result<PutOutcome> {
        const PUT: &str = "INSERT INTO nexus_store_blobs VALUES ($1, $2, $3) ON CONFLICT (zone, key) \
            DO UPDATE SET content = excluded.content, modified = excluded.modified WHERE $4 RETURNING 1";
        let mut content = Vec::new();
        while let Some(piece) = body.try_next().await? {
            if content.len() + piece.len() > BLOB_BYTES_MAX {
                return Err(
                    Error::limit("a blob in PostgreSQL has 32 MiB at most; split it")
                        .with("key", key),
                );
            }
            content.extend_from_slice(&piece);
        }
        let size = content.len() as u64;
        let put = query(PUT)
            .bind(self.zone)
            .bind(key.as_str())
            .bind(content)
            .bind(options.mode == PutMode::Overwrite);
        Ok(match self.database.writer.run(put).await? {
            Some(_) => PutOutcome::Stored { size },
            None => PutOutcome::AlreadyExists,
        })
    }

    async fn get(&self, key: &ObjectKey, range: Option<Range<u64>>) -> Result<Blob> {
        const GET: &str = facts!(
            ", substring(content FROM $3 + 1 FOR $4) FROM nexus_store_blobs WHERE zone = $1 AND key = $2"
        );
        let wanted = range.clone().unwrap_or(0..u64::MAX);
        let [start, length] = [wanted.start, wanted.end.saturating_sub(wanted.start)]
            .map(|bytes| (bytes.min(BLOB_BYTES_MAX as u64) as u32).cast_signed());
        let asked = query_as::<_, (_, _, _, Vec<u8>)>(GET)
            .bind(self.zone)
            .bind(key.as_str())
            .bind(start)
            .bind(length);
        let found = asked
            .fetch_optional(&self.database.readers)
            .await
            .map_err(failed)?;
        let (name, size, modified, content) = found
            .ok_or_else(|| Error::not_found("no such blob; check the key").with("key", key))?;
        let (meta, content) = (meta((name, size, modified))?, Bytes::from(content));
        let pieces: Vec<_> = content
            .chunks(PIECE_BYTES)
            .map(|piece| Ok(content.slice_ref(piece)))
            .collect();
        let body = stream::iter(pieces).boxed();
        Ok(Blob {
            range: meta.select(range)?,
            meta,
            body,
        })
    }

    async fn head(&self, key: &ObjectKey) -> Result<ObjectMeta> {
        Ok(self.get(key, Some(0..0)).await?.meta)
    }

    async fn local_file(&self, _: &ObjectKey) -> Result<Option<File>> {
        Ok(None)
    }

    async fn delete(&self, key: &ObjectKey) -> Result<bool> {
        let delete =
            query("DELETE FROM nexus_store_blobs WHERE zone = $1 AND key = $2 RETURNING 1");
        Ok(self
            .database
            .writer
            .run(delete.bind(self.zone).bind(key.as_str()))
            .await?
            .is_some())
    }

    async fn list(
        &self,
        prefix: &str,
        after: Option<&ObjectKey>,
        limit: usize,
    ) -> Result<ObjectPage> {
        // No key has a tilde, or a later character.
        const LIST: &str = facts!(
            " FROM nexus_store_blobs WHERE zone = $1 AND key >= $2 AND key < $2 || '~' AND key > $3 ORDER BY key LIMIT $4"
        );
        let one_more = i64::try_from(limit).unwrap_or(i64::MAX).saturating_add(1);
        let asked = query_as(LIST)
            .bind(self.zone)
            .bind(prefix)
            .bind(after.map_or("", ObjectKey::as_str))
            .bind(one_more);
        let found = asked
            .fetch_all(&self.database.readers)
            .await
            .map_err(failed)?;
        Ok(ObjectPage {
            more: found.len() > limit,
            objects: found
                .into_iter()
                .take(limit)
                .map(meta)
                .collect::<Result<_>>()?,
        })
    }

    async fn copy(
        &self,
        from: &ObjectKey,
        to: &ObjectKey,
        options: PutOptions,
    ) -> Result<PutOutcome> {
        self.put(to, self.get(from, None).await?.body, options)
            .await
    }

    async fn sync(&self) -> Result<()> {
        Ok(())
    }
}
