//! Removes the traces of erased data outside the files' own rows: in the operation log, in the
//! history of service rows, and in the object store and metastore.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use nexus_archive::BlobName;
use nexus_kernel::{Durability, Entry, Error, Guard, KeyRange, Op, Result, Revision};
use nexus_macros::compile_once;
use nexus_service_api::Service;
use nexus_tree::Compiled;
use nexus_tree::log::keys_of_more;

use super::PAGE;
use crate::etag::Etag;
use crate::history::log::ChangeKind;
use crate::keys;
use crate::records::{self, ChangeRecord, LogRecord};
use crate::session::Session;
use crate::types::At;

/// The number of attempts, and the pause between them, to delete contents that a writer or an
/// export is using.
const RELEASE_ATTEMPTS: u32 = 50;
const RELEASE_PAUSE: Duration = Duration::from_millis(100);

const IN_BACKUPS: &str = "the scheduled backups in the node's bucket may contain the files until those backups \
     expire; `nexus backup --keep 1` removes them now";

#[compile_once]
impl Session {
    /// Removes the sizes and hashes of these files from the operation log, because a hash could
    /// confirm a guess of the content. Returns the paths that the files have had.
    pub(super) async fn erase_in_log(
        &self,
        files: &BTreeMap<u64, String>,
        dry_run: bool,
    ) -> Result<BTreeSet<String>> {
        let view = self.zone.view(At::Latest).await?;
        let empty = Etag::of(self.zone.content.algorithm(), b"").to_bytes();
        let newest = self.zone.revision().await?;
        let mut heads = view.scanner(keys::log_between(Revision::ZERO, newest), PAGE);
        let mut paths = BTreeSet::new();
        while let Some(head) = heads.next_row().await? {
            let more = records::decode::<LogRecord>(head.value.bytes.clone())?.more_rows;
            let further = keys_of_more(Revision(keys::last_number(&head.key)), more)?;
            let mut parts = vec![head];
            for key in further {
                let value = view.get(&key).await?;
                parts.extend(value.map(|value| Entry { key, value }));
            }
            for Entry { key, value } in parts {
                let mut record: LogRecord = records::decode(value.bytes)?;
                let mut is_changed = false;
                for change in &mut record.changes {
                    let is_erased = files.contains_key(&change.ino);
                    follow(&mut paths, change, is_erased);
                    if is_erased && change.size > 0 {
                        (change.size, change.etag) = (0, Bytes::copy_from_slice(&empty));
                        is_changed = true;
                    }
                }
                if is_changed && !dry_run {
                    // If this guard fails, retention has already collected the record.
                    let guards = vec![Guard::RevisionIs(key.clone(), value.revision)];
                    let ops = vec![
                        Op::Put(key, records::encode(&record)),
                        Op::Delete(keys::ROOM.into()),
                    ];
                    self.zone
                        .commit_rows(guards, ops, Durability::Relaxed)
                        .await?;
                }
            }
        }
        paths.extend(files.values().cloned());
        Ok(paths)
    }

    /// Deletes the contents that no file refers to, then scrubs deleted data from the files of the
    /// object store and of the metastore. Returns one result for each of these three steps: either
    /// a sentence for each place where data may remain, or the error that stopped the step.
    ///
    /// # Errors
    ///
    /// Returns `PermissionDenied` if the caller is not an administrator.
    pub fn scrub_stores(&self) -> Compiled<'_, [Result<Vec<String>>; 3]> {
        Box::pin(async move {
            self.caller.administer().await?;
            let has_backups = match self.zone.retained.get() {
                Some(retained) => retained.has_backups().await.unwrap_or(true),
                None => false,
            };
            let in_backups = has_backups.then(|| IN_BACKUPS.to_owned());
            let released = self.release_contents().await;
            Ok([
                released.map(|()| Vec::from_iter(in_backups)),
                self.zone.content.objects.scrub().await,
                self.zone.metastore.scrub().await,
            ])
        })
    }

    async fn release_contents(&self) -> Result<()> {
        let _paused = self.zone.content.pause_consolidations().await;
        // This also deletes the versions that retention has released, and blobs without a reference
        // count.
        self.gc(false).await?;
        for _ in 0..RELEASE_ATTEMPTS {
            let deltas = self.unused(keys::all_delta_references()).await?;
            let manifests = self.unused(keys::all_manifest_references()).await?;
            let blobs = self.unused(keys::all_references()).await?;
            if deltas.is_empty() && manifests.is_empty() && blobs.is_empty() {
                return Ok(());
            }
            tokio::time::sleep(RELEASE_PAUSE).await;
            self.release_unused(drop).await?;
            for blob in blobs {
                self.collect(blob, false).await?;
            }
        }
        if let Some(retained) = self.zone.retained.get() {
            for blob in self.unused(keys::all_references()).await? {
                let name = BlobName::new(&blob.to_bytes())?;
                if retained.is_needed(name, true).await? {
                    return Err(Error::conflict(
                        "a backup in the node's bucket still refers to the content; run \
                         `nexus backup --keep 1` with an admin key of the root zone, then \
                         erase again",
                    ));
                }
            }
        }
        Err(Error::conflict(
            "a running export, backup or upload prevents contents from being deleted; \
             wait for it to finish",
        ))
    }

    /// Returns the contents whose reference count is zero.
    async fn unused(&self, counts: KeyRange) -> Result<Vec<Etag>> {
        let mut rows = self.zone.view(At::Latest).await?.scanner(counts, PAGE);
        let mut unused = Vec::new();
        while let Some(row) = rows.next_row().await? {
            if row.value.bytes.iter().all(|byte| *byte == 0) {
                unused.push(keys::parse_references(&row.key)?);
            }
        }
        Ok(unused)
    }

    /// Deletes the former values of a service's rows, such as secrets from before they were encrypted. With `scrub`, the
    /// metastore then removes them from its files too.
    ///
    /// # Errors
    ///
    /// Returns `PermissionDenied` if the caller is not an administrator, or any error from the
    /// metastore.
    pub async fn erase_service_history(&self, service: Service, scrub: bool) -> Result<()> {
        self.caller.administer().await?;
        // The prefix is the row key of an empty name, without the zero byte that terminates the
        // name.
        let prefix = keys::service_history(service, "");
        let range = KeyRange::prefix(prefix.slice(..prefix.len() - 1));
        let view = self.zone.view(At::Latest).await?;
        if view.scan(range.clone(), 1).await?.entries.is_empty() {
            return Ok(());
        }
        let ops = vec![Op::DeleteRange(range)];
        self.zone.commit_rows(vec![], ops, Durability::Sync).await?;
        if scrub {
            self.zone.metastore.scrub().await?;
        }
        Ok(())
    }
}

/// Adds the paths that a change gives to erased files: the path of the change itself, or the new
/// paths below a directory that it moves.
fn follow(paths: &mut BTreeSet<String>, change: &ChangeRecord, is_erased: bool) {
    if is_erased {
        paths.insert(change.path.clone());
    } else if let Some(old) = &change.old_path
        && change.kind == ChangeKind::DirRename.code()
    {
        // `0` is the character after the slash.
        let below = paths.range(format!("{old}/")..format!("{old}0"));
        let moved: Vec<_> = below
            .map(|path| format!("{}{}", change.path, &path[old.len()..]))
            .collect();
        paths.extend(moved);
    }
}
