//! Conversion of S3 error responses to Nexus errors.

use nexus_kernel::{Error, Kind};

use crate::bucket::Bucket;
use crate::calls::RequestError;

impl Bucket {
    /// Returns the error for a failed request that changes nothing.
    pub(crate) fn failed(&self, failure: RequestError) -> Error {
        let (mut kind, message) = self.explain(&failure);
        // A caller that reads a blob did not choose the credentials, so it sees a rejection as an
        // outage.
        if self.holds_blobs && kind != Kind::LimitExceeded {
            kind = Kind::Unavailable;
        }
        let mut error = Error::new(kind, message);
        if let Some(region) = self.other_region(&failure) {
            error = error.with("region of the bucket", region);
        } else if let (Kind::InvalidArgument | Kind::Unavailable, Some(code)) =
            (kind, &failure.code)
        {
            error = error.with("answer", code.escape_debug());
        }
        self.named(error).because(failure.detail)
    }

    /// Returns the error for an object that is in an archive storage class, such as Glacier.
    pub(crate) fn archived(&self, name: &str) -> Error {
        let error = Error::unsupported(
            "the object is archived and must be restored before it can be read; use `aws s3api restore-object`",
        );
        let key = name[self.prefix.len()..].escape_debug();
        self.named(error.with("key", key).with("archived", true))
    }

    /// Returns the error for a 412 response when the object still has the expected etag, so that a
    /// concurrent write cannot be the cause.
    pub(crate) fn refused_unchanged(&self, name: &str, failure: RequestError) -> Error {
        let error = Error::unsupported(
            "the S3 server rejected the change although the object has the expected etag; \
             check the bucket's locks and policies",
        );
        let key = name[self.prefix.len()..].escape_debug();
        self.named(error.with("key", key)).because(failure.detail)
    }

    /// Returns the error for a failed write. Its outcome is unknown if an attempt may have been
    /// applied.
    pub(crate) fn write_failed(&self, failure: RequestError) -> Error {
        let maybe_done = failure.maybe_done;
        let error = self.failed(failure);
        if maybe_done {
            return error.outcome_unknown();
        }
        error
    }

    /// Adds the store's URL and endpoint to an error.
    pub(crate) fn named(&self, error: Error) -> Error {
        let error = error.with("store", &self.address);
        match &self.config.endpoint {
            Some(endpoint) => error.with("endpoint", &endpoint.0),
            None => error,
        }
    }

    /// Returns the bucket's region if the request was sent to the wrong one. Every region reports
    /// where a bucket is. <https://docs.aws.amazon.com/AmazonS3/latest/userguide/Redirects.html>
    fn other_region<'a>(&self, failure: &'a RequestError) -> Option<&'a str> {
        let region = failure.region.as_deref()?;
        let redirected = matches!(failure.status, Some(301 | 307 | 400));
        (redirected && region != self.region).then_some(region)
    }

    fn explain(&self, failure: &RequestError) -> (Kind, &'static str) {
        if self.other_region(failure).is_some() {
            return (
                Kind::InvalidArgument,
                "the bucket is in another region; set `region` to the bucket's region",
            );
        }
        let Some(status) = failure.status else {
            return (
                Kind::Unavailable,
                "the S3 server does not respond; check that it is running, and check its \
                 URL and the network",
            );
        };
        match failure.code.as_deref().unwrap_or_default() {
            "RequestTimeTooSkewed" => (
                Kind::Unavailable,
                "the clocks of this machine and the S3 server differ too much; \
                 synchronise them",
            ),
            "ExpiredToken" | "TokenRefreshRequired" => (
                Kind::PermissionDenied,
                "the S3 credentials have expired; renew the credentials file, or restart \
                 the node with new credentials",
            ),
            _ if failure.refuses_credentials() => (
                Kind::PermissionDenied,
                "the S3 server does not recognise the credentials; check the access key \
                 and its secret",
            ),
            "NoSuchBucket" => (
                Kind::NotFound,
                "the bucket does not exist; create it or correct its name",
            ),
            "InvalidBucketName" => (Kind::InvalidArgument, "invalid bucket name; correct it"),
            "KeyTooLongError" | "InvalidURI" | "XMinioInvalidObjectName" => (
                Kind::InvalidArgument,
                "the S3 server does not accept this object name; choose another name",
            ),
            "EntityTooLarge" => (
                Kind::LimitExceeded,
                "the object exceeds the S3 server's size limit; split it into smaller \
                 objects",
            ),
            "MetadataTooLarge" => (
                Kind::LimitExceeded,
                "the object's metadata is too large to add the entry `nexus-put`; shorten \
                 the metadata in the bucket",
            ),
            "QuotaExceeded" | "XMinioStorageFull" => (
                Kind::LimitExceeded,
                "the bucket is full; delete some objects or raise its quota",
            ),
            _ => of_status(status),
        }
    }
}

fn of_status(status: u16) -> (Kind, &'static str) {
    match status {
        401 | 403 => (
            Kind::PermissionDenied,
            "the S3 server denied access; check the credentials and their permissions",
        ),
        404 => (
            Kind::NotFound,
            "the S3 server did not find the bucket or object; check its name",
        ),
        501 => (
            Kind::Unsupported,
            "the S3 server does not implement this request; check which S3 features it \
             supports",
        ),
        507 => (
            Kind::LimitExceeded,
            "the bucket is full; delete some objects or raise its quota",
        ),
        429 | 500.. => (
            Kind::Unavailable,
            "the S3 server is overloaded or failing; try again later",
        ),
        _ => (
            Kind::InvalidArgument,
            "the server rejected the request as invalid; check that the endpoint is an S3 \
             server",
        ),
    }
}
