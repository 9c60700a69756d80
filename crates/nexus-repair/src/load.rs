//! Collects the verified rows, and fills the gaps from backups and stray pages.

use futures::TryStreamExt;
use nexus_backup::{Repository, ZoneBackup};
use nexus_kernel::{Entry, Kind, Result, Revision, Timestamp};
use nexus_tree::keys;
use nexus_tree::records::{InodeRecord, LogRecord, decode};
use nexus_tree::time::format_rfc3339;

use crate::FindingKind::{Note, Uncertain};
use crate::scratch::{Origin, zone_rows};
use crate::work::{ROOT, Work};

/// Clients may hold the revisions of lost commits as cursors and fencing tokens.
const REVISIONS_SKIPPED: u64 = 1_000_000_000;
const UPLOADS: &[u8] = b"suploads/";

impl Work<'_> {
    pub(crate) async fn load(&mut self) -> Result<()> {
        let (repair, mut uploads) = (self.repair, 0);
        for row in repair.damaged.rows() {
            match row {
                Ok(row) if row.key.starts_with(UPLOADS) => uploads += 1,
                Ok(row) => self.take(&row, Origin::Verified)?,
                Err(gap) => self.gaps.push(gap),
            }
        }
        if uploads > 0 {
            self.report(
                Note,
                None,
                &format!("unfinished uploads that must start again: {uploads}"),
            )?;
        }
        if !self.gaps.is_empty() {
            let detail = format!("unreadable parts of the metastore: {}", self.gaps.len());
            self.report(Note, None, &detail)?;
            for row in repair.damaged.stray_rows() {
                self.offer(&row, Origin::Stray)?;
            }
        }
        if self.is_damaged() {
            self.fill_from_backups().await?;
        }
        if let Some((after, why)) = repair.damaged.lost_commits() {
            self.now.0 += REVISIONS_SKIPPED;
            let until = keys::log_between(Revision::ZERO, after.max(self.backed_up));
            let changes = match self.rows.last(&until)? {
                Some(last) => {
                    let time = format_rfc3339(Timestamp(last.decode::<LogRecord>()?.time));
                    format!("changes after revision {} of {time}", last.stamp())
                }
                None => "any change".into(),
            };
            self.report(
                Uncertain,
                Some("/"),
                &format!("{why}; {changes} may be lost"),
            )?;
        }
        Ok(())
    }

    fn take(&mut self, row: &Entry, origin: Origin) -> Result<()> {
        let Entry { key, value } = row;
        self.now = self.now.max(value.revision.next());
        // References are counted again.
        if !zone_rows().contains(key) || b"cfF".contains(&key[0]) {
            return Ok(());
        }
        self.rows.put_as(key, &value.bytes, value.revision, origin)
    }

    /// Takes a row that may be outdated, if it is the best that is known for a doubtful key.
    fn offer(&mut self, row: &Entry, origin: Origin) -> Result<()> {
        let revision = row.value.revision;
        let is_wanted = match self.lost_after {
            Some(after) => self.is_in_gap(&row.key) || revision > after,
            None => self.is_in_gap(&row.key) && revision < self.now,
        };
        if !is_wanted || !may_return(&row.key, origin) {
            return Ok(());
        }
        let known = self.rows.get(&row.key)?;
        let is_better = known.is_none_or(|it| (it.revision, it.origin) < (revision, origin));
        match is_better && nexus_fs::is_well_formed_row(row) {
            true => self.take(row, origin),
            false => Ok(()),
        }
    }

    /// Offers the rows of the newest backup, and of earlier ones for as long as parts are damaged.
    async fn fill_from_backups(&mut self) -> Result<()> {
        let Some(backups) = self.repair.backups else {
            return Ok(());
        };
        for &number in &backups.numbers {
            let Some(zone) = self.backup(&backups.repository, number).await? else {
                continue;
            };
            let (mut chunks, mut is_whole) = (backups.repository.salvage_rows(&zone), true);
            while let Some(chunk) = chunks.try_next().await? {
                is_whole &= chunk.is_some();
                for row in chunk.iter().flatten() {
                    self.offer(row, Origin::Backup)?;
                }
            }
            let (time, revision) = (format_rfc3339(zone.created()), zone.revision);
            let state = if is_whole {
                ""
            } else {
                ", which is damaged too"
            };
            let detail = format!("used backup {number} of {time}, at revision {revision}{state}");
            self.report(Note, None, &detail)?;
            if is_whole {
                self.backed_up = Revision(revision);
                break;
            }
        }
        Ok(())
    }

    /// Returns this zone's part of a backup, unless the backup is from another history.
    pub(crate) async fn backup(
        &self,
        from: &Repository,
        number: u64,
    ) -> Result<Option<ZoneBackup>> {
        let manifest = match from.find(Some(number)).await {
            Err(error) if error.kind() == Kind::Corrupt => {
                self.report(
                    Note,
                    None,
                    &format!("backup {number} is damaged, and was not used"),
                )?;
                return Ok(None);
            }
            manifest => manifest?,
        };
        let zone = manifest.zone(self.repair.name).ok();
        let Some(zone) = zone.filter(|zone| Some(zone.created()) >= self.repair.created) else {
            return Ok(None);
        };
        if !self.continues(from, zone).await? {
            let detail = format!("backup {number} is not from this zone's past, and was not used");
            self.report(Note, None, &detail)?;
            return Ok(None);
        }
        Ok(Some(zone.clone()))
    }

    /// Returns whether the zone has the backup's creation time and last operation, as far as they
    /// are readable. It lacks that operation if it was restored from an earlier backup.
    async fn continues(&self, from: &Repository, zone: &ZoneBackup) -> Result<bool> {
        let (root, mut last) = (keys::inode(ROOT), None);
        let mut chunks = from.salvage_rows(zone);
        while let Some(chunk) = chunks.try_next().await? {
            for row in chunk.into_iter().flatten() {
                if row.key.starts_with(b"l") {
                    last = Some(row);
                } else if row.key == root
                    && let Some(own) = self.rows.get(&root)?
                    && own.origin != Origin::Rebuilt
                    && own.decode::<InodeRecord>()?.created
                        != decode::<InodeRecord>(row.value.bytes)?.created
                {
                    return Ok(false);
                }
            }
        }
        let Some(Entry { key, value }) = last else {
            return Ok(true);
        };
        let earlier = keys::log_between(Revision::ZERO, value.revision);
        Ok(match self.rows.get(&key)? {
            Some(own) => own.bytes == value.bytes,
            None => {
                self.is_in_gap(&key)
                    || self.lost_after.is_some_and(|after| after < value.revision)
                    || self
                        .rows
                        .last(&earlier)?
                        .is_none_or(|row| row.origin != Origin::Verified)
            }
        })
    }
}

/// Returns whether a row may be used although it may have been deleted.
fn may_return(key: &[u8], origin: Origin) -> bool {
    match key {
        // Leases, and work in progress that would delete or overwrite data if it ran again.
        [b'k' | b'o' | b'q', ..] | keys::COLLECTING => false,
        _ if key.starts_with(UPLOADS) || keys::is_intent(key) => false,
        // API keys from before zone format 6, which no log record can confirm.
        _ if key.starts_with(b"skey/") => false,
        // These rows have no history, and those of different times do not fit together.
        [b's' | b'b', ..] => origin == Origin::Backup,
        _ => true,
    }
}
