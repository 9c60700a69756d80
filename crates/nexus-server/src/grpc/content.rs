//! The gRPC methods `Files.Read` and `Files.Write`, which stream file content.

use bytes::Bytes;
use futures::stream::{self, StreamExt, TryStreamExt};
use nexus_api::{CONTENT_LENGTH_HEADER, CheckSpace, ask};
use nexus_dispatch::requests::{Body, OpenFile, ReadOptions, WriteFile, refusal_of_announced};
use nexus_kernel::{ByteStream, Error, Result};
use nexus_proto::Wire;
use nexus_proto::v1::read_response::Part as ReadPart;
use nexus_proto::v1::write_request::Part as WritePart;
use nexus_proto::v1::{Changed, ReadHeader, ReadRequest, ReadResponse, WriteRequest};
use tonic::{Code, Request, Status, Streaming};

use super::{Answers, status, too_large};
use crate::shared::Shared;

/// The size of a data message. By default, gRPC clients accept messages of up to 4 MiB.
const PIECE_BYTES_MAX: usize = 1 << 20;

/// Streams a header message, followed by the content.
pub(super) async fn read(
    shared: Shared,
    request: Request<ReadRequest>,
) -> Result<Answers<ReadResponse>> {
    let zone = shared.client_of(request.extensions(), None)?;
    let request = request.into_inner();
    let options = ReadOptions {
        at: request.at.into(),
        offset: request.offset,
        length: request.length,
        version: request.version,
    };
    let path = request.path;
    let content = zone.call(OpenFile { path, options }).await?;
    let header = ReadPart::Header(ReadHeader {
        stat: Some(content.stat.into_message()),
        offset: content.range.start,
        length: content.range.end - content.range.start,
    });
    let parts = stream::iter([Ok(header)]).chain(pieces(content.body).map_ok(ReadPart::Data));
    let messages = parts.map_ok(|part| ReadResponse { part: Some(part) });
    Ok(messages.boxed())
}

pub(super) async fn write(
    shared: Shared,
    request: Request<Streaming<WriteRequest>>,
) -> Result<Changed> {
    let zone = shared.client_of(request.extensions(), None)?;
    let announced = announced_size(&request)?;
    let mut messages = request.into_inner();
    let first = messages.message().await.map_err(interrupted)?;
    let Some(WritePart::Header(header)) = first.and_then(|first| first.part) else {
        return Err(Error::invalid(
            "the first message of a write must be its header",
        ));
    };
    if let Some(size) = announced {
        let path = header.path.clone();
        refusal_of_announced(zone.call(ask!(CheckSpace { path, size })).await)?;
    }
    let pieces = messages.map(|message| match message.map_err(interrupted)?.part {
        Some(WritePart::Data(bytes)) => Ok(bytes),
        None => Ok(Bytes::new()),
        Some(WritePart::Header(_)) => Err(Error::invalid(
            "only the first message of a write may be a header",
        )),
    });
    let write = WriteFile {
        path: header.path,
        body: Body::Streamed(Box::pin(pieces)),
        options: Wire::from_message(header.options.unwrap_or_default())?,
    };
    zone.call(write).await.map(Wire::into_message)
}

fn announced_size<T>(request: &Request<T>) -> Result<Option<u64>> {
    let Some(value) = request.metadata().get(CONTENT_LENGTH_HEADER) else {
        return Ok(None);
    };
    let size = value.to_str().ok().and_then(|text| text.parse().ok());
    let invalid = || Error::invalid("x-nexus-content-length must be a number of bytes");
    size.map(Some).ok_or_else(invalid)
}

pub(super) fn interrupted(source: Status) -> Error {
    if source.code() == Code::OutOfRange {
        return too_large(&source);
    }
    Error::invalid("the stream was interrupted and nothing was changed; send it again")
        .because(source)
}

/// Splits a byte stream into chunks that each fit in a message.
pub(super) fn pieces(body: ByteStream) -> Answers<Bytes> {
    let cut = |mut piece: Bytes| {
        stream::iter(std::iter::from_fn(move || {
            let length = piece.len().min(PIECE_BYTES_MAX);
            (length > 0).then(|| Ok::<_, Status>(piece.split_to(length)))
        }))
    };
    body.map_err(status).map_ok(cut).try_flatten().boxed()
}
