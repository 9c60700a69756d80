//! Handlers for reading, writing and locking files through the handles of remote mounts.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use nexus_dispatch::requests::Raw;
use nexus_fs::{Ino, OpenMode, SetAttributes};
use nexus_kernel::{Error, Result, Timestamp};
use nexus_proto::OPEN_AHEAD_MAX;
use nexus_proto::v1::*;

use super::messages::{self, at};
use super::{Call, Table};
use crate::handles::{Open, written, zeroed};

/// The maximum number of bytes returned in the response that opens a file.
const HEAD_BYTES_MAX: u32 = 64 << 10;
const READ_BYTES_MAX: u32 = 2 << 20;
/// The longest time that one call may wait for a file lock.
const LOCK_WAIT_MS_MAX: u32 = 60_000;
/// The maximum number of handles listed in one call.
const NAMED_MAX: usize = 16_384;

pub(super) fn serve(table: &mut Table) {
    table.serve_message(|call, Raw(request): Raw<ReadPastRequest>| async move {
        check_length(request.length)?;
        let then = call.files.as_of(at(&request.at)?).await?;
        let file = then.open(Ino(request.ino)).await?;
        let data = file.read(request.offset, request.length as usize).await?;
        Ok(Raw(ReadHandleResponse { data }))
    });
    table.serve_message(|call, Raw(request): Raw<OpenRequest>| async move {
        let mode = match request.write {
            true => OpenMode::ReadWrite,
            false => OpenMode::Read,
        };
        open(&call, Ino(request.ino), mode, request.head)
            .await
            .map(Raw)
    });
    table.serve_message(open_ahead);
    table.serve_message(|call, Raw(request): Raw<ReadHandleRequest>| async move {
        check_length(request.length)?;
        let open = call.zone()?.handles.get(&call.files, request.handle)?;
        let data = open
            .handle
            .read(request.offset, request.length as usize)
            .await?;
        Ok(Raw(ReadHandleResponse { data }))
    });
    table.serve_message(write);
    table.serve_message(write_and_get_attributes);
    table.serve_message(zero_range);
    table.serve_message(|call, Raw(request): Raw<CloseRequest>| async move {
        check_named(&request.handles)?;
        let mut closed = Ok(());
        for number in request.handles {
            closed = closed.and(call.zone()?.handles.close(&call.files, number).await);
        }
        closed.map(|()| Raw(CloseResponse {}))
    });
    table.serve_message(|call, Raw(request): Raw<KeepAliveRequest>| async move {
        check_named(&request.handles)?;
        let (handles, mut unknown) = (&call.zone()?.handles, request.handles);
        unknown.retain(|number| handles.get(&call.files, *number).is_err());
        Ok(Raw(KeepAliveResponse { unknown }))
    });
    locks(table);
}

fn locks(table: &mut Table) {
    table.serve_message(|call, _: Raw<OpenLockerRequest>| async move {
        let locker = call.zone()?.handles.lockers.open(&call.files)?;
        Ok(Raw(OpenLockerResponse { locker }))
    });
    table.serve_message(
        |call, Raw(request): Raw<KeepLockerAliveRequest>| async move {
            let found = call
                .zone()?
                .handles
                .lockers
                .get(&call.files, request.locker);
            let ended = found.is_err();
            Ok(Raw(KeepLockerAliveResponse { ended }))
        },
    );
    table.serve_message(
        |call, Raw(request): Raw<WriteUnderLocksRequest>| async move {
            call.zone()?
                .handles
                .lockers
                .get(&call.files, request.locker)?;
            write(call, Raw(request.write.unwrap_or_default())).await
        },
    );
    table.serve_message(|call, Raw(request): Raw<SetFileLockRequest>| async move {
        let open = call.zone()?.handles.get(&call.files, request.handle)?;
        let locker = call
            .zone()?
            .handles
            .lockers
            .get(&call.files, request.locker)?;
        let lock = messages::lock(request.lock)?;
        let (changed_until, holds) = match request.unlock {
            true => (0, open.handle.unlock(&locker, &lock)?),
            false => (open.handle.lock(&locker, &lock).await?.0, true),
        };
        Ok(Raw(SetFileLockResponse {
            changed_until,
            holds,
        }))
    });
    table.serve_message(|call, Raw(request): Raw<TestFileLockRequest>| async move {
        let open = call.zone()?.handles.get(&call.files, request.handle)?;
        let locker = call
            .zone()?
            .handles
            .lockers
            .get(&call.files, request.locker)?;
        let (lock, wait) = (messages::lock(request.lock)?, lock_wait(request.wait_ms)?);
        crate::audit::note_wait(!wait.is_zero());
        let found = open.handle.lock_in_the_way(&locker, &lock, wait);
        let found = call.zone()?.until_closing(found).await?;
        let in_the_way = found.map(nexus_proto::Wire::into_message);
        Ok(Raw(TestFileLockResponse { in_the_way }))
    });
}

async fn open_ahead(
    call: Call,
    Raw(request): Raw<OpenAheadRequest>,
) -> Result<Raw<OpenAheadResponse>> {
    if request.inos.len() > OPEN_AHEAD_MAX {
        let error = Error::limit("at most 48 files can be opened in one call");
        return Err(error.with("limit", OPEN_AHEAD_MAX));
    }
    // A hook must not hear of reads that no program has asked for.
    if call.files.has_read_hooks() {
        return Ok(Raw(OpenAheadResponse::default()));
    }
    let files = request
        .inos
        .into_iter()
        .map(|ino| open_if_small(&call, Ino(ino)));
    let files = join_all(files).await.into_iter().flatten().collect();
    Ok(Raw(OpenAheadResponse { files }))
}

/// An error is left for the program's own open to find.
async fn open_if_small(call: &Call, ino: Ino) -> Option<Opened> {
    let stat = call.files.getattr(ino).await.ok();
    stat.filter(|stat| stat.size < u64::from(HEAD_BYTES_MAX))?;
    // The record of reads must not show a file that no program has asked for.
    if call.files.records_reads_of(ino).await.ok()? {
        return None;
    }
    open(call, ino, OpenMode::Read, HEAD_BYTES_MAX).await.ok()
}

/// Opens a file, and reads its first `head` bytes.
pub(super) async fn open(call: &Call, ino: Ino, mode: OpenMode, head: u32) -> Result<Opened> {
    let mut context = call.context().clone();
    // A handle outlives the call that opened it.
    context.deadline = None;
    let session = call.zone()?.files(context);
    let handle = Arc::new(session.open_handle(ino, mode).await?);
    let (stat, size_max) = (handle.stat().await?, handle.size_max().await?);
    let head = match head.min(HEAD_BYTES_MAX) {
        0 => Bytes::new(),
        length => handle.read(0, length as usize).await?,
    };
    Ok(Opened {
        stat: Some(messages::stat(stat)),
        handle: Some(call.zone()?.handles.insert(&call.files, handle)?),
        head,
        size_max,
        leased: None,
    })
}

async fn write(
    call: Call,
    Raw(request): Raw<WriteHandleRequest>,
) -> Result<Raw<WriteHandleResponse>> {
    let open = call.zone()?.handles.get(&call.files, request.handle)?;
    let finish = messages::finish(request.finish)?;
    let mut written = write_at(&call, &open, request, None, None).await?;
    if finish == Finish::Flush {
        written.flushed = Some(flushed(&open).await?);
    }
    Ok(Raw(written))
}

async fn flushed(open: &Open) -> Result<FlushedFile> {
    let stat = open.handle.stat().await?;
    Ok(FlushedFile {
        ino: stat.ino.0,
        revision: if stat.links > 0 { stat.revision.0 } else { 0 },
    })
}

/// Applies a write that was made at `time`, or now, and the attributes that were changed after it.
async fn write_at(
    call: &Call,
    open: &Open,
    request: WriteHandleRequest,
    time: Option<Timestamp>,
    attributes: Option<(SetAttributes, Timestamp)>,
) -> Result<WriteHandleResponse> {
    let finish = messages::finish(request.finish)?;
    let written = written(open, request.sequence, request.pieces).await?;
    if let Some(time) = time {
        open.handle.date_writes(time).await?;
    }
    match (attributes, finish) {
        (None, _) => {}
        // After a restart, the client would resend the unflushed writes, but not the attributes.
        (Some((set, _)), Finish::Unspecified) => {
            let durability = nexus_kernel::Durability::Sync;
            call.files
                .setattr(open.handle.ino(), set, durability)
                .await?;
        }
        (Some((set, changed)), _) => open.handle.flush_with(set, changed).await?,
    }
    match finish {
        Finish::Unspecified => {}
        Finish::Flush => open.handle.flush().await?,
        Finish::Fsync => open.handle.fsync().await?,
    }
    Ok(written)
}

async fn write_and_get_attributes(
    call: Call,
    Raw(request): Raw<WriteAndGetAttributesRequest>,
) -> Result<Raw<WriteAndGetAttributesResponse>> {
    let (handles, write) = (&call.zone()?.handles, request.write.unwrap_or_default());
    if let Some(locker) = request.locker {
        handles.lockers.get(&call.files, locker)?;
    }
    let open = handles.get(&call.files, write.handle)?;
    let (time, changed) = (
        request.written_ns.map(Timestamp),
        Timestamp(request.changed_ns),
    );
    let attributes = request
        .attributes
        .map(|set| (messages::deferred_attributes(set), changed));
    let written = write_at(&call, &open, write, time, attributes).await?;
    Ok(Raw(WriteAndGetAttributesResponse {
        written: Some(written),
        stat: Some(messages::stat(open.handle.stat().await?)),
        attributes_set: attributes.is_some(),
    }))
}

async fn zero_range(
    call: Call,
    Raw(request): Raw<ZeroRangeRequest>,
) -> Result<Raw<ZeroRangeResponse>> {
    let durability: nexus_kernel::Durability = messages::value("durability", request.durability)?;
    let handles = &call.zone()?.handles;
    if let Some(locker) = request.locker {
        handles.lockers.get(&call.files, locker)?;
    }
    let open = handles.get(&call.files, request.handle)?;
    zeroed(&open, request.sequence, request.offset, request.length).await?;
    if durability == nexus_kernel::Durability::Sync {
        open.handle.fsync().await?;
        return Ok(Raw(ZeroRangeResponse::default()));
    }
    open.handle.flush().await?;
    let flushed = Some(flushed(&open).await?);
    Ok(Raw(ZeroRangeResponse { flushed }))
}

fn check_length(length: u32) -> Result<()> {
    if length <= READ_BYTES_MAX {
        return Ok(());
    }
    Err(Error::limit("at most 2 MiB can be read in one call").with("limit", READ_BYTES_MAX))
}

fn lock_wait(wait_ms: u32) -> Result<Duration> {
    if wait_ms <= LOCK_WAIT_MS_MAX {
        return Ok(Duration::from_millis(wait_ms.into()));
    }
    Err(Error::limit(
        "a call may wait at most one minute for a lock; repeat the call to wait longer",
    )
    .with("limit", LOCK_WAIT_MS_MAX))
}

fn check_named(handles: &[u64]) -> Result<()> {
    if handles.len() <= NAMED_MAX {
        return Ok(());
    }
    Err(Error::limit("a call may list at most 16,384 handles").with("limit", NAMED_MAX))
}
