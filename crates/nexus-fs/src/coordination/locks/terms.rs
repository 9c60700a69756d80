//! What locks need when another site's copy takes them over.
//!
//! Each site of an eventual zone has its own revisions. A token therefore has a *term* above its
//! revision, which is higher at each new home site. A zone that never had another has the term 0.

use bytes::Bytes;
use nexus_kernel::{Durability, Freshness, KeyRange, Op, Result, Scan};
use nexus_macros::compile_once;

use super::rows::Row;
use crate::keys;
use crate::records::unreadable;
use crate::session::Session;
use crate::view::next_key;

const TERM: &str = "locks/term";
/// The number of rows that are read or deleted at a time.
const PAGE: usize = 1000;

#[compile_once]
impl Session {
    /// Makes all later tokens larger than those of earlier terms.
    ///
    /// # Errors
    ///
    /// Any error from the metastore.
    #[doc(hidden)]
    pub async fn raise_lock_term(&self, term: u32) -> Result<()> {
        self.lock_term(term).await.map(drop)
    }

    /// Returns whether any lock is held or waited for.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` unless the caller administers the zone.
    #[doc(hidden)]
    pub async fn has_leases(&self) -> Result<bool> {
        self.caller.administer().await?;
        let mut rest = keys::all_locks();
        loop {
            let page = self.zone.scan(Scan::forward(rest.clone(), PAGE)).await?;
            let Some(last) = page.entries.last() else {
                return Ok(false);
            };
            rest = KeyRange {
                start: next_key(&last.key),
                ..rest
            };
            for entry in page.entries {
                if Row::read(&entry.key, entry.value)?.is_live(self.zone.now()) {
                    return Ok(true);
                }
            }
        }
    }

    /// Forgets all leases, because another site's copy keeps them from now on. This copy moves
    /// `terms` ahead of that one, in case it succeeds it.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` unless the caller administers the zone.
    #[doc(hidden)]
    pub async fn retire_locks(&self, terms: u32) -> Result<()> {
        self.caller.administer().await?;
        let term = self.lock_term(0).await?;
        self.lock_term(term.saturating_add(terms)).await?;
        loop {
            let page = self.zone.scan(Scan::forward(keys::all_locks(), PAGE));
            let rows = page.await?.entries;
            if rows.is_empty() {
                return Ok(());
            }
            let ops = rows.into_iter().map(|row| Op::Delete(row.key)).collect();
            self.zone.commit_rows(vec![], ops, Durability::Sync).await?;
        }
    }

    /// Returns the term of new leases, after raising it to `at_least`.
    #[compile_once]
    pub(super) async fn lock_term(&self, at_least: u32) -> Result<u32> {
        let mut known = self.zone.locks.term.lock().await;
        // After a failure or a cancellation, the term is read again.
        let mut term = match known.take() {
            Some(term) => term,
            None => {
                let (store, key) = (&self.zone.metastore, keys::setting(TERM));
                let row = store.get(&key, Freshness::Linearizable).await?;
                row.map_or(Ok(0), |row| parse_term(&row.bytes))?
            }
        };
        if term < at_least {
            let put = Op::Put(keys::setting(TERM), Bytes::from(at_least.to_string()));
            self.zone
                .commit_rows(vec![], vec![put], Durability::Sync)
                .await?;
            term = at_least;
        }
        *known = Some(term);
        Ok(term)
    }
}

fn parse_term(text: &[u8]) -> Result<u32> {
    let term = String::from_utf8_lossy(text).parse::<u32>();
    term.map_err(|_| unreadable("term of the locks"))
}
