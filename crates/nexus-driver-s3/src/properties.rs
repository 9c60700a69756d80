//! The headers, metadata, tags and encryption of an S3 object. A put replaces all of them, so the
//! driver sends again those that should be preserved.

use std::collections::HashMap;

use aws_sdk_s3::operation::head_object::HeadObjectOutput;
use aws_sdk_s3::primitives::{DateTime, DateTimeFormat};
use aws_sdk_s3::types::{ServerSideEncryption, StorageClass};
use nexus_kernel::{Error, Kind, Result};
use nexus_store_api::Condition;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use crate::bucket::{Bucket, MARK};
use crate::config::Encryption;

/// The content types that clients and servers use when none was specified.
const NO_TYPES: [&str; 2] = ["application/octet-stream", "binary/octet-stream"];

#[derive(Default)]
pub(crate) struct Properties {
    pub(crate) content_type: Option<String>,
    pub(crate) encoding: Option<String>,
    pub(crate) language: Option<String>,
    pub(crate) disposition: Option<String>,
    pub(crate) cache_control: Option<String>,
    pub(crate) expires: Option<DateTime>,
    pub(crate) redirect: Option<String>,
    pub(crate) metadata: Option<HashMap<String, String>>,
    /// The tags, encoded as a URL query string.
    pub(crate) tags: Option<String>,
    pub(crate) class: Option<StorageClass>,
    pub(crate) cipher: Cipher,
}

/// The server-side encryption settings of one object.
#[derive(Clone, Default)]
pub(crate) struct Cipher {
    pub(crate) algorithm: Option<ServerSideEncryption>,
    pub(crate) kms_key: Option<String>,
    pub(crate) bucket_key: Option<bool>,
}

/// Sets the properties on a request that stores an object. This is a macro because the SDK's
/// builders share no trait.
macro_rules! with_properties {
    ($request:expr, $properties:expr, $bucket:expr) => {{
        let cipher = $bucket.cipher(&$properties.cipher);
        $request
            .set_content_type($properties.content_type.clone())
            .set_content_encoding($properties.encoding.clone())
            .set_content_language($properties.language.clone())
            .set_content_disposition($properties.disposition.clone())
            .set_cache_control($properties.cache_control.clone())
            .set_expires($properties.expires)
            .set_website_redirect_location($properties.redirect.clone())
            .set_metadata($properties.metadata.clone())
            .set_tagging($properties.tags.clone())
            .set_storage_class($properties.class.clone())
            .set_server_side_encryption(cipher.algorithm)
            .set_ssekms_key_id(cipher.kms_key)
            .set_bucket_key_enabled(cipher.bucket_key)
    }};
}
pub(crate) use with_properties;

impl Properties {
    fn of(mut head: HeadObjectOutput, tags: Option<String>) -> Self {
        if let Some(metadata) = &mut head.metadata {
            metadata.remove(MARK);
        }
        let date = |text: String| DateTime::from_str(&text, DateTimeFormat::HttpDate).ok();
        // Do not preserve archive classes, because the new object could not be read back.
        let is_readable =
            |class: &_| !matches!(class, StorageClass::Glacier | StorageClass::DeepArchive);
        Self {
            content_type: head.content_type,
            encoding: head.content_encoding,
            language: head.content_language,
            disposition: head.content_disposition,
            cache_control: head.cache_control,
            expires: head.expires_string.and_then(date),
            redirect: head.website_redirect_location,
            metadata: head.metadata.filter(|metadata| !metadata.is_empty()),
            tags,
            class: head.storage_class.filter(is_readable),
            cipher: Cipher {
                algorithm: head.server_side_encryption,
                kms_key: head.ssekms_key_id,
                bucket_key: head.bucket_key_enabled,
            },
        }
    }

    /// Combines the properties of a moved object with those of the object that it replaces. Editors
    /// save by renaming a new file over the old one, so properties that the moved object lacks are
    /// preserved.
    fn moved_over(self, old: Self) -> Self {
        let content_type = self
            .content_type
            .filter(|name| !NO_TYPES.contains(&name.as_str()));
        let has_cipher = self.cipher.kms_key.is_some() || old.cipher.algorithm.is_none();
        Self {
            content_type: content_type.or(old.content_type),
            encoding: self.encoding.or(old.encoding),
            language: self.language.or(old.language),
            disposition: self.disposition.or(old.disposition),
            cache_control: self.cache_control.or(old.cache_control),
            expires: self.expires.or(old.expires),
            redirect: self.redirect.or(old.redirect),
            metadata: self.metadata.or(old.metadata),
            tags: self.tags.or(old.tags),
            class: self.class.or(old.class),
            cipher: if has_cipher { self.cipher } else { old.cipher },
        }
    }

    /// Adds to a permission error the permissions that are needed to preserve these properties.
    pub(crate) fn explain(&self, mut error: Error) -> Error {
        if error.kind() != Kind::PermissionDenied {
            return error;
        }
        if let Some(key) = &self.cipher.kms_key {
            error = error.with("needs the KMS key", key);
        }
        match self.tags {
            Some(_) => error.with("needs the right", "s3:PutObjectTagging"),
            None => error,
        }
    }
}

/// Returns whether content that starts with `beginning` has this `Content-Encoding`, or `None` if
/// the encoding has no magic number.
fn is_encoded(beginning: &[u8], encoding: &str) -> Option<bool> {
    let outermost = encoding.rsplit(',').next()?.trim().to_ascii_lowercase();
    let magic: &[u8] = match outermost.as_str() {
        "identity" => b"",
        "gzip" | "x-gzip" => b"\x1f\x8b",
        "zstd" => b"\x28\xb5\x2f\xfd",
        _ => return None,
    };
    Some(beginning.starts_with(magic))
}

impl Bucket {
    /// Returns the properties for new content of the object `name`. If the content is being moved,
    /// `like` is its source key.
    pub(crate) async fn properties_to_put(
        &self,
        name: &str,
        beginning: &[u8],
        condition: &Condition,
        like: Option<&str>,
    ) -> Result<Properties> {
        if self.holds_blobs {
            return Ok(Properties::default());
        }
        let mut kept = match condition {
            Condition::Absent => Properties::default(),
            _ => self.properties_at(name).await?,
        };
        kept.encoding
            .take_if(|encoding| is_encoded(beginning, encoding) != Some(true));
        if let Some(like) = like {
            let mut moved = self.properties_at(&self.name(like)?).await?;
            moved
                .encoding
                .take_if(|encoding| is_encoded(beginning, encoding) == Some(false));
            kept = moved.moved_over(kept);
        }
        let by_name = || mime_guess::from_path(name).first_raw().map(str::to_owned);
        kept.content_type = kept.content_type.or_else(by_name);
        Ok(kept)
    }

    async fn properties_at(&self, name: &str) -> Result<Properties> {
        match self.head_object(name).await? {
            Some(seen) => self.properties_of(name, seen.answer).await,
            None => Ok(Properties::default()),
        }
    }

    /// Returns the properties to preserve from an object's `HEAD` response. Blobs have none.
    pub(crate) async fn properties_of(
        &self,
        name: &str,
        head: HeadObjectOutput,
    ) -> Result<Properties> {
        if self.holds_blobs {
            return Ok(Properties::default());
        }
        Ok(Properties::of(head, self.tags(name).await?))
    }

    /// Fetches an object's tags. They are always requested, because some servers omit the tag count
    /// from a `HEAD` response.
    async fn tags(&self, name: &str) -> Result<Option<String>> {
        let request = self
            .s3
            .get_object_tagging()
            .bucket(&self.config.bucket)
            .key(name);
        let tags = match self.calls.ask(|| request.clone().send()).await {
            Ok(answer) => answer.tag_set,
            Err(failure) if failure.is_transient || failure.refuses_credentials() => {
                return Err(self.failed(failure));
            }
            // The tags may not be read, the server does not support tags, or the object was
            // deleted.
            Err(_) => return Ok(None),
        };
        let encoded = |text| utf8_percent_encode(text, NON_ALPHANUMERIC);
        let pairs = tags
            .iter()
            .map(|tag| format!("{}={}", encoded(tag.key()), encoded(tag.value())));
        Ok((!tags.is_empty()).then(|| pairs.collect::<Vec<_>>().join("&")))
    }

    /// Returns the encryption settings for a write. An object's own KMS key controls who may read
    /// it, so that key takes precedence over the configuration.
    pub(crate) fn cipher(&self, own: &Cipher) -> Cipher {
        let (algorithm, kms_key) = match (&own.kms_key, &self.config.encryption) {
            (Some(_), _) | (None, Encryption::Bucket) => return own.clone(),
            (None, Encryption::S3) => (ServerSideEncryption::Aes256, None),
            (None, Encryption::Kms(key)) => (ServerSideEncryption::AwsKms, Some(key.clone())),
        };
        Cipher {
            algorithm: Some(algorithm),
            kms_key,
            bucket_key: None,
        }
    }
}
