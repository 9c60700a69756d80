//! Checks what a peer streams: that it keeps coming, that it ends, and that a content is the one
//! that was announced. Paths are checked when they are [rewritten](crate::mounts::mapping).

use std::sync::Arc;

use async_stream::try_stream;
use bytes::{Bytes, BytesMut};
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use nexus_api::{DirEntry, GrepMatch, Record};
use nexus_client::Client;
use nexus_dispatch::AnyAnswer;
use nexus_dispatch::requests::{Content, FileBytes, ReadOptions};
use nexus_fs::{CONTENT_BYTES_MAX, Etag, Hasher, READ_WHOLE_BYTES_MAX};
use nexus_kernel::{ByteStream, Error, Result};
use nexus_service_api::{Context, Principal};
use nexus_types::objects::OpenedObject;
use tokio::time::sleep;

use super::{CHANGE_WITHIN, PeerClient};

/// The maximum number of results in one response of a peer.
const RESULTS_MAX: usize = 1_000_000;

fn lie(peer: &PeerClient, what: &str) -> Error {
    Error::corrupt(format!(
        "the peer sent {what}, so its answer was discarded; tell its operator"
    ))
    .with("peer", &peer.name)
}

/// Checks a response. `asked` has the options of the request, if it opens a file.
pub(super) fn check(
    peer: &PeerClient,
    client: &Client,
    who: &Context,
    asked: Option<ReadOptions>,
    answer: &mut AnyAnswer,
) -> Result<()> {
    let watch = Watchdog {
        peer: peer.clone(),
        client: client.clone(),
        who: Arc::clone(&who.principal),
    };
    if let (Some(asked), Some(content)) = (asked, answer.get_mut::<Content>()) {
        return check_content(watch, &asked, content);
    }
    if let Some(OpenedObject {
        object,
        range: Some(range),
        body,
    }) = answer.get_mut::<OpenedObject>()
    {
        let length = range.end.saturating_sub(range.start);
        let etag = object.content.as_deref().filter(|_| length == object.size);
        return check_body(watch, length, etag, &mut body.0);
    }
    watch.bound::<DirEntry>(answer);
    watch.bound::<GrepMatch>(answer);
    watch.bound::<Record>(answer);
    Ok(())
}

/// Ends a stream when the peer is down or the caller's key is revoked.
#[derive(Clone)]
struct Watchdog {
    peer: PeerClient,
    client: Client,
    who: Arc<Principal>,
}

impl Watchdog {
    fn over<T: Send + 'static>(
        self,
        mut items: BoxStream<'static, Result<T>>,
    ) -> BoxStream<'static, Result<T>> {
        Box::pin(try_stream! {
            loop {
                let next = tokio::select! {
                    biased;
                    next = items.next() => next.transpose(),
                    error = async { self.peer.until_down(&self.client).await } => Err(error),
                    () = async { sleep(CHANGE_WITHIN).await } => {
                        Err(self.peer.unavailable("the peer stopped sending its answer; try again"))
                    }
                };
                self.who.check_in_force(|| self.peer.state.clock.now())?;
                match next {
                    Ok(Some(item)) => yield item,
                    Ok(None) => break,
                    Err(error) => Err(self.peer.explained(error).await)?,
                }
            }
        })
    }

    /// Watches the response and limits its length, if it is a stream of `T`.
    fn bound<T: Send + 'static>(&self, answer: &mut AnyAnswer) {
        let Some(results) = answer.get_mut::<BoxStream<'static, Result<T>>>() else {
            return;
        };
        let items = std::mem::replace(results, stream::pending().boxed());
        let counted = items
            .enumerate()
            .take(RESULTS_MAX + 1)
            .map(|(number, item)| match number {
                RESULTS_MAX => Err(Error::limit(
                    "the peer sent more than a million results; narrow the request",
                )),
                _ => item,
            });
        *results = self.clone().over(counted.boxed());
    }
}

fn check_content(watch: Watchdog, asked: &ReadOptions, content: &mut Content) -> Result<()> {
    let (peer, size) = (watch.peer.clone(), content.stat.size);
    let end = asked
        .offset
        .saturating_add(asked.length.unwrap_or(u64::MAX))
        .min(size);
    if content.range != (asked.offset..end) || asked.offset > end || size > CONTENT_BYTES_MAX {
        return Err(lie(&peer, "another range of the file than was asked for"));
    }
    let left = end - asked.offset;
    // The etag of a file in an attached store is not a hash of its content.
    let etag = content
        .stat
        .etag
        .as_deref()
        .filter(|_| left == size && !content.stat.external);
    check_body(watch, left, etag, &mut content.body)
}

fn check_body(
    watch: Watchdog,
    mut left: u64,
    etag: Option<&str>,
    body: &mut ByteStream,
) -> Result<()> {
    let peer = watch.peer.clone();
    let etag = etag
        .map(str::parse::<Etag>)
        .transpose()
        .map_err(|_| lie(&peer, "a malformed etag"))?;
    let mut hashing = etag.map(|etag| (Hasher::new(etag.algorithm), etag));
    let mut pieces = watch.over(std::mem::replace(body, Box::pin(stream::empty())));
    *body = Box::pin(try_stream! {
        // The last piece is held back until it is verified, because a client that has received all
        // announced bytes would not notice a later error.
        let mut last = Bytes::new();
        while let Some(piece) = pieces.next().await.transpose()? {
            let rest = left.checked_sub(piece.len() as u64).filter(|_| !piece.is_empty());
            left = rest.ok_or_else(|| lie(&peer, "more of the file than it announced"))?;
            if let Some((hasher, _)) = &mut hashing {
                hasher.update(&piece);
            }
            match left {
                0 => last = piece,
                _ => yield piece,
            }
        }
        if left > 0 {
            Err(lie(&peer, "less of the file than it announced"))?;
        }
        if hashing.is_some_and(|(hasher, etag)| hasher.finish() != etag) {
            Err(lie(&peer, "a content that does not match its hash"))?;
        }
        if !last.is_empty() {
            yield last;
        }
    });
    Ok(())
}

/// Reads a checked content into memory.
pub(super) async fn read_whole(mut content: Content) -> Result<FileBytes> {
    if content.range.end - content.range.start > READ_WHOLE_BYTES_MAX {
        return Err(Error::limit(
            "cannot read more than 64 MiB at once; stream the file or read it in ranges",
        )
        .with("size", content.stat.size));
    }
    let mut bytes = BytesMut::new();
    while let Some(piece) = content.body.next().await.transpose()? {
        bytes.extend_from_slice(&piece);
    }
    Ok(FileBytes {
        stat: content.stat,
        bytes: bytes.freeze(),
    })
}
