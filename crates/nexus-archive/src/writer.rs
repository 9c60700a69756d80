//! Encodes an archive, one block at a time.

use bytes::{Bytes, BytesMut};
use nexus_kernel::{Entry, Error, Result};
use prost::Message;

use crate::blob::{BlobName, blob_named_by};
use crate::chain::{self, ChainHash, Kind, check_items, frame};
use crate::consistency::Progress;
use crate::messages::{Blob, BlobsBlock, DamagedFile, Header, Rows, RowsBlock, Trailer};

/// Encodes the blocks of an archive in sequence. Write the rows in key order, call
/// [`rows_end`](Self::rows_end), write the referenced blobs in name order, and call
/// [`finish`](Self::finish).
#[derive(Debug)]
pub struct Writer {
    progress: Progress,
}

impl Writer {
    /// Starts an archive. Returns the writer and the first bytes of the archive.
    ///
    /// # Errors
    ///
    /// `LimitExceeded` if the header does not fit in a block.
    pub fn begin(header: &Header) -> Result<(Self, Bytes)> {
        let preamble = chain::preamble();
        let mut writer = Self {
            progress: Progress {
                revision: header.revision(),
                blocks: 0,
                bytes: preamble.len() as u64,
                chain: ChainHash::beginning(),
                rows: 0,
                blobs_named: 0,
                has_all_rows: false,
                blobs: 0,
                blob_bytes: 0,
            },
        };
        let block = writer.block(Kind::Header, header)?;
        let mut first = BytesMut::from(&preamble[..]);
        first.extend_from_slice(&block);
        Ok((writer, first.freeze()))
    }

    /// Resumes an archive that already contains all its rows, at the position where a
    /// [`Reader`](crate::Reader) stopped.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` if the rows are incomplete, because the remaining rows would come from a
    /// different state of the zone.
    pub fn resume(progress: Progress) -> Result<Self> {
        if !progress.has_all_rows || progress.blobs > progress.blobs_named {
            return Err(Error::invalid(
                "the export cannot be resumed because the archive does not contain all \
                 its rows; export the zone again",
            ));
        }
        Ok(Self { progress })
    }

    /// Returns the position and the totals so far.
    #[must_use]
    pub fn progress(&self) -> &Progress {
        &self.progress
    }

    /// Encodes a block of one or more rows.
    ///
    /// # Errors
    ///
    /// `LimitExceeded` if the rows do not fit in one block, and `Corrupt` if a reference-count row
    /// has an invalid blob name.
    pub fn rows(&mut self, rows: Vec<Entry>) -> Result<Bytes> {
        check_items(rows.len())?;
        for row in &rows {
            let names = blob_named_by(row)?.is_some();
            self.progress.blobs_named += u64::from(names);
        }
        self.progress.rows += rows.len() as u64;
        let rows = rows.into_iter().map(Into::into).collect();
        self.block(Kind::Rows, &RowsBlock { rows })
    }

    /// Encodes the block that marks the end of the rows.
    ///
    /// # Errors
    ///
    /// This function does not fail in practice.
    pub fn rows_end(&mut self) -> Result<Bytes> {
        self.progress.has_all_rows = true;
        let end = Rows {
            rows: self.progress.rows,
            blobs: self.progress.blobs_named,
        };
        self.block(Kind::RowsEnd, &end)
    }

    /// Encodes a block of one or more blobs. The caller must ensure that each blob matches its
    /// name. The writer does not check this, but every reader does.
    ///
    /// # Errors
    ///
    /// `LimitExceeded` if the blobs do not fit in one block.
    pub fn blobs(&mut self, blobs: Vec<(BlobName, Bytes)>) -> Result<Bytes> {
        check_items(blobs.len())?;
        let blob = |(name, bytes): (BlobName, Bytes)| Blob {
            name: Bytes::copy_from_slice(name.as_bytes()),
            bytes,
        };
        let blobs: Vec<_> = blobs.into_iter().map(blob).collect();
        self.progress.blobs += blobs.len() as u64;
        let bytes = blobs.iter().map(|blob| blob.bytes.len() as u64);
        self.progress.blob_bytes += bytes.sum::<u64>();
        let block = BlobsBlock {
            blobs,
            ..BlobsBlock::default()
        };
        self.block(Kind::Blobs, &block)
    }

    /// Encodes a block that lists omitted blobs. Write it where those blobs belong in name order.
    ///
    /// # Errors
    ///
    /// `LimitExceeded` if the names do not fit in one block.
    pub fn missing(&mut self, names: Vec<BlobName>) -> Result<Bytes> {
        check_items(names.len())?;
        self.progress.blobs += names.len() as u64;
        let bytes = |name: BlobName| Bytes::copy_from_slice(name.as_bytes());
        let block = BlobsBlock {
            missing: names.into_iter().map(bytes).collect(),
            ..BlobsBlock::default()
        };
        self.block(Kind::Blobs, &block)
    }

    /// Encodes a block that lists the files whose blobs are [missing](Self::missing). Write it
    /// after the last blob.
    ///
    /// # Errors
    ///
    /// `LimitExceeded` if the list does not fit in one block.
    pub fn damaged_files(&mut self, damaged_files: Vec<DamagedFile>) -> Result<Bytes> {
        check_items(damaged_files.len())?;
        let block = BlobsBlock {
            damaged_files,
            ..BlobsBlock::default()
        };
        self.block(Kind::Blobs, &block)
    }

    /// Encodes the last block.
    ///
    /// # Errors
    ///
    /// `Corrupt` if the number of blobs written differs from the number that the rows reference.
    pub fn finish(mut self) -> Result<Bytes> {
        let Progress {
            rows,
            blobs,
            blob_bytes,
            blobs_named,
            ..
        } = self.progress;
        if blobs != blobs_named {
            return Err(Error::corrupt(
                "blobs are missing from the archive; export the zone again",
            )
            .with("blobs", blobs)
            .with("named", blobs_named));
        }
        let trailer = Trailer {
            rows,
            blobs,
            blob_bytes,
        };
        self.block(Kind::Trailer, &trailer)
    }

    fn block(&mut self, kind: Kind, payload: &impl Message) -> Result<Bytes> {
        let (block, chain) = frame(&self.progress.chain, kind, payload)?;
        self.progress.chain = chain;
        self.progress.blocks += 1;
        self.progress.bytes += block.len() as u64;
        Ok(block)
    }
}
