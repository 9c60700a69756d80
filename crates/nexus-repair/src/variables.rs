//! Rebuilds the rows without which a zone does not open: its format, counters and root directory.

use nexus_kernel::{Op, Result, Revision};
use nexus_tree::etag::Etag;
use nexus_tree::forks::{in_part, part_of};
use nexus_tree::keys;
use nexus_tree::records::{DentryRecord, InodeRecord, encode};
use nexus_tree::tree::{FormatRecord, format_with_compression};

use crate::scratch::prefix;
use crate::work::{FIRST, ROOT, Work};

/// Roles may name inodes and forks of which nothing else is left, so their numbers are skipped.
const INODES_SKIPPED: u64 = 1 << 30;
const PARTS_SKIPPED: u64 = 1 << 14;

impl Work<'_> {
    pub(crate) fn mend_variables(&mut self) -> Result<()> {
        self.mend_format()?;
        self.mend_floor()?;
        self.rows.put_if_absent(keys::TOPOLOGY, b"", self.now)?;
        let root = InodeRecord {
            mode: 0o755,
            ..self.new_directory(ROOT, "")
        };
        self.rows
            .put_if_absent(&keys::inode(ROOT), &encode(&root), FIRST)?;
        let are_in_doubt = self.doubts(keys::NEXT_INO) || self.doubts(keys::NEXT_PART);
        if are_in_doubt || !self.rows.has(keys::NEXT_INO)? {
            self.mend_counters()?;
        }
        Ok(())
    }

    /// Returns the value of a counter, which is 0 if it has no row.
    pub(crate) fn number(&self, key: &[u8]) -> Result<u64> {
        let row = self.rows.get(key)?;
        Ok(row.map_or(0, |row| keys::last_number(&row.bytes)))
    }

    pub(crate) fn set_number(&self, key: &[u8], number: u64) -> Result<()> {
        self.rows.put(key, &number.to_be_bytes(), self.now)
    }

    fn mend_format(&mut self) -> Result<()> {
        if let Some(format) = self.rows.get(keys::FORMAT)? {
            self.hash = format.decode::<FormatRecord>()?.check()?;
            if !self.doubts(keys::FORMAT) {
                return Ok(());
            }
        } else {
            for row in self.rows.scan(keys::all_inodes()) {
                if let Ok(etag) = Etag::from_bytes(&row?.decode::<InodeRecord>()?.etag) {
                    self.hash = etag.algorithm;
                    break;
                }
            }
        }
        self.raise_format()
    }

    /// Gives the zone a format that allows everything that a single node stores.
    pub(crate) fn raise_format(&self) -> Result<()> {
        if let Op::Max(key, format) = format_with_compression(self.hash)
            && self.rows.get(&key)?.is_none_or(|row| row.bytes < format)
        {
            self.rows.put(&key, &format, self.now)?;
        }
        Ok(())
    }

    /// Retention removes the log up to the floor, so the first record shows where a lost floor was.
    fn mend_floor(&mut self) -> Result<()> {
        self.floor = Revision(self.number(keys::COMPACTED)?);
        if !self.is_in_gap(keys::COMPACTED) {
            return Ok(());
        }
        let first = self.rows.first(&prefix(b"l"))?;
        let first = first.map_or(self.now, |row| row.stamp());
        if self.has_gap_in(&keys::log_between(Revision::ZERO, first)) {
            self.floor = self.now;
        } else if first > FIRST.next() {
            self.floor = self.floor.max(Revision(first.0 - 1));
            self.set_number(keys::COMPACTED, self.floor.0)?;
        }
        Ok(())
    }

    fn mend_counters(&self) -> Result<()> {
        let (mut ino, mut part) = (self.number(keys::NEXT_INO)?, self.number(keys::NEXT_PART)?);
        for tag in *b"dhi" {
            self.rows.each(prefix(&[tag]), |row| {
                let used = match tag {
                    b'd' => row.decode::<DentryRecord>()?.ino,
                    _ => row.ino(),
                };
                (ino, part) = (ino.max(in_part(0, used)), part.max(part_of(used)));
                Ok(())
            })?;
        }
        let fork = self.rows.last(&keys::all_parts())?;
        part = part.max(fork.map_or(0, |row| keys::last_number(&row.key)));
        self.set_number(keys::NEXT_INO, ino + INODES_SKIPPED)?;
        self.set_number(keys::NEXT_PART, part + PARTS_SKIPPED)
    }
}
