//! Scans and snapshots of a zone's rows. Each page is read by one statement, so it reflects one
//! consistent state.

use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{
    Entry, Limits, MetastoreSnapshot, Page, Result, Revision, Scan, ScanDirection, Value,
};
use sqlx::query_as;
use tokio::sync::{Mutex, OwnedSemaphorePermit};

use super::error::{not_responding, other_tables};
use super::readers::{Read, Readers, Transaction, fetch};

/// Builds the scan query. It fetches one extra row to show whether the range continues. Rows beyond
/// the byte limit are returned without their values.
macro_rules! page {
    ($order:literal) => {
        concat!(
            "SELECT z.revision, r.key, r.value, r.revision FROM nexus_store_zones z LEFT JOIN (\
             SELECT key, revision, CASE WHEN sum(bytes) OVER (ORDER BY key ",
            $order,
            ") - bytes < $5 THEN value END AS value FROM (\
             SELECT *, octet_length(key) + octet_length(value) AS bytes FROM nexus_store_rows \
             WHERE zone = $1 AND key >= $2 AND key < $3 ORDER BY key ",
            $order,
            " LIMIT $4 + 1) found\
             ) r ON true WHERE z.zone = $1 ORDER BY r.key ",
            $order
        )
    };
}

pub(super) fn revision(stored: i64) -> Revision {
    Revision(stored.cast_unsigned())
}

/// The revision of the zone, then the key, value and revision of a row.
type Found = (i64, Option<Vec<u8>>, Option<Vec<u8>>, Option<i64>);

/// Returns the query whose rows [`page`] turns into a page.
pub(super) fn scan(zone: i32, scan: &Scan) -> Result<Read<'_, Found>> {
    Limits::STANDARD.check_scan(scan)?;
    let sql = match scan.direction {
        ScanDirection::Forward => page!("ASC"),
        ScanDirection::Backward => page!("DESC"),
    };
    let [limit, bytes_max] =
        [scan.limit, scan.bytes_max].map(|most| i64::try_from(most).unwrap_or(i64::MAX));
    Ok(query_as(sql)
        .bind(zone)
        .bind(&*scan.range.start)
        .bind(&*scan.range.end)
        .bind(limit)
        .bind(bytes_max))
}

pub(super) fn page(found: Vec<Found>, scan: &Scan) -> Page {
    let (state, in_range) = (
        found.first().map_or(0, |row| row.0),
        found.iter().filter(|row| row.1.is_some()).count(),
    );
    let entry = |(_, key, value, written): Found| {
        let value = Value {
            bytes: value?.into(),
            revision: revision(written?),
        };
        Some(Entry {
            key: key?.into(),
            value,
        })
    };
    let entries: Vec<_> = found
        .into_iter()
        .take(scan.limit)
        .map_while(entry)
        .collect();
    Page {
        more: in_range > entries.len(),
        entries,
        revision: revision(state),
    }
}

/// A read-only transaction on a dedicated connection. Snapshots share it if their zones have not
/// changed since it began, so the cut of a backup needs one connection for all its zones.
pub(super) struct Snapshot {
    session: Arc<Transaction>,
    zone: i32,
    revision: Revision,
    _place: OwnedSemaphorePermit,
}

impl Snapshot {
    pub(super) async fn take(
        readers: &Readers,
        zone: i32,
        place: OwnedSemaphorePermit,
    ) -> Result<Self> {
        const BEGIN: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY";
        // Unlike the revision, `xmin` also changes with the steps of a restore.
        const STATE: &str = "SELECT revision, xmin::text FROM nexus_store_zones WHERE zone = $1";
        let snapshot = |session, mut found: Vec<(i64, String)>| {
            let revision = revision(found.pop().ok_or_else(other_tables)?.0);
            Ok(Self {
                session,
                zone,
                revision,
                _place: place,
            })
        };
        let current: Vec<(i64, String)> = readers.fetch(query_as(STATE).bind(zone)).await?;
        let mut latest = readers.latest.lock().await;
        if let Some(shared) = latest.upgrade() {
            let found = match shared.lock().await.as_mut() {
                Some(session) => fetch::<(i64, String)>(session, query_as(STATE).bind(zone))
                    .await
                    .ok(),
                None => None,
            };
            if found.as_ref() == Some(&current) {
                return snapshot(shared, current);
            }
        }
        let mut session = readers.connect().await?;
        fetch::<()>(&mut session, query_as(BEGIN)).await?;
        let found = fetch(&mut session, query_as(STATE).bind(zone)).await?;
        let session = Arc::new(Mutex::new(Some(session)));
        *latest = Arc::downgrade(&session);
        snapshot(session, found)
    }
}

#[async_trait]
impl MetastoreSnapshot for Snapshot {
    fn revision(&self) -> Revision {
        self.revision
    }

    async fn scan(&self, asked: Scan) -> Result<Page> {
        let (read, mut held) = (scan(self.zone, &asked)?, self.session.lock().await);
        let found = fetch(held.as_mut().ok_or_else(not_responding)?, read).await;
        Ok(page(found.inspect_err(|_| *held = None)?, &asked))
    }
}
