//! From what the store answers to the kernel's errors.

use nexus_kernel::{Error, Kind};

use crate::bucket::Bucket;
use crate::calls::Trouble;

impl Bucket {
    /// The error of a request that only reads.
    pub(crate) fn failed(&self, trouble: Trouble) -> Error {
        let (mut kind, message) = self.explain(&trouble);
        // Whoever asks for a blob has not chosen the credentials: to them a refusal is an outage.
        if self.holds_blobs && kind != Kind::LimitExceeded {
            kind = Kind::Unavailable;
        }
        let mut error = Error::new(kind, message);
        if let Some(region) = self.other_region(&trouble) {
            error = error.with("region of the bucket", region);
        } else if let (Kind::InvalidArgument | Kind::Unavailable, Some(code)) =
            (kind, &trouble.code)
        {
            error = error.with("answer", code.escape_debug());
        }
        self.named(error).because(trouble.detail)
    }

    /// The bytes of the object of this whole name are in an archive like Glacier.
    pub(crate) fn archived(&self, name: &str) -> Error {
        let error = Error::unsupported(
            "the object is archived and must be restored before it can be read; use `aws s3api restore-object`",
        );
        let key = name[self.prefix.len()..].escape_debug();
        self.named(error.with("key", key).with("archived", true))
    }

    /// The store answered 412, and the object still has the expected etag: no other writer is the cause.
    pub(crate) fn refused_unchanged(&self, name: &str, trouble: Trouble) -> Error {
        let error = Error::unsupported(
            "the store refuses the change although the object has the expected etag; check the bucket's \
             locks and policies",
        );
        let key = name[self.prefix.len()..].escape_debug();
        self.named(error.with("key", key)).because(trouble.detail)
    }

    /// The error of a change, which may have been made.
    pub(crate) fn unchanged(&self, trouble: Trouble) -> Error {
        let maybe_done = trouble.maybe_done;
        let error = self.failed(trouble);
        if maybe_done {
            return error.outcome_unknown();
        }
        error
    }

    /// Says in which store it happened.
    pub(crate) fn named(&self, error: Error) -> Error {
        let error = error.with("store", &self.address);
        match &self.config.endpoint {
            Some(endpoint) => error.with("endpoint", &endpoint.0),
            None => error,
        }
    }

    /// A bucket answers from any region where it is. <https://docs.aws.amazon.com/AmazonS3/latest/userguide/Redirects.html>
    fn other_region<'a>(&self, trouble: &'a Trouble) -> Option<&'a str> {
        let region = trouble.region.as_deref()?;
        let redirected = matches!(trouble.status, Some(301 | 307 | 400));
        (redirected && region != self.region).then_some(region)
    }

    fn explain(&self, trouble: &Trouble) -> (Kind, &'static str) {
        if self.other_region(trouble).is_some() {
            return (
                Kind::InvalidArgument,
                "the bucket is in another region; set `region` to that one",
            );
        }
        let Some(status) = trouble.status else {
            return (
                Kind::Unavailable,
                "the store does not answer; check that it runs, its address and the network",
            );
        };
        match trouble.code.as_deref().unwrap_or_default() {
            "RequestTimeTooSkewed" => (
                Kind::Unavailable,
                "the clocks of this machine and of the store differ too much; set them right",
            ),
            "ExpiredToken" | "TokenRefreshRequired" => (
                Kind::PermissionDenied,
                "the credentials for the store have expired; renew their file, or start the node with new ones",
            ),
            _ if trouble.refuses_credentials() => (
                Kind::PermissionDenied,
                "the store does not know these credentials; check the access key and its secret",
            ),
            "NoSuchBucket" => (
                Kind::NotFound,
                "there is no such bucket; create it, or correct its name",
            ),
            "InvalidBucketName" => (
                Kind::InvalidArgument,
                "this is no name of a bucket; correct it",
            ),
            "KeyTooLongError" | "InvalidURI" | "XMinioInvalidObjectName" => (
                Kind::InvalidArgument,
                "the store can't hold an object of this name; choose another",
            ),
            "EntityTooLarge" => (
                Kind::LimitExceeded,
                "the object is larger than the store takes; store it in pieces",
            ),
            "MetadataTooLarge" => (
                Kind::LimitExceeded,
                "the object's metadata leaves no room for the entry `nexus-put`; shorten it in the store",
            ),
            "QuotaExceeded" | "XMinioStorageFull" => (
                Kind::LimitExceeded,
                "the store is full; remove something or raise its quota",
            ),
            _ => of_status(status),
        }
    }
}

fn of_status(status: u16) -> (Kind, &'static str) {
    match status {
        401 | 403 => (
            Kind::PermissionDenied,
            "the store refuses this to these credentials; check them, and what they may do",
        ),
        404 => (
            Kind::NotFound,
            "the store has no such thing; check its name",
        ),
        501 => (
            Kind::Unsupported,
            "the store does not implement this request; check which features of S3 it supports",
        ),
        507 => (
            Kind::LimitExceeded,
            "the store is full; remove something or raise its quota",
        ),
        429 | 500.. => (
            Kind::Unavailable,
            "the store is busy or in trouble; try again later",
        ),
        _ => (
            Kind::InvalidArgument,
            "the store refuses the request as wrong; check that its address is one of S3",
        ),
    }
}
