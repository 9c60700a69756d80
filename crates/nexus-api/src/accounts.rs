//! Requests that connect people's accounts at Google, Microsoft and Dropbox, for attached stores.

use nexus_kernel::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_with::serde_as;

use crate::json::Rfc3339;
use crate::operation::operations;

operations! { "accounts":
    ListAccountProviders => Vec<AccountProvider>:
        "list_account_providers", Get "/api/v2/store-accounts/providers", "Accounts/ListProviders" [Zone; Stays];
    AuthorizeAccount => AccountAuthorization:
        "authorize_account", Post "/api/v2/store-accounts/authorize", "Accounts/Authorize" [Zone; Stays];
    ConnectAccount => StoreAccount:
        "connect_account", Post "/api/v2/store-accounts", "Accounts/Add" [Zone; Stays];
    ListAccounts => Vec<StoreAccount>:
        "list_accounts", Get "/api/v2/store-accounts", "Accounts/List" [Zone; Stays];
    CheckAccount => StoreAccount:
        "check_account", Post "/api/v2/store-accounts/check", "Accounts/Check" [Zone; Stays];
    RevokeAccount => RevokedAccount:
        "revoke_account", Delete "/api/v2/store-accounts", "Accounts/Revoke" [Zone; Stays];
}

/// A provider at which people have accounts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct AccountProvider {
    /// `google`, `microsoft` or `dropbox`.
    pub name: String,
    /// The name of its storage service, such as Google Drive.
    pub title: String,
    /// The URL scheme of its stores, such as `gdrive`.
    pub scheme: String,
    /// The OAuth scopes that the node requests.
    pub scopes: Vec<String>,
    /// Whether the node has a client id for the provider.
    pub configured: bool,
}

/// A connected account. Its tokens are never returned.
#[serde_as]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct StoreAccount {
    /// The name of the provider.
    pub provider: String,
    /// The address by which URLs refer to the account, as in `gdrive://root?account=EMAIL`.
    pub email: String,
    /// Who connected the account, such as `user:ana`.
    pub owner: String,
    /// When the account was last connected.
    #[serde_as(as = "Rfc3339")]
    pub connected: Timestamp,
    /// Whether the provider has refused the refresh token, or the owner is disabled or deleted.
    pub expired: bool,
}

/// The page at which a person gives consent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct AccountAuthorization {
    /// The URL to open in a browser.
    pub url: String,
    /// The value that the provider returns with the code. It is valid for 15 minutes.
    pub state: String,
}

/// An account that the zone no longer has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct RevokedAccount {
    /// The account.
    pub account: StoreAccount,
    /// Whether the provider confirmed the revocation. If not, remove the application's access in
    /// the account's own settings.
    pub revoked_at_provider: bool,
}

/// List the providers whose accounts can be connected for attached stores.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListAccountProviders {}

/// Begin to connect your account at Google, Microsoft or Dropbox.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AuthorizeAccount {
    /// The name of the provider.
    pub provider: String,
    /// Where the provider sends the browser afterwards. It must be registered at the provider.
    pub redirect_uri: String,
}

/// Finish connecting your account, or renew it. The zone's administrators can then attach its folders.
#[derive(Clone, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ConnectAccount {
    /// The provider that was passed to `authorize_account`.
    pub provider: String,
    /// The redirect URI that was passed to `authorize_account`.
    pub redirect_uri: String,
    /// The parameter `code` of the provider's redirect.
    pub code: String,
    /// The parameter `state` of the provider's redirect.
    pub state: String,
}

/// List your connected accounts. An administrator sees everyone's.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct ListAccounts {}

/// Check that a connected account works, by renewing its access token.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CheckAccount {
    /// The name of the provider.
    pub provider: String,
    /// The account's address.
    pub email: String,
}

/// Delete a connected account's token, and revoke it at the provider.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct RevokeAccount {
    /// The name of the provider.
    pub provider: String,
    /// The account's address.
    pub email: String,
}
