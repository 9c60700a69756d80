//! The configuration of the Azure driver: the container's location, credentials and timeouts.

use std::fmt;
use std::time::Duration;

/// The settings for connecting to a container of a storage account, or to a prefix in it.
///
/// ```
/// use nexus_driver_azure::{AzureConfig, AzureCredentials};
/// let config = AzureConfig::new("account", "reports")
///     .prefix("2026")
///     .credentials(AzureCredentials::Key("its secret".to_owned()));
/// assert!(!format!("{config:?}").contains("its secret"));
/// ```
#[derive(Clone)]
#[non_exhaustive]
pub struct AzureConfig {
    pub(crate) account: String,
    pub(crate) container: String,
    pub(crate) prefix: String,
    pub(crate) endpoint: Option<String>,
    pub(crate) credentials: AzureCredentials,
    pub(crate) deadline: Duration,
    pub(crate) first_pause: Duration,
}

/// How requests to Azure Blob Storage are authenticated.
#[derive(Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum AzureCredentials {
    /// A Microsoft Entra identity. The driver uses the first of these that is configured: the
    /// service principal in `AZURE_TENANT_ID`, `AZURE_CLIENT_ID` and `AZURE_CLIENT_SECRET`; the
    /// workload identity in `AZURE_FEDERATED_TOKEN_FILE`; the user who logged in with `az login`.
    /// It never contacts the machine's metadata server.
    #[default]
    Usual,
    /// An access key of the storage account.
    Key(String),
    /// A shared access signature (SAS): the query string of a SAS URL, which follows the `?`.
    Signature(String),
    /// The managed identity of the machine, from its metadata server.
    ManagedIdentity,
    /// No credentials, for public containers.
    Anonymous,
}

impl AzureConfig {
    /// Creates a configuration for the whole container, with Azure's public endpoint and
    /// [`AzureCredentials::Usual`].
    #[must_use]
    pub fn new(account: impl Into<String>, container: impl Into<String>) -> Self {
        Self {
            account: account.into(),
            container: container.into(),
            prefix: String::new(),
            endpoint: None,
            credentials: AzureCredentials::default(),
            deadline: Duration::from_secs(60),
            first_pause: Duration::from_millis(500),
        }
    }

    /// Restricts the store to the objects below this prefix of the container.
    #[must_use]
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.prefix = prefix.into();
        self
    }

    /// Sets the URL of the account, if it is not at Azure's public endpoint. An example is
    /// `http://127.0.0.1:10000/account`.
    #[must_use]
    pub fn endpoint(mut self, endpoint: impl Into<String>) -> Self {
        self.endpoint = Some(endpoint.into());
        self
    }

    /// Sets the credentials with which requests are authenticated.
    #[must_use]
    pub fn credentials(mut self, credentials: AzureCredentials) -> Self {
        self.credentials = credentials;
        self
    }

    /// Sets how long a request may go without progress, including its retries. Time during which
    /// bytes are transferred does not count.
    #[must_use]
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// Sets the longest pause before the first retry of a request. The limit doubles with each
    /// retry.
    #[must_use]
    pub fn first_pause(mut self, pause: Duration) -> Self {
        self.first_pause = pause;
        self
    }
}

/// Omits the endpoint, because users sometimes put a signature in it.
impl fmt::Debug for AzureConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AzureConfig")
            .field("account", &self.account)
            .field("container", &self.container)
            .field("prefix", &self.prefix)
            .field("credentials", &self.credentials)
            .field("deadline", &self.deadline)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for AzureCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Usual => "Usual",
            Self::Key(_) => "Key(secret)",
            Self::Signature(_) => "Signature(secret)",
            Self::ManagedIdentity => "ManagedIdentity",
            Self::Anonymous => "Anonymous",
        })
    }
}
