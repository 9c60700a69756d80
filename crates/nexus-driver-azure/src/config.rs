//! Where the container is, and who asks for it.

use std::fmt;
use std::time::Duration;

/// A container of a storage account, or what is below a prefix of it.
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

/// Who asks.
#[derive(Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum AzureCredentials {
    /// An identity of Microsoft Entra: the service principal of `AZURE_TENANT_ID`, `AZURE_CLIENT_ID` and
    /// `AZURE_CLIENT_SECRET`, else the workload of `AZURE_FEDERATED_TOKEN_FILE`, else who has logged in with
    /// `az login`. Never the machine's metadata server.
    #[default]
    Usual,
    /// A key of the storage account.
    Key(String),
    /// A shared access signature: what an address that somebody handed out has after its `?`.
    Signature(String),
    /// The managed identity of the machine, from its metadata server.
    ManagedIdentity,
    /// Nobody: for public containers.
    Anonymous,
}

impl AzureConfig {
    /// The whole container, on Azure's servers, with the usual credentials.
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

    /// Only what is below this folder of the container.
    #[must_use]
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.prefix = prefix.into();
        self
    }

    /// The address of the account where that is not Azure's: `http://127.0.0.1:10000/account`.
    #[must_use]
    pub fn endpoint(mut self, endpoint: impl Into<String>) -> Self {
        self.endpoint = Some(endpoint.into());
        self
    }

    /// Who asks.
    #[must_use]
    pub fn credentials(mut self, credentials: AzureCredentials) -> Self {
        self.credentials = credentials;
        self
    }

    /// How long one request is tried without progress, retries included. Time during which bytes move does not
    /// count.
    #[must_use]
    pub fn deadline(mut self, deadline: Duration) -> Self {
        self.deadline = deadline;
        self
    }

    /// The longest pause before a request is first repeated. It doubles with each repetition.
    #[must_use]
    pub fn first_pause(mut self, pause: Duration) -> Self {
        self.first_pause = pause;
        self
    }
}

/// Without the endpoint, into which people write signatures.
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
