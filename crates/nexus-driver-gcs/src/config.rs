//! The configuration of the Google Cloud Storage driver: the bucket's location, credentials and
//! timeouts.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

/// The settings for connecting to a bucket, or to a prefix in it.
///
/// ```
/// use nexus_driver_gcs::{GcsConfig, GcsCredentials};
/// let config = GcsConfig::new("reports")
///     .prefix("nexus/blobs")
///     .credentials(GcsCredentials::File("/etc/nexus/gcs.json".into()));
/// ```
#[derive(Clone)]
#[non_exhaustive]
pub struct GcsConfig {
    /// The name of the bucket.
    pub(crate) bucket: String,
    /// The prefix to which the store is restricted. It is empty for the whole bucket.
    pub(crate) prefix: String,
    /// The URL of a compatible server, such as `http://127.0.0.1:4443`, or `None` for Google's.
    pub(crate) endpoint: Option<String>,
    /// The credentials with which requests are authenticated.
    pub(crate) credentials: GcsCredentials,
    /// How long a request or a stream may go without progress.
    pub(crate) deadline: Duration,
    /// The longest pause before the first retry of a request. The limit doubles with each retry.
    pub(crate) first_pause: Duration,
}

/// How requests to Google Cloud Storage are authenticated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum GcsCredentials {
    /// The file that `GOOGLE_APPLICATION_CREDENTIALS` names or, if that is not set, the file that
    /// `gcloud auth application-default login` writes. The driver never contacts the machine's
    /// metadata server.
    #[default]
    Usual,
    /// A service account key file, or another credentials file issued by Google.
    File(PathBuf),
    /// The machine's service account, from the Google Cloud metadata server.
    MetadataServer,
    /// No credentials, for public buckets and test servers.
    Anonymous,
    /// A service account key, given directly. Other kinds of credentials can refer to files and
    /// commands, so they are accepted only from a file.
    ServiceAccount(ServiceAccountKey),
}

/// The JSON text of a service account key, as issued by Google.
#[derive(Clone, PartialEq, Eq)]
pub struct ServiceAccountKey(pub String);

impl std::fmt::Debug for ServiceAccountKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("***")
    }
}

impl GcsConfig {
    /// Creates a configuration for the whole bucket, with Google's public endpoint and
    /// [`GcsCredentials::Usual`].
    #[must_use]
    pub fn new(bucket: impl Into<String>) -> Self {
        Self {
            bucket: bucket.into(),
            prefix: String::new(),
            endpoint: None,
            credentials: GcsCredentials::default(),
            deadline: Duration::from_secs(60),
            first_pause: Duration::from_millis(500),
        }
    }

    /// Restricts the store to the objects below this prefix of the bucket.
    #[must_use]
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.prefix = prefix.into();
        self
    }

    /// Sets the URL of a compatible server to use instead of Google's.
    #[must_use]
    pub fn endpoint(mut self, endpoint: impl Into<String>) -> Self {
        self.endpoint = Some(endpoint.into());
        self
    }

    /// Sets the credentials with which requests are authenticated.
    #[must_use]
    pub fn credentials(mut self, credentials: GcsCredentials) -> Self {
        self.credentials = credentials;
        self
    }

    /// Sets how long a request may go without progress. Time during which bytes are transferred
    /// does not count.
    #[must_use]
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// Sets the longest pause before the first retry of a request.
    #[must_use]
    pub fn first_pause(mut self, pause: Duration) -> Self {
        self.first_pause = pause;
        self
    }
}

/// Omits the endpoint, because users sometimes put a password in it.
impl fmt::Debug for GcsConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GcsConfig")
            .field("bucket", &self.bucket)
            .field("prefix", &self.prefix)
            .field("credentials", &self.credentials)
            .field("deadline", &self.deadline)
            .finish_non_exhaustive()
    }
}
