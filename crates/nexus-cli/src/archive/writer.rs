//! Writes the archive of `nexus export`, and verifies each file against its etag while writing.

use std::io::Write;

use nexus_client::{Error, Result};
use tar::EntryType;

use super::order::Order;
use super::pax::Records;
use super::{
    BLOCK, Entry, EntryKind, OpenFile, RECORD_BYTES, RECORD_ENTRIES, RECORD_TOTAL, RECORD_VERSION,
    Total, VERSION, header, padding,
};
use crate::io::io_error;

/// Writes an archive into `W`, entry by entry.
pub struct Writer<W> {
    out: W,
    hash: blake3::Hasher,
    order: Order,
    open: Option<OpenFile>,
    entries: u64,
    bytes: u64,
}

impl<W: Write> Writer<W> {
    /// Starts an archive by writing its global header to `out`.
    ///
    /// # Errors
    ///
    /// Returns an error if writing to `out` fails.
    pub fn new(out: W) -> Result<Self> {
        let hash = blake3::Hasher::new();
        let order = Order::default();
        let mut writer = Self {
            out,
            hash,
            order,
            open: None,
            entries: 0,
            bytes: 0,
        };
        let mut records = Records::default();
        records.push(RECORD_VERSION, VERSION);
        writer.put_records(EntryType::XGlobalHeader, records)?;
        Ok(writer)
    }

    /// Starts the next entry. For a file, the caller must then write the whole content.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if the entry's path is invalid or out of order, and `Corrupt` if
    /// the previous file is incomplete.
    pub fn entry(&mut self, entry: &Entry) -> Result<()> {
        self.close()?;
        self.order
            .admit(&entry.path, entry.kind == EntryKind::Directory)?;
        self.put_records(EntryType::XHeader, header::records(entry))?;
        self.put(header::plain(entry).as_bytes())?;
        self.entries += 1;
        self.open = OpenFile::of(entry)?;
        Ok(())
    }

    /// Appends content to the current entry.
    ///
    /// # Errors
    ///
    /// Returns `Corrupt` if the content is longer than the entry's size.
    pub fn content(&mut self, bytes: &[u8]) -> Result<()> {
        let Some(open) = &mut self.open else {
            return Err(mismatch(""));
        };
        let left = open.left.checked_sub(bytes.len() as u64);
        open.left = left.ok_or_else(|| mismatch(&open.path))?;
        open.hasher.update(bytes);
        self.bytes += bytes.len() as u64;
        self.put(bytes)
    }

    /// Writes the trailer, and returns the output and the totals of the archive.
    ///
    /// # Errors
    ///
    /// Returns `Corrupt` if the last file is incomplete.
    pub fn finish(mut self) -> Result<(W, Total)> {
        self.close()?;
        let hash = self.hash.finalize().to_hex().to_string();
        let mut records = Records::default();
        records.push(RECORD_ENTRIES, self.entries.to_string());
        records.push(RECORD_BYTES, self.bytes.to_string());
        records.push(RECORD_TOTAL, &hash);
        self.put_records(EntryType::XGlobalHeader, records)?;
        self.put(&[0; 2 * BLOCK])?;
        self.out
            .flush()
            .map_err(|e| io_error("could not write the archive", &e))?;
        Ok((
            self.out,
            Total {
                entries: self.entries,
                bytes: self.bytes,
                hash,
            },
        ))
    }

    fn close(&mut self) -> Result<()> {
        let Some(open) = self.open.take() else {
            return Ok(());
        };
        if open.left != 0 || open.hasher.finish().to_string() != open.etag {
            return Err(mismatch(&open.path));
        }
        self.put(&[0; BLOCK][..open.padding])
    }

    fn put_records(&mut self, kind: EntryType, records: Records) -> Result<()> {
        let records = records.into_bytes();
        self.put(header::before_records(kind, records.len()).as_bytes())?;
        self.put(&records)?;
        self.put(&[0; BLOCK][..padding(records.len() as u64)])
    }

    fn put(&mut self, bytes: &[u8]) -> Result<()> {
        self.hash.update(bytes);
        self.out
            .write_all(bytes)
            .map_err(|e| io_error("could not write the archive", &e))
    }
}

fn mismatch(path: &str) -> Error {
    Error::corrupt(
        "a file's content does not match its etag; run `nexus verify` to check the node's data",
    )
    .with("path", path.escape_debug())
}
