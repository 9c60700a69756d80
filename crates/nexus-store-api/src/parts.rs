//! Splitting of a body into parts for an upload.

use std::collections::VecDeque;

use bytes::Bytes;
use futures::TryStreamExt;
use nexus_kernel::{ByteStream, Result};

/// The unsent remainder of a body. It buffers at most one part and one more chunk of the stream.
pub struct Parts {
    /// The stream, or `None` once it has ended.
    body: Option<ByteStream>,
    held: VecDeque<Bytes>,
    held_bytes: usize,
    part_bytes: usize,
}

impl Parts {
    /// Splits `body` into parts of `part_bytes` bytes. Only the last part can be shorter.
    #[must_use]
    pub fn new(body: ByteStream, part_bytes: usize) -> Self {
        Self {
            body: Some(body),
            held: VecDeque::new(),
            held_bytes: 0,
            part_bytes,
        }
    }

    /// Reads and removes the next part. Fails if the body does.
    pub async fn take(&mut self) -> Result<Bytes> {
        self.fill().await?;
        let part = match self.peek(self.part_bytes).as_slice() {
            [whole] => whole.clone(),
            pieces => Bytes::from(pieces.concat()),
        };
        self.discard(part.len());
        Ok(part)
    }

    /// Buffers the next part, and returns whether it is the last. Fails if the body does.
    pub async fn fill(&mut self) -> Result<bool> {
        // Read at least one more byte, to learn whether another part follows.
        while self.held_bytes <= self.part_bytes
            && let Some(body) = &mut self.body
        {
            match body.try_next().await? {
                Some(piece) => {
                    self.held_bytes += piece.len();
                    self.held.push_back(piece);
                }
                None => self.body = None,
            }
        }
        Ok(self.body.is_none())
    }

    /// Returns whether all parts have been taken.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.body.is_none() && self.held_bytes == 0
    }

    /// Returns the number of buffered bytes.
    #[must_use]
    pub fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    /// Returns up to `bytes` bytes from the start of the buffer, without copying or removing them.
    #[must_use]
    pub fn peek(&self, mut bytes: usize) -> Vec<Bytes> {
        let cut = |piece: &Bytes| {
            let piece = piece.slice(..piece.len().min(bytes));
            bytes -= piece.len();
            (!piece.is_empty()).then_some(piece)
        };
        self.held.iter().filter_map(cut).collect()
    }

    /// Removes `bytes` bytes from the start of the buffer, which must hold that many.
    pub fn discard(&mut self, mut bytes: usize) {
        self.held_bytes -= bytes;
        while let Some(piece) = self.held.pop_front() {
            if piece.len() > bytes {
                self.held.push_front(piece.slice(bytes..));
                break;
            }
            bytes -= piece.len();
        }
    }
}
