//! Idempotency receipts, which ensure that a retried request is applied only once.
//!
//! The commit of an idempotent request writes a receipt that lists the inodes of its steps. A retry
//! is answered with the state of those inodes at that commit. Receipts are settings named
//! `receipts/PERIOD/WHO/KEY`, so expired receipts form one key range.

use std::time::Duration;

use bytes::{Buf, Bytes};
use nexus_kernel::{Durability, Error, Freshness, Guard, KeyRange, Op, Result, Revision};
use nexus_service_api::Context;

use crate::keys;
use crate::tree::Tree;
use crate::types::{At, Changed, Ino};

/// The minimum time for which a retry is recognised.
pub const RECEIPTS_LAST: Duration = Duration::from_mins(15);
/// About one receipt in this many triggers a purge of up to four times as many expired receipts.
const SWEEP_EVERY: u64 = 64;
const FOLDER: &str = "receipts/";
/// The receipt of a change that was made in another copy of the zone, whose revisions and inodes mean
/// nothing here.
const ADOPTED: &[u8] = b"adopted";
/// The number of receipts that are listed or adopted at once.
const PAGE: usize = 1_000;
const NAME_BYTES_MAX: usize = 512;

/// Identifies one idempotent request of one caller.
pub struct Receipt {
    /// The row keys for the previous, current and next period. The next period covers a clock that
    /// was ahead.
    keys: [Bytes; 3],
    expired: KeyRange,
    /// A digest that distinguishes the request from a different one with the same idempotency key.
    request: u64,
    sweeps: bool,
}

/// The commit of a request that has already been applied.
pub struct Made {
    pub revision: Revision,
    work: u64,
    inos: Bytes,
}

#[nexus_macros::declare_send]
impl Receipt {
    pub fn new(tree: &Tree, who: &Context, key: &str, request: &[u8]) -> Self {
        let period = period(tree);
        let who = [
            who.principal.actor(),
            who.principal.key_id.clone().unwrap_or_default(),
        ]
        .join(" ");
        let who = digest(who.as_bytes());
        let periods = [period.saturating_sub(1), period, period + 1];
        Self {
            keys: periods
                .map(|period| keys::setting(&format!("{}/{who:016x}/{key}", beginning(period)))),
            expired: KeyRange {
                start: keys::setting(&beginning(0)),
                end: keys::setting(&beginning(period.saturating_sub(2))),
            },
            request: digest(request),
            sweeps: digest(key.as_bytes()).is_multiple_of(SWEEP_EVERY),
        }
    }

    /// Returns what identifies the caller and the idempotency key, in any period.
    pub fn name(&self) -> &[u8] {
        &self.keys[1][self.expired.start.len()..]
    }

    /// # Errors
    ///
    /// `InvalidArgument` if the idempotency key was used for a different request, and `Conflict` if
    /// the receipt was [adopted](adopt).
    pub async fn find(&self, tree: &Tree) -> Result<Option<Made>> {
        let rows = tree
            .metastore
            .get_many(&self.keys, Freshness::Linearizable)
            .await?;
        let Some(mut row) = rows.into_iter().flatten().next() else {
            return Ok(None);
        };
        if row.bytes == ADOPTED {
            return Err(Error::conflict(
                "the change was already applied, but its result was lost when the zone left eventual \
                 mode; do not repeat it, and read the current state instead",
            )
            .outcome_unknown());
        }
        if row.bytes.try_get_u64() != Ok(self.request) {
            return Err(reused());
        }
        Ok(Some(Made {
            revision: row.revision,
            work: row.bytes.try_get_u64().map_err(|_| reused())?,
            inos: row.bytes,
        }))
    }

    /// Returns the revision of the commit that used this key, if this replica has applied it and it
    /// was not part of a transaction across zones.
    pub async fn used_alone_at(&self, tree: &Tree) -> Result<Option<Revision>> {
        let rows = tree.metastore.get_many(&self.keys, Freshness::Local);
        let row = rows.await?.into_iter().flatten().next();
        // The receipt of a part has no digest of its steps.
        let row = row.filter(|row| row.bytes.get(8..16) != Some(&[0; 8][..]));
        Ok(row.map(|row| row.revision))
    }

    /// Returns the guards and the write that let only one commit store this receipt.
    pub(crate) fn written(&self, work: u64, inos: &[Option<u64>]) -> ([Guard; 3], Op) {
        let numbers = [self.request, work]
            .into_iter()
            .chain(inos.iter().map(|ino| ino.unwrap_or(0)));
        let value = numbers.flat_map(u64::to_be_bytes).collect();
        (
            self.keys.clone().map(Guard::Absent),
            Op::Put(self.keys[1].clone(), value),
        )
    }

    /// Occasionally purges expired receipts after a commit. After a failure, a later call purges
    /// them.
    pub(crate) async fn sweep(&self, tree: &Tree) {
        if !self.sweeps {
            return;
        }
        let sweeping = async {
            let view = tree.view(At::Latest).await?;
            let page = view
                .scan(self.expired.clone(), 4 * SWEEP_EVERY as usize)
                .await?;
            let ops: Vec<_> = page
                .entries
                .into_iter()
                .map(|row| Op::Delete(row.key))
                .collect();
            if ops.is_empty() {
                return Ok(());
            }
            tree.commit_rows(vec![], ops, Durability::Relaxed)
                .await
                .map(drop)
        };
        if let Err(error) = sweeping.await {
            tracing::debug!(
                ?error,
                "expired idempotency receipts could not be purged yet"
            );
        }
    }
}

impl Made {
    /// Returns the original results of the steps. `work` is the digest of the steps in the retried
    /// request.
    pub(crate) async fn answers(
        mut self,
        tree: &Tree,
        work: u64,
        durability: Durability,
    ) -> Result<Vec<Changed>> {
        if work != self.work {
            return Err(reused());
        }
        if durability == Durability::Sync {
            tree.metastore.sync().await?;
        }
        tree.directory_leases.outwait_recalls().await;
        let (revision, mut answers) = (self.revision, Vec::new());
        let view = tree.view(At::Revision(revision)).await.map_err(|why| {
            let message = "the change was already applied, but its result has since been removed from \
                 the history";
            Error::conflict(message)
                .with("revision", revision)
                .because(why)
        })?;
        while let Ok(ino) = self.inos.try_get_u64() {
            let inode = view.inode(ino).await?;
            let stat = inode.map(|inode| inode.record.stat(Ino(ino), inode.revision));
            answers.push(Changed {
                revision,
                stat: stat.transpose()?,
                warnings: Vec::new(),
            });
        }
        Ok(answers)
    }
}

fn period(tree: &Tree) -> u64 {
    tree.now().0.max(0).cast_unsigned() / RECEIPTS_LAST.as_nanos() as u64
}

fn beginning(period: u64) -> String {
    format!("{FOLDER}{period:010}")
}

fn key_of(name: &str) -> Bytes {
    keys::setting(&[FOLDER, name].concat())
}

/// Returns a page of the names of the receipts that have not expired. It is empty only at the end.
#[nexus_macros::compile_once]
pub async fn names(tree: &Tree, after: Option<String>) -> Result<Vec<String>> {
    let folder = key_of("");
    let mut range = KeyRange::prefix(folder.clone());
    range.start = match after {
        Some(name) => keys::next_key(&key_of(&name)),
        None => keys::setting(&beginning(period(tree).saturating_sub(1))),
    };
    let page = tree.view(At::Latest).await?.scan(range, PAGE).await?;
    let keys = page.entries.into_iter().map(|row| row.key);
    Ok(keys
        .map(|key| String::from_utf8_lossy(&key[folder.len()..]).into_owned())
        .collect())
}

/// Stores a page of another copy's [`names`], so that those requests are not applied again here.
#[nexus_macros::compile_once]
pub async fn adopt(tree: &Tree, names: Vec<String>) -> Result<()> {
    if names.len() > PAGE || names.iter().any(|name| name.len() > NAME_BYTES_MAX) {
        return Err(Error::limit(
            "another site sent too many or too long idempotency receipts; run the same version of \
             Nexus at all sites",
        ));
    }
    let keys: Vec<_> = names.iter().map(|name| key_of(name)).collect();
    let rows = tree.metastore.get_many(&keys, Freshness::Linearizable);
    let rows = rows.await?;
    let lacking = keys.into_iter().zip(rows).filter(|(_, row)| row.is_none());
    let ops: Vec<_> = lacking
        .map(|(key, _)| Op::Put(key, Bytes::from_static(ADOPTED)))
        .collect();
    if !ops.is_empty() {
        tree.commit_rows(vec![], ops, Durability::Sync).await?;
    }
    Ok(())
}

fn reused() -> Error {
    Error::invalid(
        "this idempotency key was used for another request; use a new key for each change",
    )
}

/// Returns a short hash of some bytes.
pub fn digest(bytes: &[u8]) -> u64 {
    let hash = blake3::hash(bytes);
    u64::from_be_bytes(*hash.as_bytes().first_chunk().expect("a hash is longer"))
}
