//! Splitting of a body into parts for a multipart upload.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use futures::TryStreamExt;
use nexus_kernel::{ByteStream, Result};

/// The unsent remainder of a body. It buffers at most one part and one more chunk of the stream.
pub(crate) struct Parts {
    /// The stream, or `None` once it has ended.
    body: Option<ByteStream>,
    held: VecDeque<Bytes>,
    held_bytes: usize,
    part_bytes: usize,
}

impl Parts {
    pub(crate) fn new(body: ByteStream, part_bytes: usize) -> Self {
        Self {
            body: Some(body),
            held: VecDeque::new(),
            held_bytes: 0,
            part_bytes,
        }
    }

    /// Returns the next part. Only the last part can be shorter than the configured size.
    pub(crate) async fn next(&mut self) -> Result<Bytes> {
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
        Ok(self.take(self.held_bytes.min(self.part_bytes)))
    }

    /// Returns whether all parts have been taken.
    pub(crate) fn is_done(&self) -> bool {
        self.body.is_none() && self.held_bytes == 0
    }

    fn take(&mut self, bytes: usize) -> Bytes {
        self.held_bytes -= bytes;
        let mut part = BytesMut::new();
        while let Some(mut piece) = self.held.pop_front() {
            let missing = bytes - part.len();
            if piece.len() > missing {
                self.held.push_front(piece.split_off(missing));
            }
            if piece.len() == bytes {
                return piece;
            }
            part.reserve(missing);
            part.extend_from_slice(&piece);
            if part.len() == bytes {
                break;
            }
        }
        part.freeze()
    }
}
