//! Bounds what `s3s` buffers of a request body.
//!
//! `s3s` holds each chunk of an `aws-chunked` body whole, and accepts a body that ends after any chunk.

use std::io;
use std::sync::{Arc, OnceLock};

use async_stream::stream;
use bytes::Bytes;
use futures::{FutureExt, Stream, StreamExt};
use http::header::{CONTENT_LENGTH, CONTENT_TYPE, TRANSFER_ENCODING};
use http::request::Parts;
use http::{HeaderMap, Method, Version};
use nexus_dispatch::s3_gateway::{Body, S3Call};
use s3s::dto::StreamingBlob;
use s3s::{S3Error, S3ErrorCode, S3Result};

/// The maximum size of a form, which `s3s` holds whole.
pub(super) const FORM_BYTES_MAX: u64 = 32 << 20;
/// How much of a form is read before its signature is verified.
pub(super) const FORM_FIELDS_BYTES_MAX: usize = 64 << 10;
/// SDKs sign chunks of 64 to 128 KiB.
const SIGNED_CHUNK_BYTES_MAX: u64 = 1 << 20;
const LINE_BYTES_MAX: usize = 128;
/// The form parser counts a whole piece against its limits, even the part that is file content.
const FORM_PIECE_BYTES: usize = 16 << 10;

type Problem = (S3ErrorCode, &'static str);

const MALFORMED: Problem = (
    S3ErrorCode::InvalidRequest,
    "the aws-chunked body is malformed",
);
const WRONG_LENGTH: Problem = (
    S3ErrorCode::IncompleteBody,
    "the aws-chunked body lacks its final chunk, or does not match x-amz-decoded-content-length",
);
const NO_MEMORY: Problem = (
    S3ErrorCode::SlowDown,
    "the node has no free memory for this form; retry it",
);
const TOO_LARGE: Problem = (
    S3ErrorCode::EntityTooLarge,
    "a signed chunk may have at most 1 MiB; send smaller chunks",
);

/// Why a body was cut off. The operation sees only that the body failed.
#[derive(Clone, Default)]
pub(super) struct Fault(Arc<OnceLock<Problem>>);

impl Fault {
    pub(super) fn check(&self) -> S3Result {
        self.0.get().map_or(Ok(()), |(code, message)| {
            Err(S3Error::with_message(code.clone(), *message))
        })
    }

    fn set(&self, problem: Problem) -> io::Error {
        io::Error::other(self.0.get_or_init(|| problem).1)
    }
}

pub(super) fn bounded(head: &Parts, body: Body, call: Arc<dyn S3Call>, fault: &Fault) -> s3s::Body {
    // `s3s` needs the length, even of a body that is absent.
    let is_announced = head.headers.contains_key(CONTENT_LENGTH)
        || head.headers.contains_key(TRANSFER_ENCODING)
        || head.version == Version::HTTP_2 && matches!(head.method, Method::PUT | Method::POST);
    let payload = head.headers.get("x-amz-content-sha256");
    let streaming = payload.and_then(|it| it.as_bytes().strip_prefix(b"STREAMING-"));
    let body = if is_announced {
        s3s::Body::http_body_unsync(body)
    } else {
        s3s::Body::empty()
    };
    if is_form(head) {
        return StreamingBlob::wrap(in_small_pieces(body, call, fault.clone())).into();
    }
    let Some(kind) = streaming else {
        return body;
    };
    let chunks = Chunks {
        is_signed: !kind.starts_with(b"UNSIGNED"),
        undeclared: number(&head.headers, "x-amz-decoded-content-length").unwrap_or_default(),
        line: Vec::new(),
        next: Next::Size,
    };
    StreamingBlob::wrap(in_bounded_chunks(body, chunks, fault.clone())).into()
}

pub(super) fn is_form(head: &Parts) -> bool {
    const FORM: &[u8] = b"multipart/form-data";
    let kind = head.headers.get_all(CONTENT_TYPE);
    let mut starts = kind.iter().filter_map(|it| it.as_bytes().get(..FORM.len()));
    head.method == Method::POST && starts.any(|start| start.eq_ignore_ascii_case(FORM))
}

pub(super) fn number(headers: &HeaderMap, name: &str) -> Option<u64> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}

/// Reserves memory as a form arrives, so that a stranger or a slow sender cannot hold much of it.
fn in_small_pieces(
    mut body: s3s::Body,
    call: Arc<dyn S3Call>,
    fault: Fault,
) -> impl Stream<Item = io::Result<Bytes>> + Send + Sync {
    let reserve = move |bytes: usize| {
        let call = Arc::clone(&call);
        // `s3s` needs a stream that is `Sync`, and a shared future is.
        async move { call.reserve(FORM_BYTES_MAX.min(bytes as u64)).await.is_ok() }
            .boxed()
            .shared()
    };
    stream! {
        let (mut passed, mut covered) = (0, FORM_FIELDS_BYTES_MAX);
        while let Some(piece) = body.next().await {
            match piece {
                Ok(mut piece) => while !piece.is_empty() {
                    if passed > covered {
                        covered *= 2;
                        if !reserve(covered).await {
                            yield Err(fault.set(NO_MEMORY));
                            return;
                        }
                    }
                    let length = piece.len().min(FORM_PIECE_BYTES);
                    passed += length;
                    yield Ok(piece.split_to(length));
                },
                Err(error) => yield Err(io::Error::other(error)),
            }
        }
    }
}

fn in_bounded_chunks(
    mut body: s3s::Body,
    mut chunks: Chunks,
    fault: Fault,
) -> impl Stream<Item = io::Result<Bytes>> + Send + Sync {
    stream! {
        while let Some(piece) = body.next().await {
            let piece = piece.map_err(io::Error::other);
            match piece.and_then(|piece| chunks.pass(piece).map_err(|it| fault.set(it))) {
                Ok(passed) => for piece in passed {
                    yield Ok(piece);
                },
                Err(error) => {
                    yield Err(error);
                    return;
                }
            }
        }
        if chunks.next != Next::Trailers {
            yield Err(fault.set(WRONG_LENGTH));
        }
    }
}

/// Follows the framing of an `aws-chunked` body. Signed chunks pass unchanged. Unsigned ones are split
/// as they arrive, because some SDKs send a whole object as one.
struct Chunks {
    is_signed: bool,
    /// The bytes of the object that no chunk has declared yet.
    undeclared: u64,
    line: Vec<u8>,
    next: Next,
}

#[derive(Clone, Copy, PartialEq)]
enum Next {
    Size,
    Data(u64),
    EndOfData,
    Trailers,
}

impl Chunks {
    /// Returns what `s3s` is to see of the next piece of the body.
    fn pass(&mut self, piece: Bytes) -> Result<Vec<Bytes>, Problem> {
        let (mut rest, mut split) = (piece.clone(), Vec::new());
        while !rest.is_empty() {
            match self.next {
                Next::Trailers => split.push(std::mem::take(&mut rest)),
                Next::Data(left) => {
                    let length = left.min(rest.len() as u64);
                    let data = rest.split_to(length as usize);
                    split.extend([
                        Bytes::from(format!("{length:x}\r\n")),
                        data,
                        Bytes::from_static(b"\r\n"),
                    ]);
                    self.next = if length == left {
                        Next::EndOfData
                    } else {
                        Next::Data(left - length)
                    };
                }
                Next::Size | Next::EndOfData => {
                    let end = rest.iter().position(|byte| *byte == b'\n');
                    let length = end.map_or(rest.len(), |end| end + 1);
                    if self.line.len() + length > LINE_BYTES_MAX {
                        return Err(MALFORMED);
                    }
                    self.line.extend_from_slice(&rest.split_to(length));
                    if end.is_some() {
                        self.next = self.after_line()?;
                        self.line.clear();
                    }
                    if self.next == Next::Trailers {
                        split.push(Bytes::from_static(b"0\r\n"));
                    }
                }
            }
        }
        Ok(if self.is_signed { vec![piece] } else { split })
    }

    fn after_line(&mut self) -> Result<Next, Problem> {
        let line = str::from_utf8(&self.line)
            .ok()
            .and_then(|line| line.strip_suffix("\r\n"));
        let line = line.ok_or(MALFORMED)?;
        if self.next == Next::EndOfData {
            return line.is_empty().then_some(Next::Size).ok_or(MALFORMED);
        }
        let digits = line.split(';').next().unwrap_or_default();
        let size = u64::from_str_radix(digits, 16).map_err(|_| MALFORMED)?;
        // `s3s` reads only eight digits.
        if self.is_signed && (size > SIGNED_CHUNK_BYTES_MAX || digits.len() > 8) {
            return Err(TOO_LARGE);
        }
        self.undeclared = self.undeclared.checked_sub(size).ok_or(WRONG_LENGTH)?;
        match (size, self.undeclared) {
            (0, 0) => Ok(Next::Trailers),
            (0, _) => Err(WRONG_LENGTH),
            _ => Ok(Next::Data(size)),
        }
    }
}
