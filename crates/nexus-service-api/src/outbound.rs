//! What the node sends to others, at addresses that its users name.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::Result;

/// Asks servers of HTTP, where the node's settings let it. No error has more of an address than its host and port.
#[async_trait]
pub trait HttpClient: Send + Sync + 'static {
    /// Refuses an address that is none, or that is refused whatever its name resolves to.
    ///
    /// # Errors
    ///
    /// `InvalidArgument`, `PermissionDenied`.
    fn check(&self, url: &str) -> Result<()>;

    /// Asks once. A redirect is an answer like any other.
    ///
    /// # Errors
    ///
    /// As [`check`](Self::check), also for what the name resolves to now; `Unavailable` when no whole answer came in time.
    async fn send(&self, request: HttpRequest) -> Result<HttpAnswer>;
}

/// A request of HTTP.
#[derive(Clone)]
pub struct HttpRequest {
    /// Like `POST`.
    pub method: String,
    /// With `http` or `https`.
    pub url: String,
    /// Names and values.
    pub headers: Vec<(String, String)>,
    /// May be empty.
    pub body: Bytes,
    /// For all of it, from the lookup of the name to the end of the answer.
    pub timeout: Duration,
    /// No more of the answer's body is read.
    pub answer_bytes_max: usize,
}

/// An answer of HTTP.
#[derive(Clone, Debug)]
pub struct HttpAnswer {
    /// Like 200.
    pub status: u16,
    /// Names in lower case, and values.
    pub headers: Vec<(String, String)>,
    /// Its beginning.
    pub body: Bytes,
    /// Whether there was more.
    pub truncated: bool,
}

impl HttpAnswer {
    /// The first value of a header, whose name is given in lower case.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(own, _)| own == name);
        found.map(|(_, value)| value.as_str())
    }

    /// Whether its status is 2xx.
    #[must_use]
    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }
}

/// The kinds of message brokers that a node can reach.
#[async_trait]
pub trait Brokers: Send + Sync + 'static {
    /// Connects to the topic that an address like `nats://host:4222/subject` names.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for what is no such address, `Unsupported` for a kind that the build lacks, `Unavailable`.
    async fn connect(&self, url: &str) -> Result<Arc<dyn Topic>>;
}

/// Where a broker keeps messages.
#[async_trait]
pub trait Topic: Send + Sync + 'static {
    /// Returns, within a bounded time, when the broker has stored all of them, in this order.
    ///
    /// # Errors
    ///
    /// `Unavailable`; then any beginning of them may be stored.
    async fn publish(&self, messages: Vec<Message>) -> Result<()>;
}

/// A CloudEvent for a broker.
#[derive(Clone, Debug)]
pub struct Message {
    /// The same whenever it is sent again.
    pub id: String,
    /// The event, as JSON.
    pub body: Bytes,
}
