//! Decodes and verifies an archive, one block at a time.

use bytes::Bytes;
use nexus_kernel::{Entry, Error, Result};
use prost::encoding::{self, DecodeContext};
use prost::{DecodeError, Message};
use tokio::io::{AsyncRead, AsyncReadExt};

use crate::blob::BlobName;
use crate::chain::{
    self, ChainHash, HASH_LEN, HEAD_LEN, Kind, PAYLOAD_BYTES_MAX, PREAMBLE_LEN, check_items,
    too_large,
};
use crate::consistency::{ConsistencyChecker, Progress, damaged};
use crate::messages::{BlobsBlock, DamagedFile, HashAlgorithm, Header, Rows, RowsBlock, Trailer};

/// Reads an archive one block at a time. Before it returns a block, the reader verifies the hash
/// chain, the order of the rows and the name of each blob. At the end it verifies that nothing is
/// missing.
///
/// A reader cannot continue after an error. [`progress`](Self::progress) then reports where the
/// last valid block ends.
pub struct Reader<R> {
    input: R,
    header: Header,
    progress: Progress,
    checker: ConsistencyChecker,
    ended: bool,
    missing: Vec<BlobName>,
    damaged_files: Vec<DamagedFile>,
}

/// A decoded block of an archive.
#[derive(Clone, Debug, PartialEq)]
pub enum Block {
    /// Rows, in key order.
    Rows(Vec<Entry>),
    /// The end of the rows.
    RowsEnd(Rows),
    /// Blobs, ordered by name. [`Reader::missing`] lists the blobs that were omitted.
    Blobs(Vec<(BlobName, Bytes)>),
    /// The end of a complete archive.
    End(Trailer),
}

impl<R: AsyncRead + Unpin> Reader<R> {
    /// Reads the header. `input` must be positioned at the first byte of the archive.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` if the input is not an archive, `Unsupported` if it has another format
    /// version, `Corrupt` if the header is damaged, and `Unavailable` if reading fails.
    pub async fn begin(mut input: R) -> Result<Self> {
        let mut preamble = [0; PREAMBLE_LEN];
        let len = fill(&mut input, &mut preamble).await?;
        if len < PREAMBLE_LEN {
            preamble[len..].fill(0);
        }
        chain::check_preamble(&preamble)?;
        let mut before = Progress {
            revision: nexus_kernel::Revision::MAX,
            blocks: 0,
            bytes: PREAMBLE_LEN as u64,
            chain: ChainHash::beginning(),
            rows: 0,
            blobs_named: 0,
            has_all_rows: false,
            blobs: 0,
            blob_bytes: 0,
        };
        let (kind, payload) = next_block(&mut input, &mut before).await?.ok_or_else(cut)?;
        if kind != Kind::Header {
            return Err(damaged("the first block is not a header"));
        }
        let header: Header = decode(payload)?;
        check_header(&header)?;
        before.revision = header.revision();
        Ok(Self {
            input,
            header,
            progress: before,
            checker: ConsistencyChecker::new(),
            ended: false,
            missing: Vec::new(),
            damaged_files: Vec::new(),
        })
    }

    /// Returns the archive's header.
    #[must_use]
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// Returns the position and the totals after the last valid block.
    #[must_use]
    pub fn progress(&self) -> &Progress {
        &self.progress
    }

    /// Returns the blobs that the last block lists as missing. The rows reference them, but the
    /// archive does not contain their bytes.
    #[must_use]
    pub fn missing(&self) -> &[BlobName] {
        &self.missing
    }

    /// Returns the files that the last block lists as using missing blobs.
    #[must_use]
    pub fn damaged_files(&self) -> &[DamagedFile] {
        &self.damaged_files
    }

    /// Returns the next block, or `None` after the last one.
    ///
    /// # Errors
    ///
    /// `Corrupt` if the archive is truncated or modified, and `Unavailable` if reading fails.
    pub async fn next(&mut self) -> Result<Option<Block>> {
        self.missing.clear();
        self.damaged_files.clear();
        if self.ended {
            return Ok(None);
        }
        let mut progress = self.progress;
        let (kind, payload) = next_block(&mut self.input, &mut progress)
            .await?
            .ok_or_else(cut)?;
        let block = self.open(kind, payload, &mut progress)?;
        if let Block::End(_) = block {
            self.expect_no_more().await?;
            self.ended = true;
        }
        self.progress = progress;
        Ok(Some(block))
    }

    fn open(&mut self, kind: Kind, payload: Bytes, progress: &mut Progress) -> Result<Block> {
        match (kind, progress.has_all_rows) {
            (Kind::Rows, false) => self.rows(decode_items(payload)?, progress),
            (Kind::RowsEnd, false) => {
                let end: Rows = decode(payload)?;
                self.checker.rows_end(&end, progress)?;
                Ok(Block::RowsEnd(end))
            }
            (Kind::Blobs, true) => self.blobs(decode_items(payload)?, progress),
            (Kind::Trailer, true) => {
                let trailer: Trailer = decode(payload)?;
                self.checker.trailer(&trailer, progress)?;
                Ok(Block::End(trailer))
            }
            _ => Err(damaged("the blocks are out of order")),
        }
    }

    fn rows(&mut self, block: RowsBlock, progress: &mut Progress) -> Result<Block> {
        let rows: Vec<Entry> = block.rows.into_iter().map(Into::into).collect();
        for row in &rows {
            self.checker.row(row, progress)?;
        }
        Ok(Block::Rows(rows))
    }

    fn blobs(&mut self, block: BlobsBlock, progress: &mut Progress) -> Result<Block> {
        let mut blobs = Vec::with_capacity(block.blobs.len());
        for blob in block.blobs {
            let name = BlobName::new(&blob.name)?;
            self.checker.blob(name, &blob.bytes, progress)?;
            blobs.push((name, blob.bytes));
        }
        for name in block.missing {
            let name = BlobName::new(&name)?;
            self.checker.name(name, progress)?;
            self.missing.push(name);
        }
        self.damaged_files = block.damaged_files;
        Ok(Block::Blobs(blobs))
    }

    async fn expect_no_more(&mut self) -> Result<()> {
        match fill(&mut self.input, &mut [0]).await? {
            0 => Ok(()),
            _ => Err(damaged("there is data after the last block")),
        }
    }
}

fn check_header(header: &Header) -> Result<()> {
    if HashAlgorithm::try_from(header.hash).is_err() {
        return Err(Error::unsupported(
            "this version of Nexus does not support the zone's hash algorithm; use the \
             version that wrote the archive, or a newer one",
        )
        .with("hash", header.hash));
    }
    if header.revision_number == 0 {
        return Err(damaged("the header has no revision"));
    }
    Ok(())
}

/// Reads the next block and verifies its hash. Returns `None` if the input ends before the block.
async fn next_block(
    input: &mut (impl AsyncRead + Unpin),
    progress: &mut Progress,
) -> Result<Option<(Kind, Bytes)>> {
    let mut head = [0; HEAD_LEN];
    match fill(input, &mut head).await? {
        0 => return Ok(None),
        HEAD_LEN => {}
        _ => return Err(cut()),
    }
    let (kind, len) = head.split_at(1);
    let len = u32::from_be_bytes(len.try_into().expect("four bytes are left")) as usize;
    if len > PAYLOAD_BYTES_MAX {
        return Err(damaged("a block exceeds the maximum size").because(too_large(len)));
    }
    let mut rest = vec![0; len + HASH_LEN];
    if fill(input, &mut rest).await? < rest.len() {
        return Err(cut());
    }
    let rest = Bytes::from(rest);
    let (payload, hash) = (rest.slice(..len), &rest[len..]);
    let chain = progress.chain.after(&head, &payload);
    if hash != chain.as_bytes() {
        return Err(damaged("the hash of a block does not match its contents"));
    }
    let kind = Kind::from_byte(kind[0]).ok_or_else(|| damaged("a block has an unknown type"))?;
    progress.chain = chain;
    progress.blocks += 1;
    progress.bytes += (HEAD_LEN + len + HASH_LEN) as u64;
    Ok(Some((kind, payload)))
}

/// Reads until the buffer is full or the input ends. Returns the number of bytes read.
async fn fill(input: &mut (impl AsyncRead + Unpin), buffer: &mut [u8]) -> Result<usize> {
    let mut len = 0;
    while len < buffer.len() {
        match input.read(&mut buffer[len..]).await {
            Ok(0) => break,
            Ok(more) => len += more,
            Err(error) => {
                return Err(
                    Error::unavailable("the archive cannot be read; check the file").because(error),
                );
            }
        }
    }
    Ok(len)
}

fn decode<M: Message + Default>(payload: Bytes) -> Result<M> {
    M::decode(payload).map_err(unreadable)
}

/// Decodes a block of rows or blobs. The items are counted first, because even an empty item needs
/// memory once it is decoded.
fn decode_items<M: Message + Default>(payload: Bytes) -> Result<M> {
    let (mut rest, mut items) = (&payload[..], 0);
    while !rest.is_empty() {
        let (tag, wire) = encoding::decode_key(&mut rest).map_err(unreadable)?;
        encoding::skip_field(wire, tag, &mut rest, DecodeContext::default()).map_err(unreadable)?;
        items += 1;
    }
    check_items(items)
        .map_err(|why| damaged("a block has more rows or blobs than allowed").because(why))?;
    decode(payload)
}

fn unreadable(why: DecodeError) -> Error {
    damaged("a block cannot be decoded").because(why)
}

fn cut() -> Error {
    Error::corrupt(
        "the archive is truncated; continue the export with `nexus zones export \
         --resume`, or export the zone again",
    )
}
