//! Traits for the HTTP requests and broker messages that a node sends to URLs chosen by its users.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::Result;

/// Sends HTTP requests to the servers that the node's settings allow. Errors reveal only the host
/// and port of a URL.
#[async_trait]
pub trait HttpClient: Send + Sync + 'static {
    /// Rejects a URL that is malformed, or that is forbidden regardless of what its host name
    /// resolves to.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for a malformed URL, and `PermissionDenied` for a forbidden one.
    fn check(&self, url: &str) -> Result<()>;

    /// Sends a request once, without retries. A redirect is returned instead of being followed.
    ///
    /// # Errors
    ///
    /// The errors of [`check`](Self::check), which also apply to the address that the host name
    /// resolves to. `Unavailable` if no complete response arrives in time.
    async fn send(&self, request: HttpRequest) -> Result<HttpAnswer>;
}

/// An HTTP request.
#[derive(Clone)]
pub struct HttpRequest {
    /// The method, such as `POST`.
    pub method: String,
    /// An `http` or `https` URL.
    pub url: String,
    /// The header names and values.
    pub headers: Vec<(String, String)>,
    /// The body, which may be empty.
    pub body: Bytes,
    /// The time limit for the whole request, from the DNS lookup to the end of the response.
    pub timeout: Duration,
    /// The maximum number of bytes to read from the response body.
    pub answer_bytes_max: usize,
}

/// An HTTP response.
#[derive(Clone, Debug)]
pub struct HttpAnswer {
    /// The status code, such as 200.
    pub status: u16,
    /// The header names, in lower case, and their values.
    pub headers: Vec<(String, String)>,
    /// The body, up to the size limit of the request.
    pub body: Bytes,
    /// Whether the body exceeded that limit.
    pub truncated: bool,
}

impl HttpAnswer {
    /// Returns the first value of a header. `name` must be in lower case.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(own, _)| own == name);
        found.map(|(_, value)| value.as_str())
    }

    /// Returns whether the status is 2xx.
    #[must_use]
    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }
}

/// Connects to the kinds of message broker that a node supports.
#[async_trait]
pub trait Brokers: Send + Sync + 'static {
    /// Connects to the topic at a URL such as `nats://host:4222/subject`.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for a malformed URL, `Unsupported` for a kind of broker that this build
    /// lacks, and `Unavailable` if the connection fails.
    async fn connect(&self, url: &str) -> Result<Arc<dyn Topic>>;
}

/// A topic on a message broker.
#[async_trait]
pub trait Topic: Send + Sync + 'static {
    /// Publishes the messages in order, and returns when the broker has stored all of them. The
    /// call takes a bounded time.
    ///
    /// # Errors
    ///
    /// `Unavailable`, in which case any prefix of the messages may have been stored.
    async fn publish(&self, messages: Vec<Message>) -> Result<()>;
}

/// A CloudEvent for a broker.
#[derive(Clone, Debug)]
pub struct Message {
    /// The message id, which stays the same when the message is sent again.
    pub id: String,
    /// The event, as JSON.
    pub body: Bytes,
}
