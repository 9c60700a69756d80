//! The `Client` type, its connection options, and the headers that it adds to every call.

use std::convert::Infallible;
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use nexus_api::{Fence, ReplicationLevel, VIA_HEADER};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_proto::v1::archive_client::ArchiveClient;
use nexus_proto::v1::buckets_client::BucketsClient;
use nexus_proto::v1::files_client::FilesClient;
use nexus_proto::v1::inodes_client::InodesClient;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use tokio::io::DuplexStream;
use tokio::time::Instant;
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Endpoint;
use tonic::{Request, Status};
use tower::util::MapRequest;

use crate::coalescing::ending_with_message;
use crate::dialing;
use crate::retrying::RetryState;
use crate::routing::Transport;
use crate::shared_memory::SharedMemory;
use crate::trust::Trust;

/// The maximum size of a message from the node. A page of 10,000 entries with attributes fits.
const MESSAGE_BYTES_MAX: usize = 64 << 20;
/// The header that selects the zone of a call.
pub(crate) const ZONE: &str = "x-nexus-zone-id";
pub(crate) const AUTHORIZATION: &str = "authorization";
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The HTTP/2 flow-control window of one response, in bytes.
const STREAM_WINDOW: u32 = 1 << 20;
/// The largest HTTP/2 frame that the node may send. The default of 16 KiB costs a system call each.
const FRAME_BYTES_MAX: u32 = 256 << 10;
/// The flow-control window of the whole connection. It exceeds the sum of all stream windows, so an
/// unread response never blocks another.
const CONNECTION_WINDOW: u32 = i32::MAX as u32;
/// The maximum size of the response headers, which carry error details.
const HEADERS_BYTES_MAX: u32 = 64 << 10;
/// The interval between HTTP/2 keep-alive pings.
const KEEP_ALIVE: Duration = Duration::from_secs(20);

/// A connection to a node, together with an API key. Cloning it is cheap.
#[derive(Clone, Debug, nexus_macros::SendSync)]
pub struct Client {
    transport: Transport,
    pub(crate) credentials: Credentials,
    pub(crate) calls: Arc<RetryState>,
    pub(crate) memory: Option<Arc<SharedMemory>>,
    pub(crate) replication: Option<Arc<OnceLock<ReplicationLevel>>>,
    left_out: Option<crate::LeftOut>,
}

/// Options for connecting to a node.
#[derive(Clone, Default)]
pub struct Options {
    /// The API key, `sk-...`. A node rejects calls that have no key.
    pub api_key: Option<String>,
    /// The name of the session under which the operation log groups this client's operations.
    pub session: Option<String>,
    /// The id that identifies requests in the node's logs and in the operation log. By default, the
    /// node generates one for each call.
    pub request_id: Option<String>,
    /// The agent to act as. It must be the agent that the key belongs to.
    pub agent: Option<String>,
    /// The principal on whose behalf the client acts, as `user:ID` or `agent:ID`. It is recorded in
    /// the operation log, requires an administrator's key, and does not change the key's rights.
    pub on_behalf_of: Option<String>,
    /// Up to 8 leases that must be held for any change to be committed.
    pub fences: Vec<Fence>,
}

impl fmt::Debug for Options {
    /// Formats the options without the API key, which is a secret.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Options")
            .field("session", &self.session)
            .field("request_id", &self.request_id)
            .field("agent", &self.agent)
            .field("on_behalf_of", &self.on_behalf_of)
            .field("fences", &self.fences)
            .finish_non_exhaustive()
    }
}

#[compile_once]
impl Client {
    /// Connects to the node at `url`, such as `http://127.0.0.1:2026`. The client works in the zone
    /// that the key belongs to. An administrator of the root zone can select another zone with
    /// `http://127.0.0.1:2026/zone:NAME`.
    ///
    /// For a cluster, `url` may list several members, separated by commas. During a change of
    /// leader, a call waits about ten seconds for the new leader, and is retried if that is safe.
    /// The client learns which of the listed members leads each zone, and then calls it directly.
    ///
    /// # Errors
    ///
    /// Returns `Unavailable` if the node cannot be reached, `InvalidArgument` if the URL or the key
    /// is malformed, and `Unauthenticated` if an `https://` node's certificate is not signed by a
    /// certificate authority that this system trusts.
    pub async fn connect(url: &str, api_key: &str) -> Result<Self> {
        let options = Options {
            api_key: Some(api_key.to_owned()),
            ..Options::default()
        };
        Self::connect_with(url, options).await
    }

    /// Connects to a node with the given options.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`connect`](Self::connect).
    pub async fn connect_with(url: &str, options: Options) -> Result<Self> {
        Self::connect_trusting(url, options, Trust::System).await
    }

    /// Connects to a node, and verifies its certificate according to `trust` if the URL is
    /// `https://`.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`connect`](Self::connect). Also returns `Unauthenticated`, with
    /// the fact `fingerprint`, if the certificate does not match, and `InvalidArgument` if a
    /// fingerprint is given for an `http://` URL.
    pub async fn connect_trusting(url: &str, options: Options, trust: Trust) -> Result<Self> {
        let mut credentials = Credentials::new(&options)?;
        let zone_at = |url: &str| url.rfind("/zone:").filter(|at| !url[..*at].ends_with(":/"));
        if url.rsplit(',').skip(1).any(|node| zone_at(node).is_some()) {
            let message = "the zone must be given once, after the last node, as in \
                 http://a:2026,http://b:2026/zone:NAME";
            return Err(Error::invalid(message).with("url", url.escape_debug()));
        }
        let (url, zone) = url.split_at(zone_at(url).unwrap_or(url.len()));
        if let Some((zone, _)) = nexus_api::split_zone(zone) {
            let zone = zone.parse().map_err(|_| not_ascii(ZONE))?;
            credentials.headers.push((ZONE, zone));
        }
        let transport = match trust {
            _ if url.starts_with(dialing::TLS) => dialing::connect(url, trust).await?,
            Trust::System if url.contains(',') => dialing::connect(url, trust).await?,
            Trust::System => dialing::connect_plain(url).await?,
            Trust::Pinned(_) | Trust::PinnedOrSystem(_) => {
                let message = "a certificate fingerprint was given, but the URL does not use TLS; use \
                     https://, or omit the fingerprint";
                return Err(Error::invalid(message).with("url", url.escape_debug()));
            }
        };
        Ok(Self {
            transport,
            credentials,
            calls: Arc::new(RetryState::new(url.contains(','))?),
            memory: None,
            replication: None,
            left_out: None,
        })
    }

    /// Returns a client whose calls stay on the main connection, whichever node leads the zone.
    pub(crate) fn unrouted(&self) -> Self {
        Self {
            transport: self.transport.unrouted(),
            credentials: self.credentials.clone(),
            calls: Arc::clone(&self.calls),
            memory: self.memory.clone(),
            replication: self.replication.clone(),
            left_out: self.left_out.clone(),
        }
    }

    pub(crate) fn files(&self) -> FilesClient<Authenticated> {
        FilesClient::with_interceptor(self.transport.clone(), self.credentials.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    pub(crate) fn buckets(&self) -> BucketsClient<Authenticated> {
        BucketsClient::with_interceptor(self.transport.clone(), self.credentials.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Returns a client on the same connection whose calls are logged under the given session and
    /// program. A name that is `None` or not a valid header value is ignored.
    #[must_use]
    pub fn acting_for(&self, session: Option<&str>, program: Option<&str>) -> Self {
        let client = self.clone().set_header("x-nexus-session", session);
        client.set_header("x-nexus-program", program)
    }

    /// Returns a client on the same connection whose changes are committed only while these leases,
    /// and any earlier fences, are held.
    #[must_use]
    pub fn standing_on(&self, fences: &[Fence]) -> Self {
        let mut client = self.clone();
        client.credentials.add_fences(fences);
        client
    }

    /// Returns a client on the same connection that works in another zone. This requires the key of
    /// an administrator of the root zone.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if the name is not a valid header value.
    pub fn in_zone(&self, zone: &str) -> Result<Self> {
        self.clone().with_header(ZONE, zone)
    }

    /// Returns a client on the same connection whose calls go to the directory that is mounted on
    /// the inode `point`. Its paths are relative to that directory, and its inode numbers and
    /// revisions are those of the mounted zone.
    #[must_use]
    pub fn through_mount(&self, point: u64) -> Self {
        let mut headers = self.credentials.headers.iter();
        let before = headers.find(|(name, _)| *name == VIA_HEADER);
        let via = match before.and_then(|(_, via)| via.to_str().ok()) {
            Some(before) => format!("{before},{point}"),
            None => point.to_string(),
        };
        self.clone().set_header(VIA_HEADER, Some(&via))
    }

    /// Returns a client on the same connection that authenticates with another key.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if the key is not valid in a header.
    #[doc(hidden)]
    pub fn with_key(&self, key: &str) -> Result<Self> {
        let value = format!("Bearer {key}").parse::<MetadataValue<Ascii>>();
        let mut value = value.map_err(|_| not_ascii(AUTHORIZATION))?;
        value.set_sensitive(true);
        let mut client = self.clone();
        let headers = &mut client.credentials.headers;
        headers.retain(|(name, _)| *name != AUTHORIZATION);
        headers.push((AUTHORIZATION, value));
        Ok(client)
    }

    /// Creates a client for a server in this process. `connect` returns a new connection to it.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if an option is not valid in a header.
    #[doc(hidden)]
    pub fn in_process(
        options: &Options,
        connect: impl Fn() -> DuplexStream + Send + Sync + 'static,
    ) -> Result<Self> {
        let connect = move |_| std::future::ready(Ok::<_, Infallible>(TokioIo::new(connect())));
        let endpoint = endpoint("http://localhost")?;
        Ok(Self {
            transport: Transport::single(
                endpoint.connect_with_connector_lazy(tower::service_fn(connect)),
            ),
            credentials: Credentials::new(options)?,
            calls: Arc::new(RetryState::new(false)?),
            memory: None,
            replication: None,
            left_out: None,
        })
    }

    /// Adds a header to every call. A node uses this when it forwards a request.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` if the value is not valid in a header.
    #[doc(hidden)]
    pub fn with_header(self, header: &'static str, value: &str) -> Result<Self> {
        let checked = value.parse::<MetadataValue<Ascii>>();
        checked.map_err(|_| not_ascii(header))?;
        Ok(self.set_header(header, Some(value)))
    }

    /// Returns a client that adds to `left_out` the mounted zones that a response does not include.
    #[must_use]
    pub fn noting_left_out(mut self, left_out: crate::LeftOut) -> Self {
        self.left_out = Some(left_out);
        self
    }

    pub(crate) fn note_left_out(&self, headers: &tonic::metadata::MetadataMap) {
        if let Some(left_out) = &self.left_out {
            left_out.read_from(headers.as_ref());
        }
    }

    /// Begins to note the replication level that the responses to [`call`](Self::call) have in their header.
    #[doc(hidden)]
    pub fn note_replication(&mut self) -> Arc<OnceLock<ReplicationLevel>> {
        Arc::clone(self.replication.insert(Arc::default()))
    }

    /// Sets a deadline of `time` from now for all calls, including their retries.
    #[doc(hidden)]
    #[must_use]
    pub fn ending_in(mut self, time: Duration) -> Self {
        self.credentials.deadline = Some(Instant::now() + time);
        self
    }

    /// Returns a client on the same connection whose calls wait, instead of failing, when they
    /// exceed a rate limit.
    #[must_use]
    pub fn patient(&self) -> Self {
        self.clone()
            .set_header(crate::retrying::PATIENT_HEADER, Some("true"))
    }

    /// Returns a client on the same connection whose reads may miss changes from the last `age`,
    /// including its own. A cluster member serves such reads without contacting the other members,
    /// and continues to do so for that long after it is partitioned from them. See
    /// [`STALE_MAX`](nexus_api::STALE_MAX).
    #[must_use]
    pub fn stale_by(&self, age: Duration) -> Self {
        let age = age.as_millis().to_string();
        self.clone().set_header(nexus_api::STALE_HEADER, Some(&age))
    }

    /// Sets or replaces a header. Does nothing if the value is `None` or not valid in a header.
    pub(crate) fn set_header(mut self, header: &'static str, value: Option<&str>) -> Self {
        if let Some(value) = value.and_then(|value| value.parse().ok()) {
            self.credentials.headers.retain(|(name, _)| *name != header);
            self.credentials.headers.push((header, value));
        }
        self
    }

    fn one_message_each(&self, transport: Transport) -> OneMessageEach {
        let transport = MapRequest::new(transport, ending_with_message as Rewrite);
        InterceptedService::new(transport, self.credentials.clone())
    }

    /// Returns a gRPC client for calls that send one message, which is already encoded.
    pub(crate) fn encoded(&self) -> Grpc<OneMessageEach> {
        let service = self.one_message_each(self.transport.clone());
        Grpc::new(service).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    pub(crate) fn wire_inodes(&self) -> InodesClient<OneMessageEach> {
        InodesClient::new(self.one_message_each(self.transport.clone()))
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// Returns a gRPC client for calls that name shared memory. A region belongs to one node, so
    /// they all take the path on which it was requested.
    pub(crate) fn wire_shared_memory(&self) -> InodesClient<OneMessageEach> {
        InodesClient::new(self.one_message_each(self.transport.unrouted()))
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    pub(crate) fn archives(&self) -> ArchiveClient<Authenticated> {
        ArchiveClient::with_interceptor(self.transport.clone(), self.credentials.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
    }
}

/// A channel that adds the caller's credentials to every call.
pub(crate) type Authenticated = InterceptedService<Transport, Credentials>;

/// Like [`Authenticated`], for calls that send exactly one message.
pub(crate) type OneMessageEach = InterceptedService<MapRequest<Transport, Rewrite>, Credentials>;

type Rewrite = fn(http::Request<Body>) -> http::Request<Body>;

/// The characters that are percent-encoded in a header value, including the percent sign itself.
const NOT_IN_A_HEADER: &AsciiSet = &CONTROLS.add(b' ').add(b'%');

/// The headers and deadline that are added to every call.
#[derive(Clone, Debug, Default)]
pub(crate) struct Credentials {
    pub(crate) headers: Vec<(&'static str, MetadataValue<Ascii>)>,
    pub(crate) deadline: Option<Instant>,
}

impl Credentials {
    fn new(options: &Options) -> Result<Self> {
        let bearer = options
            .api_key
            .as_ref()
            .map(|key| format!("Bearer {}", key.trim()));
        let named = [
            (AUTHORIZATION, &bearer),
            ("x-nexus-session", &options.session),
            ("x-request-id", &options.request_id),
            ("x-agent-id", &options.agent),
            ("x-nexus-on-behalf-of", &options.on_behalf_of),
        ];
        let mut credentials = Self::default();
        for (name, value) in named {
            let Some(value) = value else { continue };
            let mut parsed: MetadataValue<Ascii> = value.parse().map_err(|_| not_ascii(name))?;
            parsed.set_sensitive(name == AUTHORIZATION);
            credentials.headers.push((name, parsed));
        }
        credentials.add_fences(&options.fences);
        Ok(credentials)
    }

    fn add_fences(&mut self, fences: &[Fence]) {
        let values = fences.iter().map(|fence| {
            let resource = utf8_percent_encode(&fence.resource, NOT_IN_A_HEADER);
            let value = format!("{} {resource}", fence.token).parse();
            (
                "x-nexus-fence",
                value.expect("a percent-encoded value is printable ASCII"),
            )
        });
        self.headers.extend(values);
    }
}

impl Interceptor for Credentials {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        for (name, value) in &self.headers {
            request.metadata_mut().append(*name, value.clone());
        }
        if let Some(deadline) = self.deadline {
            request.set_timeout(deadline.saturating_duration_since(Instant::now()));
        }
        Ok(request)
    }
}

pub(crate) fn endpoint(url: &str) -> Result<Endpoint> {
    let endpoint = Endpoint::from_shared(url.to_owned())
        .ok()
        .filter(|_| url.starts_with("http://"));
    let endpoint = endpoint.ok_or_else(|| invalid_url(url))?;
    Ok(endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .max_frame_size(FRAME_BYTES_MAX)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .http2_max_header_list_size(HEADERS_BYTES_MAX)
        .http2_keep_alive_interval(KEEP_ALIVE)
        .user_agent(concat!("nexus-client/", env!("CARGO_PKG_VERSION")))
        .expect("the crate name and version are a valid header value"))
}

pub(crate) fn invalid_url(url: &str) -> Error {
    Error::invalid("invalid node URL; expected, for example, http://127.0.0.1:2026")
        .with("url", url.escape_debug())
}

pub(crate) fn unreachable(
    url: &str,
    error: impl std::error::Error + Send + Sync + 'static,
) -> Error {
    let message = format!(
        "cannot connect to a node at {url}; start one with `nexus-node`, or give the URL \
         of a running node"
    );
    Error::unavailable(message).because(error)
}

fn not_ascii(header: &'static str) -> Error {
    Error::invalid(
        "invalid header value; API keys, sessions, agent names, principals and request \
         ids must be printable ASCII without line breaks",
    )
    .with("header", header)
}

#[cfg(test)]
mod tests;
