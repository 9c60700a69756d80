//! The feed, through which a zone's holder tells other members what its durable commits have changed.
//!
//! A commit travels as its revision, its number of operations, and the operations. Each of those is a
//! tag and two fields with their lengths. Commits may arrive twice, or out of order within a batch.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use nexus_kernel::{KeyRange, Limits, Op, Revision};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::broadcast;
use tokio::time::timeout;

/// A follower is dropped if it is this many commits behind, or takes this long to accept a message.
pub(super) const BEHIND_MAX: usize = 4096;
const SEND_WITHIN: Duration = Duration::from_secs(2);

pub(super) type Applied = (Revision, Arc<[Op]>);
/// It never makes a commit wait, and keeps nothing while nobody follows.
pub(super) type Feed = broadcast::Sender<Applied>;

/// Sends commits until the follower leaves or falls behind.
pub(super) async fn send(
    mut commits: broadcast::Receiver<Applied>,
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
) -> io::Result<()> {
    loop {
        let first = tokio::select! {
            first = commits.recv() => first.map_err(io::Error::other)?,
            _ = stream.read_u8() => return Ok(()),
        };
        let mut message = Vec::new();
        encode(&first, &mut message);
        for _ in 0..commits.len() {
            encode(&commits.try_recv().map_err(io::Error::other)?, &mut message);
        }
        timeout(SEND_WITHIN, stream.write_all(&message)).await??;
        timeout(SEND_WITHIN, stream.flush()).await??;
    }
}

fn encode((revision, ops): &Applied, message: &mut Vec<u8>) {
    message.put_u64(revision.0);
    message.put_u32(ops.len() as u32);
    let mut put = |tag, key: &[u8], other: &[u8]| {
        message.put_u8(tag);
        for field in [key, other] {
            message.put_u32(field.len() as u32);
            message.put_slice(field);
        }
    };
    for op in ops.iter() {
        match op {
            Op::Put(key, value) => put(b'p', key, value),
            Op::Delete(key) => put(b'd', key, b""),
            Op::DeleteRange(range) => put(b'r', &range.start, &range.end),
            Op::Add(key, amount) => put(b'a', key, &amount.to_be_bytes()),
            Op::Max(key, value) => put(b'm', key, value),
            Op::PutStamped(prefix, value) => put(b's', prefix, value),
        }
    }
}

/// Waits for the next commit.
pub(super) async fn receive(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Applied> {
    let (revision, mut ops) = (Revision(stream.read_u64().await?), Vec::new());
    for _ in 0..stream.read_u32().await? {
        let tag = stream.read_u8().await?;
        let (key, other) = (field(stream).await?, field(stream).await?);
        ops.push(match (tag, <[u8; 8]>::try_from(&other[..])) {
            (b'p', _) => Op::Put(key, other),
            (b'd', _) => Op::Delete(key),
            (b'r', _) => Op::DeleteRange(KeyRange {
                start: key,
                end: other,
            }),
            (b'a', Ok(amount)) => Op::Add(key, i64::from_be_bytes(amount)),
            (b'm', _) => Op::Max(key, other),
            (b's', _) => Op::PutStamped(key, other),
            _ => return Err(ErrorKind::InvalidData.into()),
        });
    }
    Ok((revision, ops.into()))
}

async fn field(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Bytes> {
    let length = stream.read_u32().await? as usize;
    if length > Limits::STANDARD.value_bytes_max {
        return Err(ErrorKind::InvalidData.into());
    }
    let mut field = vec![0; length];
    stream.read_exact(&mut field).await?;
    Ok(field.into())
}
