//! The configuration of the S3 driver: the bucket's location, credentials, encryption and limits.

use std::fmt;
use std::time::Duration;

use http::Uri;
use nexus_kernel::{Error, Result};

/// The minimum size that S3 accepts for any part except the last.
pub(crate) const PART_BYTES_MIN: usize = 5 << 20;
pub(crate) const PART_BYTES_MAX: usize = 5 << 30;
/// The maximum size of an object.
/// <https://docs.aws.amazon.com/AmazonS3/latest/userguide/qfacts.html>
const OBJECT_BYTES_MAX: u64 = 5 << 40;
/// The maximum number of parts in an object.
pub(crate) const PARTS_MAX: u64 = 10_000;

/// The settings for connecting to a bucket on Amazon S3 or a compatible server. Settings that are
/// not given have default values.
///
/// ```
/// use nexus_driver_s3::S3Config;
///
/// let config = S3Config::new("reports")
///     .prefix("2026")
///     .endpoint("http://127.0.0.1:9000")
///     .keys("an access key", "its secret");
/// assert!(!format!("{config:?}").contains("its secret"));
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct S3Config {
    pub(crate) bucket: String,
    pub(crate) prefix: String,
    pub(crate) region: Option<String>,
    pub(crate) endpoint: Option<Endpoint>,
    pub(crate) path_style: Option<bool>,
    pub(crate) keys: Option<Keys>,
    pub(crate) metadata_service: bool,
    pub(crate) encryption: Encryption,
    pub(crate) conditional_puts: bool,
    pub(crate) part_bytes: usize,
    pub(crate) parts_at_once: usize,
    pub(crate) deadline: Duration,
    #[cfg(test)]
    pub(crate) clock: Option<aws_smithy_async::time::SharedTimeSource>,
}

/// The server-side encryption of stored objects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Encryption {
    /// The bucket's default encryption.
    #[default]
    Bucket,
    /// Encryption with keys that S3 manages (SSE-S3).
    S3,
    /// Encryption with the Key Management Service key that has this id or ARN (SSE-KMS).
    Kms(String),
}

#[derive(Clone, Debug)]
pub(crate) struct Keys {
    pub(crate) access_key: String,
    pub(crate) secret: Secret,
    pub(crate) session_token: Option<Secret>,
}

/// A string that is redacted in debug output.
#[derive(Clone)]
pub(crate) struct Secret(pub(crate) String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

/// A server's URL, which is redacted in debug output if it may contain a password.
#[derive(Clone)]
pub(crate) struct Endpoint(pub(crate) String);

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.contains('@') {
            true => f.write_str("(secret)"),
            false => f.write_str(&self.0),
        }
    }
}

impl S3Config {
    /// Creates a configuration for the whole bucket on Amazon S3, with credentials from the
    /// environment.
    #[must_use]
    pub fn new(bucket: impl Into<String>) -> Self {
        Self {
            bucket: bucket.into(),
            prefix: String::new(),
            region: None,
            endpoint: None,
            path_style: None,
            keys: None,
            metadata_service: false,
            encryption: Encryption::Bucket,
            conditional_puts: true,
            part_bytes: 8 << 20,
            parts_at_once: 4,
            deadline: Duration::from_secs(90),
            #[cfg(test)]
            clock: None,
        }
    }

    /// Restricts the store to the objects below this prefix of the bucket.
    #[must_use]
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.prefix = prefix.into();
        self
    }

    /// Sets the bucket's region. The default is `AWS_REGION`, then the profile's region, then
    /// `us-east-1`.
    #[must_use]
    pub fn region(mut self, region: impl Into<String>) -> Self {
        self.region = Some(region.into());
        self
    }

    /// Sets the URL of a server to use instead of Amazon's, such as `http://127.0.0.1:9000`.
    #[must_use]
    pub fn endpoint(mut self, endpoint: impl Into<String>) -> Self {
        self.endpoint = Some(Endpoint(endpoint.into()));
        self
    }

    /// Sets whether the bucket name goes in the path of a request instead of the host name. The
    /// default is true if an [`endpoint`](Self::endpoint) is set.
    #[must_use]
    pub fn path_style(mut self, path_style: bool) -> Self {
        self.path_style = Some(path_style);
        self
    }

    /// Sets the access key and its secret. By default, credentials come from the environment, the
    /// profile (keys, a role, `credential_process` or SSO) or a web identity.
    #[must_use]
    pub fn keys(mut self, access_key: impl Into<String>, secret: impl Into<String>) -> Self {
        self.keys = Some(Keys {
            access_key: access_key.into(),
            secret: Secret(secret.into()),
            session_token: None,
        });
        self
    }

    /// Sets the session token for temporary credentials. It has no effect unless
    /// [`keys`](Self::keys) was called first.
    #[must_use]
    pub fn session_token(mut self, token: impl Into<String>) -> Self {
        if let Some(keys) = &mut self.keys {
            keys.session_token = Some(Secret(token.into()));
        }
        self
    }

    /// Sets whether credentials may be fetched from the metadata service of the machine or
    /// container. Without this setting, the service is never contacted, regardless of the
    /// environment and the profile.
    #[must_use]
    pub fn metadata_service(mut self, ask: bool) -> Self {
        self.metadata_service = ask;
        self
    }

    /// Sets the server-side encryption of stored objects.
    #[must_use]
    pub fn encryption(mut self, encryption: Encryption) -> Self {
        self.encryption = encryption;
        self
    }

    /// Sets whether the server enforces conditional puts (`If-None-Match` and `If-Match`), as S3
    /// does. If false, the driver checks the condition itself before it writes, which is safe only
    /// if there are no other writers.
    #[must_use]
    pub fn conditional_puts(mut self, checked: bool) -> Self {
        self.conditional_puts = checked;
        self
    }

    /// Sets the part size for multipart uploads, from 5 MiB to 5 GiB. An object has at most 10,000
    /// parts.
    #[must_use]
    pub fn part_bytes(mut self, bytes: usize) -> Self {
        self.part_bytes = bytes;
        self
    }

    /// Sets how many parts of one object are uploaded concurrently. One more part than this is held
    /// in memory.
    #[must_use]
    pub fn parts_at_once(mut self, parts: usize) -> Self {
        self.parts_at_once = parts;
        self
    }

    /// Sets how long a request may go without progress, including its retries. An attempt is
    /// abandoned after a third of this time without progress. Time during which bytes are
    /// transferred does not count.
    #[must_use]
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// Returns the size of the largest object that S3 accepts with the configured part size.
    pub(crate) fn object_bytes_max(&self) -> u64 {
        OBJECT_BYTES_MAX.min(self.part_bytes as u64 * PARTS_MAX)
    }

    /// Rejects settings that cannot work with any server.
    pub(crate) fn check(&self) -> Result<()> {
        let wrong = if self.bucket.is_empty() || self.bucket.contains('/') {
            "the bucket name is empty or contains a slash; to use a folder in a bucket, \
             set it as the prefix"
        } else if !(PART_BYTES_MIN..=PART_BYTES_MAX).contains(&self.part_bytes) {
            "`part_bytes` must be between 5 MiB and 5 GiB"
        } else if self.parts_at_once == 0 {
            "`parts_at_once` must be at least 1"
        } else if self.endpoint.as_ref().is_some_and(Endpoint::is_wrong) {
            "invalid S3 endpoint; use the form http://host:port, and configure \
             credentials separately"
        } else {
            return Ok(());
        };
        Err(Error::invalid(wrong).with("bucket", self.bucket.escape_debug()))
    }
}

impl Endpoint {
    fn is_wrong(&self) -> bool {
        let Ok(uri) = self.0.parse::<Uri>() else {
            return true;
        };
        let scheme = matches!(uri.scheme_str(), Some("http" | "https"));
        !scheme || self.0.contains('@') || uri.query().is_some()
    }
}
