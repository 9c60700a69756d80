//! The gRPC part of the fake server. It defines the messages and fields of
//! `google/storage/v2/storage.proto` (<https://github.com/googleapis/googleapis>) that the driver
//! uses. Google's client has the full set in `src/generated/protos/storage/google.storage.v2.rs`.

use std::collections::HashMap;
use std::future::ready;

use bytes::Bytes;
use http::{Request, Response};
use prost::Message;
use tonic::Status;
use tonic::body::Body;
use tonic::server::Grpc;
use tonic_prost::ProstCodec;
use tower::service_fn;

use super::objects::{Object, Refused};
use super::{BUCKET, State, whole};

#[derive(Clone, PartialEq, Message)]
struct GetObject {
    #[prost(string, tag = "1")]
    bucket: String,
    #[prost(string, tag = "2")]
    object: String,
}

#[derive(Clone, PartialEq, Message)]
struct DeleteObject {
    #[prost(string, tag = "1")]
    bucket: String,
    #[prost(string, tag = "2")]
    object: String,
    #[prost(int64, optional, tag = "5")]
    if_generation_match: Option<i64>,
}

#[derive(Clone, PartialEq, Message)]
struct ListObjects {
    #[prost(string, tag = "1")]
    parent: String,
    #[prost(int32, tag = "2")]
    page_size: i32,
    #[prost(string, tag = "3")]
    page_token: String,
    #[prost(string, tag = "4")]
    delimiter: String,
    #[prost(string, tag = "6")]
    prefix: String,
    #[prost(string, tag = "10")]
    lexicographic_start: String,
}

#[derive(Clone, PartialEq, Message)]
struct ObjectList {
    #[prost(message, repeated, tag = "1")]
    objects: Vec<ObjectMessage>,
    #[prost(string, repeated, tag = "2")]
    prefixes: Vec<String>,
    #[prost(string, tag = "3")]
    next_page_token: String,
}

#[derive(Clone, PartialEq, Message)]
struct RewriteObject {
    #[prost(string, tag = "2")]
    source_bucket: String,
    #[prost(string, tag = "3")]
    source_object: String,
    #[prost(string, tag = "5")]
    rewrite_token: String,
    #[prost(int64, optional, tag = "7")]
    if_generation_match: Option<i64>,
    #[prost(string, tag = "24")]
    destination_name: String,
    #[prost(string, tag = "25")]
    destination_bucket: String,
}

#[derive(Clone, PartialEq, Message)]
struct Rewritten {
    #[prost(bool, tag = "3")]
    done: bool,
    #[prost(string, tag = "4")]
    rewrite_token: String,
    #[prost(message, optional, tag = "5")]
    resource: Option<ObjectMessage>,
}

#[derive(Clone, PartialEq, Message)]
struct ObjectMessage {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    bucket: String,
    #[prost(int64, tag = "3")]
    generation: i64,
    #[prost(int64, tag = "6")]
    size: i64,
    #[prost(message, optional, tag = "14")]
    create_time: Option<prost_types::Timestamp>,
    #[prost(message, optional, tag = "16")]
    checksums: Option<Checksums>,
    #[prost(map = "string, string", tag = "22")]
    metadata: HashMap<String, String>,
}

#[derive(Clone, PartialEq, Message)]
struct Checksums {
    #[prost(fixed32, optional, tag = "1")]
    crc32c: Option<u32>,
}

/// A copy of more than this takes a second call.
const REWRITTEN_AT_ONCE: usize = 1 << 20;

pub(super) async fn answer(state: &State, request: Request<Bytes>) -> Response<Body> {
    let method = request.uri().path().rsplit('/').next().unwrap_or_default();
    match method {
        "GetObject" => call(request, |ask| get(state, ask)).await,
        "DeleteObject" => call(request, |ask| delete(state, ask)).await,
        "ListObjects" => call(request, |ask| list(state, ask)).await,
        "RewriteObject" => call(request, |ask| rewrite(state, ask)).await,
        other => Status::unimplemented(format!("the tests have no {other}")).into_http(),
    }
}

async fn call<Ask, Answer>(
    request: Request<Bytes>,
    answer: impl Fn(Ask) -> Result<Answer, Status>,
) -> Response<Body>
where
    Ask: Message + Default + 'static,
    Answer: Message + 'static,
{
    let answer = service_fn(|ask: tonic::Request<Ask>| {
        ready(answer(ask.into_inner()).map(tonic::Response::new))
    });
    let mut grpc = Grpc::new(ProstCodec::<Answer, Ask>::default());
    grpc.unary(answer, request.map(whole)).await
}

fn get(state: &State, ask: GetObject) -> Result<ObjectMessage, Status> {
    check(&ask.bucket)?;
    let objects = state.objects.lock();
    Ok(objects.get(&ask.object, None)?.into())
}

fn delete(state: &State, ask: DeleteObject) -> Result<(), Status> {
    check(&ask.bucket)?;
    let mut objects = state.objects.lock();
    Ok(objects.delete(&ask.object, ask.if_generation_match)?)
}

fn list(state: &State, ask: ListObjects) -> Result<ObjectList, Status> {
    check(&ask.parent)?;
    let objects = state.objects.lock();
    let asked = usize::try_from(ask.page_size).unwrap_or_default();
    let limit = if asked == 0 { 1000 } else { asked.min(1000) };
    let from = ask
        .prefix
        .as_str()
        .max(&ask.lexicographic_start)
        .max(&ask.page_token);
    let mut page = ObjectList::default();
    for object in objects.from(from) {
        let Some(rest) = object.name.strip_prefix(&ask.prefix) else {
            break;
        };
        let folder = match ask.delimiter.as_str() {
            "" => None,
            delimiter => rest.split_once(delimiter).map(|(folder, _)| folder),
        };
        let folder = folder.map(|folder| format!("{}{folder}{}", ask.prefix, ask.delimiter));
        if folder.is_some() && folder.as_ref() == page.prefixes.last() {
            continue;
        }
        if page.objects.len() + page.prefixes.len() == limit {
            page.next_page_token.clone_from(&object.name);
            break;
        }
        match folder {
            Some(folder) => page.prefixes.push(folder),
            None => page.objects.push(object.into()),
        }
    }
    Ok(page)
}

fn rewrite(state: &State, ask: RewriteObject) -> Result<Rewritten, Status> {
    check(&ask.source_bucket)?;
    check(&ask.destination_bucket)?;
    let mut objects = state.objects.lock();
    let from = objects.get(&ask.source_object, None)?.clone();
    objects.check(&ask.destination_name, ask.if_generation_match)?;
    if from.bytes.len() > REWRITTEN_AT_ONCE && ask.rewrite_token.is_empty() {
        return Ok(Rewritten {
            rewrite_token: "half".to_owned(),
            ..Rewritten::default()
        });
    }
    let expected = ask.if_generation_match;
    let made = objects.put(&ask.destination_name, from.bytes, from.metadata, expected)?;
    Ok(Rewritten {
        done: true,
        resource: Some((&made).into()),
        ..Rewritten::default()
    })
}

fn check(bucket: &str) -> Result<(), Status> {
    let is_here = bucket.strip_prefix("projects/_/buckets/") == Some(BUCKET);
    let missing = || Status::not_found("The specified bucket does not exist.");
    is_here.then_some(()).ok_or_else(missing)
}

impl From<Refused> for Status {
    fn from(refused: Refused) -> Self {
        match refused {
            Refused::Missing => Self::not_found("No such object"),
            Refused::Precondition => Self::failed_precondition("conditionNotMet"),
        }
    }
}

impl From<&Object> for ObjectMessage {
    fn from(object: &Object) -> Self {
        Self {
            name: object.name.clone(),
            bucket: format!("projects/_/buckets/{BUCKET}"),
            generation: object.generation,
            size: object.bytes.len() as i64,
            create_time: Some(prost_types::Timestamp {
                seconds: object.created(),
                nanos: 0,
            }),
            checksums: Some(Checksums {
                crc32c: Some(object.crc32c()),
            }),
            metadata: object.metadata.clone(),
        }
    }
}
