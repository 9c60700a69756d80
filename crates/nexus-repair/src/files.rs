//! Makes every state of every file readable, by rolling files back or removing them.

use bytes::Bytes;
use futures::TryStreamExt;
use nexus_kernel::{Entry, Result, Revision};
use nexus_tree::etag::Etag;
use nexus_tree::keys;
use nexus_tree::records::{InodeRecord, decode, encode, kind_code, place};
use nexus_tree::types::FileKind;

use crate::FindingKind::{self, Attributes, FromBackup, History, Lost, Older, Orphan, Uncertain};
use crate::contents::Contents;
use crate::forks::past_state;
use crate::names::place_of;
use crate::scratch::{Note, Origin, Row, prefix};

/// The end of the etag in a key that has one after its tag.
const ETAG_END: usize = 34;

impl Contents<'_, '_> {
    pub(crate) async fn mend_files(&self) -> Result<()> {
        let work = self.work;
        self.check_history().await?;
        for row in work.rows.scan(keys::all_inodes()) {
            self.check_file(&row?).await?;
        }
        let has_unreadable = work.rows.first(&Note::Unreadable.all())?.is_some();
        if has_unreadable {
            self.find_spares().await?;
        }
        for row in work.rows.scan(Note::Unreadable.all()) {
            self.roll_back(&row?).await?;
        }
        let may_lack_files = work.has_gap_among(b"d") && work.has_gap_among(b"i");
        if has_unreadable || may_lack_files || work.lost_after.is_some() {
            self.adopt_contents().await?;
        }
        for (tag, count) in [(b"n", b"f"), (b"D", b"F")] {
            work.rows.each(prefix(tag), |row| {
                match work.rows.has(&[count, &row.key[1..ETAG_END]].concat())? {
                    true => Ok(()),
                    false => work.rows.remove(&row.key),
                }
            })?;
        }
        match self.from_backups.get() {
            0 => Ok(()),
            blobs => work.report(
                FindingKind::Note,
                None,
                &format!("blobs that were copied from a backup: {blobs}"),
            ),
        }
    }

    async fn check_history(&self) -> Result<()> {
        let (work, mut reported) = (self.work, None);
        for row in work.rows.scan(keys::all_inode_history()) {
            let row = row?;
            let Some(record) = past_state(&row)? else {
                continue;
            };
            if self.is_readable(&record).await? {
                self.count_version(row.ino(), &record, row.stamp())?;
                continue;
            }
            let version = (row.ino(), record.version);
            if reported.replace(version) != Some(version) {
                work.report_on(
                    History,
                    row.ino(),
                    &format!("version {} is lost", record.version),
                )?;
            }
            work.copy_into_forks(row.ino(), &record)?;
            work.rows.remove(&row.key)?;
        }
        Ok(())
    }

    /// Counts the reference of a state that ends at `end`. The states of one version share one.
    fn count_version(&self, ino: u64, record: &InodeRecord, end: Revision) -> Result<()> {
        let Some(key) = record.content_references()? else {
            return Ok(());
        };
        let mut earlier = self
            .work
            .rows
            .scan_back(keys::inode_history_before(ino, end));
        let before = earlier.find_map(|row| row.and_then(|row| past_state(&row)).transpose());
        let before: InodeRecord = before.transpose()?.unwrap_or_default();
        match before.version == record.version
            && before.content_references()?.as_ref() == Some(&key)
        {
            true => Ok(()),
            false => self.count(&key),
        }
    }

    async fn check_file(&self, row: &Row) -> Result<()> {
        let (work, ino, record) = (self.work, row.ino(), row.decode()?);
        if row.bytes.is_empty() {
            return Ok(());
        }
        if !self.is_readable(&record).await? {
            work.copy_into_forks(ino, &record)?;
            return work
                .rows
                .put(&Note::Unreadable.of(ino), &row.bytes, row.revision);
        }
        self.count_version(ino, &record, work.now)?;
        let (kind, detail) = match (row.origin, work.is_current(row)) {
            (Origin::Rebuilt, is_current) if is_current || record.is_dir() => (
                Attributes,
                "its inode was rebuilt; check its owner, mode and times",
            ),
            (_, true) => return Ok(()),
            (Origin::Backup, _) => (FromBackup, "it may have changed after the backup"),
            _ => (
                Uncertain,
                "this is the newest state that was found, and it may be outdated",
            ),
        };
        // Forks may inherit the same state.
        work.are_forks_uncertain
            .update(|are| are || kind != Attributes);
        self.report(kind, ino, detail)
    }

    /// Reports a file under each of its names.
    fn report(&self, kind: FindingKind, ino: u64, detail: &str) -> Result<()> {
        self.work.report_on(kind, ino, detail)?;
        self.work.rows.each(keys::extra_names(ino), |row| {
            let (parent, name) = place_of(&row);
            let above = self.work.last_path(parent)?;
            let path = above.map(|above| nexus_tree::path::join(&above, name));
            self.work.report(kind, path.as_deref(), detail)
        })
    }

    /// Looks in the backups for versions of the unreadable files that retention has since removed.
    async fn find_spares(&self) -> Result<()> {
        let (work, Some(backups)) = (self.work, self.work.repair.backups) else {
            return Ok(());
        };
        for &number in &backups.numbers {
            if let Some(zone) = work.backup(&backups.repository, number).await? {
                let mut chunks = backups.repository.salvage_rows(&zone);
                while let Some(chunk) = chunks.try_next().await? {
                    chunk
                        .iter()
                        .flatten()
                        .try_for_each(|row| self.take_spare(row))?;
                }
                break;
            }
        }
        Ok(())
    }

    fn take_spare(&self, Entry { key, value }: &Entry) -> Result<()> {
        let rows = &self.work.rows;
        match key.split_first() {
            Some((b'i', ino)) if rows.has(&Note::Unreadable.key(ino))? => {
                let key = Note::Spare.key(&[ino, b"backup"].concat());
                rows.put_as(&key, &value.bytes, value.revision, Origin::Backup)
            }
            Some((b'n', _)) if rows.has(&[b"f", &key[1..ETAG_END]].concat())? => Ok(()),
            Some((b'n' | b'D', _)) => rows.put_if_absent(key, &value.bytes, self.work.now),
            _ => Ok(()),
        }
    }

    async fn roll_back(&self, row: &Row) -> Result<()> {
        let (work, ino, mut record) = (self.work, row.ino(), row.decode::<InodeRecord>()?);
        let mut best = self
            .earlier_version(ino, &record)?
            .map(|it| (it, "history"));
        for spare in work.rows.scan(prefix(&Note::Spare.of(ino))) {
            let Row { bytes, origin, .. } = spare?;
            let spare: InodeRecord = decode(bytes)?;
            let is_newer = best
                .as_ref()
                .is_none_or(|(best, _)| best.version < spare.version);
            if is_newer && spare.kind == record.kind && self.is_readable(&spare).await? {
                best = Some((
                    spare,
                    if origin == Origin::Backup {
                        "a backup"
                    } else {
                        "history"
                    },
                ));
            }
        }
        let Some((older, source)) = best else {
            self.report(Lost, ino, "no version of its content is readable")?;
            work.rows.each(keys::extra_names(ino), |name| {
                work.unlink(ino, place_of(&name))
            })?;
            work.unlink(ino, (record.parent, &record.name))?;
            return work.remove_inode(ino);
        };
        let version = older.version;
        self.report(
            Older,
            ino,
            &format!(
                "its newest state is lost; it has the content of version {version}, from {source}"
            ),
        )?;
        record.begin_version(record.version.max(version) + 1);
        (record.etag, record.size, record.modified) = (older.etag, older.size, older.modified);
        (record.place, record.inline) = (older.place, older.inline);
        record.changed = work.repair.time.0;
        work.rows
            .put(&keys::inode(ino), &encode(&record), work.now)?;
        self.count_version(ino, &record, work.now)
    }

    /// Returns the newest state in the history of a file, of the one that it replaced, or of its
    /// original. Only readable states are left in history.
    fn earlier_version(&self, ino: u64, lost: &InodeRecord) -> Result<Option<InodeRecord>> {
        let work = self.work;
        let replaced = lost.follows.map(|replaced| (replaced.ino, work.now));
        let original = match work.origin_of(ino)? {
            Some((fork, source)) => Some((source, work.base_at(&fork, work.now)?.next())),
            None => None,
        };
        for (ino, before) in [Some((ino, work.now)), replaced, original]
            .into_iter()
            .flatten()
        {
            for row in work.rows.scan_back(keys::inode_history_before(ino, before)) {
                // An empty state is usually the moment between creating a file and writing it.
                if let Some(state) = past_state::<InodeRecord>(&row?)?
                    && state.kind == lost.kind
                    && state.size > 0
                    && state.place != place::EXTERNAL
                {
                    return Ok(Some(state));
                }
            }
        }
        Ok(None)
    }

    /// Keeps the intact contents that no file uses, because they may be what is left of lost files.
    async fn adopt_contents(&self) -> Result<()> {
        let (work, mut directory) = (self.work, None);
        for (range, place) in [
            (prefix(b"n"), place::CHUNKS),
            (Note::Copy.all(), place::BLOB),
        ] {
            for row in work.rows.scan(range) {
                let row = row?;
                // A manifest that only came along with a spare state is of a deleted file.
                if place == place::BLOB || row.origin != Origin::Rebuilt {
                    let etag = Etag::from_bytes(&row.key[1..ETAG_END])?;
                    self.adopt_content(etag, place, &mut directory).await?;
                }
            }
        }
        let detail = "contents and parts of contents that no file uses, named by their hashes";
        directory.map_or(Ok(()), |ino| work.report_on(Orphan, ino, detail))
    }

    async fn adopt_content(
        &self,
        etag: Etag,
        place: u32,
        directory: &mut Option<u64>,
    ) -> Result<()> {
        let (work, count) = (self.work, keys::content_references(&etag, place));
        let may_be_cut = place == place::CHUNKS && work.has_gap_in(&keys::manifest(&etag));
        if may_be_cut || etag.algorithm != work.hash || work.rows.has(&count)? {
            return Ok(());
        }
        let Some(size) = self.check(etag, place).await? else {
            return Ok(());
        };
        let parent = match *directory {
            Some(ino) => ino,
            None => *directory
                .insert(work.create(&work.new_directory(work.lost_and_found()?, "contents"))?),
        };
        let name = etag.to_string();
        if work.child(parent, &name)?.is_some() {
            return Ok(());
        }
        work.create(&InodeRecord {
            kind: kind_code(FileKind::File),
            mode: 0o600,
            etag: Bytes::copy_from_slice(&etag.to_bytes()),
            version: 1,
            size,
            place,
            ..work.new_directory(parent, &name)
        })?;
        self.count(&count)
    }
}
