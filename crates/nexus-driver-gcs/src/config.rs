//! Where the bucket is, and who asks for it.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

/// A bucket, or what is below a prefix of it.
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
    /// Its name.
    pub(crate) bucket: String,
    /// A folder in it, to which everything keeps; empty for the whole bucket.
    pub(crate) prefix: String,
    /// Another server that speaks the protocol, as `http://127.0.0.1:4443`; Google's without.
    pub(crate) endpoint: Option<String>,
    /// Who asks.
    pub(crate) credentials: GcsCredentials,
    /// How long a request is tried, or a stream may stand still, without progress.
    pub(crate) deadline: Duration,
    /// The longest pause before a request is first repeated. It doubles with each repetition.
    pub(crate) first_pause: Duration,
}

/// Who asks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum GcsCredentials {
    /// The file that `GOOGLE_APPLICATION_CREDENTIALS` names, else the one that
    /// `gcloud auth application-default login` leaves. Never the machine's metadata server.
    #[default]
    Usual,
    /// The key of a service account, or another file of credentials that Google gave out.
    File(PathBuf),
    /// The service account of the machine, from the metadata server of Google's cloud.
    MetadataServer,
    /// Nobody: for public buckets and servers of tests.
    Anonymous,
    /// The key of a service account. Other kinds can name files and commands, so they come from files only.
    ServiceAccount(ServiceAccountKey),
}

/// The JSON that Google gave out.
#[derive(Clone, PartialEq, Eq)]
pub struct ServiceAccountKey(pub String);

impl std::fmt::Debug for ServiceAccountKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("***")
    }
}

impl GcsConfig {
    /// A whole bucket on Google's servers, with the usual credentials.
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

    /// Keeps to a folder of the bucket.
    #[must_use]
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.prefix = prefix.into();
        self
    }

    /// Asks another server.
    #[must_use]
    pub fn endpoint(mut self, endpoint: impl Into<String>) -> Self {
        self.endpoint = Some(endpoint.into());
        self
    }

    /// Asks as somebody else.
    #[must_use]
    pub fn credentials(mut self, credentials: GcsCredentials) -> Self {
        self.credentials = credentials;
        self
    }

    /// Gives up after this long without progress. Time during which bytes move does not count.
    #[must_use]
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// Waits at most this long before it first repeats a request.
    #[must_use]
    pub fn first_pause(mut self, pause: Duration) -> Self {
        self.first_pause = pause;
        self
    }
}

/// Without the endpoint, into which people write passwords.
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
