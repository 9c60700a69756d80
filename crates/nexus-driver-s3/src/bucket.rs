//! A bucket that is connected to, and what is asked of it. Both drivers stand on this.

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
    SharedHttpClient, StalledStreamProtectionConfig,
};
use aws_sdk_s3::operation::head_object::HeadObjectOutput;
use aws_sdk_s3::primitives::DateTime;
use aws_smithy_http_client::tls::{Provider, rustls_provider::CryptoMode};
use futures::future::BoxFuture;
use nexus_kernel::{Error, Result, Timestamp};
use nexus_service_api::Entropy;
use nexus_store_api::{ExternalObject, KEY_BYTES_MAX, Turns, check_key};

use crate::calls::Calls;
use crate::config::S3Config;
use crate::credentials::{Renewable, Source};
use crate::transfer::ReportProgress;

/// The metadata under which a put marks what it stores, so that it knows it again when its answer was lost.
pub(crate) const MARK: &str = "nexus-put";

const CONNECT_WITHIN: Duration = Duration::from_secs(5);
/// Whoever starts a node with a wrong address wants to know soon.
const OPEN_WITHIN: Duration = Duration::from_secs(10);

#[derive(Clone, nexus_macros::SendSync)]
pub(crate) struct Bucket {
    pub(crate) s3: Client,
    pub(crate) calls: Calls,
    pub(crate) config: S3Config,
    pub(crate) region: String,
    /// `s3://bucket/prefix`
    pub(crate) address: String,
    /// Empty, or ends with `/`.
    pub(crate) prefix: String,
    pub(crate) turns: Turns,
    /// Whether this is a store of blobs, and not a mounted bucket.
    pub(crate) holds_blobs: bool,
    /// Whether the store checks conditions of deletes.
    pub(crate) checks_deletes: bool,
    /// Whether the `If-Match` of a change must be sent without quotes.
    pub(crate) bare_etags: bool,
    /// Whether uploads must carry `Content-MD5`.
    pub(crate) needs_checksums: Arc<AtomicBool>,
}

impl Bucket {
    /// Nothing is asked of the bucket yet, and what is asked until [`opened`](Self::opened) has little
    /// time.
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
        let credentials = Renewable::load(source.clone()).await;
        let credentials = credentials.map_err(|error| error.with("store", &address))?;
        let mut sdk = Config::builder()
            .behavior_version(BehaviorVersion::latest())
            .http_client(http)
            .interceptor(ReportProgress)
            .region(region.clone())
            .credentials_provider(source)
            .identity_cache(credentials.clone())
            .force_path_style(config.path_style.unwrap_or(config.endpoint.is_some()))
            // `Calls` tries again: it has to know whether an attempt before may have been made.
            .retry_config(RetryConfig::disabled())
            .timeout_config(
                TimeoutConfig::builder()
                    .connect_timeout(CONNECT_WITHIN)
                    .build(),
            )
            .stalled_stream_protection(StalledStreamProtectionConfig::disabled())
            // Every body is signed by its SHA-256 already; other servers than S3 may not know more.
            .request_checksum_calculation(RequestChecksumCalculation::WhenRequired)
            .response_checksum_validation(ResponseChecksumValidation::WhenRequired)
            // A wrong clock is told, for it also dates files wrong.
            .disable_clock_skew_correction(true);
        sdk.set_endpoint_url(config.endpoint.as_ref().map(|endpoint| endpoint.0.clone()));
        #[cfg(test)]
        if let Some(clock) = config.clock.clone() {
            sdk.set_time_source(Some(clock));
        }
        Ok(Self {
            s3: Client::from_conf(sdk.build()),
            calls: Calls {
                deadline: config.deadline.min(OPEN_WITHIN),
                entropy,
                credentials,
            },
            region: region.to_string(),
            address,
            prefix,
            turns: Turns::default(),
            holds_blobs: false,
            checks_deletes: false,
            bare_etags: false,
            needs_checksums: Arc::default(),
            config,
        })
    }

    /// From here on every request has the time that was configured.
    pub(crate) fn opened(mut self) -> Self {
        self.calls.deadline = self.config.deadline;
        self
    }

    /// The whole name of an object.
    pub(crate) fn name(&self, key: &str) -> Result<String> {
        check_key(key)?;
        let name = format!("{}{key}", self.prefix);
        if name.len() > KEY_BYTES_MAX {
            let error = Error::invalid(
                "with the prefix of the store this name has more than 1,024 bytes; choose a shorter one",
            );
            return Err(self.named(error.with("key", key.escape_debug())));
        }
        Ok(name)
    }

    /// What is known of the object of this whole name, and the mark of who put it.
    pub(crate) async fn look(&self, name: &str) -> Result<Option<Seen>> {
        let request = self.s3.head_object().bucket(&self.config.bucket).key(name);
        let answer = match self.calls.ask(|| request.clone().send()).await {
            Ok(answer) => answer,
            Err(trouble) if trouble.status == Some(404) && !trouble.is("NoSuchBucket") => {
                return Ok(None);
            }
            Err(trouble) => return Err(self.failed(trouble)),
        };
        let size = answer.content_length.unwrap_or_default();
        let object = self.object(name, size, answer.last_modified, answer.e_tag.clone())?;
        Ok(Some(Seen { object, answer }))
    }

    /// What an answer of the store says of an object.
    pub(crate) fn object(
        &self,
        name: &str,
        size: i64,
        modified: Option<DateTime>,
        etag: Option<String>,
    ) -> Result<ExternalObject> {
        // Some servers list objects without etags, and blobs need none.
        let etag = etag.or_else(|| self.holds_blobs.then(String::new));
        let (Ok(size), Some(modified), Some(etag)) = (u64::try_from(size), modified, etag) else {
            return Err(self.named(Error::unsupported(
                "the store does not tell the size, time and etag of an object; use one that does",
            )));
        };
        Ok(ExternalObject {
            key: name[self.prefix.len()..].to_owned(),
            size,
            // Some servers tell parts of a second in lists, and only there.
            modified: Timestamp(modified.secs().saturating_mul(1_000_000_000)),
            etag: quoted(etag),
        })
    }

    /// Makes a change that ends by itself when the caller gives up, before the next one of the same key.
    pub(crate) async fn change<T: Send + 'static>(
        self: &Arc<Self>,
        name: &str,
        change: impl FnOnce(Arc<Self>) -> BoxFuture<'static, T>,
    ) -> T {
        self.turns.run(name, change(self.clone())).await
    }

    /// A number that marks what one put stores.
    pub(crate) fn mark(&self) -> String {
        format!("{:032x}", self.calls.entropy.id())
    }
}

/// An object as a look at it shows it.
pub(crate) struct Seen {
    pub(crate) object: ExternalObject,
    /// What else is known, for who copies it.
    pub(crate) answer: HeadObjectOutput,
}

impl Seen {
    /// Whether the put with this mark stored it.
    pub(crate) fn is_marked(&self, mark: &str) -> bool {
        let metadata = self.answer.metadata.as_ref();
        metadata.and_then(|all| all.get(MARK)).map(String::as_str) == Some(mark)
    }
}

/// Conditions need the quotes, and some servers leave them out.
pub(crate) fn quoted(etag: String) -> String {
    match etag.ends_with('"') {
        true => etag,
        false => format!("\"{etag}\""),
    }
}

/// Certificates are read only for who needs them: credentials that are looked for may come over TLS.
fn http_client(config: &S3Config) -> SharedHttpClient {
    let client = aws_smithy_http_client::Builder::new();
    let endpoint = config.endpoint.as_ref();
    if config.keys.is_some() && endpoint.is_some_and(|endpoint| endpoint.0.starts_with("http:")) {
        return client.build_http();
    }
    let tls = Provider::Rustls(CryptoMode::Ring);
    client.tls_provider(tls).build_https()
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
