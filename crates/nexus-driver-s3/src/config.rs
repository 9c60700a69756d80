//! How a bucket is reached and used.

use std::fmt;
use std::time::Duration;

use http::Uri;
use nexus_kernel::{Error, Result};

/// Least bytes of a part that S3 takes, but for the last.
pub(crate) const PART_BYTES_MIN: usize = 5 << 20;
pub(crate) const PART_BYTES_MAX: usize = 5 << 30;
/// Most bytes of one object. <https://docs.aws.amazon.com/AmazonS3/latest/userguide/qfacts.html>
const OBJECT_BYTES_MAX: u64 = 5 << 40;
/// Most parts of one object.
pub(crate) const PARTS_MAX: u64 = 10_000;

/// A bucket of S3, or of a server that speaks it. What is not set is usual.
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

/// How the store encrypts what it keeps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Encryption {
    /// As the bucket is set up.
    #[default]
    Bucket,
    /// With keys of S3 (SSE-S3).
    S3,
    /// With the key of this id or ARN of the key management service (SSE-KMS).
    Kms(String),
}

#[derive(Clone, Debug)]
pub(crate) struct Keys {
    pub(crate) access_key: String,
    pub(crate) secret: Secret,
    pub(crate) session_token: Option<Secret>,
}

/// Text that is never printed.
#[derive(Clone)]
pub(crate) struct Secret(pub(crate) String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

/// An address, which is not printed if somebody wrote a password into it.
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
    /// The whole bucket of this name, on Amazon S3, with the credentials of the environment.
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

    /// Only what is below this folder of the bucket.
    #[must_use]
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.prefix = prefix.into();
        self
    }

    /// Where the bucket is. Else `AWS_REGION` or the profile says so, else it is `us-east-1`.
    #[must_use]
    pub fn region(mut self, region: impl Into<String>) -> Self {
        self.region = Some(region.into());
        self
    }

    /// The address of a server that is not Amazon's: `http://127.0.0.1:9000`.
    #[must_use]
    pub fn endpoint(mut self, endpoint: impl Into<String>) -> Self {
        self.endpoint = Some(Endpoint(endpoint.into()));
        self
    }

    /// Whether the bucket is named in the path of a request and not in its host. It is with an
    /// [`endpoint`](Self::endpoint), unless set otherwise.
    #[must_use]
    pub fn path_style(mut self, path_style: bool) -> Self {
        self.path_style = Some(path_style);
        self
    }

    /// The credentials. Else they come from the environment, the profile (keys, a role,
    /// `credential_process` or SSO) or a web identity.
    #[must_use]
    pub fn keys(mut self, access_key: impl Into<String>, secret: impl Into<String>) -> Self {
        self.keys = Some(Keys {
            access_key: access_key.into(),
            secret: Secret(secret.into()),
            session_token: None,
        });
        self
    }

    /// What belongs to [`keys`](Self::keys) that end by themselves; without those it has no effect.
    #[must_use]
    pub fn session_token(mut self, token: impl Into<String>) -> Self {
        if let Some(keys) = &mut self.keys {
            keys.session_token = Some(Secret(token.into()));
        }
        self
    }

    /// Lets the metadata service of the machine or the container be asked for credentials. It is
    /// never asked otherwise, whatever the environment or a profile says.
    #[must_use]
    pub fn metadata_service(mut self, ask: bool) -> Self {
        self.metadata_service = ask;
        self
    }

    /// How the store encrypts.
    #[must_use]
    pub fn encryption(mut self, encryption: Encryption) -> Self {
        self.encryption = encryption;
        self
    }

    /// Whether the store checks conditions of puts (`If-None-Match`, `If-Match`), as S3 does. Without
    /// that the driver looks first and then writes, which is safe as long as nobody else writes there.
    #[must_use]
    pub fn conditional_puts(mut self, checked: bool) -> Self {
        self.conditional_puts = checked;
        self
    }

    /// Bytes in a part of a large object: 5 MiB to 5 GiB. An object has at most 10,000 parts.
    #[must_use]
    pub fn part_bytes(mut self, bytes: usize) -> Self {
        self.part_bytes = bytes;
        self
    }

    /// How many parts of one object are on their way at once. That many and one more are in memory.
    #[must_use]
    pub fn parts_at_once(mut self, parts: usize) -> Self {
        self.parts_at_once = parts;
        self
    }

    /// How long one request is tried without progress, retries included. An attempt is abandoned after a third
    /// of this time without progress. Time during which bytes move does not count.
    #[must_use]
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// The largest object that parts of the configured size make, and that S3 takes.
    pub(crate) fn object_bytes_max(&self) -> u64 {
        OBJECT_BYTES_MAX.min(self.part_bytes as u64 * PARTS_MAX)
    }

    /// Refuses what can't work with any server.
    pub(crate) fn check(&self) -> Result<()> {
        let wrong = if self.bucket.is_empty() || self.bucket.contains('/') {
            "the name of a bucket is not empty and has no slash; write a folder as the prefix"
        } else if !(PART_BYTES_MIN..=PART_BYTES_MAX).contains(&self.part_bytes) {
            "a part of an object has 5 MiB to 5 GiB; correct `part_bytes`"
        } else if self.parts_at_once == 0 {
            "at least one part has to be on its way; correct `parts_at_once`"
        } else if self.endpoint.as_ref().is_some_and(Endpoint::is_wrong) {
            "the address of the store is like http://host:port, without a name or password; put \
             credentials into their own settings"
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
