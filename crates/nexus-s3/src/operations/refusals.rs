//! Refuses the headers that ask for something which the gateway does not offer.

use s3s::{S3Error, S3Result, s3_error};

use super::checksums::Algorithm;

/// The starts of header names after `x-amz-`, each with what to use instead.
const NOT_OFFERED: &[(&str, &str)] = &[
    (
        "server-side-encryption",
        "encrypt the content in the client",
    ),
    (
        "copy-source-server-side-encryption",
        "encrypt the content in the client",
    ),
    ("object-lock-", "keep data with a snapshot"),
    ("bucket-object-lock-", "keep data with a snapshot"),
    ("storage-class", "use STANDARD"),
    ("write-offset-bytes", "write the whole object"),
    ("if-match-", "use If-Match"),
    ("rename-source", "copy and delete the object"),
    ("website-redirect-location", "leave it out"),
    ("expected-bucket-owner", "leave it out"),
    ("source-expected-bucket-owner", "leave it out"),
    ("mfa", "leave it out"),
];

/// Checks one header, query parameter or form field.
pub(super) fn check(header: &str, value: &[u8]) -> S3Result {
    let Some(name) = header.strip_prefix("x-amz-") else {
        return Ok(());
    };
    match (name, value) {
        // These values ask for what every object and bucket has anyway.
        ("acl", b"" | b"private" | b"bucket-owner-full-control")
        | ("object-ownership", b"BucketOwnerEnforced")
        | ("storage-class", b"" | b"STANDARD")
        | ("bucket-object-lock-enabled", b"false" | b"False")
        | ("checksum-mode" | "checksum-type" | "checksum-algorithm", _) => Ok(()),
        ("acl" | "object-ownership", _) => Err(no_acls()),
        _ if name.starts_with("grant-") => Err(no_acls()),
        _ if name.starts_with("checksum-") => Algorithm::of_header(header).map(drop),
        _ => match NOT_OFFERED.iter().find(|it| name.starts_with(it.0)) {
            Some((_, advice)) => Err(s3_error!(
                NotImplemented,
                "Nexus does not support {header:?}; {advice}"
            )),
            None => Ok(()),
        },
    }
}

pub(super) fn no_acls() -> S3Error {
    s3_error!(
        AccessControlListNotSupported,
        "buckets have no ACLs; give access with `nexus share`, or with a presigned URL"
    )
}

/// `s3s` takes a request for a subresource that it does not know, such as `PUT key?annotation`, for
/// one on the object or bucket itself. Those operations therefore refuse unknown parameters.
pub(super) fn check_parameter(operation: &str, name: &str, value: &str) -> S3Result {
    let is_known = match operation {
        "put_object" | "post_object" | "copy_object" | "create_bucket" | "delete_bucket" => false,
        "delete_object" => name == "versionId",
        // A subresource has no value. Browsers and proxies add parameters of their own to reads.
        "get_object" | "head_object" | "list_objects" => {
            name != "uploadId"
                && (!value.is_empty() || ["prefix", "delimiter", "marker"].contains(&name))
        }
        _ => true,
    };
    let lower = name.to_ascii_lowercase();
    let is_of_signature = [
        "awsaccesskeyid",
        "expires",
        "signature",
        "content-type",
        "content-md5",
    ]
    .contains(&&*lower);
    if is_known || is_of_signature || lower.starts_with("x-") {
        return Ok(());
    }
    Err(s3_error!(
        NotImplemented,
        "Nexus does not support {name:?} in this request"
    ))
}
