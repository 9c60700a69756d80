//! Large bodies piece by piece: the protocol of
//! <https://cloud.google.com/storage/docs/performing-resumable-uploads>.
//!
//! The client has it too, in `send_buffered`. But version 1.21 leaves out the piece during which a
//! connection broke: `buffered_resumable_attempt` returns before `handle_error`, and `next_buffer` takes
//! the next one.

use std::collections::VecDeque;
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use futures::{FutureExt, TryStreamExt};
use google_cloud_auth::credentials::{CacheableResource, Credentials};
use google_cloud_gax::backoff_policy::BackoffPolicy;
use google_cloud_gax::exponential_backoff::ExponentialBackoff;
use google_cloud_gax::retry_state::RetryState;
use http::{Extensions, HeaderValue};
use nexus_kernel::{ByteStream, Error, Result, Timestamp};
use nexus_store_api::{Attempts, Progress};
use reqwest::{Body, RequestBuilder, Response, Url};
use serde::Deserialize;
use tokio::time::Instant;

use crate::bucket::{Bucket, Found};
use crate::error::Refusal;
use crate::writing::PIECE_BYTES;

/// Opens sessions, each an upload that may be cut and go on.
pub(crate) struct Sessions {
    http: reqwest::Client,
    /// The address that takes uploads to the bucket.
    uploads: Url,
    who: Credentials,
    backoff: Arc<ExponentialBackoff>,
}

/// Why an upload ended early.
pub(crate) enum Failure {
    /// Its body failed.
    Body(Error),
    /// The server, or the way to it.
    Refused(Refusal, Box<dyn std::error::Error + Send + Sync>),
}

/// What the server has of an upload.
enum Answer {
    Part(u64),
    Object(Found),
}

impl Bucket {
    /// Stores `begun` and then the rest of `body`. A session that is given up leaves nothing, and the
    /// server forgets it after a week.
    pub(crate) async fn upload(
        self: &Arc<Self>,
        name: &str,
        begun: Vec<Bytes>,
        body: ByteStream,
        generation: Option<i64>,
    ) -> Result<Found, Failure> {
        let sessions = &self.sessions;
        let mut patience = Patience::new(self);
        let session = patience.retry(|| sessions.start(name, generation)).await?;
        let mut content = Content::new(begun, body);
        let (mut interrupted, mut advanced) = (false, true);
        loop {
            content.fill().await.map_err(Failure::Body)?;
            if std::mem::take(&mut advanced) {
                patience = Patience::new(self);
            }
            let answer = if interrupted {
                patience.attempt(sessions.ask(&session)).await
            } else {
                let (piece, is_last) = content.next_piece();
                match is_last {
                    false => patience.attempt(sessions.send(&session, piece)).await,
                    true => {
                        self.finish(name, session.clone(), piece, &mut patience)
                            .await
                    }
                }
            };
            match answer {
                Ok(Answer::Object(object)) => return content.check(object),
                Ok(Answer::Part(end)) => {
                    advanced = content.advance(end)?;
                    if !advanced && !interrupted {
                        patience
                            .wait(trouble("the server kept nothing of a piece"))
                            .await?;
                    }
                    interrupted = false;
                }
                Err(failure) => {
                    patience.wait(failure).await?;
                    interrupted = true;
                }
            }
        }
    }

    /// Sends the last piece, which makes the object.
    async fn finish(
        self: &Arc<Self>,
        name: &str,
        session: String,
        piece: Piece,
        patience: &mut Patience,
    ) -> Result<Answer, Failure> {
        // The attempt outlives a caller that gives up, so it takes its timeout along.
        let mut moved = std::mem::replace(patience, Patience::new(self));
        let send = move |bucket: Arc<Self>| {
            async move {
                let answer = moved.attempt(bucket.sessions.send(&session, piece)).await;
                (answer, moved)
            }
            .boxed()
        };
        let answer;
        (answer, *patience) = self.change(name, send).await;
        answer
    }
}

impl Sessions {
    pub(crate) fn new(uploads: Url, who: Credentials, backoff: ExponentialBackoff) -> Result<Self> {
        let mut http = reqwest::Client::builder()
            .http1_only()
            .redirect(reqwest::redirect::Policy::none());
        if uploads.scheme() == "http" {
            // Certificates are of no use, and reading those of the machine takes longer than a request.
            http = http.tls_certs_only([]);
        }
        let http = http.build().map_err(|error| {
            Error::unavailable("uploads can't be set up; check the certificates of this machine")
                .because(error)
        })?;
        Ok(Self {
            http,
            uploads,
            who,
            backoff: Arc::new(backoff),
        })
    }

    fn post(&self, kind: &str, name: &str, generation: Option<i64>) -> RequestBuilder {
        let mut url = self.uploads.clone();
        url.query_pairs_mut()
            .append_pair("uploadType", kind)
            .append_pair("name", name);
        if let Some(generation) = generation {
            let generation = generation.to_string();
            url.query_pairs_mut()
                .append_pair("ifGenerationMatch", &generation);
        }
        self.http.post(url)
    }

    /// Stores an object in one request. `body` is a `multipart/related` with this boundary.
    pub(crate) async fn insert(
        &self,
        name: &str,
        generation: Option<i64>,
        boundary: &str,
        body: Vec<Bytes>,
    ) -> Result<Found, Failure> {
        let kind = format!("multipart/related; boundary={boundary}");
        let request = self.post("multipart", name, generation);
        let answer = self
            .request(request.header("content-type", kind), body)
            .await;
        let answer =
            answer.map_err(|failure| failure.instead(Refusal::Missing, Refusal::MissingBucket))?;
        let object: StoredObject = answer.json().await.map_err(broken)?;
        Ok(object.into())
    }

    /// The address of a new session. Who has it may write to it, so it stays out of logs.
    async fn start(&self, name: &str, generation: Option<i64>) -> Result<String, Failure> {
        let request = self.post("resumable", name, generation);
        let answer = self.request(request, Vec::new()).await;
        let answer =
            answer.map_err(|failure| failure.instead(Refusal::Missing, Refusal::MissingBucket))?;
        let session = answer.headers().get("location");
        let session = session.and_then(|session| session.to_str().ok());
        session
            .map(str::to_owned)
            .ok_or_else(|| trouble("no location in the answer"))
    }

    async fn send(&self, session: &str, piece: Piece) -> Result<Answer, Failure> {
        self.put(session, piece.range, piece.bytes).await
    }

    /// How much of an upload arrived.
    async fn ask(&self, session: &str) -> Result<Answer, Failure> {
        self.put(session, "bytes */*".to_owned(), Vec::new()).await
    }

    async fn put(&self, session: &str, range: String, body: Vec<Bytes>) -> Result<Answer, Failure> {
        let request = self.http.put(session).header("content-range", range);
        let answer = self.request(request, body).await;
        let answer =
            answer.map_err(|failure| failure.instead(Refusal::Missing, Refusal::Forgotten))?;
        if answer.status() != http::StatusCode::PERMANENT_REDIRECT {
            let object: StoredObject = answer.json().await.map_err(broken)?;
            return Ok(Answer::Object(object.into()));
        }
        let range = answer.headers().get("range").map(HeaderValue::as_bytes);
        let Some(range) = range else {
            return Ok(Answer::Part(0));
        };
        let last = range
            .strip_prefix(b"bytes=0-")
            .and_then(|last| str::from_utf8(last).ok());
        let last = last.and_then(|last| last.parse::<u64>().ok());
        let end = last.map(|last| Answer::Part(last + 1));
        end.ok_or_else(|| trouble("a range that is none"))
    }

    async fn request(
        &self,
        request: RequestBuilder,
        body: Vec<Bytes>,
    ) -> Result<Response, Failure> {
        // Google answers 411 to a POST or PUT without a length, and hyper adds none to an empty body.
        let length: usize = body.iter().map(Bytes::len).sum();
        let mut request = request.header("content-length", length);
        if length > 0 {
            request = request.body(Body::wrap_stream(Progress::current().body(body)));
        }
        let headers = self.who.headers(Extensions::new()).await.map_err(|error| {
            let passes = error.is_transient();
            let refusal = if passes {
                Refusal::Trouble
            } else {
                Refusal::Unknown
            };
            Failure::Refused(refusal, error.into())
        })?;
        let request = match headers {
            CacheableResource::New { data, .. } => request.headers(data),
            CacheableResource::NotModified => request,
        };
        let answer = request.send().await.map_err(broken)?;
        let status = answer.status();
        if status.is_success() || status == http::StatusCode::PERMANENT_REDIRECT {
            return Ok(answer);
        }
        let text = answer.text().await.unwrap_or_default();
        let refusal = Refusal::of_http(status.as_u16(), &text);
        Err(Failure::Refused(
            refusal,
            format!("{status}: {text}").into(),
        ))
    }
}

/// Without the address, which is a secret.
fn broken(error: reqwest::Error) -> Failure {
    Failure::Refused(Refusal::Trouble, error.without_url().into())
}

fn trouble(why: &str) -> Failure {
    Failure::Refused(Refusal::Trouble, why.into())
}

impl Failure {
    fn instead(self, seen: Refusal, meant: Refusal) -> Self {
        match self {
            Self::Refused(refusal, cause) if refusal == seen => Self::Refused(meant, cause),
            other => other,
        }
    }
}

/// How long an upload without progress goes on.
pub(crate) struct Patience {
    attempts: Attempts,
    backoff: Arc<ExponentialBackoff>,
    failures: u32,
}

impl Patience {
    pub(crate) fn new(bucket: &Bucket) -> Self {
        Self {
            attempts: Attempts::new(bucket.deadline, bucket.deadline / 2),
            backoff: bucket.sessions.backoff.clone(),
            failures: 0,
        }
    }

    /// Repeats a request while trying again may help.
    pub(crate) async fn retry<T, F>(&mut self, request: impl Fn() -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        loop {
            match self.attempt(request()).await {
                Ok(answer) => return Ok(answer),
                Err(failure) => self.wait(failure).await?,
            }
        }
    }

    async fn attempt<T>(
        &mut self,
        request: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let answer = self.attempts.run(Box::pin(request)).await;
        answer.unwrap_or_else(|| Err(trouble("no answer came in time")))
    }

    /// Pauses if trying again may help, else gives the failure back.
    async fn wait(&mut self, failure: Failure) -> Result<(), Failure> {
        let may_pass = matches!(failure, Failure::Refused(Refusal::Trouble, _));
        if !may_pass || Instant::now() >= self.attempts.until() {
            return Err(failure);
        }
        self.failures += 1;
        let state = RetryState::new(true).set_attempt_count(self.failures);
        tokio::time::sleep(self.backoff.on_failure(&state)).await;
        Ok(())
    }
}

/// What one request carries of a body.
struct Piece {
    bytes: Vec<Bytes>,
    /// Which bytes of the whole that is, as `Content-Range` says it.
    range: String,
}

/// A body, of which as much is held as the server may ask for again.
struct Content {
    body: ByteStream,
    ended: bool,
    /// Where `held` begins.
    offset: u64,
    held: VecDeque<Bytes>,
    held_bytes: usize,
    /// Of all that came from the body.
    crc32c: u32,
}

impl Content {
    fn new(begun: Vec<Bytes>, body: ByteStream) -> Self {
        Self {
            body,
            ended: false,
            offset: 0,
            held_bytes: begun.iter().map(Bytes::len).sum(),
            crc32c: begun
                .iter()
                .fold(0, |sum, piece| crc32c::crc32c_append(sum, piece)),
            held: begun.into(),
        }
    }

    /// Takes a piece from the body, and a byte more to know whether it is the last.
    async fn fill(&mut self) -> Result<()> {
        while !self.ended && self.held_bytes <= PIECE_BYTES {
            match self.body.try_next().await? {
                Some(piece) => {
                    self.held_bytes += piece.len();
                    self.crc32c = crc32c::crc32c_append(self.crc32c, &piece);
                    self.held.push_back(piece);
                }
                None => self.ended = true,
            }
        }
        Ok(())
    }

    /// What to send next, and whether it is the last. All others have [`PIECE_BYTES`]: the server takes
    /// multiples of 256 KiB.
    fn next_piece(&self) -> (Piece, bool) {
        let length = self.held_bytes.min(PIECE_BYTES);
        let mut left = length;
        let cut = |piece: &Bytes| {
            let piece = piece.slice(..piece.len().min(left));
            left -= piece.len();
            (!piece.is_empty()).then_some(piece)
        };
        let bytes = self.held.iter().filter_map(cut).collect();
        let (begin, end) = (self.offset, self.offset + length as u64);
        let is_last = self.ended && length == self.held_bytes;
        let range = match length {
            0 => format!("bytes */{end}"),
            _ if is_last => format!("bytes {begin}-{}/{end}", end - 1),
            _ => format!("bytes {begin}-{}/*", end - 1),
        };
        (Piece { bytes, range }, is_last)
    }

    /// Lets go of what the server has; says whether that is more than before.
    fn advance(&mut self, end: u64) -> Result<bool, Failure> {
        let more = end
            .checked_sub(self.offset)
            .and_then(|more| usize::try_from(more).ok());
        let Some(more) = more.filter(|more| *more <= self.held_bytes) else {
            let why = format!("the server has {end} bytes, after {}", self.offset);
            return Err(Failure::Refused(Refusal::Forgotten, why.into()));
        };
        let mut left = more;
        while let Some(piece) = self.held.pop_front() {
            if piece.len() > left {
                self.held.push_front(piece.slice(left..));
                break;
            }
            left -= piece.len();
        }
        self.held_bytes -= more;
        self.offset = end;
        Ok(more > 0)
    }

    fn check(&self, object: Found) -> Result<Found, Failure> {
        if object.crc32c.is_some_and(|sum| sum != self.crc32c) {
            let why = format!("generation {} has another checksum", object.generation);
            return Err(Failure::Refused(Refusal::Damaged, why.into()));
        }
        Ok(object)
    }
}

/// An object as JSON: <https://cloud.google.com/storage/docs/json_api/v1/objects#resource>.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct StoredObject {
    name: String,
    size: String,
    generation: String,
    time_created: jiff::Timestamp,
    crc32c: Option<String>,
}

impl From<StoredObject> for Found {
    fn from(object: StoredObject) -> Self {
        let sum = object
            .crc32c
            .and_then(|sum| BASE64_STANDARD.decode(sum).ok());
        let sum = sum.and_then(|sum| sum.try_into().ok());
        let nanos = object.time_created.as_nanosecond();
        Self {
            name: object.name,
            size: object.size.parse().unwrap_or_default(),
            generation: object.generation.parse().unwrap_or_default(),
            modified: Timestamp(i64::try_from(nanos).unwrap_or(i64::MAX)),
            crc32c: sum.map(u32::from_be_bytes),
            made_by: None,
        }
    }
}
