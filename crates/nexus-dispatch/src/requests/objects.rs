//! The requests of the S3 gateway, which treat a directory as a bucket, and their frames in
//! `buckets.proto`.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use nexus_api::crossing::Parts;
use nexus_client::Client;
use nexus_kernel::{ByteStream, Error, Result};
use nexus_types::objects::*;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};

use super::requests;
use crate::{Answering, AnyAnswer, AnyRequest, Request, ZoneClient};

const PIECE_BYTES_MAX: usize = 256 << 10;

/// A request on a bucket.
#[derive(Serialize, Deserialize)]
pub struct InBucket<R> {
    /// The path of the bucket's directory.
    pub bucket: String,
    /// The request.
    pub request: R,
}

/// Encodes the first frame of a response.
type Encoder = fn(&mut AnyAnswer) -> Bytes;

/// Declares the requests that can be sent to another node.
macro_rules! in_bucket {
    ($($request:ty => $answer:ty: $name:literal, $right:ident [$($rule:tt)*];)*) => {
        requests! { forwarded:
            $(InBucket<$request> => $answer: $name, $right [Path(bucket); $($rule)*; copied by |_| None];)*
        }

        $(impl Request for InBucket<$request> {
            fn send(self, client: Client) -> BoxFuture<'static, Result<$answer>> {
                let sent = send(
                    client,
                    AnyRequest::local(self),
                    |request| encode(&($name, request.get::<Self>())),
                    |head| decode::<$answer>(head).map(AnyAnswer::new),
                );
                Box::pin(async { Ok(sent.await?.into_inner()) })
            }
        })*

        fn decode_request(head: &[u8]) -> Result<(AnyRequest, Encoder)> {
            match &*decode::<(String, IgnoredAny)>(head)?.0 {
                $($name => {
                    let encoder: Encoder = |answer| encode(&answer.get_mut::<$answer>());
                    Ok((AnyRequest::new(decode::<(IgnoredAny, InBucket<$request>)>(head)?.1), encoder))
                })*
                _ => Err(unreadable()),
            }
        }
    };
}

in_bucket! {
    ReadObject => OpenedObject: "read_object", Read [Crosses];
    ListObjects => ObjectPage: "list_objects", Read [FansOut];
    PutObject => Object: "put_object", Change [Crosses by parts_of_object];
    TagObject => Object: "tag_object", Change [Crosses];
    DeleteObjects => DeletedObjects: "delete_objects", Change [FansOut];
    BeginMultipart => u64: "begin_multipart", Change [Crosses];
    GetMultipart => Multipart: "get_multipart", Read [Crosses];
    ListMultiparts => Vec<(UploadName, Multipart)>: "list_multiparts", Read [FansOut];
    PutPart => Part: "put_part", Change [Crosses by parts_of_part];
    CompleteMultipart => Object: "complete_multipart", Change [Crosses];
    AbortMultipart => (): "abort_multipart", Change [Crosses];
}

requests! {
    InBucket<DeleteBucket> => (): "delete_bucket", Change [Path(bucket); Crosses as entries; copied by |_| None];
}

fn parts_of_object(put: &mut InBucket<PutObject>) -> Parts<'_> {
    let parts = Parts::default().enters(&mut put.bucket);
    match (&mut put.request.content, &mut put.request.copied_from) {
        (ObjectContent::Shared(source, ..), _) => parts.enters(source),
        (_, Some(source)) => parts.entries(&mut source.path),
        (_, None) => parts,
    }
}

fn parts_of_part(put: &mut InBucket<PutPart>) -> Parts<'_> {
    let parts = Parts::default().enters(&mut put.bucket);
    match &mut put.request.copied_from {
        Some(source) => parts.entries(&mut source.path),
        None => parts,
    }
}

impl AnyAnswer {
    /// Returns the commit in the response to a change of objects.
    pub fn object_commit(&mut self) -> Option<&mut Commit> {
        if self.get_mut::<Object>().is_some() {
            return Some(&mut self.get_mut::<Object>()?.commit);
        }
        Some(&mut self.get_mut::<DeletedObjects>()?.1)
    }
}

/// Returns the content of a request that writes an object or a part, as a stream, and its
/// description. A copy has no stream.
pub fn object_content(
    request: &mut AnyRequest,
) -> Option<(Option<&mut ByteStream>, LateDescription)> {
    if request.get::<InBucket<PutPart>>().is_some() {
        let put = &mut request.get_mut::<InBucket<PutPart>>()?.request;
        return Some((Some(&mut put.body.0), Arc::clone(&put.description)));
    }
    let put = &mut request.get_mut::<InBucket<PutObject>>()?.request;
    if let ObjectContent::Whole(bytes) = &put.content {
        put.content = ObjectContent::Streamed(Body(one(bytes.clone())), Some(bytes.len() as u64));
    }
    let body = match &mut put.content {
        ObjectContent::Streamed(body, _) => Some(&mut body.0),
        _ => None,
    };
    Some((body, Arc::clone(&put.description)))
}

fn send(
    client: Client,
    mut request: AnyRequest,
    head: fn(&AnyRequest) -> Bytes,
    read: fn(&[u8]) -> Result<AnyAnswer>,
) -> Answering<'static> {
    let rest = object_content(&mut request).map_or_else(nothing, |(body, description)| {
        let end = stream::once(async move { Ok(encode(&description.get())) });
        body.map_or_else(nothing, take_pieces)
            .chain(one(Bytes::new()))
            .chain(end)
            .boxed()
    });
    let (frames, retry) = (
        one(head(&request)).chain(rest).boxed(),
        request.policy.retry,
    );
    Box::pin(async move {
        let mut frames = client.send_to_bucket(frames, retry).await?;
        let mut answer = read(&next(&mut frames).await?)?;
        if let Some(opened) = answer.get_mut::<OpenedObject>() {
            opened.body = Body(frames);
        }
        Ok(answer)
    })
}

/// Serves the request in these frames, and returns the frames of its response.
#[must_use]
pub fn serve_bucket_frames(
    zone: ZoneClient,
    mut frames: ByteStream,
) -> BoxFuture<'static, Result<ByteStream>> {
    Box::pin(async move {
        let (mut request, encoder) = decode_request(&next(&mut frames).await?)?;
        if let Some((body, description)) = object_content(&mut request) {
            let mut content = receive(frames, description);
            match body {
                Some(body) => *body = content,
                // A copy has only a description.
                None => _ = content.next().await.transpose()?,
            }
        }
        let mut answer = zone.dispatch(request).await?;
        let head = one(encoder(&mut answer));
        let body = answer.get_mut::<OpenedObject>().map(|it| &mut it.body.0);
        Ok(head.chain(body.map_or_else(nothing, take_pieces)).boxed())
    })
}

/// Returns the content in the frames, which fails unless its description follows.
fn receive(frames: ByteStream, description: LateDescription) -> ByteStream {
    let pieces = stream::try_unfold(
        (frames, description),
        |(mut frames, description)| async move {
            let piece = next(&mut frames).await?;
            if !piece.is_empty() {
                return Ok(Some((piece, (frames, description))));
            }
            _ = description.set(decode(&next(&mut frames).await?)?);
            Ok::<_, Error>(None)
        },
    );
    Box::pin(pieces)
}

async fn next(frames: &mut ByteStream) -> Result<Bytes> {
    frames.next().await.unwrap_or_else(|| {
        Err(Error::unavailable(
            "the other node's stream ended early; try again",
        ))
    })
}

/// Takes a content, and cuts it into frames, none of which is empty.
fn take_pieces(body: &mut ByteStream) -> ByteStream {
    let cut = |mut piece: Bytes| {
        stream::iter(std::iter::from_fn(move || {
            (!piece.is_empty())
                .then(|| Ok::<_, Error>(piece.split_to(piece.len().min(PIECE_BYTES_MAX))))
        }))
    };
    Box::pin(std::mem::replace(body, nothing()).map_ok(cut).try_flatten())
}

fn one(frame: Bytes) -> ByteStream {
    Box::pin(stream::iter([Ok(frame)]))
}

fn nothing() -> ByteStream {
    Body::default().0
}

fn encode(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).expect("plain data").into()
}

fn decode<T: DeserializeOwned>(frame: &[u8]) -> Result<T> {
    serde_json::from_slice(frame).map_err(|why| unreadable().because(why))
}

fn unreadable() -> Error {
    Error::unsupported(
        "an S3 message from another node cannot be read; run the same version on both nodes",
    )
}
