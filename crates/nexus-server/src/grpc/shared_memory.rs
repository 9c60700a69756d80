//! The gRPC methods that carry the bytes of a mount's reads and writes in shared memory. They
//! dispatch the same operations as `Inodes.Read` and `Inodes.Write`.

use bytes::Bytes;
use nexus_dispatch::requests::Raw;
use nexus_kernel::{Error, Result};
use nexus_proto::v1::{
    ReadSharedRequest, ReadSharedResponse, ShareMemoryRequest, ShareMemoryResponse,
    WriteHandleRequest, WriteHandleResponse, WriteSharedRequest, WriteUnderLocksRequest,
};
use prost::Message;
use tonic::Request;

use super::operations::INODES_BYTES_MAX;
use crate::shared::Shared;

pub(super) async fn share(
    shared: Shared,
    request: Request<ShareMemoryRequest>,
) -> Result<ShareMemoryResponse> {
    let zone = shared.client_of(request.extensions(), None)?;
    let (socket, memory) = (
        id("socket", &request.get_ref().socket)?,
        shared.app.entropy.id(),
    );
    shared
        .common
        .regions
        .offer(&zone.context().principal, socket, memory)?;
    let memory = Bytes::copy_from_slice(&memory.to_be_bytes());
    Ok(ShareMemoryResponse { memory })
}

pub(super) async fn read(
    shared: Shared,
    request: Request<ReadSharedRequest>,
) -> Result<ReadSharedResponse> {
    let zone = shared.client_of(request.extensions(), None)?;
    let ReadSharedRequest {
        memory,
        offset,
        read,
    } = request.into_inner();
    let memory = shared
        .common
        .regions
        .get(&zone.context().principal, id("memory", &memory)?)?;
    let read = read.unwrap_or_default();
    let Raw(answer) = zone.call(Raw(read)).await?;
    // More bytes would overwrite the client's other buffers. Only a faulty peer sends them.
    if answer.data.len() > read.length as usize {
        return Err(Error::corrupt(
            "the mounted zone returned more bytes than were requested; check its node",
        ));
    }
    memory.write(offset, &answer.data).map_err(outside)?;
    let length = answer.data.len() as u32;
    Ok(ReadSharedResponse { length })
}

pub(super) async fn write(
    shared: Shared,
    request: Request<WriteSharedRequest>,
) -> Result<WriteHandleResponse> {
    let zone = shared.client_of(request.extensions(), None)?;
    let request = request.into_inner();
    let memory = shared
        .common
        .regions
        .get(&zone.context().principal, id("memory", &request.memory)?)?;
    if request.length as usize > INODES_BYTES_MAX {
        let error = Error::limit("at most 4 MiB can be written in one call");
        return Err(error.with("limit", INODES_BYTES_MAX));
    }
    let encoded = memory
        .read(request.offset, request.length as usize)
        .map_err(outside)?;
    let write = WriteHandleRequest::decode(encoded).map_err(|why| {
        Error::invalid("that part of the shared memory holds no WriteHandleRequest").because(why)
    })?;
    let Raw(written) = match request.locker {
        None => zone.call(Raw(write)).await?,
        Some(locker) => {
            let write = Some(write);
            zone.call(Raw(WriteUnderLocksRequest { locker, write }))
                .await?
        }
    };
    Ok(written)
}

fn id(field: &'static str, bytes: &[u8]) -> Result<u128> {
    let bytes = bytes.try_into().map(u128::from_be_bytes);
    bytes.map_err(|_| Error::invalid("the field must have 16 bytes").with("field", field))
}

fn outside(cause: std::io::Error) -> Error {
    Error::invalid("cannot use that part of the shared memory; check the offset and the length")
        .with("cause", cause)
}
