//! Passes the bytes of large reads and writes through memory that is shared with a node on the same
//! machine. The calls themselves still go over the connection.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use nexus_buffers::{Allocator, Buffer, LARGE_BYTES_MIN, Rendezvous, SharedPool};
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_proto::v1;
use prost::Message;
use tokio::sync::Mutex;
use tokio::time::Instant;
use tonic::{Response, Status};

use crate::connection::Client;
use crate::error::{detail, from_status, from_status_of_change, malformed_response};
use crate::retrying::random;

/// How long no memory is requested after the node has failed to share it.
const PAUSE: Duration = Duration::from_secs(30);

/// The current region, and the time before which it is not replaced.
pub(crate) struct SharedMemory(Mutex<(Arc<Region>, Instant)>);

impl fmt::Debug for SharedMemory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SharedMemory")
    }
}

struct Region {
    id: Bytes,
    pool: SharedPool,
}

/// A buffer that a call names to the node. If the call ends without the node's answer, the node may
/// still use the buffer later, so the whole region is then given up.
struct Lent {
    region: Arc<Region>,
    offset: u64,
    buffer: Option<Buffer>,
}

impl Lent {
    /// Takes the buffer back after a call. Returns `None` if the node did nothing because it does
    /// not know the region, or is too old to.
    fn settle<T>(
        mut self,
        answer: Result<Response<T>, Status>,
        convert: fn(Status) -> Error,
    ) -> Result<Option<(T, Buffer)>> {
        let status = match answer {
            Ok(answer) => return Ok(Some(answer.into_inner()).zip(self.buffer.take())),
            Err(status) => status,
        };
        let (is_from_node, error) = (detail(&status).is_some(), convert(status));
        if error.fact("shared_memory").is_some() || error.kind() == Kind::Unsupported {
            return Ok(None);
        }
        // With `Unavailable`, a follower may be reporting that it lost the leader's answer.
        self.buffer
            .take_if(|_| is_from_node && error.kind() != Kind::Unavailable);
        Err(error)
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        if self.buffer.is_some() {
            self.region.pool.close();
        }
    }
}

#[compile_once]
impl Client {
    /// Returns a client on the same connection whose large [inode-level](Self::inodes) reads and
    /// writes pass their bytes through memory that it shares with the node. While that memory is
    /// full or cannot be renewed, as after a failover to another machine, they use the connection.
    ///
    /// # Errors
    ///
    /// Returns `Unsupported` if the node is too old, or is on another machine or in another network
    /// namespace.
    pub async fn with_shared_memory(&self) -> Result<Self> {
        let state = (self.request_region().await?, Instant::now());
        let mut client = self.clone();
        client.memory = Some(Arc::new(SharedMemory(Mutex::new(state))));
        Ok(client)
    }

    async fn request_region(&self) -> Result<Arc<Region>> {
        let failed = |cause: std::io::Error| {
            Error::unavailable("cannot receive shared memory from the node; connect without it")
                .with("cause", cause)
        };
        let name = random()?;
        let rendezvous = Rendezvous::open(name).map_err(failed)?;
        let socket = Bytes::copy_from_slice(&name.to_be_bytes());
        let answer = self
            .wire_shared_memory()
            .share_memory(v1::ShareMemoryRequest { socket })
            .await;
        let id = answer.map_err(from_status)?.into_inner().memory;
        let secret = id[..].try_into().map(u128::from_be_bytes);
        let secret = secret
            .map_err(|_| malformed_response("the id of the shared memory has the wrong length"))?;
        let pool = rendezvous.accept(secret).map_err(failed)?;
        Ok(Arc::new(Region { id, pool }))
    }

    async fn lend(&self, bytes: usize) -> Option<Lent> {
        let memory = self.memory.as_ref().filter(|_| bytes >= LARGE_BYTES_MIN)?;
        let (region, paused_until) = &mut *memory.0.lock().await;
        if region.pool.is_closed() && Instant::now() >= *paused_until {
            match self.request_region().await {
                Ok(new) => *region = new,
                Err(error) => {
                    tracing::warn!(%error, "cannot renew the shared memory; using the connection for now");
                    *paused_until = Instant::now() + PAUSE;
                }
            }
        }
        let buffer = region.pool.allocate(bytes);
        Some(Lent {
            offset: buffer.offset()? as u64,
            region: Arc::clone(region),
            buffer: Some(buffer),
        })
    }

    /// Reads through shared memory. Returns `None` if the caller must use the connection.
    pub(crate) async fn read_shared(&self, read: v1::ReadHandleRequest) -> Result<Option<Bytes>> {
        let Some(lent) = self.lend(read.length as usize).await else {
            return Ok(None);
        };
        let request = v1::ReadSharedRequest {
            memory: lent.region.id.clone(),
            offset: lent.offset,
            read: Some(read),
        };
        let answer = self.wire_shared_memory().read_shared(request).await;
        let Some((answer, mut buffer)) = lent.settle(answer, from_status)? else {
            return Ok(None);
        };
        if answer.length > read.length {
            return Err(malformed_response("more bytes were read than requested"));
        }
        buffer.advance(answer.length as usize);
        Ok(Some(buffer.freeze()))
    }

    /// Writes through shared memory. Returns `None` if the caller must use the connection.
    pub(crate) async fn write_shared(
        &self,
        locker: Option<u64>,
        write: &v1::WriteHandleRequest,
    ) -> Result<Option<v1::WriteHandleResponse>> {
        let length = write.encoded_len();
        let Some(mut lent) = self.lend(length).await else {
            return Ok(None);
        };
        if let Some(buffer) = &mut lent.buffer {
            write
                .encode(&mut buffer.unfilled())
                .expect("the buffer has the message's length");
        }
        let request = v1::WriteSharedRequest {
            memory: lent.region.id.clone(),
            offset: lent.offset,
            length: length as u32,
            locker,
        };
        let answer = self.wire_shared_memory().write_shared(request).await;
        Ok(lent
            .settle(answer, from_status_of_change)?
            .map(|(answer, _)| answer))
    }
}
