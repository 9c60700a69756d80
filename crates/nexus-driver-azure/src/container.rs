//! The connection to an Azure container, and the basic requests on which both `AzureStore` and
//! `AzureContainer` are built. Object names in this module include the store's prefix.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use azure_core::http::policies::Policy;
use azure_core::http::policies::auth::BearerTokenAuthorizationPolicy;
use azure_core::http::{ClientOptions, Etag, Pipeline, RetryOptions, Url};
use azure_storage_blob::models::{
    BlobClientDeleteOptions, BlobClientGetPropertiesResultHeaders,
    BlobClientStartCopyFromUrlOptions, CopyStatus, DeleteSnapshotsOptionType,
};
use azure_storage_blob::{BlobClient, BlobContainerClient, BlobContainerClientOptions};
use futures::FutureExt;
use nexus_kernel::{Error, Result, Timestamp};
use nexus_service_api::{Entropy, SystemEntropy};
use nexus_store_api::{Condition, ExternalObject, KeyLocks, folder_prefix, is_loopback};

use crate::calls::Retrier;
use crate::credentials::AuthMethod;
use crate::error::{FailureReason, RequestClass, RequestError};
use crate::transport::transport;
use crate::{AzureConfig, AzureCredentials};

/// The deadline for opening a store. It is short, so that a wrong URL is reported soon after the
/// node starts.
const OPEN_WITHIN: Duration = Duration::from_secs(10);
/// The metadata field that identifies the put that stored an object.
const MADE_BY: &str = "nexus_put";
/// The metadata field with which blobfuse, Hadoop and Data Lake Storage mark an empty blob as a
/// folder.
pub(crate) const IS_FOLDER: &str = "hdi_isfolder";

#[derive(nexus_macros::SendSync)]
pub(crate) struct Container {
    pub(crate) client: BlobContainerClient,
    /// Used for list requests, because the SDK's client offers only flat listings.
    pub(crate) pipeline: Pipeline,
    pub(crate) version: String,
    /// `az://account/container/prefix`, for messages.
    pub(crate) address: String,
    /// The prefix of all object names in this store. It is empty or ends with `/`.
    pub(crate) prefix: String,
    pub(crate) calls: Retrier,
    /// Finishes each write, even if its caller is cancelled, before the next to the same name.
    pub(crate) turns: KeyLocks,
}

/// The name and properties of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ObjectInfo {
    pub(crate) name: String,
    pub(crate) size: u64,
    pub(crate) modified: Timestamp,
    pub(crate) etag: String,
    pub(crate) metadata: HashMap<String, String>,
}

impl ObjectInfo {
    /// Returns whether this object is a folder marker.
    pub(crate) fn is_folder(&self) -> bool {
        let says_so = |(name, value): (&String, &String)| {
            name.eq_ignore_ascii_case(IS_FOLDER) && value.eq_ignore_ascii_case("true")
        };
        self.size == 0 && self.metadata.iter().any(says_so)
    }
}

/// The result of a conditional write: the stored object or, if the condition failed, the object
/// that currently has the name.
pub(crate) type Change = Result<ObjectInfo, Option<ObjectInfo>>;

impl Container {
    /// Connects and checks that the container can be listed. If `to_write` is set, also stores and
    /// deletes a small object.
    pub(crate) async fn open(config: &AzureConfig, to_write: bool) -> Result<Arc<Self>> {
        let mut container = Self::connect(config)?;
        container.calls.deadline = config.deadline.min(OPEN_WITHIN);
        container.probe(to_write).await?;
        container.calls.deadline = config.deadline;
        Ok(Arc::new(container))
    }

    fn connect(config: &AzureConfig) -> Result<Self> {
        let prefix = folder_prefix(&config.prefix);
        let address = format!("az://{}/{}/{prefix}", config.account, config.container);
        let mut url = endpoint(config)?;
        let mut options = ClientOptions {
            // `Retrier` handles retries, because it knows the deadline.
            retry: RetryOptions::none(),
            transport: Some(transport(&url)?),
            ..ClientOptions::default()
        };
        let mut policies: Vec<Arc<dyn Policy>> = Vec::new();
        let mut token = None;
        match AuthMethod::find(config, |name| std::env::var_os(name)?.into_string().ok())? {
            AuthMethod::Token(found) => {
                let scope = vec!["https://storage.azure.com/.default"];
                policies.push(Arc::new(BearerTokenAuthorizationPolicy::new(
                    found.clone(),
                    scope,
                )));
                token = Some(found);
            }
            AuthMethod::Signed(policy) => options.per_try_policies.push(policy),
            AuthMethod::Query(signature) => url.set_query(Some(&signature)),
            AuthMethod::None => {}
        }
        let pipeline = Pipeline::new(
            Some("nexus"),
            Some(env!("CARGO_PKG_VERSION")),
            options.clone(),
            Vec::new(),
            policies,
            None,
        );
        let options = BlobContainerClientOptions {
            client_options: options,
            ..BlobContainerClientOptions::default()
        };
        let version = options.version.clone();
        // The SDK's error is dropped, because it quotes the URL with its signature.
        let client = BlobContainerClient::new(url, token, Some(options)).map_err(|_| {
            Error::invalid("cannot create the Azure Blob Storage client; check the endpoint")
                .with("store", &address)
        })?;
        Ok(Self {
            client,
            pipeline,
            version,
            address: address.trim_end_matches('/').to_owned(),
            prefix,
            calls: Retrier {
                deadline: config.deadline,
                first_pause: config.first_pause,
            },
            turns: KeyLocks::default(),
        })
    }

    async fn probe(&self, to_write: bool) -> Result<()> {
        self.page(crate::listing::Page::default()).await?;
        if to_write {
            // Blob keys never contain `~`, so the probe never appears in a listing of blobs.
            let name = format!("{}.nexus~probe-{}", self.prefix, mark());
            let text = b"Nexus tries whether it can write here.".as_slice();
            let stored = self
                .put_at_once(&name, text.into(), &Condition::Absent)
                .await;
            if stored
                .map_err(|failure| self.failed(failure, RequestClass::Write))?
                .is_ok()
            {
                let removed = self.remove_locked(&name, &Condition::None).await;
                removed
                    .map_err(|failure| self.failed(failure, RequestClass::Write))?
                    .ok();
            }
        }
        Ok(())
    }

    pub(crate) fn blob(&self, name: &str) -> BlobClient {
        self.client.blob_client(name)
    }

    pub(crate) async fn head(&self, name: &str) -> Result<Option<ObjectInfo>, RequestError> {
        Ok(self
            .head_with_copy_status(name)
            .await?
            .map(|(found, _)| found))
    }

    async fn head_with_copy_status(
        &self,
        name: &str,
    ) -> Result<Option<(ObjectInfo, Option<CopyStatus>)>, RequestError> {
        let blob = self.blob(name);
        let answer = match self.calls.ask(|| blob.get_properties(None)).await {
            Ok(answer) => answer,
            Err(failure) if failure.reason == FailureReason::Missing => return Ok(None),
            Err(failure) => return Err(failure),
        };
        let found = ObjectInfo {
            name: name.to_owned(),
            size: answer.content_length()?.unwrap_or_default(),
            modified: timestamp(answer.last_modified()?),
            etag: answer.etag()?.map(String::from).unwrap_or_default(),
            metadata: answer.metadata()?,
        };
        Ok(Some((found, answer.copy_status()?)))
    }

    pub(crate) async fn find(&self, name: &str) -> Result<ObjectInfo> {
        let found = self.head(name).await;
        let found = found.map_err(|failure| self.failed(failure, RequestClass::Read))?;
        found.ok_or_else(|| {
            Error::not_found("the object does not exist; check its name")
                .with("store", &self.address)
                .with("object", name.escape_debug())
        })
    }

    /// Deletes an object if the condition holds, and returns whether the object existed.
    pub(crate) async fn remove(
        self: &Arc<Self>,
        name: String,
        condition: Condition,
    ) -> Result<Result<bool, Option<ObjectInfo>>> {
        let key = name.clone();
        let container = Arc::clone(self);
        let remove = async move { container.remove_locked(&key, &condition).await };
        let removed = self.turns.run(&name, remove.boxed()).await;
        removed.map_err(|failure| self.failed(failure, RequestClass::Write))
    }

    async fn remove_locked(
        &self,
        name: &str,
        condition: &Condition,
    ) -> Result<Result<bool, Option<ObjectInfo>>, RequestError> {
        // The etag sent with the previous delete, and the service's reason for rejecting it.
        let mut refused: Option<(String, RequestError)> = None;
        loop {
            let there = self.head(name).await?;
            if refused.is_some() && there.is_none() {
                // An earlier attempt whose response was lost may have deleted the object.
                return Ok(Ok(true));
            }
            if !holds(condition, there.as_ref()) {
                return Ok(Err(there));
            }
            let Some(there) = there else {
                return Ok(Ok(false));
            };
            if let Some((_, failure)) = refused.filter(|(etag, _)| *etag == there.etag) {
                return Err(failure.into_protected());
            }
            let blob = self.blob(name);
            let delete = || {
                blob.delete(Some(BlobClientDeleteOptions {
                    if_match: Some(there.etag.clone().into()),
                    delete_snapshots: Some(DeleteSnapshotsOptionType::Include),
                    ..BlobClientDeleteOptions::default()
                }))
            };
            match self.calls.ask(delete).await {
                Ok(_) => return Ok(Ok(true)),
                Err(failure) => match failure.reason {
                    FailureReason::Missing | FailureReason::Precondition => {
                        refused = Some((there.etag, failure));
                    }
                    _ => return Err(failure),
                },
            }
        }
    }

    pub(crate) async fn copy(
        self: &Arc<Self>,
        from: &str,
        to: &str,
        condition: &Condition,
    ) -> Result<Change> {
        let origin = self.find(from).await?;
        let (name, checked) = (to.to_owned(), condition.clone());
        let container = Arc::clone(self);
        let copy = async move { container.copy_locked(origin, &name, &checked).await };
        match self.turns.run(to, copy.boxed()).await {
            Ok(change) => Ok(change),
            // The service could not read the source with the request's credentials, so the copy
            // goes through this process.
            Err(failure) if failure.reason == FailureReason::Source => {
                let origin = self.open_object(from, None, None).await?;
                self.put(to, origin.body, condition).await
            }
            Err(failure) => Err(self.failed(failure, RequestClass::Write)),
        }
    }

    async fn copy_locked(
        &self,
        from: ObjectInfo,
        to: &str,
        condition: &Condition,
    ) -> Result<Change, RequestError> {
        let (origin, blob) = (self.blob(&from.name).url().to_string(), self.blob(to));
        let mark = mark();
        let (if_match, if_none_match) = etags(condition);
        let copy = || {
            let mut metadata = from.metadata.clone();
            metadata.extend(marked(&mark));
            let options = BlobClientStartCopyFromUrlOptions {
                if_match: if_match.clone(),
                if_none_match: if_none_match.clone(),
                metadata: Some(metadata),
                ..BlobClientStartCopyFromUrlOptions::default()
            };
            blob.start_copy_from_url(origin.clone(), Some(options))
        };
        if let Err(failure) = self.calls.ask(copy).await {
            return self.resolve_outcome(to, &mark, condition, failure).await;
        }
        loop {
            match self.head_with_copy_status(to).await? {
                Some((_, Some(CopyStatus::Pending))) => {
                    tokio::time::sleep(self.calls.first_pause).await;
                }
                Some((_, Some(CopyStatus::Failed | CopyStatus::Aborted))) | None => {
                    return Err(RequestError::silence());
                }
                Some((copied, _)) => return Ok(Ok(copied)),
            }
        }
    }

    /// Determines the outcome of a write that the service rejected. The cause may be that an
    /// earlier attempt succeeded and its response was lost.
    pub(crate) async fn resolve_outcome(
        &self,
        name: &str,
        mark: &str,
        condition: &Condition,
        failure: RequestError,
    ) -> Result<Change, RequestError> {
        let is_guarded = matches!(condition, Condition::Etag(_));
        match failure.reason {
            FailureReason::Precondition
            | FailureReason::UploadSuperseded
            | FailureReason::Leased => {}
            // The request had `If-Match`, and the object does not exist.
            FailureReason::Missing if is_guarded => {}
            _ => return Err(failure),
        }
        match self.head(name).await? {
            Some(there) if there.metadata.get(MADE_BY).is_some_and(|by| by == mark) => {
                Ok(Ok(there))
            }
            there if !holds(condition, there.as_ref()) => Ok(Err(there)),
            _ if failure.reason != FailureReason::Precondition => Err(failure),
            // The conflicting object has since been deleted.
            None if *condition == Condition::Absent => Ok(Err(None)),
            _ => Err(failure.into_protected()),
        }
    }

    /// Converts an object to its public form, whose key is relative to the prefix.
    pub(crate) fn external(&self, object: ObjectInfo) -> ExternalObject {
        let key = object.name.strip_prefix(&self.prefix);
        ExternalObject {
            key: key.unwrap_or(&object.name).to_owned(),
            size: object.size,
            modified: object.modified,
            etag: object.etag,
        }
    }

    pub(crate) fn failed(&self, failure: RequestError, class: RequestClass) -> Error {
        failure.error(&self.address, class)
    }
}

pub(crate) fn holds(condition: &Condition, there: Option<&ObjectInfo>) -> bool {
    condition.holds(there.map(|there| &*there.etag))
}

/// Returns the values of `If-Match` and `If-None-Match` for a condition.
pub(crate) fn etags(condition: &Condition) -> (Option<Etag>, Option<Etag>) {
    match condition {
        Condition::None => (None, None),
        Condition::Absent => (None, Some("*".into())),
        Condition::Etag(etag) => (Some(etag.as_str().into()), None),
    }
}

/// Returns a random token that identifies one put.
pub(crate) fn mark() -> String {
    format!("{:032x}", SystemEntropy.id())
}

pub(crate) fn marked(mark: &str) -> HashMap<String, String> {
    [(MADE_BY.to_owned(), mark.to_owned())].into()
}

pub(crate) fn timestamp(time: Option<azure_core::time::OffsetDateTime>) -> Timestamp {
    let seconds = time.map_or(0, azure_core::time::OffsetDateTime::unix_timestamp);
    Timestamp(seconds.saturating_mul(1_000_000_000))
}

/// Returns the container's URL. Errors do not quote the endpoint, which may contain a signature.
fn endpoint(config: &AzureConfig) -> Result<Url> {
    let legal = |name: &str| {
        let letters = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-';
        (3..=63).contains(&name.len()) && name.bytes().all(letters)
    };
    if !legal(&config.account) || !legal(&config.container) {
        return Err(Error::invalid(
            "invalid account or container name; use 3 to 63 lowercase letters, digits and \
             hyphens",
        )
        .with("account", config.account.escape_debug())
        .with("container", config.container.escape_debug()));
    }
    let usual = format!("https://{}.blob.core.windows.net", config.account);
    let url = Url::parse(config.endpoint.as_deref().unwrap_or(&usual)).ok();
    let is_plain = |url: &Url| {
        let names_somebody = !url.username().is_empty() || url.password().is_some();
        matches!(url.scheme(), "http" | "https") && url.query().is_none() && !names_somebody
    };
    let mut url = url.filter(is_plain).ok_or_else(|| {
        Error::invalid(
            "invalid Azure Blob Storage endpoint; use the form https://host:port/account, \
             and configure any key or signature separately",
        )
    })?;
    // The signature is part of the URL, so anyone who sees a request could reuse it.
    let shows_secrets = matches!(config.credentials, AzureCredentials::Signature(_));
    if shows_secrets && url.scheme() == "http" && !url.host_str().is_some_and(is_loopback) {
        return Err(Error::invalid(
            "a shared access signature cannot be sent to an endpoint without TLS; use https",
        ));
    }
    if let Ok(mut path) = url.path_segments_mut() {
        path.pop_if_empty().push(&config.container);
    }
    Ok(url)
}
