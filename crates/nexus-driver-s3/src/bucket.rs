//! The connection to an S3 bucket, and the basic requests on which both `S3Store` and `S3Bucket`
//! are built.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use aws_config::environment::EnvironmentVariableRegionProvider;
use aws_config::meta::region::ProvideRegion;
use aws_config::profile::ProfileFileRegionProvider;
use aws_config::provider_config::ProviderConfig;
use aws_sdk_s3::Client;
use aws_sdk_s3::config::retry::RetryConfig;
use aws_sdk_s3::config::timeout::TimeoutConfig;
use aws_sdk_s3::config::{
    BehaviorVersion, Config, Region, RequestChecksumCalculation, ResponseChecksumValidation,
    StalledStreamProtectionConfig,
};
use aws_sdk_s3::operation::head_object::HeadObjectOutput;
use aws_sdk_s3::primitives::DateTime;
use nexus_kernel::{Error, Result, Timestamp};
use nexus_service_api::Entropy;
use nexus_store_api::{ExternalObject, KEY_BYTES_MAX, KeyLocks, check_key};

use crate::calls::Retrier;
use crate::config::S3Config;
use crate::credentials::{RenewableCredentials, Source};
use crate::transfer::ReportProgress;
use crate::transport::http_client;

/// The metadata field that identifies the put that stored an object. A put uses it to recognise its
/// own object after a lost response.
pub(crate) const MARK: &str = "nexus-put";

const CONNECT_WITHIN: Duration = Duration::from_secs(5);
/// The deadline for opening a store. It is short, so that a wrong URL is reported soon after the
/// node starts.
const OPEN_WITHIN: Duration = Duration::from_secs(10);

#[derive(Clone, nexus_macros::SendSync)]
pub(crate) struct Bucket {
    pub(crate) s3: Client,
    pub(crate) calls: Retrier,
    pub(crate) config: S3Config,
    pub(crate) region: String,
    /// `s3://bucket/prefix`, for messages.
    pub(crate) address: String,
    /// The prefix of all object names in this store. It is empty or ends with `/`.
    pub(crate) prefix: String,
    /// Finishes each write, even if its caller is cancelled, before the next to the same name.
    pub(crate) turns: KeyLocks,
    /// Whether the bucket holds blobs, as opposed to being an attached store.
    pub(crate) holds_blobs: bool,
    /// Whether the server supports conditional deletes.
    pub(crate) checks_deletes: bool,
    /// Whether the `If-Match` header of a write must be sent without quotes.
    pub(crate) bare_etags: bool,
    /// Whether uploads must carry `Content-MD5`.
    pub(crate) needs_checksums: Arc<AtomicBool>,
}

impl Bucket {
    /// Creates the client without sending a request to the bucket. Requests have a short deadline
    /// until [`opened`](Self::opened) is called.
    pub(crate) async fn connect(config: S3Config, entropy: Arc<dyn Entropy>) -> Result<Self> {
        config.check()?;
        let http = http_client(&config);
        let surroundings = ProviderConfig::without_region().with_http_client(http.clone());
        let region = match &config.region {
            Some(region) => Region::new(region.clone()),
            None => region_of(&surroundings).await,
        };
        let source = Source::new(&config, http.clone(), region.clone());
        let prefix = match config.prefix.trim_end_matches('/') {
            "" => String::new(),
            prefix => format!("{prefix}/"),
        };
        let address = format!("s3://{}/{prefix}", config.bucket);
        let address = address.trim_end_matches('/').to_owned();
        let credentials = RenewableCredentials::load(source.clone()).await;
        let credentials = credentials.map_err(|error| error.with("store", &address))?;
        let mut sdk = Config::builder()
            .behavior_version(BehaviorVersion::latest())
            .http_client(http)
            .interceptor(ReportProgress)
            .region(region.clone())
            .credentials_provider(source)
            .identity_cache(credentials.clone())
            .force_path_style(config.path_style.unwrap_or(config.endpoint.is_some()))
            // `Retrier` handles retries, because it must know whether an earlier attempt may have
            // been applied.
            .retry_config(RetryConfig::disabled())
            .timeout_config(
                TimeoutConfig::builder()
                    .connect_timeout(CONNECT_WITHIN)
                    .build(),
            )
            .stalled_stream_protection(StalledStreamProtectionConfig::disabled())
            // The signature already covers each body's SHA-256, and other servers may not support
            // more checksums.
            .request_checksum_calculation(RequestChecksumCalculation::WhenRequired)
            .response_checksum_validation(ResponseChecksumValidation::WhenRequired)
            // Report a wrong clock instead of correcting for it, because it also gives files wrong
            // times.
            .disable_clock_skew_correction(true);
        sdk.set_endpoint_url(config.endpoint.as_ref().map(|endpoint| endpoint.0.clone()));
        #[cfg(test)]
        if let Some(clock) = config.clock.clone() {
            sdk.set_time_source(Some(clock));
        }
        Ok(Self {
            s3: Client::from_conf(sdk.build()),
            calls: Retrier {
                deadline: config.deadline.min(OPEN_WITHIN),
                entropy,
                credentials,
            },
            region: region.to_string(),
            address,
            prefix,
            turns: KeyLocks::default(),
            holds_blobs: false,
            checks_deletes: false,
            bare_etags: false,
            needs_checksums: Arc::default(),
            config,
        })
    }

    /// Switches to the configured deadline for all later requests.
    pub(crate) fn opened(mut self) -> Self {
        self.calls.deadline = self.config.deadline;
        self
    }

    /// Returns the object name for a key, including the store's prefix.
    pub(crate) fn name(&self, key: &str) -> Result<String> {
        check_key(key)?;
        let name = format!("{}{key}", self.prefix);
        if name.len() > KEY_BYTES_MAX {
            let error = Error::invalid(
                "the name exceeds 1,024 bytes including the store's prefix; choose a \
                 shorter name",
            );
            return Err(self.named(error.with("key", key.escape_debug())));
        }
        Ok(name)
    }

    /// Fetches the properties and metadata of the object with this full name, or returns `None` if
    /// it does not exist.
    pub(crate) async fn head_object(&self, name: &str) -> Result<Option<ObjectHead>> {
        let request = self.s3.head_object().bucket(&self.config.bucket).key(name);
        let answer = match self.calls.ask(|| request.clone().send()).await {
            Ok(answer) => answer,
            Err(failure) if failure.status == Some(404) && !failure.is("NoSuchBucket") => {
                return Ok(None);
            }
            Err(failure) => return Err(self.failed(failure)),
        };
        let size = answer.content_length.unwrap_or_default();
        let object = self.object(name, size, answer.last_modified, answer.e_tag.clone())?;
        Ok(Some(ObjectHead { object, answer }))
    }

    /// Builds an object's description from the fields of a response.
    pub(crate) fn object(
        &self,
        name: &str,
        size: i64,
        modified: Option<DateTime>,
        etag: Option<String>,
    ) -> Result<ExternalObject> {
        // Some servers list objects without etags, which blobs do not need.
        let etag = etag.or_else(|| self.holds_blobs.then(String::new));
        let (Ok(size), Some(modified), Some(etag)) = (u64::try_from(size), modified, etag) else {
            return Err(self.named(Error::unsupported(
                "the S3 server does not report an object's size, time and etag; use a \
                 server that does",
            )));
        };
        Ok(ExternalObject {
            key: name[self.prefix.len()..].to_owned(),
            size,
            // Use whole seconds, because some servers report fractions only in listings.
            modified: Timestamp(modified.secs().saturating_mul(1_000_000_000)),
            etag: quoted(etag),
        })
    }

    /// Returns a random token that identifies one put.
    pub(crate) fn mark(&self) -> String {
        format!("{:032x}", self.calls.entropy.id())
    }
}

/// The result of a `HEAD` request for an object.
pub(crate) struct ObjectHead {
    pub(crate) object: ExternalObject,
    /// The full response, whose other properties are needed for copying.
    pub(crate) answer: HeadObjectOutput,
}

impl ObjectHead {
    /// Returns whether the put with this token stored the object.
    pub(crate) fn is_marked(&self, mark: &str) -> bool {
        let metadata = self.answer.metadata.as_ref();
        metadata.and_then(|all| all.get(MARK)).map(String::as_str) == Some(mark)
    }
}

/// Adds the quotes to an etag. Conditional requests need them, and some servers omit them.
pub(crate) fn quoted(etag: String) -> String {
    match etag.ends_with('"') {
        true => etag,
        false => format!("\"{etag}\""),
    }
}

async fn region_of(surroundings: &ProviderConfig) -> Region {
    if let Some(region) = EnvironmentVariableRegionProvider::new().region().await {
        return region;
    }
    let profile = ProfileFileRegionProvider::builder()
        .configure(surroundings)
        .build();
    let region = profile.region().await;
    region.unwrap_or_else(|| Region::from_static("us-east-1"))
}
