//! Reaching a node.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use nexus_api::Fence;
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_proto::v1::archive_client::ArchiveClient;
use nexus_proto::v1::files_client::FilesClient;
use nexus_proto::v1::inodes_client::InodesClient;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use tokio::time::Instant;
use tonic::client::Grpc;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

use crate::dialing;
use crate::retrying::Calls;
use crate::trust::Trust;

/// Most bytes in one message from the node: a page of 10,000 detailed entries fits.
const MESSAGE_BYTES_MAX: usize = 64 << 20;
/// Names the zone that a call is for.
const ZONE: &str = "x-nexus-zone-id";
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Bytes of one answer that may arrive before they are taken.
const STREAM_WINDOW: u32 = 1 << 20;
/// The same of all answers together: more than all streams can hold, so that an answer that
/// nobody takes never stops another.
const CONNECTION_WINDOW: u32 = i32::MAX as u32;
/// Most bytes in the headers of an answer: an error travels in them.
const HEADERS_BYTES_MAX: u32 = 64 << 10;
/// How often an idle call asks whether the other side is still there.
const KEEP_ALIVE: Duration = Duration::from_secs(20);

/// A connection to a node, with the key to use it. Cheap to clone.
#[derive(Clone, Debug, nexus_macros::SendSync)]
pub struct Client {
    channel: Channel,
    pub(crate) credentials: Credentials,
    pub(crate) calls: Arc<Calls>,
}

/// How to connect.
#[derive(Clone, Default)]
pub struct Options {
    /// The API key, `sk-...`. Without one a node answers nothing.
    pub api_key: Option<String>,
    /// Names the run whose operations belong together, in the operation log.
    pub session: Option<String>,
    /// Names the request in logs and in the operation log; the node makes one up for each
    /// call if this is not given.
    pub request_id: Option<String>,
    /// The agent to act as; only the key's own.
    pub agent: Option<String>,
    /// Whom to act for, `user:ID` or `agent:ID`, in the operation log; only with an
    /// administrator's key, which it gives no other rights.
    pub on_behalf_of: Option<String>,
    /// Leases without which no change is committed; up to 8.
    pub fences: Vec<Fence>,
}

impl fmt::Debug for Options {
    /// Without the key, which is a secret.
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
    /// Connects to the node at `url`, such as `http://127.0.0.1:2026`. A key leads to its own zone; that of
    /// an administrator of the root zone enters another by `http://127.0.0.1:2026/zone:NAME`.
    ///
    /// Of a cluster it may name several members, with commas between them. When a cluster changes its leader, a call waits for
    /// the next one for ten seconds or so, and is made again if that is safe.
    ///
    /// # Errors
    ///
    /// `Unavailable` if nothing answers there, `InvalidArgument` for a URL or a key that
    /// cannot be one, `Unauthenticated` for an `https://` node that no authority of this system
    /// vouches for.
    pub async fn connect(url: &str, api_key: &str) -> Result<Self> {
        let options = Options {
            api_key: Some(api_key.to_owned()),
            ..Options::default()
        };
        Self::connect_with(url, options).await
    }

    /// Connects with more than a key.
    ///
    /// # Errors
    ///
    /// As [`connect`](Self::connect).
    pub async fn connect_with(url: &str, options: Options) -> Result<Self> {
        Self::connect_trusting(url, options, Trust::System).await
    }

    /// Connects to a node that has to show a certificate as `trust` says, if its URL is `https://`.
    ///
    /// # Errors
    ///
    /// As [`connect`](Self::connect); `Unauthenticated`, with the fact `fingerprint`, for another
    /// certificate; `InvalidArgument` for a fingerprint and an `http://` URL.
    pub async fn connect_trusting(url: &str, options: Options, trust: Trust) -> Result<Self> {
        let mut credentials = Credentials::new(&options)?;
        let zone_at = |url: &str| url.rfind("/zone:").filter(|at| !url[..*at].ends_with(":/"));
        if url.rsplit(',').skip(1).any(|node| zone_at(node).is_some()) {
            let message = "the zone is named once, after the last node; like http://a:2026,http://b:2026/zone:NAME";
            return Err(Error::invalid(message).with("url", url.escape_debug()));
        }
        let (url, zone) = url.split_at(zone_at(url).unwrap_or(url.len()));
        if let Some((zone, _)) = nexus_api::split_zone(zone) {
            let zone = zone.parse().map_err(|_| not_ascii(ZONE))?;
            credentials.headers.push((ZONE, zone));
        }
        let channel = match trust {
            _ if url.starts_with(dialing::TLS) => dialing::channel(url, trust).await?,
            Trust::System if url.contains(',') => dialing::channel(url, trust).await?,
            Trust::System => {
                let channel = endpoint(url)?.connect().await;
                channel.map_err(|error| unreachable(url, error))?
            }
            Trust::Pinned(_) => {
                let message = "a fingerprint is given, and the URL is one without TLS; write https://, or give none";
                return Err(Error::invalid(message).with("url", url.escape_debug()));
            }
        };
        Ok(Self {
            channel,
            credentials,
            calls: Arc::new(Calls::new(url.contains(','))?),
        })
    }

    pub(crate) fn files(&self) -> FilesClient<Authenticated> {
        FilesClient::with_interceptor(self.channel.clone(), self.credentials.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    /// The same connection, with calls on record as those of another run, where one is named,
    /// and of a program. A name that no header can carry is left out.
    #[must_use]
    pub fn acting_for(&self, session: Option<&str>, program: Option<&str>) -> Self {
        let client = self.clone().naming("x-nexus-session", session);
        client.naming("x-nexus-program", program)
    }

    /// The same connection, with changes that are committed only while these leases are held,
    /// too.
    #[must_use]
    pub fn standing_on(&self, fences: &[Fence]) -> Self {
        let mut client = self.clone();
        client.credentials.stand_on(fences);
        client
    }

    /// The same connection, in another zone. Only the key of an administrator of the root zone enters one.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for a name that no zone can have.
    pub fn in_zone(&self, zone: &str) -> Result<Self> {
        self.clone().with_header(ZONE, zone)
    }

    /// The same, with a header of a request that a node forwards.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for a value that no header can carry.
    #[doc(hidden)]
    pub fn with_header(self, header: &'static str, value: &str) -> Result<Self> {
        let checked = value.parse::<MetadataValue<Ascii>>();
        checked.map_err(|_| not_ascii(header))?;
        Ok(self.naming(header, Some(value)))
    }

    /// The same, with calls that end when this much time has passed from now, retries included.
    #[doc(hidden)]
    #[must_use]
    pub fn ending_in(mut self, time: Duration) -> Self {
        self.credentials.deadline = Some(Instant::now() + time);
        self
    }

    /// The same connection, with calls that wait their turn where a rate limit would refuse them.
    #[must_use]
    pub fn patient(&self) -> Self {
        self.clone().naming("x-nexus-patient", Some("true"))
    }

    /// The same connection, with reads that may miss the changes of the last `age`, its own too. A member of a cluster answers
    /// them without asking the others, also for so long after it was cut off. See [`STALE_MAX`](nexus_api::STALE_MAX).
    #[must_use]
    pub fn stale_by(&self, age: Duration) -> Self {
        let age = age.as_millis().to_string();
        self.clone().naming(nexus_api::STALE_HEADER, Some(&age))
    }

    /// Replaces a header, unless there is no value that it can carry.
    pub(crate) fn naming(mut self, header: &'static str, value: Option<&str>) -> Self {
        if let Some(value) = value.and_then(|value| value.parse().ok()) {
            self.credentials.headers.retain(|(name, _)| *name != header);
            self.credentials.headers.push((header, value));
        }
        self
    }

    /// For calls whose messages are encoded already.
    pub(crate) fn encoded(&self) -> Grpc<Authenticated> {
        let service = InterceptedService::new(self.channel.clone(), self.credentials.clone());
        Grpc::new(service).max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    pub(crate) fn wire_inodes(&self) -> InodesClient<Authenticated> {
        InodesClient::with_interceptor(self.channel.clone(), self.credentials.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
    }

    pub(crate) fn archives(&self) -> ArchiveClient<Authenticated> {
        ArchiveClient::with_interceptor(self.channel.clone(), self.credentials.clone())
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
    }
}

/// A channel that adds who asks to every call.
pub(crate) type Authenticated = InterceptedService<Channel, Credentials>;

/// What a header's value cannot hold, and the sign for it.
const NOT_IN_A_HEADER: &AsciiSet = &CONTROLS.add(b' ').add(b'%');

/// The metadata of every call.
#[derive(Clone, Debug, Default)]
pub(crate) struct Credentials {
    headers: Vec<(&'static str, MetadataValue<Ascii>)>,
    pub(crate) deadline: Option<Instant>,
}

impl Credentials {
    fn new(options: &Options) -> Result<Self> {
        let bearer = options
            .api_key
            .as_ref()
            .map(|key| format!("Bearer {}", key.trim()));
        let named = [
            ("authorization", &bearer),
            ("x-nexus-session", &options.session),
            ("x-request-id", &options.request_id),
            ("x-agent-id", &options.agent),
            ("x-nexus-on-behalf-of", &options.on_behalf_of),
        ];
        let mut credentials = Self::default();
        for (name, value) in named {
            let Some(value) = value else { continue };
            let mut parsed: MetadataValue<Ascii> = value.parse().map_err(|_| not_ascii(name))?;
            parsed.set_sensitive(name == "authorization");
            credentials.headers.push((name, parsed));
        }
        credentials.stand_on(&options.fences);
        Ok(credentials)
    }

    fn stand_on(&mut self, fences: &[Fence]) {
        let values = fences.iter().map(|fence| {
            let resource = utf8_percent_encode(&fence.resource, NOT_IN_A_HEADER);
            let value = format!("{} {resource}", fence.token).parse();
            (
                "x-nexus-fence",
                value.expect("what is left is printable ASCII"),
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
    let endpoint = endpoint.ok_or_else(|| no_url(url))?;
    Ok(endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .http2_max_header_list_size(HEADERS_BYTES_MAX)
        .http2_keep_alive_interval(KEEP_ALIVE)
        .user_agent(concat!("nexus-client/", env!("CARGO_PKG_VERSION")))
        .expect("the name and a version make a header"))
}

pub(crate) fn no_url(url: &str) -> Error {
    Error::invalid("a node's address is a URL like http://127.0.0.1:2026")
        .with("url", url.escape_debug())
}

pub(crate) fn unreachable(
    url: &str,
    error: impl std::error::Error + Send + Sync + 'static,
) -> Error {
    let message = format!(
        "no node answers at {url}; start one with `nexus-node`, or name the one you mean with its URL"
    );
    Error::unavailable(message).because(error)
}

fn not_ascii(header: &'static str) -> Error {
    Error::invalid(
        "a key, a session, an agent, whom to act for and a request id are printable ASCII without line \
         breaks",
    )
    .with("header", header)
}

#[cfg(test)]
mod tests;
