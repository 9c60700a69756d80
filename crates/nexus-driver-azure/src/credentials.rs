//! Selection of the method that authenticates requests to Azure Blob Storage.

use std::sync::Arc;

use azure_core::credentials::{Secret, TokenCredential};
use azure_core::http::policies::Policy;
use azure_identity::{
    AzureCliCredential, ClientSecretCredential, ManagedIdentityCredential,
    WorkloadIdentityCredential,
};
use nexus_kernel::{Error, Result};

use crate::shared_key::SharedKey;
use crate::{AzureConfig, AzureCredentials};

/// The form in which a request carries its credentials.
pub(crate) enum AuthMethod {
    /// A Microsoft Entra token.
    Token(Arc<dyn TokenCredential>),
    /// A shared-key signature of each request.
    Signed(Arc<dyn Policy>),
    /// A shared access signature in the URL's query string.
    Query(String),
    /// The request is anonymous.
    None,
}

impl AuthMethod {
    /// Selects the method for a configuration. Of the credentials in `azure_identity`, only
    /// `ManagedIdentityCredential` contacts a metadata server.
    pub(crate) fn find(
        config: &AzureConfig,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Self> {
        let token = match &config.credentials {
            AzureCredentials::Anonymous => return Ok(Self::None),
            AzureCredentials::Signature(signature) => {
                return Ok(Self::Query(signature.trim_start_matches('?').to_owned()));
            }
            AzureCredentials::Key(key) => {
                let key = SharedKey::new(&config.account, Secret::new(key.clone()))?;
                return Ok(Self::Signed(Arc::new(key)));
            }
            AzureCredentials::ManagedIdentity => {
                ManagedIdentityCredential::new(None).map(|found| found as Arc<dyn TokenCredential>)
            }
            AzureCredentials::Usual => usual(variable),
        };
        token.map(Self::Token).map_err(|error| {
            Error::unauthenticated(
                "no credentials found for Azure Blob Storage; set AZURE_TENANT_ID, \
                 AZURE_CLIENT_ID and AZURE_CLIENT_SECRET, log in with `az login`, or \
                 configure a key or a signature",
            )
            .because(error)
        })
    }
}

fn usual(
    variable: impl Fn(&str) -> Option<String>,
) -> azure_core::Result<Arc<dyn TokenCredential>> {
    let [tenant, client, secret] =
        ["AZURE_TENANT_ID", "AZURE_CLIENT_ID", "AZURE_CLIENT_SECRET"].map(&variable);
    if let (Some(tenant), Some(client), Some(secret)) = (tenant, client, secret) {
        return Ok(ClientSecretCredential::new(
            &tenant,
            client,
            Secret::new(secret),
            None,
        )?);
    }
    if variable("AZURE_FEDERATED_TOKEN_FILE").is_some() {
        return Ok(WorkloadIdentityCredential::new(None)?);
    }
    Ok(AzureCliCredential::new(None)?)
}

#[cfg(test)]
mod tests;
